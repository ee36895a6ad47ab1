// What `doctor` says about the keys that stored data needs.
import Sqlite from 'better-sqlite3';
import { describe, expect, onTestFinished, test } from 'vitest';
import { Keyring } from '../../lib/encryption/index.js';
import { defineJob, type FeatureOptions } from '../../lib/index.js';
import { BROKERS } from '../cli/support/brokers.js';
import { commandLine } from '../cli/support/command-line.js';
import { folderWith, OVERRIDE, sqliteFactory } from '../cli/support/config-file.js';
import { sqliteStore, type Store } from '../cli/support/sqlite-store.js';
import { STORES } from '../cli/support/stores.js';
import { waitFor } from '../support/eventually.js';
import { wrap } from '../support/feature-fixture.js';
import { clientOf, privateRedis } from '../support/redis/queue.js';
import { isTested } from '../support/servers.js';
import { connect, KEY, keyed, NEW_KEY, SECRET } from './support.js';

const FAST = { tags: ['no-server'] };
const DAY_MS = 86_400_000;
const [OLD_ID, NEW_ID] = new Keyring([KEY, NEW_KEY]).ids;
const ROTATED = { QUEUE_ENCRYPTION_KEYS: `${NEW_KEY},${KEY}` };

const Send = defineJob('send', { sensitive: ['token'] });
const Plain = defineJob('plain');
const Order = defineJob('order', { steps: true });
const send = (act = 'succeed') => new Send({ act, token: SECRET });

const backendOf =
  ({ backend }: Store, featureOptions: FeatureOptions = {}) =>
  () =>
    wrap(backend, { featureOptions, close: async () => undefined });

async function doctor(env: Store['env'], flags: string[] = [], folder?: string) {
  const { out } = await commandLine(['doctor', '--json', '--observe=0.01', ...flags], { env, folder });
  expect([KEY, NEW_KEY, SECRET].filter((secret) => out.includes(secret))).toEqual([]);
  return JSON.parse(out).findings.filter(({ topic }) => topic === 'encryption');
}

const needsOf = (findings, keyId: string) =>
  findings.filter((finding) => finding.keyId === keyId).map(({ need, data }) => data ?? need);

const totalOf = (findings, keyId = OLD_ID) =>
  findings.reduce((sum, finding) => sum + (finding.keyId === keyId ? (finding.count ?? 0) : 0), 0);

/** Counts the rows of all tables that mention a key. */
function rowsWith(keyId: string, file: string): number {
  const database = new Sqlite(file, { readonly: true });
  const tables = database.prepare("select name from sqlite_master where type = 'table'").pluck().all();
  const rows = tables.flatMap((table) => database.prepare(`select * from "${table}"`).all());
  database.close();
  return rows.filter((row) => Object.values(row).join().includes(`${keyId}:`)).length;
}

function handleJobs(app) {
  app.handle(Plain, () => undefined);
  app.handle(Send, ({ data }) => {
    if (data.act === 'fail') throw new Error('Down.');
    return data.token;
  });
  app.handle(Order, async ({ data }, { steps }) => {
    const undo = () => Promise.reject(new Error('Stuck.'));
    await steps.run('charge', () => SECRET, data.act === 'owe' ? { undo } : {});
    if (data.act === 'owe') throw new Error('Out of stock.');
    if (data.act === 'succeed') return;
    await steps.job('child', send('fail')).catch(() => undefined);
    await steps.waitFor('go');
  });
}

/** Leaves data with the old key in every place of a database, and stops its worker. */
async function fillEveryPlace(store: Store, { holdsJobs = true } = {}) {
  const app = await connect(backendOf(store, { stateStore: true, ...keyed(KEY) }));
  const { queue, admin, schedules, workers } = app;
  handleJobs(app);
  const ids = {
    kept: await queue.push(send(), { track: { args: true } }),
    failed: await queue.push(send('fail')),
    timeline: await queue.push(new Order({ act: 'succeed' })),
    parked: await queue.push(new Order({ act: 'park' })),
    owing: await queue.push(new Order({ act: 'owe' })),
  };
  const ended = [await queue.flow({ node: send() }), await queue.batch([send('fail')])];
  const worker = await workers.start({ queues: ['default'] });
  await Promise.allSettled([
    ...[ids.kept, ids.timeline].map((id) => queue.job(id).result()),
    ...ended.map((batch) => batch.wait()),
  ]);
  await waitFor('the wait', async () =>
    Boolean((await queue.job(ids.parked).steps())?.waitingFor.some(({ name }) => name === 'go')),
  );
  await waitFor('the undo', async () => (await admin.steps.owing()).jobs.length > 0);
  await waitFor('the failure', async () => (await admin.failed.find(ids.failed)) ?? false);
  await worker.stop();

  if (holdsJobs) {
    await queue.push(send(), { queue: 'held' });
    await store.backend.reserve(['held'], 1);
    await queue.push(send(), { queue: 'keyed', uniqueKey: 'a' });
    await store.backend.reserve(['keyed'], 1);
    await queue.push(send(), { queue: 'keyed', uniqueKey: 'a', onDuplicate: 'replace' });
  }
  await queue.push(send(), { queue: 'unnamed' });
  await queue.push(send(), { queue: 'grouped', group: 'acme' });
  await admin.pauseGroup('grouped', 'acme');
  await queue.chain([new Plain({}), send()]);
  const delayed = await queue.push(send(), { delaySeconds: 3 * 86_400 });
  const debounced = await queue.push(send(), { debounce: { key: 'a', seconds: 600 } });
  await schedules.upsert('yearly', { job: send(), cron: '0 0 1 1 *' });
  const running = await queue.batch([new Plain({})], { onSuccess: send() });
  const signalled = await queue.push(new Order({}), { queue: 'unnamed' });
  await queue.job(signalled).signal('go', SECRET);
  return { ...ids, delayed, debounced, signalled, batches: [...ended, running].map(({ id }) => id) };
}

test.each(STORES)(
  'it finds the data of a key in every place on %s, and says until when',
  async (name, open) => {
    const store = await open();
    await fillEveryPlace(store);
    const findings = await doctor({ ...store.env, ...ROTATED });
    const daysOf = (until) => until && Math.round((Date.parse(until) - Date.now()) / DAY_MS);
    const found = findings.filter(({ data }) => data);
    expect(Object.fromEntries(found.map(({ data, count, until }) => [data, [count, daysOf(until)]]))).toEqual(
      {
        ready: [4, null],
        delayed: [1, 3],
        running: [2, null],
        failed: [4, 30],
        history: [3, 1],
        parked: [1, 366],
        'steps-state': [1, 396],
        steps: [5, 396],
        child: [1, 396],
        undo: [1, null],
        'running-batch': [1, 365],
        batch: [2, 30],
        debounce: [1, 0],
        'next-job': [1, null],
        schedule: [1, null],
      },
    );
    expect(found.filter(({ level, keyId }) => level !== 'ok' || keyId !== OLD_ID)).toEqual([]);
    expect(needsOf(findings, NEW_ID)).toEqual(['encrypts']);
    if (name === 'sqlite') expect(totalOf(findings)).toBe(rowsWith(OLD_ID, store.env.DB_DATABASE));
  },
);

test('its advice ends the need for a key, and it says so exactly when no row has the key', FAST, async () => {
  const store = await sqliteStore();
  const ids = await fillEveryPlace(store, { holdsJobs: false });
  const env = { ...store.env, ...ROTATED };
  const app = await connect(backendOf(store, { stateStore: true, ...keyed(NEW_KEY, KEY) }));
  const cli = async (line: string) => (await commandLine([...line.split(' '), '--json'], { env })).out;
  handleJobs(app);
  await app.admin.resumeGroup('grouped', 'acme');
  await app.schedules.upsert('yearly', { job: send(), cron: '0 0 1 1 *' });
  await cli(`job cancel --id=${ids.delayed},${ids.debounced},${ids.parked},${ids.signalled}`);
  const worker = await app.workers.start({ queues: ['default', 'unnamed', 'grouped'] });
  await waitFor('the jobs to run', async () => {
    const needs = needsOf(await doctor(env), OLD_ID);
    return !['ready', 'running', 'parked', 'running-batch'].some((data) => needs.includes(data));
  });
  await worker.stop();
  for (const line of [
    `job forget-steps --force --id=${ids.owing}`,
    'failed flush --force',
    ...ids.batches.map((id) => `batch remove --id=${id}`),
    'history clear --force --queue=default,unnamed',
  ]) {
    await cli(line);
    expect(totalOf(await doctor(env))).toBe(rowsWith(OLD_ID, store.env.DB_DATABASE));
  }
  expect(needsOf(await doctor(env), OLD_ID)).toEqual(['none']);
});

describe('on SQLite', FAST, () => {
  async function withOldJob(features: FeatureOptions = {}) {
    const store = await sqliteStore();
    const app = await connect(backendOf(store, { ...features, ...keyed(KEY) }));
    await app.queue.push(send());
    return { store, app };
  }

  /** Runs the command on a backend with some members replaced. `members` is code that can use `backend`. */
  async function doctorWith(store: Store, members: string) {
    const open = sqliteFactory(store, 'DB_DATABASE', keyed(NEW_KEY, KEY));
    const folder = await folderWith({
      'config.mjs': `export default { async default(context) {
        const backend = await (${open})(context);
        return ${OVERRIDE}(backend, ${members});
      } };`,
    });
    return doctor({}, ['--config=config.mjs'], folder);
  }

  test('without a key anywhere, it adds no finding', async () => {
    const store = await sqliteStore();
    const app = await connect(backendOf(store, { stateStore: true, track: { args: true } }));
    await app.queue.pushMany(Array.from({ length: 1_500 }, () => send()));
    expect(await doctor(store.env)).toHaveLength(1);
  });

  test.each([{}, { QUEUE_ENCRYPTION_KEYS: NEW_KEY }])(
    'it warns of a key that it lacks, without a state store or monitoring',
    async (keys) => {
      const { store } = await withOldJob();
      const findings = await doctor({ ...store.env, ...keys });
      expect(findings.filter(({ level }) => level !== 'ok')).toMatchObject([
        { level: 'warning', need: 'missing', keyId: OLD_ID, mend: expect.any(String) },
      ]);
    },
  );

  test('it warns of the workers that lack a key of their queues', async () => {
    const features = { stateStore: true, monitoring: true };
    const { store, app } = await withOldJob(features);
    await app.admin.pause('default');
    const rotated = await connect(backendOf(store, { ...features, ...keyed(NEW_KEY) }));
    await rotated.workers.start({ name: 'hasty', queues: ['default'] });
    await rotated.workers.start({ name: 'unrelated', queues: ['other'] });
    await waitFor('the reports', async () => (await rotated.admin.workers()).length === 2);
    const warnings = (await doctor({ ...store.env, ...ROTATED })).filter(({ level }) => level !== 'ok');
    expect(warnings).toMatchObject([{ need: 'missing', keyId: OLD_ID }]);
    expect(['hasty', 'unrelated'].filter((name) => warnings[0].message.includes(name))).toEqual(['hasty']);
  });

  test('a key without data is removable only once no worker encrypts with it', async () => {
    const store = await sqliteStore();
    const needsWith = async (encryption) => {
      const app = await connect(backendOf(store, { stateStore: true, monitoring: true, encryption }));
      const worker = await app.workers.start({ queues: ['default'] });
      await waitFor('the report', async () => (await app.admin.workers()).length === 1);
      const findings = await doctor(store.env);
      await worker.stop();
      return [OLD_ID, NEW_ID].flatMap((id) => needsOf(findings, id));
    };
    expect(await needsWith({ keys: [KEY, NEW_KEY] })).toEqual(['encrypts', 'none']);
    expect(await needsWith({ keys: [KEY, NEW_KEY], decryptOnly: true })).toEqual(['none', 'none']);
  });

  test('with `decryptOnly`, every stored schedule with a key is outdated', async () => {
    const { store, app } = await withOldJob({ stateStore: true });
    await app.schedules.upsert('yearly', { job: send(), cron: '0 0 1 1 *' });
    const open = sqliteFactory(store, 'DB_DATABASE', { encryption: { keys: [KEY], decryptOnly: true } });
    const folder = await folderWith({ 'config.mjs': `export default { default: ${open} };` });
    const findings = await doctor({}, ['--config=config.mjs'], folder);
    expect(findings[0].message).not.toMatch(/\bon\b/);
    expect(findings.filter(({ level }) => level !== 'ok')).toMatchObject([
      { level: 'warning', message: expect.stringContaining('yearly') },
    ]);
  });

  test(
    'a scan that is cut short calls no key unused, and --full-scan reads the rest',
    { tags: ['release'] },
    async () => {
      const store = await sqliteStore();
      const { queue } = await connect(backendOf(store, keyed(KEY)));
      const large = (count: number, length: number) =>
        Array.from({ length: count }, () => new Plain({ text: 'x'.repeat(length) }));
      for (const job of large(60, 1_000_000)) await queue.push(job);
      await queue.push(send());
      const env = { ...store.env, ...ROTATED };
      // The newest jobs are read too, because a key that a deploy has just added is there.
      expect(needsOf(await doctor(store.env), OLD_ID)).toEqual(['missing', 'ready']);
      await queue.pushMany(large(30, 1));
      expect(needsOf(await doctor(env), OLD_ID)).toEqual(['unknown']);
      expect(needsOf(await doctor(env, ['--full-scan']), OLD_ID)).toEqual(['ready']);
    },
  );

  test('a list that cannot be read leaves a key unknown', async () => {
    const findings = await doctorWith(
      await sqliteStore(),
      `{ failedQueues: () => Promise.reject(new Error('Denied.')) }`,
    );
    expect(needsOf(findings, OLD_ID)).toEqual(['unknown']);
    expect(findings.filter(({ need, keyId }) => need === 'unknown' && !keyId)).toHaveLength(1);
  });

  test('it finds a job that moves to a list which it has already read', async () => {
    const store = await sqliteStore();
    const { queue } = await connect(backendOf(store, keyed(KEY)));
    await queue.push(send());
    const findings = await doctorWith(
      store,
      `{ async listJobs(query) {
        if (query.state === 'ready' && !this.hasMoved) {
          this.hasMoved = true;
          const [{ receipt }] = await backend.reserve(['default'], 1);
          await backend.settle([{ operation: 'release', receipt, changes: {}, delaySeconds: 600 }]);
        }
        return backend.listJobs(query);
      } }`,
    );
    expect(needsOf(findings, OLD_ID)).toEqual(['delayed']);
  });

  test("the records of another connection keep a key in use, but that connection's own key is no warning", async () => {
    const store = await sqliteStore();
    const other = await connect(backendOf(store, { stateStore: true, storedName: 'other', ...keyed(KEY) }));
    await other.schedules.upsert('yearly', { job: send(), cron: '0 0 1 1 *' });
    for (const keys of [{}, ROTATED])
      expect(needsOf(await doctor({ ...store.env, ...keys }), OLD_ID)).toEqual(['foreign']);
  });

  test('it reads the outbox and the state store of another connection', async () => {
    const [jobs, database] = [await sqliteStore(), await sqliteStore('db')];
    const app = await connect({
      default: backendOf(jobs, { outbox: 'db', stateStore: 'db', ...keyed(KEY) }),
      db: backendOf(database),
    });
    const transaction = new Sqlite(database.env.DB_DB_DATABASE);
    onTestFinished(() => void transaction.close());
    transaction.exec('begin immediate');
    await app.queue.push(send(), { transaction });
    transaction.exec('commit');
    await app.queue.push(send(), { debounce: { key: 'a', seconds: 600 } });
    const links = { QUEUE_CONNECTIONS: 'default,db', QUEUE_OUTBOX: 'db', QUEUE_STATE_STORE: 'db' };
    const findings = await doctor({ ...jobs.env, ...database.env, ...links, ...ROTATED });
    expect(needsOf(findings, OLD_ID)).toEqual(['outbox', 'debounce']);
    expect(totalOf(findings)).toBe(rowsWith(OLD_ID, database.env.DB_DB_DATABASE));
  });
});

test.runIf(isTested('redis'))(
  'a Redis user without HSCAN is told to get it, and no key is unused',
  async () => {
    const server = await privateRedis([]);
    await clientOf(server).acl('SETUSER', 'default', '-hscan');
    const env = { QUEUE_CONNECTION: 'redis', REDIS_URL: server.url };
    const findings = await doctor({ ...env, ...ROTATED });
    expect(needsOf(findings, OLD_ID)).toEqual(['unknown']);
    expect(findings.at(-1)).toMatchObject({ need: 'unknown', mend: expect.stringContaining('+hscan') });
    expect(await doctor(env)).toHaveLength(1);
  },
);

describe.each(BROKERS)('on %s', (name, open) => {
  test('it calls no key unused, and takes no waiting message', async () => {
    const store = await open();
    const app = await connect(backendOf(store, keyed(KEY)));
    const env = { ...store.env, ...ROTATED };
    const ids = await app.queue.pushMany([send('fail'), send('fail')], { queue: 'mail' });
    expect(needsOf(await doctor(env, ['--queue=mail', '--full-scan']), OLD_ID)).toEqual(['unknown']);

    const deliveries = [];
    app.handle(Send, (_, { id, attempts }) => {
      deliveries.push([id, attempts]);
      throw new Error('Down.');
    });
    const worker = await app.workers.start({ queues: ['mail'], concurrency: 1 });
    await waitFor('the jobs', () => deliveries.length === 2);
    await worker.stop();
    expect(deliveries.toSorted()).toEqual(ids.map((id) => [id, 1]).toSorted());
    const needs = needsOf(await doctor(env, ['--queue=mail']), OLD_ID);
    expect(needs).toEqual([name === 'rabbitmq' ? 'failed' : 'unknown']);
  });
});
