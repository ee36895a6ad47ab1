import type { EntityManager } from '@mikro-orm/postgresql';
import { IsolationLevel } from '@mikro-orm/core';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { type QueueBackend, ServerRefused } from '../../../lib/contract/index.js';
import {
  JobDeferred,
  JobFailedPermanently,
  JobReleased,
  JobSettlementLost,
  JobSettlementUnknown,
  JobStarted,
  JobSucceeded,
} from '../../../lib/events/index.js';
import { FailJobException, Job, type JobDelivery } from '../../../lib/index.js';
import { migrateSqlQueue, sql } from '../../../lib/sql.js';
import type { WorkerOptions } from '../../../lib/worker/index.js';
import { forEachCrashPoint } from '../../support/crash-points.js';
import { deferred, eventually, waitFor } from '../../support/eventually.js';
import { FeatureFixture, type Interceptor } from '../../support/feature-fixture.js';
import { isTested } from '../../support/servers.js';
import { backendContext } from '../../support/sql/files.js';
import { administer, describeOnEachServer, type ServerOrm } from '../../support/sql/servers.js';
import { temporaryFolder } from '../../support/sql/sqlite-queue.js';
import { type Handler, LabelledJob } from '../../support/worker/worker-fixture.js';
import { MikroORM as SqliteOrm } from '@mikro-orm/better-sqlite';

@Job({ leaseSeconds: 0.6 })
class ShortLease {
  constructor(readonly label: string) {}

  handle(): void {}
}

@Job({ timeoutSeconds: 0.5 })
class TimesOut {
  constructor(readonly label: string) {}

  handle(): void {}
}

const EVENTS = [
  JobStarted,
  JobSucceeded,
  JobReleased,
  JobDeferred,
  JobFailedPermanently,
  JobSettlementLost,
  JobSettlementUnknown,
];
const DECLINED = new Error('The card was declined.');
const EMPTY = { ready: 0, delayed: 0, reserved: 0, failed: 0 };

let orm: ServerOrm;
let backend: QueueBackend;

function useDatabase(open: () => Promise<ServerOrm>, drop: () => unknown): void {
  beforeAll(async () => {
    orm = await open();
    await migrateSqlQueue(orm);
    await execute('create table payments (label varchar(20))');
    backend = await sql({ orm })(backendContext());
  });
  beforeEach(reset);
  afterAll(async () => {
    await backend.close();
    await orm.close(true);
    await drop();
  });
}

async function reset(): Promise<void> {
  for (const table of ['payments', 'kinetis_queue_jobs', 'kinetis_queue_failed_jobs'])
    await execute(`delete from ${table}`);
}

function execute(statement: string, em = orm.em): Promise<{ label: string }[]> {
  return em.getConnection().execute(statement, [], 'all', em.getTransactionContext());
}

const payments = async () =>
  (await execute('select label from payments order by 1')).map(({ label }) => label);
const expireLeases = () => execute('update kinetis_queue_jobs set due_at = 0 where state = 2');
const rollBack = (): Promise<never> => Promise.reject(DECLINED);

interface Payment {
  readonly result?: unknown;
  readonly beforeCommit?: (transaction: EntityManager) => unknown;
}

/** Inserts a payment and completes the job in one transaction. */
function pay(delivery: JobDelivery, label: string, { result, beforeCommit }: Payment = {}): Promise<void> {
  return orm.em.fork().transactional(async (transaction) => {
    await execute(`insert into payments values ('${label}')`, transaction);
    await delivery.complete({ transaction, result });
    await beforeCommit?.(transaction as EntityManager);
  });
}

/** Stands for one worker process. */
function open(handler: Handler = (delivery, { label }) => pay(delivery, label), intercept?: Interceptor) {
  const fixture = new FeatureFixture(
    { jobs: backend, state: backend },
    { jobs: [LabelledJob, ShortLease, TimesOut], ...(intercept && { intercept }) },
  );
  fixture.handler = handler;
  onTestFinished(() => fixture.stop());
  const runNext = (options: Partial<WorkerOptions> = {}) => fixture.worker(options, EVENTS).processNext(30);
  return Object.assign(fixture, { runNext });
}

const counts = () => backend.count('default');

function outcomeCases(): void {
  it('commits the effect, acks the job, frees its unique key and continues its chain once', async () => {
    const app = open();
    await app.push('unique', { uniqueKey: 'a' });
    await app.queue.chain([new LabelledJob('first'), new LabelledJob('second')]);
    for (let job = 0; job < 3; job += 1) await app.runNext();
    expect(await payments()).toEqual(['first', 'second', 'unique']);
    expect(app.told.filter((name) => name !== 'JobStarted')).toEqual(Array(3).fill('JobSucceeded'));
    expect(await counts()).toMatchObject(EMPTY);
    expect(await app.push('again', { uniqueKey: 'a' })).not.toBeNull();
  });

  it('throws after another worker has taken the job, which rolls the effect back', async () => {
    let thrown: unknown;
    const slow = open(async (delivery) => {
      await expireLeases();
      await open().runNext();
      await pay(delivery, 'late').catch((error: unknown) => (thrown = error));
    });
    await slow.push('other');
    await slow.runNext();
    expect(thrown).toMatchObject({ code: 'LEASE_LOST' });
    expect(await payments()).toEqual(['other']);
    expect(slow.told).toEqual(['JobStarted', 'JobSettlementLost']);
  });

  it('does not mistake a rollback for a commit after another worker has finished the job', async () => {
    const slow = open(async (delivery) => {
      await pay(delivery, 'undone', { beforeCommit: rollBack }).catch(() => undefined);
      await expireLeases();
      await open().runNext();
    });
    await slow.push('other');
    await slow.runNext();
    expect(await payments()).toEqual(['other']);
    expect(slow.told).toEqual(['JobStarted', 'JobSettlementLost']);
  });

  it('fails the attempt of a handler that rolls back and returns', async () => {
    const app = open((delivery) =>
      pay(delivery, 'undone', { beforeCommit: rollBack }).catch(() => undefined),
    );
    await app.queue.chain([{ job: new LabelledJob('first'), maxAttempts: 2 }, new LabelledJob('second')]);
    await app.runNext();
    await app.runNext();
    expect(app.told).toEqual(['JobStarted', 'JobReleased', 'JobStarted', 'JobFailedPermanently']);
    expect(app.events[1]).toMatchObject({ error: { code: 'JOB_NOT_COMPLETED' } });
    expect(await counts()).toMatchObject({ ...EMPTY, failed: 1 });
    expect(await payments()).toEqual([]);
  });

  it("retries with the handler's own error after a rollback", async () => {
    const app = open((delivery) => pay(delivery, 'undone', { beforeCommit: rollBack }));
    await app.push('a', { maxAttempts: 2 });
    await app.runNext();
    expect(app.events[1]).toMatchObject({ error: DECLINED });
    expect(await counts()).toMatchObject({ ...EMPTY, ready: 1 });
  });

  it('counts a rollback to a savepoint as a rollback', async () => {
    const app = open((delivery) =>
      orm.em.fork().transactional(async (outer) => {
        const nested = outer.transactional((transaction) =>
          delivery.complete({ transaction }).then(rollBack),
        );
        await nested.catch(() => undefined);
      }),
    );
    await app.push('a');
    await app.runNext();
    expect(app.events[1]).toMatchObject({ error: { code: 'JOB_NOT_COMPLETED' } });
  });

  it.each([DECLINED, new FailJobException('Too late.')])(
    'succeeds and does not run again if the handler commits and then throws %s',
    async (error) => {
      const app = open((delivery) => pay(delivery, 'paid').then(() => Promise.reject(error)));
      await app.push('a', { maxAttempts: 3 });
      await app.runNext();
      expect(app.told).toEqual(['JobStarted', 'JobSucceeded']);
      expect(app.logged('job.threw-after-completion')).toHaveLength(1);
      expect(await counts()).toMatchObject(EMPTY);
    },
  );

  it('accepts a second call after a rollback, and rejects one after a commit', async () => {
    let thrown: unknown;
    const app = open(async (delivery) => {
      await pay(delivery, 'undone', { result: 1, beforeCommit: rollBack }).catch(() => undefined);
      await pay(delivery, 'paid', { result: 2 });
      await pay(delivery, 'twice', { result: 3 }).catch((error: unknown) => (thrown = error));
    });
    const id = await app.push('a', { track: true });
    await app.runNext();
    expect(thrown).toMatchObject({ code: 'LEASE_LOST' });
    expect(await payments()).toEqual(['paid']);
    expect(await app.queue.job(id!).status()).toMatchObject({ state: 'succeeded', result: 2 });
  });

  it('rejects bad arguments, and does not succeed if the handler ignores that', async () => {
    const errors: unknown[] = [];
    const app = open(async (delivery) => {
      const note = (error: unknown) => errors.push(error);
      for (const options of [undefined, {}, { transaction: 'tx' }, { transaction: orm.em.fork() }])
        await delivery.complete(options as never).catch(note);
      await pay(delivery, 'undone', { result: new Map() }).catch(note);
    });
    await app.push('a');
    await app.runNext();
    const codes = [...Array(4).fill('INVALID_QUEUE_ARGUMENT'), 'UNSERIALIZABLE_RESULT'];
    expect(errors).toMatchObject(codes.map((code) => ({ code })));
    expect(await counts()).toMatchObject({ ...EMPTY, failed: 1 });
  });
}

function interruptionCases(): void {
  it('succeeds if the handler commits and then ignores its timeout', async () => {
    const finish = deferred();
    const app = open((delivery) => pay(delivery, 'paid', { result: 7 }).then(() => finish.promise));
    const id = await app.queue.push(new TimesOut('a'), { track: true });
    const running = app.runNext({ timeoutGraceSeconds: 0.01 });
    await eventually('the settlement', () => app.events.length === 2);
    finish.resolve();
    await running;
    expect(app.told).toEqual(['JobStarted', 'JobSucceeded']);
    expect(await app.queue.job(id).status()).toMatchObject({ state: 'succeeded', result: 7 });
  });

  it('throws once the job has timed out, and after the delivery has ended', async () => {
    const deliveries: JobDelivery[] = [];
    const app = open(async (delivery, { label }) => {
      deliveries.push(delivery);
      if (label === 'slow') await eventually('the timeout', () => delivery.signal.aborted);
      if (label === 'slow') await pay(delivery, label);
    });
    await app.queue.pushMany([new TimesOut('slow'), new LabelledJob('quick')]);
    await app.runNext();
    await app.runNext();
    expect(app.events[1]).toMatchObject({ error: { code: 'JOB_TIMEOUT' } });
    await expect(pay(deliveries[1]!, 'late')).rejects.toMatchObject({ code: 'STALE_JOB_HANDLE' });
    expect(await payments()).toEqual([]);
  });

  it.each([
    ['commits', () => undefined, 'JobSucceeded'],
    ['rolls back', rollBack, 'JobFailedPermanently'],
  ])('waits for a transaction that %s after the handler has returned', async (_, end, event) => {
    const app = open(async (delivery) => {
      const marked = deferred();
      const beforeCommit = () => (marked.resolve(), sleep(150).then(end));
      pay(delivery, 'paid', { beforeCommit }).catch(() => undefined);
      await marked.promise;
    });
    await app.push('a');
    await app.runNext();
    expect(app.told).toEqual(['JobStarted', event]);
  });

  it('acks a committed job at a forced stop', async () => {
    const [paid, finish] = [deferred(), deferred()];
    const app = open((delivery) => pay(delivery, 'paid').then(() => (paid.resolve(), finish.promise)));
    await app.push('a');
    const worker = app.worker({}, EVENTS);
    void worker.run();
    await paid.promise;
    await worker.forceStop();
    await eventually('the settlement', () => app.events.length === 2);
    finish.resolve();
    expect(app.told).toEqual(['JobStarted', 'JobSucceeded']);
    expect(await counts()).toMatchObject(EMPTY);
  });

  it('has each effect once, and records each outcome, wherever the worker crashes', async () => {
    const crashes = await forEachCrashPoint(async (crash) => {
      await reset();
      const next = open((delivery, { label }) => pay(delivery, label, { result: label }));
      const [id] = await next.queue.chain([
        { job: new LabelledJob('first'), track: true },
        new LabelledJob('second'),
      ]);
      const doomed = open(undefined, crash.intercept);
      let transaction: Promise<unknown> | undefined;
      const killed = deferred<never>();
      doomed.handler = (delivery, { label }) => {
        // The database rolls back the open transaction of a killed process.
        const complete: JobDelivery['complete'] = (options) =>
          Promise.race([delivery.complete(options), killed.promise]);
        return (transaction = pay({ complete } as JobDelivery, label, { result: label }));
      };
      await crash.run(() => doomed.runNext());
      killed.promise.catch(() => undefined);
      killed.reject(DECLINED);
      await transaction?.catch(() => undefined);
      const hadCommitted = (await payments()).length > 0;
      await expireLeases();
      await execute('update kinetis_queue_state_records set updated_at = 0');
      while ((await counts()).ready > 0) await next.runNext({ crashAllowance: hadCommitted ? 0 : 1 });
      expect(await payments()).toEqual(['first', 'second']);
      expect(await counts()).toMatchObject(EMPTY);
      const status = await next.queue.job(id!).status();
      expect(status).toMatchObject({ state: 'succeeded', result: 'first' });
      if (hadCommitted) expect([status?.attempts, next.begun]).toEqual([1, ['second']]);
    });
    expect(crashes).toBeGreaterThan(8);
  });

  it("passes a flow's result on, and counts the job once, after a crash between the commit and the ack", async () => {
    const paid = deferred();
    const crashed = open(async (delivery) => {
      await pay(delivery, 'charge', { result: 7 });
      await new Promise(() => paid.resolve());
    });
    const next = open(async (delivery) => pay(delivery, 'ship', { result: await delivery.results() }));
    const flow = await next.queue.flow({
      charge: new LabelledJob('charge'),
      ship: { job: new LabelledJob('ship'), after: ['charge'] },
    });
    void crashed.runNext();
    await paid.promise;
    await expireLeases();
    await next.runNext();
    await next.runNext();
    expect(await flow.wait()).toMatchObject({ state: 'succeeded', total: 2, succeeded: 2 });
    expect(await flow.results()).toEqual({ charge: 7, ship: { charge: 7 } });
    expect([await payments(), next.begun]).toEqual([['charge', 'ship'], ['ship']]);
  });

  it('counts a member of a batch by its transaction, and not by the end of its handler', async () => {
    const app = open((delivery, { label }) =>
      label === 'paid'
        ? pay(delivery, label).then(rollBack)
        : pay(delivery, label, { beforeCommit: rollBack }).catch(() => undefined),
    );
    const batch = await app.queue.batch([new LabelledJob('paid'), new LabelledJob('undone')]);
    await app.runNext();
    await app.runNext();
    expect(await batch.wait()).toMatchObject({ succeeded: 1, failed: 1 });
    expect((await batch.failed()).members).toMatchObject([{ id: batch.ids[1] }]);
  });

  it('keeps the lease of a handler that continues after a rollback', async () => {
    let renewals = 0;
    const intercept: Interceptor = (name, call) =>
      call().finally(() => (renewals += name === 'settle' ? 1 : 0));
    const app = open(async (delivery) => {
      await pay(delivery, 'undone', { beforeCommit: rollBack }).catch(() => undefined);
      const before = renewals;
      await eventually('two renewals', () => renewals >= before + 2);
    }, intercept);
    await app.queue.push(new ShortLease('a'));
    await app.runNext();
    expect(app.events[1]).toMatchObject({ error: { code: 'JOB_NOT_COMPLETED' } });
  });
}

/** SQLite has one writer, so nothing else can write while a transaction is open. */
function concurrentCases(isPostgresql: boolean): void {
  it('does not renew a locked job, and lets other jobs run, until a commit after the lease', async () => {
    const commit = deferred();
    let settlements = 0;
    let isLocked = false;
    const intercept: Interceptor = (name, call) => (
      (settlements += name === 'settle' && isLocked ? 1 : 0),
      call()
    );
    const beforeCommit = () => ((isLocked = true), commit.promise);
    const slow = open((delivery) => pay(delivery, 'slow', { beforeCommit }), intercept);
    const id = await slow.queue.push(new ShortLease('slow'));
    const running = slow.runNext();
    await eventually('the mark', () => isLocked);
    await waitFor('the end of the lease', async () => (await counts()).ready === 1);
    const other = open((delivery, { label }) =>
      delivery.extend({ seconds: 60 }).then(() => pay(delivery, label)),
    );
    await other.push('other');
    await other.runNext();
    expect([await payments(), settlements]).toEqual([['other'], 0]);
    commit.resolve();
    await running;
    expect(slow.events[1]).toEqual(expect.any(JobSucceeded));
    expect(slow.events[1]).toMatchObject({ id });
    expect(await counts()).toMatchObject(EMPTY);
  });

  it('never runs a job again whose transaction commits after a forced stop', async () => {
    const [marked, commit] = [deferred(), deferred()];
    const beforeCommit = () => (marked.resolve(), commit.promise);
    const stopped = open((delivery) => pay(delivery, 'paid', { beforeCommit }));
    await stopped.push('a');
    const worker = stopped.worker({}, EVENTS);
    void worker.run();
    await marked.promise;
    await worker.forceStop();
    commit.resolve();
    await eventually('the settlement', () => stopped.events.length === 2);
    await expireLeases();
    const next = open();
    await next.runNext();
    expect([stopped.told.includes('JobSucceeded'), next.told]).toEqual([false, ['JobSucceeded']]);
    expect(await payments()).toEqual(['paid']);
  });

  it('under repeatable read, either completes despite a renewal or asks for the transaction again', async () => {
    const errors: unknown[] = [];
    const app = open(async (delivery) => {
      const attempt = (renews: boolean) =>
        orm.em.fork().transactional(
          async (transaction) => {
            await execute('select * from payments', transaction);
            if (renews) await delivery.extend({ seconds: 60 });
            await execute("insert into payments values ('paid')", transaction);
            await delivery.complete({ transaction });
          },
          { isolationLevel: IsolationLevel.REPEATABLE_READ },
        );
      await attempt(true).catch((error: unknown) => (errors.push(error), attempt(false)));
    });
    await app.push('a');
    await app.runNext();
    if (isPostgresql) expect(errors).toMatchObject([{ cause: { code: '40001' } }]);
    for (const error of errors) expect(error).toBeInstanceOf(ServerRefused);
    expect([await payments(), app.told]).toEqual([['paid'], ['JobStarted', 'JobSucceeded']]);
  });
}

describe.runIf(isTested('sqlite'))('complete() (sqlite)', () => {
  let folder: ReturnType<typeof temporaryFolder>;
  const options = { entities: [], discovery: { warnWhenNoEntities: false } };
  useDatabase(
    async () =>
      (await SqliteOrm.init({
        ...options,
        dbName: `${(folder = temporaryFolder()).path}/app.sqlite`,
      })) as never,
    () => folder.remove(),
  );
  outcomeCases();
  interruptionCases();
});

describeOnEachServer('complete()', (driver) => {
  const dbName = `kinetis_test_complete_${process.pid}_${Date.now()}`;
  const isPostgresql = driver.name === 'postgresql';
  useDatabase(
    () => administer(driver, `create database ${dbName}`).then(() => driver.open({ dbName })),
    () => administer(driver, `drop database ${dbName}${isPostgresql ? ' with (force)' : ''}`),
  );
  outcomeCases();
  interruptionCases();
  concurrentCases(isPostgresql);
});
