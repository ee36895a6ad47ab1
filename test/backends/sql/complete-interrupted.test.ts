import { IsolationLevel } from '@mikro-orm/core';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it } from 'vitest';
import { ServerRefused } from '../../../lib/contract/index.js';
import { JobSucceeded } from '../../../lib/events/index.js';
import { type JobDelivery } from '../../../lib/index.js';
import { forEachCrashPoint } from '../../support/crash-points.js';
import { deferred, eventually, waitFor } from '../../support/eventually.js';
import { type Interceptor } from '../../support/feature-fixture.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';
import {
  backend,
  counts,
  DECLINED,
  describeWithPayments,
  EMPTY,
  EVENTS,
  execute,
  expireClaims,
  expireLeases,
  open,
  orm,
  pay,
  payments,
  reset,
  rollBack,
  ShortLease,
  TimesOut,
  useLimits,
} from '../../support/sql/payments.js';

function interruptionCases(): void {
  it('succeeds if the handler commits and then ignores its timeout', async () => {
    const finish = deferred();
    const app = open((delivery) => pay(delivery, 'paid', { result: 7 }).then(() => finish.promise));
    const id = await app.queue.push(new TimesOut('a'), { track: true });
    const running = app.runNext({ timeoutGraceSeconds: 0.01 });
    await eventually('the settlement', () => app.events.length === 2);
    finish.resolve();
    await running;
    expect(app.eventNames).toEqual(['JobStarted', 'JobSucceeded']);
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
    expect(app.eventNames).toEqual(['JobStarted', event]);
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
    expect(app.eventNames).toEqual(['JobStarted', 'JobSucceeded']);
    expect(await counts()).toMatchObject(EMPTY);
  });

  it(
    'has each effect once, and records each outcome, wherever the worker crashes',
    { tags: ['release', 'versions'] },
    async () => {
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
        await expireClaims();
        while ((await counts()).ready > 0) await next.runNext({ crashAllowance: hadCommitted ? 0 : 1 });
        expect(await payments()).toEqual(['first', 'second']);
        expect(await counts()).toMatchObject(EMPTY);
        const status = await next.queue.job(id!).status();
        expect(status).toMatchObject({ state: 'succeeded', result: 'first' });
        if (hadCommitted) expect([status?.attempts, next.begun]).toEqual([1, ['second']]);
      });
      expect(crashes).toBeGreaterThan(8);
    },
  );

  it("passes a flow's result on, and counts the job once, after a crash between the commit and the ack", async () => {
    const paid = deferred();
    const crashed = open(async (delivery) => {
      await pay(delivery, 'charge', { result: 7n });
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
    expect(await flow.results()).toEqual({ charge: 7n, ship: { charge: 7n } });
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

  it('frees the group of a completed job and groups the next job of its chain, also after a crash', async () => {
    const limits = { default: { perGroup: { concurrency: 1, ordered: true } } };
    await useLimits(limits);
    const paid = deferred();
    const crashed = open(async (delivery) => {
      await pay(delivery, 'a');
      await new Promise(() => paid.resolve());
    });
    const next = open();
    const inGroup = (label: string) => ({ job: new LabelledJob(label), group: 'north' });
    await next.queue.chain([inGroup('a'), inGroup('c')]);
    await next.queue.pushMany([inGroup('b')]);
    void crashed.runNext();
    await paid.promise;
    expect(await backend.reserve(['default'], 1)).toEqual([]);
    await expireLeases();
    for (let job = 0; job < 3; job += 1) await next.runNext();
    expect([await payments(), next.begun]).toEqual([
      ['a', 'b', 'c'],
      ['b', 'c'],
    ]);
    expect(await counts()).toMatchObject(EMPTY);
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

  it('lets other groups run while a grouped job is locked beyond its lease', async () => {
    const [marked, commit] = [deferred(), deferred()];
    const beforeCommit = () => (marked.resolve(), commit.promise);
    const slow = open((delivery) => pay(delivery, 'slow', { beforeCommit }));
    await slow.queue.push(new ShortLease('slow'), { group: 'north' });
    const running = slow.runNext();
    await marked.promise;
    await waitFor('the end of the lease', async () => (await counts()).ready === 1);
    const other = open();
    await other.push('other', { group: 'south' });
    await other.runNext();
    commit.resolve();
    await running;
    expect([await payments(), slow.eventNames]).toEqual([
      ['other', 'slow'],
      ['JobStarted', 'JobSucceeded'],
    ]);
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
    expect([stopped.eventNames.includes('JobSucceeded'), next.eventNames]).toEqual([false, ['JobSucceeded']]);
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
    expect([await payments(), app.eventNames]).toEqual([['paid'], ['JobStarted', 'JobSucceeded']]);
  });
}

describeWithPayments('complete() with crashes, stops and locks', (database) => {
  interruptionCases();
  if (database !== 'sqlite') concurrentCases(database === 'postgresql');
});
