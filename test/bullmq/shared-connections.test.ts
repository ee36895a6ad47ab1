// @module-tag no-server
import { beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { FlowProducer, Queue, Worker } from '../../lib/bullmq.js';
import { StoredNames } from '../../lib/features/stored-names/index.js';
import { memory } from '../../lib/index.js';
import { rabbitmq } from '../../lib/rabbitmq.js';
import { redis } from '../../lib/redis.js';
import { sql } from '../../lib/sql.js';
import { sqs } from '../../lib/sqs.js';
import { waitFor } from '../support/eventually.js';

const url = 'postgres://127.0.0.1/shop';
const retryStrategy = () => 1;

// A stored name that reached a running Redis would clash with that of other tests.
beforeEach(() => {
  const recording = vi.spyOn(StoredNames.prototype, 'startRecording').mockReturnValue();
  return () => recording.mockRestore();
});

/** A queue connects on its first call, so no server is needed. */
function clientOf(connection) {
  const queue = new Queue('a', { connection });
  onTestFinished(() => queue.close());
  return queue.useBinding(({ client }) => client);
}

const isShared = async (first, second) => (await clientOf(first)) === (await clientOf(second));

test.for(
  Object.entries({
    certificates: () => ({ tls: { ca: [Buffer.from('a')] }, retryStrategy }),
    'an inline retryStrategy': () => ({ retryStrategy: () => 1 }),
    'an inline retryStrategy in redis()': () => redis({ options: { retryStrategy: () => 1 } }),
    sentinels: () => ({ name: 'main', sentinels: [{ host: '127.0.0.1', port: 1 }] }),
    redis: () => redis({ db: 1, password: String, limits: { a: { concurrency: 1 } } }),
    sql: () => sql({ url: `${url}?sslmode=require` }),
    rabbitmq: () => ({ default: rabbitmq({ stateStore: 'state' }), state: redis() }),
    sqs: () => ({ default: sqs({ region: 'eu-west-1', stateStore: 'state' }), state: sql({ url }) }),
  }),
)('equal settings share a connection: %s', async ([, build]) => {
  expect(await isShared(build(), build())).toBe(true);
});

test('the order of keys and undefined values do not count', async () => {
  expect(await isShared({ db: 1, port: 2 }, { port: 2, password: undefined, db: 1 })).toBe(true);
});

test.for(
  Object.entries({
    database: (n) => ({ db: n }),
    password: (n) => ({ password: `p${n}` }),
    tls: (n) => ({ tls: n ? {} : undefined }),
    certificate: (n) => ({ tls: { ca: Buffer.from([n]) } }),
    prefix: (n) => redis({ prefix: `p${n}` }),
    history: (n) => sql({ url, history: { maxCount: n + 1 } }),
    'state store': (n) => ({ default: redis({ stateStore: 'state' }), state: redis({ db: n }) }),
    getter: () => ({
      get password() {
        return 'p';
      },
    }),
    memory: () => memory(),
    'memory by name': () => ({ default: memory() }),
    'SQLite in memory': () => sql({ url: 'sqlite::memory:' }),
  }),
)('other settings do not: %s', async ([, build]) => {
  expect(await isShared(build(0), build(1))).toBe(false);
});

test('a function that can choose the server is not shared, and a warning names its option', async () => {
  const warn = vi.spyOn(process, 'emitWarning').mockReturnValue();
  onTestFinished(() => warn.mockRestore());
  const settings = (db) => ({ db, tls: { checkServerIdentity: () => undefined }, retryStrategy: () => 1 });
  await isShared(settings(1), settings(2));
  expect(warn).not.toHaveBeenCalled();
  expect(await isShared(settings(3), settings(3))).toBe(false);
  expect(warn.mock.calls.map(([message]) => message)).toEqual([
    expect.stringContaining('checkServerIdentity'),
  ]);
});

test('a warning also names such a function in the options of a backend', async () => {
  const warn = vi.spyOn(process, 'emitWarning').mockReturnValue();
  onTestFinished(() => warn.mockRestore());
  const backend = () => redis({ db: 7, password: () => 'secret' });
  expect(await isShared(backend(), backend())).toBe(false);
  expect(warn.mock.calls.map(([message]) => message)).toEqual([expect.stringContaining('password')]);
});

test('settings count as they were when they were used', async () => {
  const settings = { db: 1 };
  const first = await clientOf(settings);
  settings.db = 2;
  expect([(await clientOf(settings)) === first, (await clientOf({ db: 1 })) === first]).toEqual([
    false,
    true,
  ]);
  const config = new (class {
    db = 1;
  })();
  expect(await isShared(redis(config), redis(Object.assign(config, { db: 2 })))).toBe(false);
});

test('a later queue does not inherit a failure to open', async () => {
  const connection = vi.fn((context) => memory()(context)).mockRejectedValueOnce(new Error('Not yet.'));
  await expect(clientOf(connection)).rejects.toThrow(Error);
  await expect(clientOf(connection)).resolves.toBeDefined();
});

test('timers are still polled when the first worker of a connection has closed', async () => {
  const connection = memory();
  const client = await clientOf(connection);
  const poll = vi.spyOn(client.queue.connection.timers, 'poll');
  const [first, second] = ['a', 'b'].map((name) => new Worker(name, vi.fn(), { connection }));
  onTestFinished(() => second.close());
  await waitFor('a poll', () => poll.mock.calls.length > 0);
  await first.close();
  poll.mockClear();
  client.queue.connection.timers.expect(0);
  await waitFor('another poll', () => poll.mock.calls.length > 0);
});

test('a FlowProducer keeps the connection that it was given', async () => {
  const connection = { default: memory() };
  const [flows, queue] = [new FlowProducer({ connection }), new Queue('a', { connection })];
  onTestFinished(() => flows.close().then(() => queue.close()));
  connection.default = memory();
  const { job } = await flows.add({ name: 'a', queueName: 'a' });
  expect([await job.getState(), await queue.count()]).toEqual(['waiting', 1]);
});
