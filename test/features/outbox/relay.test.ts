// @module-tag no-server
import { describe, expect, it, vi } from 'vitest';
import {
  ConnectionFailed,
  type NewJob,
  OutcomeUnknown,
  QueueConfigurationException,
  ServerRefused,
  UnserializableJobException,
} from '../../../lib/contract/index.js';
import { Relay, useOutbox } from '../../../lib/features/outbox/index.js';
import { sleep } from '../../../lib/internal/time.js';
import { createConnection } from '../../../lib/module/features.js';
import { forEachCrashPoint } from '../../support/crash-points.js';
import { deferred, waitFor } from '../../support/eventually.js';
import type { Interceptor } from '../../support/feature-fixture.js';
import { useVirtualTime } from '../../support/time.js';
import { LabelledJob, WorkerFixture } from '../../support/worker/worker-fixture.js';
import { COMMITTED, memoryOutbox, OutboxFixture } from './outbox-fixture.js';

useVirtualTime();

const DAY = 24 * 3_600;
const labels = (count: number): string[] => Array.from({ length: count }, (_, index) => `job-${index}`);
const jobs = (names: readonly string[]) => names.map((name) => new LabelledJob(name));
const pass = (seconds: number) => vi.advanceTimersByTimeAsync(seconds * 1_000);

/** A broker that stores all jobs of a call or none. It rejects the call if `errorFor` returns an error for one of them. */
function rejecting(errorFor: (job: NewJob) => Error | false): Interceptor {
  return async (name, call, [stored]) => {
    const batch = name === 'store' ? (stored as NewJob[]) : [];
    const error = batch.map(errorFor).find(Boolean);
    const status = error instanceof OutcomeUnknown ? 'unknown' : 'refused';
    return error ? batch.map(() => ({ status, error })) : call();
  };
}

it('relays a job that expires while it waits in the outbox, and a worker fails it', async () => {
  const fixture = new OutboxFixture(await memoryOutbox());
  await fixture.push('late', { transaction: COMMITTED, expiresInSeconds: 1 });
  await fixture.push('timely', { transaction: COMMITTED, expiresInSeconds: 60 });
  await pass(2);
  fixture.start();
  await waitFor('both jobs', () => fixture.logged('job.failed').length + fixture.begun.length === 2);
  expect(fixture.begun).toEqual(['timely']);
});

it('lets the database skip dead rows for a running relay, as it does for a worker', async () => {
  const options: unknown[] = [];
  const intercept: Interceptor = (name, call, args) => {
    if (name === 'db.reserve') options.push(args[2]);
    return call();
  };
  new OutboxFixture(await memoryOutbox(), { intercept }).startRelay();
  await waitFor('a fetch', () => options.length > 0);
  expect(options[0]).toEqual({ isRepeated: true });
});

describe('an outage', () => {
  it.for([
    new ConnectionFailed('down'),
    new OutcomeUnknown('silent'),
    new ServerRefused('full'),
    new QueueConfigurationException('no region'),
  ])(
    'of the broker for a minute ($name) loses nothing, spends no attempt and is logged sparingly',
    async (error) => {
      let isDown = true;
      const fixture = new OutboxFixture(await memoryOutbox(), {
        intercept: rejecting(() => isDown && error),
      });
      const attempts: number[] = [];
      fixture.handler = (delivery) => attempts.push(delivery.attempts);
      fixture.start();
      for (const label of labels(12)) {
        await fixture.push(label, COMMITTED);
        await pass(5);
      }
      const counts = await fixture.outbox.counts();
      expect(counts).toMatchObject({ ready: 12, delayed: 0, failed: 0 });
      expect(counts.oldestReadySeconds).toBeGreaterThanOrEqual(60);
      expect([1, 2]).toContain(fixture.logged('outbox.failing').length);

      isDown = false;
      await pass(31);
      expect((await fixture.ran(12)).toSorted()).toEqual(labels(12).toSorted());
      expect(new Set(attempts)).toEqual(new Set([1]));
      expect(fixture.logged('outbox.restored')).toHaveLength(1);
    },
  );

  it('of the database does not keep a worker from the jobs of the broker', async () => {
    const servers = await memoryOutbox();
    await new OutboxFixture(servers).push('relayed', COMMITTED);
    let isDown = true;
    const fixture = new OutboxFixture(servers, {
      intercept: (name, call) =>
        isDown && name.startsWith('db.') ? Promise.reject(new ConnectionFailed('down')) : call(),
    });
    fixture.start();
    await fixture.push('direct');
    expect(await fixture.ran(1)).toEqual(['direct']);
    isDown = false;
    await pass(6);
    expect(await fixture.ran(2)).toEqual(['direct', 'relayed']);
  });

  it('of one queue does not hold up the jobs behind it', async () => {
    const intercept = rejecting(({ queue }) => queue === 'missing' && new ServerRefused('no such queue'));
    const fixture = new OutboxFixture(await memoryOutbox(), { intercept });
    await fixture.queue.pushMany(jobs(labels(1_500)), { ...COMMITTED, queue: 'missing' });
    await fixture.push('behind', COMMITTED);
    fixture.start();
    expect(await fixture.ran(1)).toEqual(['behind']);
    expect(await fixture.outbox.counts()).toMatchObject({ failed: 0 });
  });
});

it('two relays fail one oversized job, deliver the others once, and deliver it too after a retry', async () => {
  const servers = await memoryOutbox();
  let limit = 1_000;
  const intercept = rejecting(
    ({ body }) => body.length > limit && new UnserializableJobException('too large'),
  );
  const options = { intercept, stateStore: 'db' };
  const [one, two] = [new OutboxFixture(servers, options), new OutboxFixture(servers, options)];
  const large = 'x'.repeat(2_000);
  await one.queue.pushMany(jobs(labels(120).slice(0, 30)), COMMITTED);
  const id = (await one.push(large, { ...COMMITTED, track: true })) as string;
  await one.queue.pushMany(jobs(labels(120).slice(30)), COMMITTED);
  for (const fixture of [one, two]) fixture.start({ concurrency: 20 });
  const ran = () => [...one.begun, ...two.begun].toSorted();
  await one.relayed();
  await waitFor('the other jobs', () => ran().length >= 120);

  expect(ran()).toEqual(labels(120).toSorted());
  expect((await one.dbAdmin.failed.list()).jobs).toMatchObject([
    { id, job: { class: 'LabelledJob' }, failure: { error: 'UnserializableJobException' } },
  ]);
  expect([...one.logged('outbox.rejected'), ...two.logged('outbox.rejected')]).toMatchObject([{ id }]);
  await expect(one.queue.job(id).result()).rejects.toMatchObject({ code: 'JOB_FAILED' });

  limit = Infinity;
  expect(await one.dbAdmin.failed.retry(id)).toBe('retried');
  await waitFor('the retried job', async () => (await one.queue.job(id).status())?.state === 'succeeded');
});

it('a relay that is killed between any two calls loses nothing, and a duplicate has the same id', async () => {
  let duplicates = 0;
  const crashes = await forEachCrashPoint(async (crash) => {
    const servers = await memoryOutbox({}, { leaseSeconds: 1 });
    const next = new OutboxFixture(servers, { stateStore: 'db' });
    const ids = [
      await next.push('plain', COMMITTED),
      await next.push('other queue', { ...COMMITTED, queue: 'other' }),
      await next.push('unique', { ...COMMITTED, uniqueKey: 'k', track: true }),
    ];
    const doomed = new OutboxFixture(servers, { stateStore: 'db', intercept: crash.intercept });
    const observer = { succeeded() {}, failed() {}, rejected() {} };
    await crash.run(() => new Relay(doomed.connection, doomed.outbox, observer).relayOnce());
    await pass(2);
    await new Relay(next.connection, next.outbox, observer).relayOnce();

    const ran: string[] = [];
    next.handler = ({ id }) => ran.push(id);
    const worker = next.worker({ queues: ['default', 'other'] });
    while (await worker.processNext(0.01));
    expect(new Set(ran)).toEqual(new Set(ids));
    expect(await next.queue.job(ids[2] as string).status()).toMatchObject({
      state: 'succeeded',
      attempts: 1,
    });
    expect(await next.outbox.counts()).toMatchObject({ ready: 0, failed: 0 });
    duplicates += ran.length - ids.length;
  });
  expect(crashes).toBeGreaterThan(4);
  expect(duplicates).toBeGreaterThan(0);
});

it('a graceful stop finishes the batch in flight, and leaves no row reserved', async () => {
  const [storing, mayStore] = [deferred(), deferred()];
  const fixture = new OutboxFixture(await memoryOutbox(), {
    async intercept(name, call) {
      if (name !== 'store') return call();
      storing.resolve();
      return mayStore.promise.then(call);
    },
  });
  await fixture.queue.pushMany(jobs(labels(200)), COMMITTED);
  const worker = fixture.startRelay();
  await storing.promise;
  worker.stop();
  void sleep(50).then(() => mayStore.resolve());
  expect(await worker.run()).toMatchObject({ exitCode: 0 });
  const [left, relayed] = [await fixture.db.counts(fixture.outbox.queue), await fixture.queue.size()];
  expect(relayed).toBeGreaterThan(0);
  expect(left).toMatchObject({ ready: 200 - relayed, reserved: 0 });
});

it('one relay keeps the order, the priority and the group of its jobs', async () => {
  const stored: NewJob[] = [];
  const fixture = new OutboxFixture(await memoryOutbox(), {
    intercept: (name, call, [batch]) => (name === 'store' && stored.push(...(batch as NewJob[])), call()),
  });
  const ids = await fixture.queue.pushMany(jobs(labels(700)), { ...COMMITTED, group: 'tenant', priority: 7 });
  fixture.startRelay();
  await fixture.relayed();
  expect(stored).toMatchObject(ids.map((id) => ({ id, group: 'tenant', header: { priority: 7 } })));
});

it('a batch commits with its members, and a member that the broker rejects fails it', async () => {
  const intercept = rejecting(
    ({ body }) => body.includes('poison') && new UnserializableJobException('too large'),
  );
  const fixture = new OutboxFixture(await memoryOutbox(), { intercept, stateStore: 'db' });
  const unique = fixture.queue.batch([{ job: new LabelledJob('a'), uniqueKey: 'k' }], COMMITTED);
  await expect(unique).rejects.toMatchObject({ code: 'INVALID_QUEUE_ARGUMENT' });
  const batch = await fixture.queue.batch(jobs(['a', 'poison', 'b']), {
    ...COMMITTED,
    onFinish: new LabelledJob('end'),
  });
  fixture.start();
  await pass(10);
  expect(fixture.begun).toEqual(['a', 'b', 'end']);
  expect(await batch.status()).toMatchObject({ state: 'failed', succeeded: 2, failed: 1 });
});

describe('a delay', () => {
  const limited = () => memoryOutbox({ maxPushDelaySeconds: 900 });
  /** Moves the clock without running each poll on the way. */
  const jump = async (seconds: number) => {
    vi.setSystemTime(Date.now() + seconds * 1_000);
    await pass(2);
  };

  it.for([
    ['without a transaction', () => ({ delaySeconds: 3 * DAY })],
    ['in a transaction', () => ({ ...COMMITTED, delaySeconds: 3 * DAY })],
    ['from runAt', () => ({ runAt: new Date(Date.now() + 3 * DAY * 1_000) })],
  ] as const)('that is too long for the broker waits in the outbox, %s', async ([, options]) => {
    const fixture = new OutboxFixture(await limited());
    await fixture.push('a', options());
    fixture.start();
    await jump(3 * DAY - 10);
    expect(await fixture.outbox.counts()).toMatchObject({ ready: 0, delayed: 1, oldestReadySeconds: null });
    expect(fixture.begun).toEqual([]);
    await jump(10);
    expect(fixture.begun).toEqual(['a']);
  });

  it('of a later step of a chain waits there too, and keeps older workers away from the whole chain', async () => {
    const versions: number[] = [];
    const fixture = new OutboxFixture(await limited(), {
      intercept(name, call, [batch]) {
        if (name === 'store') versions.push(...(batch as NewJob[]).map(({ header }) => header.v));
        return call();
      },
    });
    await fixture.queue.chain([...jobs(['a', 'b']), { job: new LabelledJob('c'), delaySeconds: DAY }]);
    expect(versions).toEqual([2]);
    fixture.start();
    await jump(0);
    expect([fixture.begun, (await fixture.outbox.counts()).delayed]).toEqual([['a', 'b'], 1]);
    await jump(DAY);
    expect(fixture.begun).toEqual(['a', 'b', 'c']);
  });

  it('that the broker supports counts from the push, however late the relay is', async () => {
    const fixture = new OutboxFixture(await limited());
    await fixture.push('a', { ...COMMITTED, delaySeconds: 600 });
    await jump(400);
    fixture.start();
    await jump(190);
    expect(await fixture.queue.counts()).toMatchObject({ ready: 0, delayed: 1 });
    await jump(10);
    expect(fixture.begun).toEqual(['a']);
  });

  it('ends with a cancellation, which also cancels the rest of the chain', async () => {
    const fixture = new OutboxFixture(await limited(), { stateStore: 'db', track: true });
    const ids = await fixture.queue.chain(jobs(['a', 'b']), { ...COMMITTED, delaySeconds: DAY });
    const handles = ids.map((id) => fixture.queue.job(id));
    expect(await handles[0]?.status()).toMatchObject({ state: 'waiting', queue: 'default' });
    expect(await handles[0]?.cancel()).toBe(true);
    expect(await handles[1]?.status()).toMatchObject({ state: 'cancelled' });
    expect(await fixture.outbox.counts()).toMatchObject({ delayed: 0 });
  });
});

describe('a unique key', () => {
  it('drops a duplicate at the relay, and its status says so', async () => {
    const fixture = new OutboxFixture(await memoryOutbox(), { stateStore: 'db', track: true });
    const options = { ...COMMITTED, uniqueKey: 'k', delaySeconds: 60 };
    const ids = [await fixture.push('first', options), await fixture.push('second', options)];
    fixture.startRelay();
    await fixture.relayed();
    const statuses = await Promise.all(ids.map((id) => fixture.queue.job(id as string).status()));
    expect(statuses).toMatchObject([{ state: 'waiting' }, { state: 'failed' }]);
    expect(await fixture.queue.size()).toBe(1);
    expect(await fixture.outbox.counts()).toMatchObject({ failed: 0 });
  });

  it('does not cost a repeated job its run, even if the search for its first copy misses', async () => {
    let stores = 0;
    const fixture = new OutboxFixture(await memoryOutbox(), {
      stateStore: 'db',
      async intercept(name, call) {
        const result = name === 'findJob' ? null : await call();
        const isLost = name === 'store' && (stores += 1) === 1;
        return isLost ? [{ status: 'unknown', error: new OutcomeUnknown('silent') }] : result;
      },
    });
    const id = (await fixture.push('a', { ...COMMITTED, uniqueKey: 'k', track: true })) as string;
    fixture.startRelay();
    await fixture.relayed();
    await fixture.worker().processNext(1);
    expect([stores, fixture.begun]).toEqual([2, ['a']]);
    expect(await fixture.queue.job(id).status()).toMatchObject({ state: 'succeeded' });
  });
});

describe('the outbox queue', () => {
  it('is not touched by a plain push', async () => {
    const calls: string[] = [];
    const fixture = new OutboxFixture(await memoryOutbox(), {
      intercept: (name, call) => (calls.push(name), call()),
    });
    await fixture.push('a', { delaySeconds: DAY });
    expect(calls).toEqual(['store']);
  });

  it('gets no job with an option that the broker lacks', async () => {
    const fixture = new OutboxFixture(await memoryOutbox({ unique: false, priorityLevels: 'none' }));
    for (const options of [{ uniqueKey: 'k' }, { priority: 1 }]) {
      await expect(fixture.push('a', { ...COMMITTED, ...options })).rejects.toMatchObject({
        code: 'INVALID_QUEUE_ARGUMENT',
      });
    }
    expect(await fixture.outbox.counts()).toMatchObject({ ready: 0 });
  });

  it('is not listed, and keeps its rows from a consumer', async () => {
    const fixture = new OutboxFixture(await memoryOutbox());
    const { queue } = fixture.outbox;
    await fixture.push('a', COMMITTED);
    expect(await fixture.db.queues()).toEqual([]);
    // Version 0.1.0 requeues every job of this envelope version.
    expect((await fixture.outbox.backend.listJobs({ queue, state: 'ready', limit: 1 })).jobs).toMatchObject([
      { header: { v: 2 } },
    ]);
    expect(await fixture.db.reserve([queue], 10)).toEqual([]);
    fixture.start();
    await pass(31);
    expect(fixture.begun).toEqual(['a']);
  });

  it('stops a worker that watches it', async () => {
    const { broker, db } = await memoryOutbox();
    const holder = new WorkerFixture(db);
    useOutbox(createConnection({ name: 'broker', backend: broker, reporter: console }), holder.connection);
    expect(await holder.worker({ queues: ['kinetis-outbox-broker'] }).run()).toMatchObject({ exitCode: 64 });
  });

  it('fails a row that is not from an outbox, and keeps one from a newer version', async () => {
    const fixture = new OutboxFixture(await memoryOutbox());
    const { queue, backend } = fixture.outbox;
    const foreign = await new OutboxFixture({ broker: backend, db: backend }).push('foreign', { queue });
    const header = { ...(await backend.findJob(queue, foreign as string))?.header, v: 3 } as NewJob['header'];
    await backend.store([{ id: 'f'.repeat(32), queue, header, body: '{}', delaySeconds: 0 }]);
    await fixture.push('a', COMMITTED);
    fixture.start();
    await pass(5);
    expect(fixture.begun).toEqual(['a']);
    expect(await fixture.outbox.counts()).toMatchObject({ ready: 1, failed: 1 });
    expect(await fixture.dbAdmin.failed.find(foreign as string)).not.toBeNull();
  });
});

it.for([true, 'db'])(
  'a tracked push warns only if its status cannot commit with it (stateStore: %s)',
  async (stateStore) => {
    const fixture = new OutboxFixture(await memoryOutbox(), { stateStore });
    const warn = vi.spyOn(fixture.connection.reporter, 'warn');
    await fixture.push('a', { ...COMMITTED, track: true });
    expect(warn).toHaveBeenCalledTimes(stateStore === true ? 1 : 0);
  },
);
