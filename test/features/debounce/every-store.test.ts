import { randomBytes } from 'node:crypto';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { canBrowse, type StateRecord } from '../../../lib/contract/index.js';
import type { DebounceOptions } from '../../../lib/queue/index.js';
import { deferred, eventually, waitFor } from '../../support/eventually.js';
import { FeatureFixture, type Interceptor } from '../../support/feature-fixture.js';
import { describeOnEachSite } from '../../support/feature-sites.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';

describeOnEachSite('debounce', (servers) => {
  const fixtures: FeatureFixture[] = [];
  const start = Date.now() - 30 * 24 * 3_600_000;
  let queue: string;
  let seconds: number;
  let producer: FeatureFixture;

  /** Shows the test's time for the timers. It is in the past, so the store offers every record to every poll. */
  const testClock: Interceptor = async (name, call, args) => {
    if (!String(args[0]).startsWith('timer:')) return call();
    if (name === 'state.claimDue') args[1] = { limit: 100, leaseMs: 0 };
    return { ...((await call()) as object), now: start + seconds * 1_000 };
  };

  function process(intercept?: Interceptor): FeatureFixture {
    fixtures.push(new FeatureFixture(servers, intercept === undefined ? {} : { intercept }));
    return fixtures.at(-1) as FeatureFixture;
  }

  function pushAt(time: number, label: string, options: Omit<DebounceOptions, 'key'>, maxAttempts = 1) {
    seconds = time;
    return producer.queue.push(new LabelledJob(label), {
      queue,
      maxAttempts,
      debounce: { key: 'doc', ...options },
    });
  }

  /** Polls as a worker would, and returns the ids of the pushed jobs. */
  async function fireAt(time: number): Promise<unknown[]> {
    seconds = time;
    const fired: unknown[] = [];
    const { started } = await producer.connection.timers.poll(({ id, error }) => fired.push(error ?? id));
    await Promise.all(started);
    return fired;
  }

  const runNext = () => producer.worker().processNext(20, [queue]);
  const stateOf = async (id: string) => (await producer.queue.job(id).status())?.state;

  beforeEach(() => {
    queue = `q${randomBytes(6).toString('hex')}`;
    producer = process(testClock);
  });
  afterEach(() => Promise.all(fixtures.splice(0).map((fixture) => fixture.stop())));

  it('runs once at 7 with the last arguments, after pushes at 0, 1 and 2 with a wait of 5', async () => {
    const ids = [];
    for (const time of [0, 1, 2]) ids.push(await pushAt(time, `at ${time}`, { seconds: 5 }));
    const [id = ''] = ids;
    expect(ids).toEqual([id, id, id]);
    expect(await fireAt(6.999)).toEqual([]);
    expect(await stateOf(id)).toBe('waiting');
    expect(await fireAt(7)).toEqual([id]);
    producer.handler = (_, { label }) => label;
    await runNext();
    expect(await producer.queue.job(id).result()).toBe('at 2');
    expect(await fireAt(100)).toEqual([]);
  });

  it('runs at 10 and 20 with a push every second, a wait of 2 and a maximum of 10', async () => {
    const runs: number[] = [];
    for (let time = 0; time <= 20; time += 1) {
      if ((await fireAt(time)).length > 0 && (await runNext())) runs.push(time);
      if (time < 20) await pushAt(time, `at ${time}`, { seconds: 2, maxWaitSeconds: 10 });
    }
    expect([runs, producer.begun]).toEqual([
      [10, 20],
      ['at 9', 'at 19'],
    ]);
  });

  it('runs once more, afterwards, for two pushes during a run', async () => {
    const first = await pushAt(0, 'first', { seconds: 1 });
    const mayEnd = deferred();
    producer.handler = () => mayEnd.promise;
    await fireAt(1);
    const running = runNext();
    await eventually('the first run', () => producer.begun.length === 1);
    const second = await pushAt(2, 'second', { seconds: 1 });
    expect(await fireAt(10)).toEqual([]);
    expect(await pushAt(11, 'third', { seconds: 1 })).toBe(second);
    expect(await fireAt(20)).toEqual([]);
    mayEnd.resolve();
    await running;
    expect([await fireAt(21), await runNext(), await fireAt(100)]).toEqual([[second], true, []]);
    expect([producer.begun, await stateOf(first)]).toEqual([['first', 'third'], 'succeeded']);
  });

  it('cancels the retry of an earlier job when a later one starts', async () => {
    const first = await pushAt(0, 'first', { seconds: 1 }, 3);
    await fireAt(1);
    const [job] = await producer.connection.receiver
      .poll([queue], { limit: 1, timeoutMs: 20_000, signal: new AbortController().signal })
      .then(({ items }) => items);
    await servers.jobs.settle([
      { operation: 'release', receipt: (job as any).handle, changes: { attempts: 1 }, delaySeconds: 600 },
    ]);
    const second = await pushAt(2, 'second', { seconds: 1 });
    await fireAt(3);
    await runNext();
    expect([producer.begun, await stateOf(first), await stateOf(second)]).toEqual([
      ['second'],
      'cancelled',
      'succeeded',
    ]);
  });

  const removals: Record<string, (id: string) => Promise<unknown>> = {
    cancelled: (id) => producer.queue.job(id).cancel(),
    /** Takes the message away behind the back of the state store, as `clear()` and a purge do. */
    async purged() {
      const { items } = await producer.connection.receiver.poll([queue], {
        limit: 1,
        timeoutMs: 20_000,
        signal: new AbortController().signal,
      });
      await servers.jobs.settle([{ operation: 'ack', receipt: (items[0] as any).handle, followUps: [] }]);
    },
    removed: (id) =>
      canBrowse(servers.jobs) ? producer.admin.browse.remove(queue, id) : producer.queue.job(id).cancel(),
  };

  it.each(Object.entries(removals))('accepts a push after the job in the queue was %s', async (_, remove) => {
    const first = await pushAt(0, 'first', { seconds: 1 });
    await fireAt(1);
    await remove(first);
    const second = await pushAt(2, 'second', { seconds: 1 });
    expect(await fireAt(3)).toEqual([second]);
    while (producer.begun.length === 0) await runNext();
    expect([producer.begun, await stateOf(first)]).toEqual([['second'], 'cancelled']);
  });

  it('starts a new wait after the waiting job was cancelled', async () => {
    const first = await pushAt(0, 'first', { seconds: 5, maxWaitSeconds: 5 });
    await producer.queue.job(first).cancel();
    const second = await pushAt(4, 'second', { seconds: 5, maxWaitSeconds: 5 });
    expect([await fireAt(8), await fireAt(9), await stateOf(first)]).toEqual([[], [second], 'cancelled']);
    await producer.queue.job(await pushAt(10, 'third', { seconds: 1 })).cancel();
    expect(await fireAt(100)).toEqual([]);
  });

  it('waits for longer than SQS can delay a message', async () => {
    const id = await pushAt(0, 'a', { seconds: 86_400 });
    expect([await fireAt(86_399), await fireAt(86_400), await runNext()]).toEqual([[], [id], true]);
  });

  it('combines the pushes of several processes, runs in a worker, and leaves neither the key nor a record', async () => {
    const written: string[] = [];
    const names = new Set<string>();
    const spy: Interceptor = (name, call, [writes]) => {
      if (name !== 'state.write') return call();
      written.push(JSON.stringify(writes));
      for (const write of writes as (StateRecord & { kind: string })[])
        if (write.kind !== 'job') names.add(write.name);
      return call();
    };
    const debounce = { key: 'alice@example.com', seconds: 0.2 };
    const pushes = [process(spy), process(spy), process(spy)].flatMap((each) =>
      Array.from({ length: 20 }, (_, index) => each.push(`${index}`, { queue, debounce })),
    );
    const [id, ...others] = new Set(await Promise.all(pushes));
    const worker = process();
    worker.start({ queues: [queue] });
    await eventually('the run', () => worker.logged('job.succeeded').length === 1);
    await waitFor('the deletion of the record', async () => {
      const { records } = await worker.connection
        .state('')
        .store.read(worker.connection.timers.kind, [...names]);
      return records.every((record) => record === null);
    });
    expect([others, worker.begun, await stateOf(id as string)]).toEqual([[], ['19'], 'succeeded']);
    expect(written.join()).not.toContain('alice');
  });
});
