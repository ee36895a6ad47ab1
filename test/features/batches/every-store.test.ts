import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { describe, expect, it, type TestContext } from 'vitest';
import { QueueConsumer } from '../../../lib/api/index.js';
import { FailJobException, isClearing, type NewJob, type StateWrite } from '../../../lib/contract/index.js';
import type { BatchOptions } from '../../../lib/features/batches/index.js';
import { timerPrefix } from '../../../lib/state/timers.js';
import { deferred, eventually, waitFor } from '../../support/eventually.js';
import { FeatureFixture, type FeatureFixtureOptions } from '../../support/feature-fixture.js';
import { describeOnEachSite } from '../../support/feature-sites.js';
import { type Handler, LabelledJob } from '../../support/worker/worker-fixture.js';

const job = (label: string) => new LabelledJob(label);
const jobs = (...labels: string[]) => labels.map(job);
const failing =
  (...labels: string[]): Handler =>
  (_, { label }) => {
    if (labels.includes(label)) throw new FailJobException(`${label} failed with s3cret.`);
    return label.toUpperCase();
  };

type WorkerSetup = FeatureFixtureOptions & { concurrency?: number; runsCallbacks?: boolean };

describeOnEachSite('batches and flows', (servers, backend) => {
  /** A producer with a queue for the members and one for the callbacks. Each `worker()` stands for another process. */
  function open({ onTestFinished }: TestContext) {
    const name = `q${randomBytes(6).toString('hex')}`;
    const callbackQueue = `${name}-callbacks`;
    const stored: NewJob[] = [];
    const ran: string[] = [];
    const process = ({ intercept, ...options }: FeatureFixtureOptions = {}): FeatureFixture => {
      const fixture = new FeatureFixture(servers, {
        ...options,
        intercept(method, call, args) {
          // A worker also pushes the callbacks of other tests, when their deadlines come.
          if (method === 'store')
            stored.push(...(args[0] as NewJob[]).filter((each) => each.queue.startsWith(name)));
          return intercept?.(method, call, args) ?? call();
        },
      });
      onTestFinished(() => fixture.stop());
      return fixture;
    };
    const { queue, admin } = process();
    const callback = (label: string) => ({ job: job(label), queue: callbackQueue });
    const options = {
      queue: name,
      onSuccess: callback('onSuccess'),
      onFailure: callback('onFailure'),
      onFinish: callback('onFinish'),
    } satisfies BatchOptions;
    const callbacks = () => ran.filter((label) => label.startsWith('on')).sort();
    return {
      name,
      queue,
      admin,
      options,
      stored,
      callbacks,
      members: () => ran.filter((label) => !label.startsWith('on')),
      /** Waits for the callbacks, and checks that no other one has run. */
      async expectCallbacks(...labels: string[]) {
        await eventually('the callbacks', () => callbacks().length >= labels.length);
        expect(callbacks()).toEqual(labels);
      },
      /** A failure counts before its job is settled, so the backend may store the failed job after the batch has ended. */
      async failedJobStored() {
        if (backend === 'sqs') return;
        await waitFor(
          'the failed job',
          async () => (await admin.failed.list({ queue: name })).jobs.length > 0,
        );
      },
      worker(
        handler: Handler = failing(),
        { concurrency = 10, runsCallbacks = true, ...more }: WorkerSetup = {},
      ) {
        const fixture = process(more);
        fixture.handler = (delivery, each) => {
          ran.push(each.label);
          return handler(delivery, each);
        };
        fixture.start({ queues: [name], concurrency });
        if (runsCallbacks) fixture.start({ queues: [callbackQueue] });
        return fixture;
      },
    };
  }

  it.concurrent('count a member that is delivered twice once', async (context) => {
    const { queue, options, stored, worker, members, expectCallbacks } = open(context);
    const batch = await queue.batch(jobs('a', 'b', 'c'), { ...options, name: 'import' });
    expect(await batch.status()).toMatchObject({ name: 'import', state: 'running', total: 3, pending: 3 });
    await servers.jobs.store(stored.slice(0, 1));
    // Both copies run at the same time, so neither is skipped.
    worker(() => eventually('both copies', () => members().length >= 4));
    expect(await batch.wait()).toMatchObject({ state: 'succeeded', total: 3, succeeded: 3, pending: 0 });
    await expectCallbacks('onFinish', 'onSuccess');
    expect(stored).toHaveLength(5);
  });

  it.concurrent('push no callback until the batch is sealed', async (context) => {
    const { name, queue, options, stored, worker, expectCallbacks } = open(context);
    const batch = await queue.batch(jobs('a'), { ...options, open: true });
    worker();
    await waitFor('the first member', async () => (await batch.status())?.succeeded === 1);
    await batch.add(jobs('b'), { queue: name });
    await waitFor('the second member', async () => (await batch.status())?.succeeded === 2);
    expect(await batch.status()).toMatchObject({ state: 'running', sealed: false, pending: 0 });
    expect(stored).toHaveLength(2);
    await Promise.all([batch.seal(), batch.seal()]);
    await expectCallbacks('onFinish', 'onSuccess');
    expect(stored).toHaveLength(4);
  });

  it.concurrent('run the callback of an empty batch once', async (context) => {
    const { queue, options, worker, expectCallbacks } = open(context);
    const batch = await queue.batch([], options);
    expect(await batch.status()).toMatchObject({ state: 'succeeded', total: 0 });
    worker();
    await expectCallbacks('onFinish', 'onSuccess');
  });

  it.concurrent('push each callback once when the last two members end together', async (context) => {
    const { queue, options, stored, worker, members, expectCallbacks } = open(context);
    const together = deferred();
    await queue.batch(jobs('a', 'b'), options);
    for (const _ of [1, 2]) worker(() => together.promise, { concurrency: 1 });
    await eventually('both members', () => members().length === 2);
    together.resolve();
    await expectCallbacks('onFinish', 'onSuccess');
    expect(stored).toHaveLength(4);
  });

  it.concurrent('finish if the worker dies right after the last member', async (context) => {
    const { queue, options, worker, members, expectCallbacks } = open(context);
    const { id } = await queue.batch(jobs('a'), options);
    const isJournal = ({ name }: StateWrite): boolean => name.startsWith(`${timerPrefix('batch')}${id}:`);
    let isDead = false;
    const doomed = worker(failing(), {
      // The worker of another test may push the callbacks early. This one would keep them until their leases expire.
      runsCallbacks: false,
      // After the outcome is written, the process reaches the state store no more.
      intercept(method, call, [writes]) {
        if (!method.startsWith('state.')) return call();
        if (isDead) return new Promise(() => undefined);
        const journal = method === 'state.write' ? (writes as StateWrite[]).find(isJournal) : undefined;
        isDead = journal !== undefined;
        // This spares the test the wait for the repair.
        Object.assign(journal?.put ?? {}, { due: { inMs: 0 } });
        return call();
      },
    });
    await eventually('the ack', () => doomed.logged('job.succeeded').length > 0);
    await doomed.stop();
    worker();
    await expectCallbacks('onFinish', 'onSuccess');
    expect(members()).toEqual(['a']);
  });

  it.concurrent('skip the rest of a failed chain, list it, and continue it on retry()', async (context) => {
    const { name, queue, admin, options, worker, members, expectCallbacks, failedJobStored } = open(context);
    const batch = await queue.batch([{ chain: jobs('first', 'second') }, job('other')], options);
    let handler = failing('first');
    worker((...args) => handler(...args));
    expect(await batch.wait()).toMatchObject({
      state: 'failed',
      reason: 'members-failed',
      failed: 1,
      succeeded: 1,
    });
    await expectCallbacks('onFailure', 'onFinish');
    expect(members().sort()).toEqual(['first', 'other']);
    const error = { name: 'FailJobException', message: 'first failed with [redacted].' };
    expect(await batch.failed()).toMatchObject({
      members: [{ id: batch.ids[0], name: 'LabelledJob', queue: name, attempts: 1, error }],
      cursor: null,
    });

    await failedJobStored();
    handler = failing();
    expect(await batch.retry()).toBe(1);
    expect(await batch.wait()).toMatchObject({ state: 'succeeded', total: 2, succeeded: 2 });
    await expectCallbacks('onFailure', 'onFinish', 'onSuccess');
    expect(members().slice(2)).toEqual(['first', 'second']);
    expect((await batch.failed()).members).toEqual([]);
    if (backend !== 'sqs') expect((await admin.failed.list({ queue: name })).jobs).toEqual([]);
  });

  it.concurrent('end a flow whose job fails, and continue it when an operator retries the job', async (context) => {
    const { name, queue, admin, options, worker, members, expectCallbacks, failedJobStored } = open(context);
    const flow = await queue.flow(
      {
        a: job('a'),
        b: { job: job('b'), after: ['a'] },
        c: { job: job('c'), after: ['b'] },
        cleanup: { job: job('cleanup'), after: ['c'], runAnyway: true },
      },
      options,
    );
    let handler = failing('a');
    worker((...args) => handler(...args));
    expect(await flow.wait()).toMatchObject({
      kind: 'flow',
      state: 'failed',
      failed: 1,
      skipped: 2,
      succeeded: 1,
    });
    await expectCallbacks('onFailure', 'onFinish');
    expect((await flow.failed()).members).toMatchObject([{ id: flow.ids.a, node: 'a' }]);

    await failedJobStored();
    handler = failing();
    // SQS keeps no failed jobs.
    if (backend === 'sqs') await flow.retry();
    else expect(await admin.failed.retry(flow.ids.a, { queue: name })).toBe('retried');
    await expectCallbacks('onFailure', 'onFinish', 'onSuccess');
    expect(members()).toEqual(['a', 'cleanup', 'a', 'b', 'c']);
    expect(await flow.status()).toMatchObject({ state: 'succeeded', succeeded: 4, skipped: 0 });
  });

  it.concurrent.for(['cleared', 'undecodable', 'never sealed'])(
    'end at the deadline (%s)',
    async (fault, context) => {
      const { name, queue, options, stored, worker, members, expectCallbacks } = open(context);
      const isOpen = fault === 'never sealed';
      const batch = await queue.batch(jobs('a'), { ...options, deadlineSeconds: 1, open: isOpen });
      if (!isOpen && isClearing(servers.jobs)) await servers.jobs.clear(name);
      else if (!isOpen) {
        // A purge, on a backend that the queue cannot clear.
        const purged = await new QueueConsumer(queue).pop(40, [name]);
        await queue.connection.settler.ack(purged!);
      }
      if (fault === 'undecodable')
        await servers.jobs.store(stored.map((each) => ({ ...each, body: '{"id":' })));
      worker();
      await expectCallbacks('onFailure', 'onFinish');
      expect(await batch.status()).toMatchObject({
        state: 'failed',
        reason: isOpen ? 'never-sealed' : 'deadline',
        total: 1,
      });
      if (!isOpen) expect(members()).toEqual([]);
    },
  );

  it.concurrent('cancel waiting and running members, and push the finish callback', async (context) => {
    const { queue, options, worker, members, expectCallbacks } = open(context);
    const batch = await queue.batch(jobs('a', 'b', 'c'), { ...options, maxAttempts: 3 });
    const reasons: unknown[] = [];
    const process = worker(
      async ({ signal }, { label }) => {
        if (label.startsWith('on')) return;
        await once(signal, 'abort');
        reasons.push(signal.reason);
        throw signal.reason;
      },
      { concurrency: 1 },
    );
    await eventually('a running member', () => members().length > 0);
    expect([await batch.cancel(), await batch.cancel()]).toEqual([true, false]);
    await eventually('the dropped members', () => process.logged('job.cancelled').length === 3);
    await expectCallbacks('onFinish');
    expect(members()).toHaveLength(1);
    expect(reasons).toMatchObject([{ code: 'JOB_CANCELLED' }]);
    expect(await batch.status()).toMatchObject({ state: 'cancelled', total: 3, cancelled: 3, pending: 0 });
  });

  it.concurrent('run the last job of a diamond once, with both results', async (context) => {
    const { queue, options, worker, members, expectCallbacks } = open(context);
    const flow = await queue.flow(
      {
        d: { job: job('d'), after: ['b', 'c'] },
        b: { job: job('b'), after: ['a'] },
        c: { chain: jobs('c1', 'c2'), after: ['a'] },
        a: job('a'),
      },
      options,
    );
    const handler: Handler = async (delivery, { label }) => [label, await delivery.results()];
    worker(handler);
    worker(handler);
    await expectCallbacks('onFinish', 'onSuccess');
    const a = ['a', {}];
    const [b, c] = [
      ['b', { a }],
      ['c2', { a }],
    ];
    expect(await flow.results()).toEqual({ a, b, c, d: ['d', { b, c }] });
    expect(members().sort()).toEqual(['a', 'b', 'c1', 'c2', 'd']);
  });

  it.concurrent('wait for the members that members add, and show the final status to a callback', async (context) => {
    const { name, queue, options, worker, expectCallbacks } = open(context);
    const seen = deferred<unknown>();
    await queue.batch(jobs('x'), options);
    const handler: Handler = async (delivery, { label }) => {
      const batch = queue.batch(delivery);
      if (label === 'onSuccess') seen.resolve(await batch.status());
      else if (label.length < 4) await batch.add(jobs(`${label}0`, `${label}1`), { queue: name });
    };
    worker(handler);
    worker(handler);
    expect(await seen.promise).toMatchObject({ state: 'succeeded', total: 15, succeeded: 15 });
    await expectCallbacks('onFinish', 'onSuccess');
  });

  // RabbitMQ shows 1,000 failed jobs at a time, and the other backends have pages of that size.
  describe.skipIf(backend === 'sqs').for([3, 1_010])('with %i members', (size) => {
    it('loses its copies in a flush', { tags: size > 3 ? ['release'] : [] }, async (context) => {
      const { name, queue, admin, worker } = open(context);
      const batch = await queue.batch(
        Array.from({ length: size }, () => job('a')),
        { queue: name, track: { args: true } },
      );
      worker(failing('a'), { concurrency: 50 });
      await batch.wait();
      await waitFor('the failed jobs', async () => (await queue.counts(name)).failed === size);
      expect(await admin.failed.flush({ queue: name })).toBe(size);
      const details = await Promise.all(batch.ids.map((id) => queue.job(id).details()));
      expect(details.filter(({ state, args, error }) => state !== 'failed' || args || error)).toEqual([]);
      expect([await batch.retry(), await batch.status()]).toMatchObject([
        0,
        { state: 'failed', failed: size },
      ]);
    });
  });
});
