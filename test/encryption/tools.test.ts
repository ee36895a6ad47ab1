// The commands, the dashboard, isolated jobs, the inbox and complete(), on SQLite.
import Sqlite from 'better-sqlite3';
import { expect, onTestFinished, test } from 'vitest';
import { defineJob } from '../../lib/index.js';
import { migrateSqlQueue, sql } from '../../lib/sql.js';
import { commandLine } from '../cli/support/command-line.js';
import { sqliteStore } from '../cli/support/sqlite-store.js';
import { Pay, startDashboard } from '../dashboard/support.js';
import { openInbox } from '../features/inbox/inbox-fixture.js';
import { waitFor } from '../support/eventually.js';
import { wrap } from '../support/feature-fixture.js';
import { temporaryFile } from '../support/sql/files.js';
import { Heavy, site } from '../worker/isolation/site.js';
import { connect, KEY, keyed, NEW_KEY, reveals, SECRET, sharedMemory } from './support.js';

const FAST = { tags: ['no-server'] };
const Send = defineJob('send', { sensitive: ['token'] });
const data = { to: 'lovelace', token: SECRET };

const appOn = (file: string, options = {}) =>
  connect(sql({ connection: { driver: 'sqlite', file }, ...keyed(KEY), ...options }));

test(
  'the CLI shows, retries, cancels and moves jobs without the key, and decrypts only with it',
  FAST,
  async () => {
    const [source, target] = [await sqliteStore(), await sqliteStore('new')];
    const env = { ...source.env, ...target.env, QUEUE_CONNECTIONS: 'default,new', QUEUE_STATE_STORE: 'true' };
    const cli = async (line: string, more = {}) => {
      const { code, out, err } = await commandLine(line.split(' '), { env: { ...env, ...more } });
      expect({ code, hasKey: (out + err).includes(KEY) }).toEqual({ code: 0, hasKey: false });
      return out;
    };
    const app = await appOn(source.env.DB_DATABASE, { stateStore: true });
    app.handle(Send, () => Promise.reject(new Error('Down.')));
    const id = await app.queue.push(new Send(data));
    const worker = await app.workers.start();
    await waitFor('the failure', async () => (await app.admin.failed.find(id)) ?? false);
    await worker.stop();
    const tracked = await app.queue.push(new Send(data), { track: true });

    for (const line of [
      `failed show --id=${id}`,
      `job show --id=${tracked}`,
      'job search --text=lovelace --json',
    ]) {
      const locked = await cli(`${line} --show-args`);
      expect([locked.includes('[encrypted]'), locked.includes('lovelace'), locked.includes('==:')]).toEqual([
        true,
        true,
        false,
      ]);
      expect(await cli(`${line} --show-args`, { QUEUE_ENCRYPTION_KEYS: KEY })).toContain(SECRET);
      expect(await cli(line, { QUEUE_ENCRYPTION_KEYS: KEY })).not.toContain(SECRET);
    }
    await cli(`failed retry --id=${id}`);
    await cli(`job cancel --id=${tracked}`);
    await cli('move --from=default --to=new');

    const moved = await appOn(target.env.DB_NEW_DATABASE);
    const { jobs } = await moved.admin.browse.list({ queue: 'default' });
    expect(jobs).toMatchObject([{ id, job: { args: { data } } }]);
    expect(reveals(jobs[0].body, SECRET)).toBe(false);
  },
);

test('doctor says whether encryption is on, and names the keys by their ids', FAST, async () => {
  const { env } = await sqliteStore();
  const about = async (more = {}) => {
    const { out } = await commandLine(['doctor', '--json', '--observe=0.01'], { env: { ...env, ...more } });
    expect(out).not.toContain(KEY);
    return JSON.parse(out).findings.find(({ topic }) => topic === 'encryption').message;
  };
  const { ids } = (await (await sharedMemory()).open(NEW_KEY, KEY)).queue.connection.keyring;
  expect(await about()).toMatch(/\boff\b/);
  expect(await about({ QUEUE_ENCRYPTION_KEYS: `${NEW_KEY},${KEY}` })).toMatch(
    new RegExp(`\\bon\\b.*${ids.join('.*')}`),
  );
});

test(
  'doctor names the keys of the workers, the key that they lack, and the schedules with an old key',
  FAST,
  async () => {
    const { env } = await sqliteStore();
    const features = { monitoring: true, track: true };
    const old = await appOn(env.DB_DATABASE, features);
    const rotated = await appOn(env.DB_DATABASE, { ...features, ...keyed(NEW_KEY) });
    const [oldId, newId] = [old, rotated].map(({ queue }) => queue.connection.keyring.ids[0]);
    await old.schedules.upsert('yearly', { job: new Send(data), cron: '0 0 1 1 *' });
    await old.queue.push(new Send(data));
    rotated.handle(Send, () => undefined);
    await rotated.workers.start({ name: 'rotated' });
    const findings = await waitFor('the diagnosis', async () => {
      const { out } = await commandLine(['doctor', '--json', '--observe=0.01', '--waited=0.001'], { env });
      const all = JSON.parse(out).findings;
      return all.some(({ cause }) => cause === 'unknown-class') && out.includes(newId) && all;
    });
    expect(findings.filter(({ message }) => message.includes(newId))).toMatchObject([
      { level: 'ok', message: expect.stringContaining('rotated') },
      { level: 'ok', need: 'encrypts' },
    ]);
    expect(findings.filter(({ level, message }) => level !== 'ok' && message.includes(oldId))).toMatchObject([
      { level: 'warning', message: expect.stringContaining('yearly') },
      { level: 'warning', need: 'missing', message: expect.stringContaining('rotated') },
      { level: 'problem', queue: 'default' },
    ]);
    expect(rotated.logs.find(({ event }) => event === 'worker.started')).toMatchObject({ keyIds: [newId] });
  },
);

test.each([
  ['with the key', [KEY], '[redacted]'],
  ['without it', [], '[encrypted]'],
])('the dashboard shows a job %s', FAST, async (_, keys, shown) => {
  const { backend, open } = await sharedMemory();
  const id = await (await open(KEY)).queue.push(new Pay('invoice 7', SECRET));
  const connections = {
    default: () => wrap(backend, { featureOptions: { stateStore: true, ...keyed(...keys) } }),
  };
  const page = await (await startDashboard(undefined, { connections })).open({ page: 'job', id });
  expect([shown, 'invoice 7', SECRET, '==:'].map((text) => page.includes(text))).toEqual([
    true,
    true,
    false,
    false,
  ]);
});

test('an isolated job gets exact values, and its result is stored encrypted', FAST, async () => {
  const { fixture, push } = await site({ features: keyed(KEY), env: { KEY } });
  const job = await push(new Heavy({ act: 'report', secret: SECRET }));
  expect(await job.result()).toMatchObject({ secret: SECRET, at: new Date(5) });
  expect(await job.status()).toMatchObject({
    progress: { secret: '[redacted]' },
    result: { secret: '[redacted]' },
  });
  expect(reveals(contentOf(fixture.connection.file), SECRET)).toBe(false);
});

test('a row of the inbox is encrypted when it becomes a job', FAST, async () => {
  const inbox = await openInbox('sqlite', keyed(KEY));
  await inbox.insert(
    { name: 'send', args: data, run_at: null },
    { name: 'send', args: data, run_at: '2090-01-01T00:00:00Z' },
  );
  const { admin } = await inbox.work([Send]);
  expect(await inbox.ran(1)).toEqual([new Send(data)]);
  await inbox.emptied();
  expect((await admin.browse.list({ queue: 'default', state: 'delayed' })).jobs).toMatchObject([
    { job: { args: { data } } },
  ]);
  expect(reveals(contentOf(inbox.connection.file), SECRET)).toBe(false);
});

test('a push in a transaction and the result of complete() are encrypted', FAST, async () => {
  const file = await temporaryFile();
  await migrateSqlQueue({ driver: 'sqlite', file });
  const app = await appOn(file, { stateStore: true, track: { args: true } });
  const database = new Sqlite(file);
  onTestFinished(() => void database.close());
  const seen = [];
  const inTransaction = async (work) => {
    database.exec('begin immediate');
    const value = await work();
    database.exec('commit');
    seen.push(contentOf(file));
    return value;
  };
  app.handle(Send, (job, delivery) =>
    inTransaction(() => delivery.complete({ transaction: database, result: job.data })),
  );
  const id = await inTransaction(() => app.queue.push(new Send(data), { transaction: database }));
  await app.workers.start();
  expect(await app.queue.job(id).result()).toEqual(data);
  expect(
    [...seen, contentOf(file)].map((text) => [text.includes('lovelace'), reveals(text, SECRET)]),
  ).toEqual(Array.from({ length: 3 }, () => [true, false]));
});

function contentOf(file: string): string {
  const database = new Sqlite(file, { readonly: true });
  const tables = database.prepare("select name from sqlite_master where type = 'table'").pluck().all();
  const rows = tables.flatMap((table) => database.prepare(`select * from "${table}"`).raw().all());
  database.close();
  return rows.flat().join();
}
