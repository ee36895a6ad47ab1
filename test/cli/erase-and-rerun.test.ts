import { randomBytes } from 'node:crypto';
import { Test } from '@nestjs/testing';
import { describe, expect, onTestFinished, test } from 'vitest';
import {
  Job,
  KinetisQueueModule,
  provideJobs,
  Queue,
  QueueAdmin,
  QueueConsumer,
  Sensitive,
} from '../../lib/index.js';
import { StoredNames } from '../../lib/features/stored-names/index.js';
import { drain } from '../../lib/testing.js';
import { eventually } from '../support/eventually.js';
import { commandLine, type CommandLineOptions } from './support/command-line.js';
import { sqliteStore, type Store } from './support/sqlite-store.js';
import { STORES } from './support/stores.js';

const ACME = { metadata: { tenant: 'acme' } };
const ERASE = 'job erase --metadata=tenant=acme';
const sent: string[] = [];

@Job({ track: { args: true }, maxAttempts: 1 })
class Mail {
  constructor(@Sensitive() readonly to: string = 'ada') {}

  handle(): void {
    if (this.to === 'nobody') throw new Error('No such address.');
    sent.push(this.to);
  }
}

@Job()
class Plain {
  handle(): void {}
}

/** An application with its state store in code. `cli` has the variable for that store, unless its `env` replaces it. */
async function start({ backend, env }: Store, features = {}, others = {}) {
  const featureOptions = { stateStore: true, ...features };
  const connections = { default: () => Object.assign(backend, { featureOptions }), ...others };
  const app = await Test.createTestingModule({
    imports: [KinetisQueueModule.forRoot({ connections })],
    providers: provideJobs(Mail, Plain),
  }).compile();
  app.useLogger(false);
  onTestFinished(() => app.close());
  const queue = app.get(Queue);
  const cli = (line: string | string[], options: CommandLineOptions = {}) =>
    commandLine(typeof line === 'string' ? line.split(' ') : line, {
      ...options,
      env: { ...env, QUEUE_STATE_STORE: 'true', ...options.env },
    });
  async function finish(job: Mail, options = {}): Promise<string> {
    const id = await queue.push(job, options);
    await drain(app).catch(() => undefined);
    return id;
  }
  const recorded = () =>
    eventually('the name', async () => (await queue.connection.feature(StoredNames).recentRoles()).size > 0);
  return { app, queue, admin: new QueueAdmin(queue), cli, finish, recorded };
}

test.each(STORES)(
  'job erase only counts without --force, and then erases one tenant on %s',
  async (_, open) => {
    const { queue, cli, finish } = await start(await open());
    const ids = [await finish(new Mail(), ACME), await finish(new Mail('nobody'), ACME)];
    const other = await finish(new Mail(), { metadata: { tenant: 'other' } });
    await queue.push(new Plain(), ACME);
    expect(await cli(ERASE)).toMatchObject({
      code: 1,
      out: expect.stringContaining('3 jobs'),
      err: expect.stringContaining('--force'),
    });
    expect((await cli(`${ERASE} --dry-run --force`)).code).toBe(0);
    expect(await queue.size('default')).toBe(1);
    const { code, out } = await cli(`${ERASE} --force --json`);
    expect([code, JSON.parse(out)]).toMatchObject([0, { erased: 3, remaining: [], isComplete: true }]);
    for (const id of ids) expect(await queue.job(id).status()).toBeNull();
    expect(await queue.job(other).status()).toMatchObject({ state: 'succeeded' });
    expect((await cli(ERASE)).code).toBe(0);
  },
);

test.each(STORES)('job rerun copies an encrypted job without its class or key on %s', async (_, open) => {
  const encryption = { keys: [randomBytes(32).toString('base64')] };
  const { app, queue, cli, finish } = await start(await open(), { encryption });
  const to = randomBytes(8).toString('hex');
  const id = await finish(new Mail(to), ACME);
  const { code, out } = await cli(`job rerun ${id}`);
  expect(code).toBe(0);
  expect(out.trim()).not.toBe(id);
  await drain(app);
  expect(await queue.job(out.trim()).details()).toMatchObject({ state: 'succeeded', ...ACME });
  expect(sent.filter((each) => each === to)).toHaveLength(2);
});

describe('job erase', { tags: ['no-server'] }, () => {
  test('rejects a missing, empty or contradictory filter before it connects', async () => {
    const filters = [
      [],
      ['--queue=mail', '--state=failed'],
      ['--metadata', 'tenant='],
      ['--name=Mail', '--text= '],
      ['--group='],
      ['--metadata=tenant=a', '--metadata=tenant=b'],
    ];
    for (const filter of filters) {
      const result = await commandLine(['job', 'erase', '--force', ...filter]);
      expect(result, filter.join(' ')).toMatchObject({
        code: 64,
        err: expect.stringMatching(/--(metadata|text|group)/),
      });
    }
  });

  test('exits with 1 while jobs run, and lists only some of them outside JSON', async () => {
    const { queue, cli } = await start(await sqliteStore());
    const ids = await queue.pushMany(
      Array.from({ length: 12 }, () => new Plain()),
      ACME,
    );
    const consumer = new QueueConsumer(queue);
    const held = await consumer.reserve(['default'], 12);
    expect(held).toHaveLength(12);
    const { code, out } = await cli(`${ERASE} --force`);
    expect(code).toBe(1);
    expect(ids.filter((id) => out.includes(id))).toHaveLength(10);
    const { remaining } = JSON.parse((await cli(`${ERASE} --force --json`)).out);
    expect(remaining).toMatchObject(ids.map(() => ({ reason: 'running' })));
  });

  test('draws a bar on a terminal, and a second run finishes an interrupted one', async () => {
    const { queue, cli } = await start(await sqliteStore());
    await queue.pushMany(
      Array.from({ length: 25 }, () => new Mail()),
      ACME,
    );
    expect((await cli(`${ERASE} --force`, { stop: AbortSignal.abort() })).code).toBe(1);
    expect(await queue.size('default')).toBe(25);
    const stop = new AbortController();
    const onWrite = (text: string) => text.includes('[#') && stop.abort();
    expect(await cli(`${ERASE} --force`, { isTTY: true, stop: stop.signal, onWrite })).toMatchObject({
      code: 1,
      out: expect.stringContaining('aborted'),
    });
    expect(await cli(`${ERASE} --force`)).toMatchObject({ code: 0, out: expect.stringContaining('15') });
  });

  test('reports a schedule that it cannot compare without the key', async () => {
    const key = randomBytes(32).toString('base64');
    const { admin, cli } = await start(await sqliteStore(), { encryption: { keys: [key] } });
    await admin.schedules.upsert('nightly', { cron: '0 3 * * *', job: new Mail('ada@acme') });
    const { code, out } = await cli('job erase --text=ada@acme --force');
    expect([code, out]).toEqual([1, expect.stringContaining('encrypted')]);
    const env = { QUEUE_ENCRYPTION_KEYS: key };
    expect((await cli('job erase --text=ada@acme --force', { env })).code).toBe(0);
    expect(await admin.schedules.get('nightly')).toBeNull();
  });

  test('needs to be told of a state store on another server, or that there is none', async () => {
    const other = await sqliteStore();
    const { queue, cli } = await start(
      await sqliteStore(),
      { stateStore: 'state' },
      { state: () => other.backend },
    );
    await queue.push(new Plain(), ACME);
    expect(await cli(`${ERASE} --force`, { env: { QUEUE_STATE_STORE: undefined } })).toMatchObject({
      code: 64,
      err: expect.stringContaining('QUEUE_STATE_STORE'),
    });
    expect(await queue.size('default')).toBe(1);
    expect((await cli(`${ERASE} --force`, { env: { QUEUE_STATE_STORE: 'false' } })).code).toBe(0);
  });

  test('finds a store that is in use, and does not leave out its records', async () => {
    const { queue, cli, finish, recorded } = await start(await sqliteStore());
    const id = await finish(new Mail(), ACME);
    await recorded();
    expect((await cli(`${ERASE} --force`, { env: { QUEUE_STATE_STORE: 'false' } })).code).toBe(64);
    expect((await cli(`${ERASE} --force`, { env: { QUEUE_STATE_STORE: undefined } })).code).toBe(0);
    expect(await queue.job(id).status()).toBeNull();
  });

  test('changes nothing under a stored name that the application does not use', async () => {
    const { queue, cli, finish } = await start(await sqliteStore(), { storedName: 'shop' });
    await finish(new Mail(), ACME);
    await queue.push(new Plain(), ACME);
    for (const env of [{}, { QUEUE_STORED_NAME: 'shopp' }])
      expect(await cli(`${ERASE} --force`, { env })).toMatchObject({
        code: 64,
        err: expect.stringContaining('"shop"'),
      });
    expect(await queue.size('default')).toBe(1);
    expect((await cli(`${ERASE} --force`, { env: { QUEUE_STORED_NAME: 'shop' } })).code).toBe(0);
  });

  test('is incomplete only if another stored name has matching records', async () => {
    const store = await sqliteStore();
    const { cli, finish } = await start(store);
    await finish(new Mail(), ACME);
    const { admin } = await start(store, { storedName: 'old' });
    await admin.schedules.upsert('nightly', { cron: '0 3 * * *', job: new Mail(), ...ACME });
    const { code, out } = await cli(`${ERASE} --force --json`);
    expect([code, JSON.parse(out)]).toMatchObject([
      1,
      { erased: 1, otherStoredNames: ['old'], isComplete: false },
    ]);
    expect((await cli('job erase --metadata=tenant=other --force')).code).toBe(0);
  });

  test('needs the outbox that the application uses', async () => {
    const other = await sqliteStore('state');
    const features = { stateStore: 'state', outbox: 'state' };
    const { cli, finish, recorded } = await start(await sqliteStore(), features, {
      state: () => other.backend,
    });
    await finish(new Mail(), ACME);
    await recorded();
    const env = { ...other.env, QUEUE_CONNECTIONS: 'default,state', QUEUE_STATE_STORE: 'state' };
    expect(await cli(`${ERASE} --force`, { env })).toMatchObject({
      code: 64,
      err: expect.stringContaining('QUEUE_OUTBOX'),
    });
    expect((await cli(`${ERASE} --force`, { env: { ...env, QUEUE_OUTBOX: 'state' } })).code).toBe(0);
  });
});

describe('job rerun', { tags: ['no-server'] }, () => {
  test('retries a failed job under its id, and goes on after a rejection', async () => {
    const { queue, cli, finish } = await start(await sqliteStore());
    const failed = await finish(new Mail('nobody'));
    const bare = await finish(new Mail(), { track: { args: false } });
    const waiting = await queue.push(new Mail());
    const { code, out, err } = await cli(`job rerun --json none ${bare} --id=${waiting},${failed}`);
    expect(code).toBe(1);
    expect(JSON.parse(out).jobs).toMatchObject([
      { runs: null, reason: 'unknown' },
      { runs: null, reason: 'not-kept' },
      { runs: null, reason: 'unfinished' },
      { id: failed, runs: failed },
    ]);
    expect(err).not.toContain('rerun()');
    expect((await cli('job rerun')).code).toBe(64);
    expect((await cli(`job cancel ${waiting}`)).code).toBe(64);
  });

  test("pushes no copy of another stored name's job", async () => {
    const { queue, cli, finish } = await start(await sqliteStore(), { storedName: 'shop' });
    const id = await finish(new Mail(), ACME);
    expect((await cli(`job rerun ${id}`)).code).toBe(1);
    expect(await queue.size('default')).toBe(0);
  });
});
