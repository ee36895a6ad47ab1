// @module-tag release
// @module-tag versions
// Each test creates a database with its own users.
import { expect, it } from 'vitest';
import type { SqlBackend } from '../../../lib/backends/sql/sql.backend.js';
import {
  type Failure,
  SchemaOutdatedException,
  ServerRefused,
  type Settlement,
} from '../../../lib/contract/index.js';
import { connectQueue, getQueueToken } from '../../../lib/index.js';
import { waitFor } from '../../support/eventually.js';
import { migrateSqlQueue, sql } from '../../../lib/sql.js';
import { FeatureFixture } from '../../support/feature-fixture.js';
import { granted } from '../../support/sql/grants.js';
import { openProducer, Plain, WithSteps } from '../../support/sql/producer.js';
import { KIND, statusesOf, write } from '../../support/sql/state.js';
import { newJob, openBackend } from '../../support/sql/files.js';
import { describeOnEachServer, type ServerDriver, type ServerOrm } from '../../support/sql/servers.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';

const failure: Failure = { cause: 'fatal', error: 'TypeError', message: 'gone', stack: null };
const applied = { status: 'applied' };
const duplicate = { status: 'duplicate' };
const key = { uniqueKey: 'a'.repeat(64) };

async function expectRefused(what: string, doing: Promise<unknown>): Promise<void> {
  const error: unknown = await doing.then(
    () => new Error(`Expected ${what} to be refused; it was not.`),
    (reason: unknown) => reason,
  );
  expect(error).toBeInstanceOf(ServerRefused);
  expect(error).toHaveProperty('cause.code', expect.stringMatching(/^(42501|ER_\w+_DENIED_ERROR)$/));
}

async function expectDenied(orm: ServerOrm, sql: string): Promise<void> {
  await expect(orm.em.getConnection().execute(sql)).rejects.toThrow(/denied|must be owner/);
}

async function expectPushRefused(backend: SqlBackend, job = newJob()): Promise<void> {
  const [outcome] = await backend.store([job]);
  expect(outcome?.status).toBe('refused');
  await expectRefused('push', Promise.reject(outcome?.status === 'refused' ? outcome.error : null));
}

/** The next job of the queue, as soon as its delay is over. */
function nextOf(backend: SqlBackend): Promise<unknown> {
  return waitFor('a job to reserve', async () => (await backend.reserve(['mail'], 1))[0]?.receipt ?? false);
}

/** What a worker does in its life: each settlement, and what the failed store and the queue's lists offer. */
async function workThrough(backend: SqlBackend): Promise<void> {
  const settle = async (settlement: Settlement): Promise<void> => {
    expect(await backend.settle([settlement])).toEqual([applied]);
  };
  const back = { operation: 'release', changes: { attempts: 1 } } as const;
  await backend.connect();
  const job = newJob(key);
  expect(await backend.store([job])).toEqual([applied]);
  expect(await backend.store([newJob(key)])).toEqual([duplicate]);
  const first = await nextOf(backend);
  await settle({ operation: 'extend', receipt: first, seconds: 30 });
  await settle({ ...back, receipt: first, delaySeconds: 0 });
  await settle({ ...back, receipt: await nextOf(backend), delaySeconds: 0.01 });
  await settle({ operation: 'fail', receipt: await nextOf(backend), failure });
  expect((await backend.listFailed({ limit: 10 })).jobs).toMatchObject([{ id: job.id }]);
  expect(await backend.retryFailed(job.id)).toBe('retried');
  await settle({ operation: 'ack', receipt: await nextOf(backend), followUps: [newJob()] });
  await settle({ operation: 'fail', receipt: await nextOf(backend), failure });
  expect(await backend.retryAllFailed()).toMatchObject({ retried: 1 });
  await settle({ operation: 'fail', receipt: await nextOf(backend), failure });
  expect(await backend.flushFailed()).toBe(1);

  const delayed = newJob({ delaySeconds: 1_000 });
  await backend.store([delayed, newJob()]);
  expect(await backend.promoteJob('mail', delayed.id)).toBe(true);
  expect(await backend.removeJob('mail', delayed.id)).toBe(true);
  expect(await backend.count('mail')).toMatchObject({ ready: 1, delayed: 0, reserved: 0, failed: 0 });
  expect(await backend.clear('mail')).toBe(1);
}

/** A producer with the grants for keys, the state store and groups, and with those of the other blocks. */
async function pusherWith(driver: ServerDriver, ...blocks: string[]) {
  const { connectionOf, backendOf, grant, family } = await granted(driver);
  if (family === 'mysql') await grant('mysql unique');
  for (const block of [`${family} state`, `${family} groups`, ...blocks]) await grant(block);
  return { ...(await openProducer(connectionOf('pusher'))), worker: await backendOf('worker') };
}

async function repeated<T>(push: () => Promise<T>): Promise<T[]> {
  return [await push(), await push()];
}

describeOnEachServer('a producer with the grants of docs/backends/sql.md', (driver) => {
  const id = expect.any(String);
  const lacking = (grant: RegExp) => ({
    code: 'QUEUE_SERVER_REFUSED',
    message: expect.stringMatching(grant),
  });

  it('makes most pushes without reading jobs, and learns the grant that the others need', async () => {
    const { app, queue, bull, inTransaction } = await pusherWith(driver);
    async function pushEachKind(target: typeof queue, uniqueKey: string, options = {}): Promise<void> {
      const keyed = { uniqueKey, track: true, group: 'a', ...options };
      expect(await repeated(() => target.push(new Plain(), keyed))).toContainEqual(id);
      await target.push(new WithSteps(), options);
      await target.chain([new Plain(), new Plain()], options);
      await target.batch([new Plain(), new WithSteps()], { onFinish: new Plain(), ...options });
      await target.flow({ a: new Plain(), b: { job: new Plain(), after: ['a'] } }, options);
    }
    await pushEachKind(queue, 'outside');
    await inTransaction((options) => pushEachKind(queue, 'inside', options));
    await inTransaction((options) => pushEachKind(app.get(getQueueToken('broker')), 'outbox', options));
    await repeated(() => queue.batch([{ job: new Plain(), uniqueKey: 'member' }]));
    await repeated(() => queue.push(new Plain(), { debounce: { key: 'a', seconds: 60 } }));
    await queue.job(await queue.push(new WithSteps())).signal('go', 1);
    await bull.add('a', {});

    const joining = { uniqueKey: 'outside', onDuplicate: 'join' } as const;
    for (const push of [
      () => queue.push(new WithSteps(), { uniqueKey: 'steps' }),
      () => queue.push(new Plain(), joining),
      () => inTransaction((options) => queue.push(new Plain(), { ...joining, ...options })),
      () => queue.push(new Plain(), { uniqueKey: 'outside', onDuplicate: 'replace' }),
      () => bull.add('a', {}, { jobId: 'a' }),
      () => bull.add('a', {}, { deduplication: { id: 'a' } }),
    ])
      await expect(repeated(push)).rejects.toMatchObject(lacking(/select on kinetis_queue_jobs/));
  });

  it('joins, and repeats keys and ids, if it may read jobs', async () => {
    const { queue, bull, worker, inTransaction } = await pusherWith(driver, 'read jobs');
    async function pushEachKind(uniqueKey: string, options = {}): Promise<void> {
      const ids = await repeated(() => queue.push(new WithSteps(), { uniqueKey, ...options }));
      expect(ids).toEqual([id, null]);
      expect(await queue.push(new WithSteps(), { uniqueKey, onDuplicate: 'join', ...options })).toBe(ids[0]);
      await repeated(() => bull.add('a', {}, { jobId: uniqueKey, ...options }));
    }
    await pushEachKind('outside');
    await inTransaction((options) => pushEachKind('inside', options));
    await (await queue.find('outside')).signal('go', 1);
    await repeated(() => bull.add('a', {}, { deduplication: { id: 'a' } }));
    const [{ receipt }] = await worker.reserve(['bull'], 1);
    await worker.settle([{ operation: 'fail', receipt, failure }]);
    await bull.add('a', {}, { jobId: 'outside' });
    expect(await worker.count('bull')).toMatchObject({ ready: 2, failed: 1 });

    const replace = () => bull.add('a', {}, { delay: 600_000, deduplication: { id: 'b', replace: true } });
    await expect(repeated(replace)).rejects.toMatchObject(lacking(/delete on kinetis_queue_jobs/));
  });

  it('replaces, reschedules and cancels, if it may also change jobs', async () => {
    const { queue, bull, worker, inTransaction } = await pusherWith(driver, 'read jobs', 'change jobs');
    const entries = [
      { job: new Plain(), uniqueKey: 'a', onDuplicate: 'replace', group: 'a' },
      { job: new WithSteps(), uniqueKey: 'b', onDuplicate: 'replace' },
    ] as const;
    await repeated(() => queue.pushMany(entries));
    await inTransaction((options) => queue.pushMany(entries, options));
    await (await queue.find('a')).reschedule({ delaySeconds: 600 });
    await (await queue.find('b')).cancel();
    await repeated(() => bull.add('a', {}, { delay: 600_000, deduplication: { id: 'a', replace: true } }));
    for (const name of ['default', 'bull'])
      expect(await worker.count(name)).toMatchObject({ ready: 0, delayed: 1 });
  });
});

describeOnEachServer('the grants of docs/backends/sql.md', (driver) => {
  it('let the migrator make the tables, and look again', async () => {
    expect((await granted(driver)).versions).toEqual([6, 6]);
  });

  it('let a worker migrate at every start, as long as no migration is pending', async () => {
    const { backendOf, connectionOf, undoMigration } = await granted(driver);
    expect(await migrateSqlQueue(connectionOf('worker'))).toBe(6);
    await undoMigration();
    const backend = await backendOf('worker');
    await expect(backend.connect()).rejects.toBeInstanceOf(SchemaOutdatedException);
    await expectRefused('migrate', backend.migrate());
  });

  it('let the pusher drop duplicates with a state store, also in a transaction that then commits', async () => {
    const { backendOf, ormOf, grant, family } = await granted(driver);
    if (family === 'mysql') await grant('mysql unique');
    const backend = await backendOf('pusher');
    const { queue } = new FeatureFixture({ jobs: backend, state: backend });
    const twice = async (options) => [
      await queue.push(new LabelledJob('a'), options),
      await queue.push(new LabelledJob('b'), options),
    ];
    const once = [expect.any(String), null];
    expect(await twice({ uniqueKey: 'without grants' })).toEqual(once);
    await grant(`${family} state`);
    expect(await twice({ uniqueKey: 'tracked', track: true })).toEqual(once);
    const { em } = await ormOf('pusher');
    expect(
      await em.fork().transactional((transaction) => twice({ uniqueKey: 'inside', transaction })),
    ).toEqual(once);
    expect(await (await backendOf('worker')).count('default')).toMatchObject({ ready: 3 });
  });

  it('let the pusher and the worker use the state store, and the reader only read it', async () => {
    const { backendOf, ormOf, grant, family } = await granted(driver);
    const worker = await backendOf('worker');
    const store = worker.stateStore();
    const problems = async () => (await worker.diagnose()).filter(({ level }) => level === 'problem');
    await expectRefused('connect', store.connect());
    expect(await problems()).toMatchObject([{ topic: 'grants' }]);
    await grant(`${family} state`);
    expect(await problems()).toEqual([]);

    const pusher = (await backendOf('pusher')).stateStore();
    const put = { due: { at: 1 }, listed: { group: 'g', position: 0 } };
    const { em } = await ormOf('pusher');
    await em.transactional((transaction) => pusher.write([write('a', null, put)], { transaction }));
    const writes = [write('a', 'v1', put), write('b', null, { expires: { at: 1 } })];
    expect(await statusesOf(pusher, writes)).toEqual(['applied', 'applied']);
    const reader = (await backendOf('reader')).stateStore();
    expect((await reader.list(KIND, 'g', { limit: 5 })).records).toMatchObject([{ name: 'a' }]);
    expect(await statusesOf(reader, [write('a', 'v1', null)])).toEqual(['refused']);
    expect((await store.claimDue(KIND, { limit: 5, leaseMs: 1 })).records).toHaveLength(1);
    expect(await store.removeExpired(5)).toBe(1);
    expect(await store.trim(KIND, 'g', { keep: 0, limit: 5 })).toBe(1);
  });

  it('cover the outcomes of tracked jobs, and doctor names what a user lacks', async () => {
    const { backendOf, grant, family } = await granted(driver);
    await grant(`${family} state`);
    const lacksOf = async (role): Promise<string[]> => {
      const backend = await backendOf(role);
      backend.stateStore();
      const messages = (await backend.diagnose()).map(({ message }) => message);
      return messages.flatMap(
        (message) => /([a-z, ]+) on kinetis_queue_outcomes/.exec(message)?.[1].trim() ?? [],
      );
    };
    expect(await lacksOf('worker')).toEqual([]);
    expect(await lacksOf('operator')).toEqual([]);
    expect(await lacksOf('reader')).toEqual(['insert, delete', 'delete']);
    await grant(`${family} groups`);
    expect(await lacksOf('pusher')).toEqual(['select, insert, delete', 'select', 'delete']);
    for (const block of ['read jobs', 'change jobs']) await grant(block);
    expect(await lacksOf('pusher')).toEqual(['insert']);
  });

  it('let each role use limits and groups, which plain jobs need no grant for', async () => {
    const { backendOf, connectionOf, grant, family } = await granted(driver);
    const limits = { mail: { concurrency: 5, perGroup: { concurrency: 1, ordered: true } } };
    const worker = await openBackend({ connection: connectionOf('worker'), limits });
    const grants = async () =>
      (await worker.diagnose()).filter(({ message }) => message.includes('group_arrivals'));
    const [pusher, monitor] = [await backendOf('pusher'), await backendOf('monitor')];
    expect(await monitor.limitStatus('mail', 5)).toMatchObject({ groups: 0 });
    await expectRefused('connect', worker.connect());
    await expectPushRefused(pusher, { ...newJob(), group: 'a' });
    expect(await grants()).toMatchObject([{ level: 'warning' }]);
    await grant(`${family} groups`);
    expect(await grants()).toEqual([]);

    await workThrough(worker);
    const jobs = [0, 0, 0, 100].map((delaySeconds) => ({ ...newJob({ delaySeconds }), group: 'a' }));
    expect(await pusher.store(jobs)).toEqual(jobs.map(() => applied));
    await worker.settle([
      { operation: 'release', receipt: await nextOf(worker), changes: {}, delaySeconds: 100 },
    ]);
    await worker.pauseFor('mail', 'b', 1);
    const controls = (await backendOf('operator')).limitControls();
    for (const override of [{ concurrency: 1 }, { rate: null }, null])
      await controls.override('mail', override);
    for (const action of ['pauseGroup', 'clearGroup', 'resumeGroup'] as const)
      await controls[action]('mail', 'c');
    expect(await monitor.limitControls().groupStatus('mail', 'a')).toMatchObject({ waiting: 4 });
    for (const backend of [monitor, await backendOf('reader')]) {
      expect(await backend.count('mail')).toMatchObject({ ready: 2, delayed: 2 });
      expect((await backend.limitStatus('mail', 5)).largestGroups).toMatchObject([
        { waiting: 4, heldBy: 'order' },
      ]);
    }
    expect(await worker.removeJob('mail', jobs[0]?.id ?? '')).toBe(true);
    expect(await worker.clear('mail')).toBe(3);
  });

  it('let the pusher push, and neither read a body, reserve, nor settle', async () => {
    const { backendOf, ormOf } = await granted(driver);
    const backend = await backendOf('pusher');
    const orm = await ormOf('pusher');
    expect(await backend.store([newJob()])).toEqual([applied]);
    expect(await backend.store([newJob(), newJob({ delaySeconds: 5 })])).toEqual([applied, applied]);
    await orm.em.transactional(async (transaction) => {
      expect(await backend.store([newJob()], { transaction })).toEqual([applied]);
    });
    await expectRefused('reserve', backend.reserve(['mail'], 1));
    await expectRefused('count', backend.count('mail'));
    await expectRefused('clear', backend.clear('mail'));
    await expectRefused('list', backend.listJobs({ queue: 'mail', state: 'ready', limit: 1 }));
    await expectRefused('failed', backend.listFailed({ limit: 1 }));
    await expectRefused('pause', backend.pauseQueue('mail'));
    await expectRefused('connect', backend.connect());
    await expectDenied(orm, 'select body from kinetis_queue_jobs');
    await expectDenied(orm, 'delete from kinetis_queue_jobs');
    await expectDenied(orm, "update kinetis_queue_jobs set body = ''");
    expect(await (await backendOf('monitor')).count('mail')).toMatchObject({ ready: 3, delayed: 1 });
  });

  it('let the pusher cancel a running job, although it cannot reach its row', async () => {
    const { backendOf } = await granted(driver);
    const [pusher, worker, job] = [await backendOf('pusher'), await backendOf('worker'), newJob()];
    await pusher.store([job]);
    await nextOf(worker);
    expect([await pusher.preventCompletion(job.id), await worker.preventCompletion(job.id)]).toEqual([
      true,
      true,
    ]);
  });

  it('let the pusher use unique keys, with no more than the page says', async () => {
    const { backendOf, ormOf, grant } = await granted(driver);
    const backend = await backendOf('pusher');
    if (driver.name !== 'postgresql') {
      await expectPushRefused(backend, newJob(key));
      await grant('mysql unique');
    }
    const pusher = await backendOf('pusher');
    expect(await pusher.store([newJob(key), newJob()])).toEqual([applied, applied]);
    expect(await pusher.store([newJob(key), newJob()])).toEqual([duplicate, applied]);
    const orm = await ormOf('pusher');
    await orm.em.transactional(async (transaction) => {
      expect(await pusher.store([newJob(key), newJob()], { transaction })).toEqual([duplicate, applied]);
    });
    await expectRefused('reserve', pusher.reserve(['mail'], 1));
    await expectDenied(orm, 'select body from kinetis_queue_jobs');
    await expectDenied(orm, 'delete from kinetis_queue_jobs');
  });

  it('let an application push and count that has the grants of both', async () => {
    const { backendOf, grant, family } = await granted(driver);
    await grant(`${family} after`, { of: 'monitor', to: 'pusher' });
    const backend = await backendOf('pusher');
    await backend.store([newJob()]);
    expect(await backend.count('mail')).toMatchObject({ ready: 1 });
    await expectRefused('list', backend.listJobs({ queue: 'mail', state: 'ready', limit: 1 }));
  });

  it('let the worker do all that a worker does, and not pause', async () => {
    const { backendOf, ormOf } = await granted(driver);
    const backend = await backendOf('worker');
    await workThrough(backend);
    await expectRefused('pause', backend.pauseQueue('mail'));
    await (await backendOf('operator')).pauseQueue('mail');
    await backend.store([newJob()]);
    expect(await backend.reserve(['mail'], 1)).toEqual([]);
    await expectRefused('resume', backend.resumeQueue('mail'));
    await expectDenied(await ormOf('worker'), 'drop table kinetis_queue_jobs');
  });

  it('let the operator pause and resume beside what a worker does', async () => {
    const { backendOf } = await granted(driver);
    const backend = await backendOf('operator');
    await workThrough(backend);
    await backend.pauseQueue('mail');
    await backend.pauseQueue('mail');
    expect(await backend.count('mail')).toMatchObject({ paused: true });
    await backend.resumeQueue('mail');
    expect(await backend.count('mail')).toMatchObject({ paused: false });
  });

  it('let the reader look at everything, and change nothing', async () => {
    const { backendOf } = await granted(driver);
    const worker = await backendOf('worker');
    const jobs = [newJob(), newJob()];
    await worker.store(jobs);
    await worker.settle([{ operation: 'fail', receipt: await nextOf(worker), failure }]);
    const reader = await backendOf('reader');
    await reader.connect();
    expect(await reader.count('mail')).toMatchObject({ ready: 1, failed: 1 });
    expect(await reader.queues()).toEqual(['mail']);
    const { jobs: listed } = await reader.listJobs({ queue: 'mail', state: 'ready', limit: 5 });
    expect(listed).toMatchObject([{ id: jobs[1]?.id, body: jobs[1]?.body }]);
    for (const state of ['delayed', 'reserved'] as const) {
      expect((await reader.listJobs({ queue: 'mail', state, limit: 5 })).jobs).toEqual([]);
    }
    expect(await reader.findJob('mail', jobs[1]?.id ?? '')).toMatchObject({ body: jobs[1]?.body });
    expect((await reader.listFailed({ queue: 'mail', limit: 5 })).jobs).toMatchObject([{ id: jobs[0]?.id }]);
    expect(await reader.findFailed(jobs[0]?.id ?? '')).toMatchObject({ failure });
    await expectPushRefused(reader);
    await expectRefused('reserve', reader.reserve(['mail'], 1));
    await expectRefused('retry', reader.retryFailed(jobs[0]?.id ?? ''));
    await expectRefused('flush', reader.flushFailed());
    await expectRefused('clear', reader.clear('mail'));
    await expectRefused('remove', reader.removeJob('mail', jobs[1]?.id ?? ''));
    await expectRefused('pause', reader.pauseQueue('mail'));
  });

  it('let the monitor count, and read no argument', async () => {
    const { backendOf } = await granted(driver);
    await (await backendOf('pusher')).store([newJob(), newJob({ delaySeconds: 5 })]);
    const monitor = await backendOf('monitor');
    await monitor.connect();
    expect(await monitor.count('mail')).toMatchObject({ ready: 1, delayed: 1, failed: 0, paused: false });
    expect(await monitor.queues()).toEqual(['mail']);
    await expectRefused('list', monitor.listJobs({ queue: 'mail', state: 'ready', limit: 1 }));
    await expectRefused('failed', monitor.listFailed({ limit: 1 }));
    await expectPushRefused(monitor);
  });
});

describeOnEachServer('a monitor that may not read jobs', (driver) => {
  it('measures the demand of a queue with a paused group and a delayed job', async () => {
    const { connectionOf, backendOf, grant, family } = await granted(driver);
    await grant(`${family} groups`);
    const operator = await backendOf('operator');
    await operator.store([{ ...newJob(), group: 'a' }, newJob({ delaySeconds: 600 })]);
    await operator.pauseFor('mail', 'a', 600);
    const monitor = await connectQueue(sql({ connection: connectionOf('monitor') }));
    const demand = await monitor.admin.demand({ queues: ['mail'] }).finally(() => monitor.close());
    expect(demand.total).toBe(1);
  });
});
