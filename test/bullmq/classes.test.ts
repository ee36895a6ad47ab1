// @module-tag no-server
import { once } from 'node:events';
import { join } from 'node:path';
import { setTimeout as delayed } from 'node:timers/promises';
import Database from 'better-sqlite3';
import * as real from 'bullmq';
import { defer } from 'rxjs';
import { expect, onTestFinished, test, vi } from 'vitest';
import { FlowProducer, Job, Queue, QueueEvents, Worker } from '../../lib/bullmq.js';
import { priorityOf, queueNameOf } from '../../lib/bullmq/jobs/stored-job.js';
import {
  connectQueue,
  defineJob,
  InvalidQueueArgumentException,
  JobDeclarationException,
  memory,
} from '../../lib/index.js';
import { migrateSqlQueue, sql } from '../../lib/sql.js';
import { waitFor } from '../support/eventually.js';
import { temporaryFolder } from '../support/sql/sqlite-queue.js';
import { ended } from './support/program.js';

function closed<T extends { close(): unknown }>(closable: T): T {
  onTestFinished(async () => void (await closable.close()));
  return closable;
}

async function onSqlite(features = {}) {
  const folder = temporaryFolder();
  onTestFinished(() => folder.remove());
  const file = { driver: 'sqlite', file: join(folder.path, 'queue.sqlite') } as const;
  await migrateSqlQueue(file);
  const options = { connection: sql({ connection: file, stateStore: true, ...features }) };
  return { options, database: closed(new Database(file.file)), queue: closed(new Queue('mail', options)) };
}

test('priorities up to 90 are distinct, and larger ones share ten levels in order', () => {
  const levels = [...new Set(Array.from({ length: 2 ** 20 }, (_, priority) => priorityOf(priority)))];
  expect(levels).toEqual(Array.from({ length: 101 }, (_, index) => 0 - index));
  expect(priorityOf(90)).toBe(-90);
});

test('queue names and prefixes stay distinct', () => {
  const names = ['mail', '{mail}', 'a.b', 'a/b', 'é', 'x'.repeat(99), 'x'.repeat(100)].flatMap((name) => [
    queueNameOf(name),
    queueNameOf(name, 'shop'),
  ]);
  expect(new Set(names.filter((name) => /^[\w-]{1,80}$/.test(name))).size).toBe(14);
});

test('what cannot be honoured throws, and an option without effect warns', async () => {
  const options = { connection: memory() };
  const queue = closed(new Queue('a', options));
  const rejected = [{ lifo: true }, { parent: {} }, { priority: 0.5 }, { delay: NaN }, { sizeLimit: 1 }];
  const calls = [
    ...rejected.map((opts) => () => queue.add('a', {}, opts)),
    () => queue.keys,
    () => queue.getJobs(['finished']),
    () => new Job(queue, 'a', {}).moveToCompleted({}),
    () => new Job(queue, 'a', {}).waitUntilFinished(Object.create(real.QueueEvents.prototype)),
    () => new Worker('a', './processor.js', options),
    () => new Worker('a', null, options),
  ];
  for (const call of calls)
    await expect(async () => call(), String(call)).rejects.toThrow(InvalidQueueArgumentException);
  expect(await queue.count()).toBe(0);
  const warning = vi.spyOn(process, 'emitWarning').mockReturnValue();
  onTestFinished(() => warning.mockRestore());
  closed(new Worker('a', async () => 1, { ...options, drainDelay: 1 }));
  expect(warning.mock.calls.join()).toContain('drainDelay');
});

test('a misspelled option is rejected with the nearest name', async () => {
  const options = { connection: memory() };
  const [queue, flows] = [closed(new Queue('a', options)), closed(new FlowProducer(options))];
  const calls = [
    ['prefix', () => new Queue('a', { ...options, prefx: 'shop' })],
    ['attempts', () => new Queue('a', { ...options, defaultJobOptions: { attemps: 3 } })],
    ['concurrency', () => new Worker('a', async () => 1, { ...options, concurency: 5 })],
    [
      'backoffStrategy',
      () => new Worker('a', async () => 1, { ...options, settings: { backoffStrategies: {} } }),
    ],
    ['autorun', () => new QueueEvents('a', { ...options, autoRun: false })],
    ['prefix', () => new FlowProducer({ ...options, keyPrefix: 'shop' })],
    ['jobId', () => queue.add('a', {}, { jobID: 'one' })],
    ['delay', () => queue.addBulk([{ name: 'a', data: {}, opts: { delaySeconds: 60 } }])],
    ['count', () => queue.add('a', {}, { removeOnComplete: { cuont: 5 } })],
    ['tz', () => queue.upsertJobScheduler('a', { pattern: '0 3 * * *', timezone: 'Asia/Tokyo' })],
    ['limit', () => queue.add('a', {}, { repeat: { every: 1_000, limt: 1 } })],
    ['priority', () => flows.add({ name: 'a', queueName: 'a', opts: { priorty: 1 } })],
  ];
  for (const [meant, call] of calls) {
    await expect(async () => call(), String(call)).rejects.toMatchObject({
      code: 'INVALID_QUEUE_ARGUMENT',
      message: expect.stringContaining(meant),
    });
  }
  expect(await queue.count()).toBe(0);
  expect((await queue.add('a', {}, { traceparent: '00' })).opts.traceparent).toBe('00');
});

test('a generator is rejected as a processor, and fails its job if a wrapper hides it', async () => {
  const options = { connection: memory() };
  async function* processor() {}
  expect(() => new Worker('a', processor, options)).toThrow(JobDeclarationException);
  await closed(new Queue('a', options)).add('a', {});
  const [, error] = await once(closed(new Worker('a', processor.bind(null), options)), 'failed');
  expect(error).toBeInstanceOf(JobDeclarationException);
});

test('a processor that returns an Observable gets a warning, and no subscriber, as on BullMQ', async () => {
  const [options, send] = [{ connection: memory() }, vi.fn()];
  const warning = vi.spyOn(process, 'emitWarning').mockReturnValue();
  onTestFinished(() => warning.mockRestore());
  await closed(new Queue('webhooks', options)).add('a', {});
  await once(closed(new Worker('webhooks', async () => defer(send), options)), 'completed');
  expect(warning.mock.calls.join()).toContain('webhooks');
  expect(send).not.toHaveBeenCalled();
});

test('a worker is not drained while its last job is on the way', async () => {
  const seen: string[] = [];
  const connection = async (context) => {
    const backend = await memory()(context);
    const reserve = backend.reserve.bind(backend);
    backend.reserve = async (...args) => delayed(100, await reserve(...args));
    return backend;
  };
  await closed(new Queue('mail', { connection })).add('a', {});
  const worker = closed(new Worker('mail', async () => seen.push('ran'), { connection }));
  await once(worker, 'drained');
  expect(seen).toEqual(['ran']);
});

test('jobs commit or roll back with their transaction', async () => {
  const { database, queue } = await onSqlite();
  await queue.waitUntilReady();
  for (const end of ['rollback', 'commit']) {
    database.exec('begin immediate');
    await queue.add('a', end, { transaction: database, jobId: 'one' });
    await queue.addBulk([1, 2].map(() => ({ name: 'a', data: end, opts: { transaction: database } })));
    database.exec(end);
  }
  expect((await queue.getWaiting()).map(({ data }) => data)).toEqual(['commit', 'commit', 'commit']);
});

test('a native worker runs a job under its name, and its outcome reaches QueueEvents', async () => {
  const { options, queue } = await onSqlite();
  const job = await queue.add('welcome', { to: 'ada' }, { jobId: 'one' });
  const completing = once(closed(new QueueEvents('mail', options)), 'completed');
  const client = closed(await connectQueue(options.connection, { logger: false }));
  expect(await client.queue.find('one', { queue: 'mail' })).toMatchObject({ name: 'welcome' });
  client.handle(defineJob<{ to: string }>('welcome', { queue: 'mail' }), ({ data }) => data.to);
  await client.workers.start();
  expect((await completing)[0]).toMatchObject({ jobId: job.id, returnvalue: 'ada' });
});

test.each([true, false])('no record is left after removeOnComplete: %s and clean()', async (remove) => {
  const { options, database, queue } = await onSqlite();
  for (const data of [0, 1]) {
    for (const opts of [{}, { jobId: `j${data}`, delay: 1 }, { deduplication: { id: `d${data}` } }])
      await queue.add('a', data, { ...opts, removeOnComplete: remove, removeOnFail: remove });
  }
  const worker = new Worker(
    'mail',
    (job) => job.log('line').then(() => job.data || Promise.reject(new Error('no'))),
    options,
  );
  await ended(worker, 6).finally(() => worker.close());
  if (!remove) for (const state of ['completed', 'failed']) await queue.clean(0, 0, state);
  // The connection itself has a list of its queues, and a record of its stored name.
  const records = database.prepare(
    'select kind, name from kinetis_queue_state_records where name != ? and kind != ?',
  );
  expect(records.all('bullmq-queues', 'stored-name')).toEqual([]);
});

test('calls that are not awaited keep their order, and close() waits for them', async () => {
  const { options, queue } = await onSqlite();
  for (const data of [0, 1, 2, 3]) void queue.add('a', data, { jobId: data % 2 ? '' : `j${data}` });
  await queue.close();
  expect((await closed(new Queue('mail', options)).getWaiting()).map(({ data }) => data)).toEqual([
    0, 1, 2, 3,
  ]);
});

test('replicas that upsert one scheduler start one job', async () => {
  const queue = closed(new Queue('a', { connection: memory() }));
  await Promise.all([1, 2, 3].map(() => queue.upsertJobScheduler('hourly', { every: 3_600_000 })));
  expect(await queue.count()).toBe(1);
});

test('addBulk() takes more than one push can', async () => {
  const queue = closed(
    new Queue('a', { connection: memory(), defaultJobOptions: { removeOnComplete: true } }),
  );
  await queue.addBulk(Array.from({ length: 10_001 }, (_, data) => ({ name: 'a', data })));
  expect((await queue.getJobs('waiting', 0, 1)).map(({ data }) => data)).toEqual([10_000, 9_999]);
});

test('the last of many overlapping adds replaces the others', async () => {
  const queue = closed(new Queue('a', { connection: memory() }));
  const opts = { delay: 60_000, deduplication: { id: 'one', ttl: 60_000, replace: true } };
  await Promise.all(Array.from({ length: 50 }, (_, data) => queue.add('a', data, opts)));
  expect((await queue.getDelayed()).map(({ data }) => data)).toEqual([49]);
});

test('a deduplication id can be a number', async () => {
  const queue = closed(new Queue('a', { connection: memory() }));
  const { id } = await queue.add('a', {}, { deduplication: { id: 5 } });
  expect(await queue.getDeduplicationJobId(5)).toBe(id);
  expect(await queue.removeDeduplicationKey(5)).toBe(1);
});

test('a monitored Worker counts as knowing every job name', async () => {
  const { options, queue } = await onSqlite({ monitoring: true });
  const { id } = await queue.add('welcome', {}, { delay: 60_000 });
  closed(new Worker('mail', async () => 1, options));
  const { admin } = closed(await connectQueue(options.connection, { logger: false }));
  const codes = async () => (await admin.explain(id)).job.reasons.map(({ code }) => code);
  await waitFor('the worker', async () => !(await codes()).includes('no-worker'));
  expect(await codes()).toEqual(['delayed']);
});

/** Fails one attempt of the next job. */
async function failOne(queue: Queue): Promise<void> {
  const worker = new Worker(queue.name, () => Promise.reject(new Error('no')), queue.opts);
  await ended(worker, 1).finally(() => worker.close());
}

test('a job that starts during drain() keeps its attempts and its deduplication id', async () => {
  const { queue } = await onSqlite();
  const { id } = await queue.add('a', {}, { attempts: 2, backoff: 60_000, deduplication: { id: 'one' } });
  const { browser } = await queue.withStore((binding) => binding);
  vi.spyOn(browser, 'clearMatching').mockImplementationOnce((...args) =>
    failOne(queue).then(() => browser.clearMatching(...args)),
  );
  await queue.drain();
  expect(await queue.getJob(id)).toMatchObject({ attemptsMade: 1 });
  expect(await queue.getDeduplicationJobId('one')).toBe(id);
});

test('retryJobs() leaves a job that was retried and has failed again meanwhile', async () => {
  const { queue } = await onSqlite();
  const job = await queue.add('a', {});
  await failOne(queue);
  const other = closed(new Queue('mail', { connection: (context) => queue.opts.connection(context) }));
  const backend = await queue.withStore(({ failedJobs }) => failedJobs);
  vi.spyOn(backend, 'listFailed').mockImplementationOnce(async (query) => {
    const page = await backend.listFailed(query);
    await (await other.getJob(job.id)).retry();
    await failOne(queue);
    return page;
  });
  await queue.retryJobs();
  expect(await job.getState()).toBe('failed');
});
