import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import { ConnectionFailed } from '../../../lib/contract/index.js';
import { deferred } from '../../support/eventually.js';
import { FeatureFixture, type Interceptor, memoryServers, wrap } from '../../support/feature-fixture.js';
import { WITH_RECORD } from '../../support/lazy-jobs.js';
import {
  backend,
  counts,
  describeWithPayments,
  EMPTY,
  open,
  pay,
  payments,
  rollBack,
  ShortLease,
} from '../../support/sql/payments.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';

/** Starts a worker whose handler waits before it pays. `finish()` lets it, and returns what `complete()` threw. */
async function startRun(worker = open()) {
  const [started, proceed] = [deferred(), deferred()];
  let thrown: unknown;
  worker.handler = async (delivery) => {
    started.resolve();
    await proceed.promise;
    await pay(delivery, 'paid').catch((error: unknown) => Promise.reject((thrown = error)));
  };
  const running = worker.runNext();
  await started.promise;
  return () => (proceed.resolve(), running.then(() => thrown));
}

/** Returns a process that calls `work` just before its first write to the state store. It sees only jobs with a record. */
function withWorkBeforeWrite(work: () => Promise<unknown>) {
  let working: Promise<unknown> | undefined;
  return open(undefined, (name, call) => (name === 'state.write' ? (working ??= work()).then(call) : call()));
}

const failingCheck: Interceptor = (name, call) =>
  name === 'state.readDuring' ? Promise.reject(new ConnectionFailed('The store is down.')) : call();

describeWithPayments('complete() of a job that is cancelled', (database) => {
  it.for(['job', 'batch'])('throws once cancel() of the %s has returned true', async (kind) => {
    const { queue } = open();
    const job = new LabelledJob('a');
    const handle =
      kind === 'job' ? queue.job(await queue.push(job, { track: true })) : await queue.batch([job]);
    const finish = await startRun();
    expect(await handle.cancel()).toBe(true);
    expect(await finish()).toMatchObject({ code: 'JOB_CANCELLED' });
    expect([await payments(), await counts()]).toMatchObject([[], EMPTY]);
    expect(await handle.status()).toMatchObject({ state: 'cancelled' });
  });

  it('throws if the state store is another server', async () => {
    const { state } = await memoryServers();
    const servers = { jobs: backend, state: wrap(state, { capabilities: backend.capabilities }) };
    const [producer, worker] = [new FeatureFixture(servers), new FeatureFixture(servers)];
    onTestFinished(() => worker.stop());
    const batch = await producer.queue.batch([new LabelledJob('a')]);
    const finish = await startRun(Object.assign(worker, { runNext: () => worker.worker().processNext(30) }));
    expect(await batch.cancel()).toBe(true);
    expect([await finish(), await payments()]).toMatchObject([{ code: 'JOB_CANCELLED' }, []]);
  });

  it.for([
    ['commits', () => undefined, 'succeeded'],
    ['rolls back', rollBack, 'cancelled'],
  ] as const)('makes cancel() wait for a transaction that %s', async ([, end, state]) => {
    let cancelling: Promise<boolean> | undefined;
    const [isWaiting, hasRead] = [deferred(), deferred()];
    const app = open(undefined, (name, call) => {
      if (name === 'preventCompletion') isWaiting.resolve();
      // SQLite has one connection, so the status is read before the transaction.
      return name === 'state.read'
        ? call()
            .finally(hasRead.resolve)
            .then((read) => marked.promise.then(() => read))
        : call();
    });
    const marked = deferred();
    const id = (await app.push('a', { track: true, maxAttempts: 2 })) as string;
    await open(async (delivery) => {
      cancelling = app.queue.job(id).cancel();
      await hasRead.promise;
      const beforeCommit = () => (marked.resolve(), Promise.race([isWaiting.promise, cancelling]).then(end));
      await pay(delivery, 'paid', { beforeCommit }).finally(() => cancelling);
    }).runNext();
    expect([await cancelling, await payments()]).toEqual(
      state === 'cancelled' ? [true, []] : [false, ['paid']],
    );
    expect(await app.queue.job(id).status()).toMatchObject({ state });
  });

  it('does not commit or fail while cancel() is about to write the status', async () => {
    const id = (await open().push('a', WITH_RECORD)) as string;
    const app = withWorkBeforeWrite(await startRun());
    expect(await app.queue.job(id).cancel()).toBe(true);
    expect([await payments(), await counts()]).toMatchObject([[], EMPTY]);
  });

  it('commits in the next delivery if cancel() is too slow, which then returns false', async () => {
    const id = (await open().push('a', WITH_RECORD)) as string;
    const finish = await startRun();
    const [paid, end] = [deferred(), deferred()];
    const next = open((delivery) => pay(delivery, 'next').then(() => (paid.resolve(), end.promise)));
    let running: Promise<unknown> | undefined;
    const app = withWorkBeforeWrite(() => finish().then(() => ((running = next.runNext()), paid.promise)));
    expect(await app.queue.job(id).cancel()).toBe(false);
    end.resolve();
    await running;
    expect(await payments()).toEqual(['next']);
    expect(await app.queue.job(id).status()).toMatchObject({ state: 'succeeded', attempts: 1 });
  });

  it.runIf(database === 'sqlite')(
    'commits a tracked job, but requeues a member, while the state store is down',
    async () => {
      const app = open(undefined, failingCheck);
      await app.push('tracked', { track: true });
      await app.queue.batch([new LabelledJob('member')]);
      await app.runNext();
      await app.runNext();
      expect([await payments(), await counts()]).toMatchObject([['tracked'], { ...EMPTY, ready: 1 }]);
    },
  );
});

// The backend remembers a short lease, so this test has its own.
describeWithPayments('a transaction that has called complete()', () => {
  it('lets cancel() wait as long in a process that has pushed a job with a short lease', async () => {
    let cancelling: Promise<unknown> | undefined;
    const app = open((delivery) => {
      const beforeCommit = async () => {
        cancelling = app.queue
          .job(delivery.id)
          .cancel()
          .catch((error) => error);
        // The lock must outlast a sixth of that lease.
        await sleep(500);
      };
      return pay(delivery, 'paid', { beforeCommit });
    });
    await app.queue.push(new ShortLease('other'), { delaySeconds: 600 });
    await app.push('a', { track: true });
    await app.runNext();
    expect(await cancelling).toBe(false);
  });
});
