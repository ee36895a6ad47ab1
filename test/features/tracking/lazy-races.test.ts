// The races of a job that has no record (ADR 0094). Each backend has its own statements for them.
import { describe, expect, it } from 'vitest';
import { FailJobException, QueueConsumer, type QueuedJob } from '../../../lib/index.js';
import type { PushOptions } from '../../../lib/queue/index.js';
import { POLL_MS } from '../../../lib/state/index.js';
import { deferred, eventually, waitFor } from '../../support/eventually.js';
import { describeWithLazyJobs, type LazyQueue, PlainJob, WITH_RECORD } from '../../support/lazy-jobs.js';

interface Kind {
  readonly options?: PushOptions;
  readonly label?: string;
  prepare?(queue: LazyQueue): Promise<unknown>;
}

/** Each waits in another place, or is reserved by another statement. */
const KINDS: [string, Kind][] = [
  ['a ready job', {}],
  ['a delayed job', { options: { delaySeconds: 0.01 } }],
  ['a large job with a priority', { options: { priority: 3 }, label: 'x'.repeat(6_000) }],
  ['a grouped job', { options: { group: 'acme', delaySeconds: 0.01 } }],
  ['a job in a limited queue', { prepare: ({ admin, name }) => admin.setLimits(name, { concurrency: 2 }) }],
];

const fail = () => Promise.reject(new FailJobException('No.'));

describeWithLazyJobs('a lazy job', (open) => {
  describe.concurrent.for(KINDS)('%s', ([, { options, label, prepare }]) => {
    async function pushed(context: Parameters<typeof open>[0]) {
      const queue = open(context);
      await prepare?.(queue);
      const job = await queue.push(label, options);
      const other = queue.process();
      return { queue, job, other, stalled: other.queue.job(job.id) };
    }

    it('shows each state, with its worker and its start', async (context) => {
      const { queue, job } = await pushed(context);
      const waiting = await job.status();
      expect(waiting).toMatchObject({ state: 'waiting', attempts: 0, queue: queue.name, startedAt: null });
      const { finish } = await queue.begin();
      const running = await job.details();
      const { startedAt } = running ?? {};
      expect(running).toMatchObject({ state: 'running', attempts: 1, pushedAt: waiting?.pushedAt });
      expect(running?.startHistory.starts).toMatchObject([{ worker: 'test-worker', startedAt }]);
      expect(Number(startedAt)).toBeGreaterThan(Number(waiting?.pushedAt) - 5_000);
      await finish('done');
      expect(await job.details()).toMatchObject({
        state: 'succeeded',
        attempts: 1,
        result: 'done',
        pushedAt: waiting?.pushedAt,
        group: options?.group ?? null,
        startHistory: { starts: [{ worker: 'test-worker', outcome: 'succeeded' }] },
      });
      expect(await queue.admin.history.counts(queue.name)).toEqual({ succeeded: 1, failed: 0, cancelled: 0 });
    });

    it('leaves its queue when it is cancelled before its reserve', async (context) => {
      const { queue, job } = await pushed(context);
      expect([await job.cancel(), await job.cancel()]).toEqual([true, false]);
      expect(await job.status()).toMatchObject({ state: 'cancelled', attempts: 0 });
      expect(await queue.backend.count(queue.name)).toMatchObject({ ready: 0, delayed: 0 });
    });

    it('stays cancelled if that happens just before its ack', async (context) => {
      const { queue, job } = await pushed(context);
      const { finish } = await queue.begin();
      expect(await job.reschedule({ delaySeconds: 60 })).toBe(false);
      expect(await job.cancel()).toBe(true);
      await finish('ignored');
      expect(await job.status()).toMatchObject({ state: 'cancelled', attempts: 1, result: undefined });
      expect(await queue.homeOf(job.id)).toBe('record');
      expect(await queue.admin.history.counts(queue.name)).toEqual({ succeeded: 0, failed: 0, cancelled: 1 });
      await queue.drained();
    });

    it('ends in its record after it was rescheduled', async (context) => {
      const { queue, job } = await pushed(context);
      expect(await job.reschedule({ delaySeconds: 3_600 })).toBe(true);
      expect(await job.reschedule({ delaySeconds: 0 })).toBe(true);
      await queue.runNext(() => 'done');
      expect(await job.status()).toMatchObject({ state: 'succeeded', attempts: 1, result: 'done' });
      expect(await queue.homeOf(job.id)).toBe('record');
    });

    it('is cancelled by a call that stalled while the job started', async (context) => {
      const { queue, job, other, stalled } = await pushed(context);
      const { reached, resume } = other.stall('commit');
      const cancelling = stalled.cancel();
      await reached;
      const { finish } = await queue.begin();
      resume();
      expect(await cancelling).toBe(true);
      await finish();
      expect(await job.status()).toMatchObject({ state: 'cancelled', attempts: 1 });
      expect(await queue.homeOf(job.id)).toBe('record');
    });

    it('gets no record from calls that stalled until it had left the history', async (context) => {
      const { queue, job, other, stalled } = await pushed(context);
      const third = queue.process();
      const stalls = [other.stall('commit'), third.stall('commit')];
      const calls = [stalled.cancel(), third.queue.job(job.id).reschedule({ delaySeconds: 60 })];
      await Promise.all(stalls.map(({ reached }) => reached));
      await queue.runNext();
      expect(await queue.admin.history.clear({ queue: queue.name })).toBe(1);
      for (const { resume } of stalls) resume();
      expect(await Promise.all(calls)).toEqual([false, false]);
      expect(await queue.homeOf(job.id)).toBe('');
    });

    it('ends in its record after it has failed and was retried', async (context) => {
      const { queue, job } = await pushed(context);
      await queue.runNext(fail);
      expect(await job.status()).toMatchObject({ state: 'failed', attempts: 1 });
      await queue.admin.failed.retry(job.id);
      expect(await job.status()).toMatchObject({ state: 'waiting' });
      await queue.runNext(() => 'done');
      expect(await job.status()).toMatchObject({ state: 'succeeded', result: 'done' });
      expect(await queue.homeOf(job.id)).toBe('record');
    });
  });

  it.concurrent.for([{}, { group: 'q1|2|0|' }, { delaySeconds: 60 }])(
    'is watched among many without a transfer of the waiting messages (%j)',
    async (options, context) => {
      const queue = open(context);
      const [ids, watcher, stop] = [
        await queue.pushMany(30, options),
        queue.process(),
        new AbortController(),
      ];
      context.onTestFinished(() => stop.abort());
      const states = new Map<string, string>();
      for (const id of ids)
        void (async () => {
          for await (const { state } of watcher.queue.job(id).watch({ signal: stop.signal }))
            states.set(id, state);
        })();
      await waitFor('the first statuses', () => states.size === ids.length);
      // The first poll after a status reads the messages again.
      const poll = watcher.stall('stillWait');
      await poll.reached;
      poll.resume();
      const found = new Set<string>();
      watcher.intercept = (name, call, [wanted]) => {
        if (name === 'find') for (const id of wanted as string[]) found.add(id);
        return call();
      };
      if ('delaySeconds' in options) await queue.backend.promoteJob(queue.name, ids[0]!);
      await queue.begin();
      await queue.producer.queue.job(ids[1]!).cancel();
      await waitFor(
        'both changes',
        () => states.get(ids[0]!) === 'running' && states.get(ids[1]!) === 'cancelled',
      );
      expect(ids.slice(2).filter((id) => found.has(id) || states.get(id) !== 'waiting')).toEqual([]);
    },
  );

  describe.concurrent('and a stalled cancel()', () => {
    it.for([
      ['waiting', 'kept'],
      ['running', 'kept'],
      ['running', 'cleared'],
    ])('that saw it %s has no effect once its success is %s', async ([seen, history], context) => {
      const queue = open(context);
      const [job, other] = [await queue.push(), queue.process()];
      const running = seen === 'running' ? await queue.begin() : undefined;
      const { reached, resume } = other.stall('commit');
      const cancelling = other.queue.job(job.id).cancel();
      await reached;
      await (running ?? (await queue.begin())).finish();
      if (history === 'cleared') await queue.admin.history.clear({ queue: queue.name });
      resume();
      expect(await cancelling).toBe(false);
      expect(await queue.homeOf(job.id)).toBe(history === 'kept' ? 'outcome' : '');
    });

    it('that saw it waiting keeps the start that a crash has ended since', async (context) => {
      const queue = open(context);
      const [job, other] = [await queue.push('job', { maxAttempts: 3 }), queue.process()];
      const { reached, resume } = other.stall('commit');
      const cancelling = other.queue.job(job.id).cancel();
      await reached;
      const { process } = await queue.begin();
      await queue.expireLease(process);
      // A reserve returns the job to its queue, but takes the more urgent one.
      await queue.push('urgent', { priority: 1 });
      await queue.backend.reserve([queue.name], 1);
      resume();
      expect(await cancelling).toBe(true);
      expect(await job.status()).toMatchObject({ state: 'cancelled', attempts: 1 });
    });

    it('that saw it prefetched keeps the start that has followed', async (context) => {
      const queue = open(context);
      const [job, worker, other] = [await queue.push(), queue.process(), queue.process()];
      const [claim, commit] = [worker.stall('settle'), other.stall('commit')];
      const [started, finished] = [deferred(), deferred()];
      queue.start(() => (started.resolve(), finished.promise), { prefetch: 5 }, worker);
      await claim.reached;
      const cancelling = other.queue.job(job.id).cancel();
      await commit.reached;
      claim.resume();
      await started.promise;
      commit.resume();
      expect(await cancelling).toBe(true);
      finished.resolve();
      await queue.drained();
      expect(await job.status()).toMatchObject({ state: 'cancelled', attempts: 1 });
    });

    it.for([0, 5])('keeps it from starting after a slow reserve (prefetch %i)', async (prefetch, context) => {
      const queue = open(context);
      const [job, worker] = [await queue.push(), queue.process()];
      worker.timesReserves = true;
      const { reached, resume } = worker.stall('reserve', 'after');
      queue.start(undefined, { prefetch }, worker);
      await reached;
      const reservedAt = performance.now();
      expect(await job.cancel()).toBe(true);
      await waitFor('a poll interval', () => prefetch > 0 || performance.now() - reservedAt > POLL_MS);
      resume();
      await queue.drained();
      expect(worker.begun).toEqual([]);
      expect(await job.status()).toMatchObject({ state: 'cancelled' });
    });

    it('or its worker wins, but never both', async (context) => {
      const queue = open(context);
      const ids = await queue.pushMany(120);
      const answers = new Map<string, Promise<boolean>>();
      const cancel = (id = ids[0] as string) =>
        answers.getOrInsertComputed(id, () => queue.producer.queue.job(id).cancel());
      // Each job cancels itself or one that is about to be reserved.
      const handler = (_: unknown, { label }: PlainJob) => void cancel(ids[+label + (+label % 4) * 5]);
      for (const concurrency of [1, 10]) queue.start(handler, { concurrency });
      await queue.drained();
      const expected = await Promise.all(
        ids.map(async (id) => ((await answers.get(id)) ? 'cancelled' : 'succeeded')),
      );
      const statuses = await Promise.all(ids.map((id) => queue.producer.queue.job(id).status()));
      expect(statuses.map((status) => status?.state)).toEqual(expected);
      expect(await queue.homesOf(ids)).not.toContain('record and outcome');
    });
  });

  describe.concurrent('is never unknown to a read', () => {
    const MOVES = {
      succeeds: [(queue: LazyQueue) => queue.runNext(), 'succeeded'],
      'succeeds with a record': [(queue: LazyQueue) => queue.runNext((job) => job.progress(1)), 'succeeded'],
      'joins the failed jobs': [(queue: LazyQueue) => queue.runNext(fail), 'failed'],
      'is cancelled': [(queue: LazyQueue, id: string) => queue.admin.cancel(id), 'cancelled'],
    } as const;

    it.for(Object.entries(MOVES))('during which it %s', async ([, [move, state]], context) => {
      const queue = open(context);
      const job = await queue.push();
      const readers = (['before', 'after'] as const).map((when) => {
        const reader = queue.process();
        return { ...reader.stall('find', when), status: reader.queue.job(job.id).status() };
      });
      await Promise.all(readers.map(({ reached }) => reached));
      await move(queue, job.id);
      for (const { resume } of readers) resume();
      expect(await Promise.all(readers.map(({ status }) => status))).toMatchObject([
        { state },
        { state: 'waiting' },
      ]);
    });
  });

  describe.concurrent('whose worker has stalled beyond its lease', () => {
    async function stalled(context: Parameters<typeof open>[0], options?: PushOptions) {
      const queue = open(context);
      const job = await queue.push('job', { maxAttempts: 3, ...options });
      const first = await queue.begin();
      const { startedAt } = (await job.status()) ?? {};
      await queue.expireLease(first.process);
      return { queue, job, first, startedAt };
    }

    it.for([0, 0.01])('waits again, and gets a record (delay %s)', async (delaySeconds, context) => {
      const { queue, job, first, startedAt } = await stalled(context, { delaySeconds });
      expect(await job.status()).toMatchObject({ state: 'waiting', attempts: 1, startedAt });
      const second = await queue.begin();
      expect(await queue.homeOf(job.id)).toBe('record');
      await first.finish('late');
      expect(await job.status()).toMatchObject({ state: 'running', attempts: 2 });
      await second.finish('second');
      expect(await job.details()).toMatchObject({
        state: 'succeeded',
        attempts: 2,
        result: 'second',
        startHistory: { starts: [{ startedAt, outcome: 'lease-lost' }, { outcome: 'succeeded' }] },
      });
      expect(await queue.homeOf(job.id)).toBe('record');
    });

    it('stays cancelled when that worker goes on', async (context) => {
      const { queue, job, first } = await stalled(context);
      expect(await job.cancel()).toBe(true);
      await first.finish('late');
      const { begun } = queue.start();
      await queue.drained();
      expect(begun).toEqual([]);
      expect(await job.status()).toMatchObject({ state: 'cancelled', attempts: 1 });
      expect(await queue.homeOf(job.id)).toBe('record');
    });

    it('does not return to a history that has dropped it', async (context) => {
      const queue = open(context);
      const job = await queue.push('job', { maxAttempts: 3 });
      const first = await queue.begin();
      // Unlike `expireLease()`, this also ends the lease by the worker's own clock.
      await first.delivery.extend({ seconds: 0.001 });
      await queue.runNext();
      expect(await job.status()).toMatchObject({ state: 'succeeded', attempts: 2 });
      expect(await queue.admin.history.clear({ queue: queue.name })).toBe(1);
      await first.finish('late');
      expect(await queue.homeOf(job.id)).toBe('');
    });
  });

  describe.concurrent('that a worker of version 0.6.0 has given a record, without a mark', () => {
    it.for([
      ['running', 2, 1],
      ['succeeded', 1, 0],
      ['cancelled', 1, 0],
    ] as const)('obeys that record if it says %s', async ([state, attempts, runs], context) => {
      const queue = open(context);
      const [job, old] = [await queue.push('job', { maxAttempts: 3 }), queue.process()];
      await old.backend.reserve([queue.name], 1);
      const times = { pushedAt: 1, startedAt: 2, finishedAt: state === 'running' ? undefined : 3 };
      const record = { state, name: 'PlainJob', queue: queue.name, attempts: 1, run: 'old', ...times };
      const put = { version: 'old', value: JSON.stringify({ ...record, claimMs: 0 }) };
      await queue.backend.stateStore().write([{ kind: 'job', name: job.id, ifVersion: null, put }]);
      await queue.expireLease(old);
      const { begun } = queue.start();
      await queue.drained();
      expect(begun).toHaveLength(runs);
      expect(await job.status()).toMatchObject({ state: runs ? 'succeeded' : state, attempts });
      expect(await queue.homeOf(job.id)).toBe('record');
    });
  });

  it.concurrent('is aborted when another process cancels it', async (context) => {
    const queue = open(context);
    const job = await queue.push();
    let signal: AbortSignal | undefined;
    const aborted = deferred();
    queue.start((delivery) => {
      (signal = delivery.signal).addEventListener('abort', () => aborted.resolve());
      return aborted.promise;
    });
    await eventually('the start', () => signal !== undefined);
    await job.cancel();
    await aborted.promise;
    expect(signal?.reason).toMatchObject({ code: 'JOB_CANCELLED' });
  });

  /** Each ends two jobs in an unusual way. */
  const ENDINGS: Record<string, [PushOptions, (queue: LazyQueue, ids: string[]) => Promise<unknown>]> = {
    'clear()': [{}, ({ producer, name }) => producer.clearable.clear(name)],
    'clear() of delayed jobs': [
      { delaySeconds: 60 },
      ({ producer, name }) => producer.clearable.clear(name, { state: 'delayed' }),
    ],
    'clearGroup()': [{ group: 'acme' }, ({ admin, name }) => admin.clearGroup(name, 'acme')],
    'browse.remove()': [
      { metadata: { tenant: 'acme' } },
      ({ admin, name }, ids) => Promise.all(ids.map((id) => admin.browse.remove(name, id))),
    ],
    'browse.promote()': [
      { delaySeconds: 60 },
      async (queue, ids) => {
        for (const id of ids) await queue.admin.browse.promote(queue.name, id);
        for (const _ of ids) await queue.runNext();
      },
    ],
    "a consumer's ack": [{}, (queue) => consume(queue, (consumer, job) => consumer.ack(job))],
    "a consumer's failure": [
      {},
      (queue) => consume(queue, (consumer, job) => consumer.fail(job, new Error('No.'))),
    ],
    'its expiry': [{ expiresInSeconds: 0.001, delaySeconds: 0.002 }, (queue) => work(queue)],
    'a worker without its class': [{}, (queue) => work(queue, queue.process({}, []))],
  };

  async function consume(
    queue: LazyQueue,
    settle: (consumer: QueueConsumer, job: QueuedJob) => Promise<unknown>,
  ) {
    const consumer = new QueueConsumer(queue.process().queue);
    for (const _ of [1, 2]) await settle(consumer, (await consumer.pop(5, [queue.name])) as QueuedJob);
  }

  async function work(queue: LazyQueue, process = queue.process()): Promise<void> {
    const worker = queue.start(undefined, { schemaGraceSeconds: 0 }, process);
    await queue.drained();
    await worker.stop();
  }

  it.concurrent.for(Object.entries(ENDINGS))(
    'has the status of a job with a record after %s',
    async ([, [options, end]], context) => {
      const queue = open(context);
      const jobs = [await queue.push('a', options), await queue.push('a', { ...options, ...WITH_RECORD })];
      await end(
        queue,
        jobs.map(({ id }) => id),
      );
      const [lazy, recorded] = await Promise.all(
        jobs.map(async (job) => {
          const text = JSON.stringify(await job.details()).replaceAll(job.id, 'id');
          return JSON.parse(text.replaceAll(/\d{4}-[\d-]+T[\d:.]+Z|[\d.]+ (ms|seconds?)/g, 'time'));
        }),
      );
      expect(lazy).toEqual(recorded);
      expect(lazy.finishedAt).not.toBeNull();
      expect((await queue.admin.history.list({ queue: queue.name, state: lazy.state })).jobs).toHaveLength(2);
    },
  );
});
