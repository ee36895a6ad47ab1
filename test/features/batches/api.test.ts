// @module-tag no-server
import { describe, expect, it, vi } from 'vitest';
import { FailJobException, type NewJob } from '../../../lib/contract/index.js';
import { sleep } from '../../../lib/internal/time.js';
import { Job } from '../../../lib/jobs/index.js';
import { type Queue, QueueConsumer } from '../../../lib/api/index.js';
import { open } from '../../support/batch-fixture.js';
import { deferred } from '../../support/eventually.js';
import { FeatureFixture, memoryServers } from '../../support/feature-fixture.js';
import { useVirtualTime } from '../../support/time.js';
import { LabelledJob, WorkerFixture } from '../../support/worker/worker-fixture.js';

useVirtualTime();

class UnregisteredJob extends LabelledJob {}
Job({ args: ['label', 'secret'], backoff: 0 })(UnregisteredJob);

const DAY_MS = 24 * 3_600_000;
const job = (label = 'a') => new LabelledJob(label);
const many = (count: number) => Array.from({ length: count }, (_, index) => job(String(index)));
const named = (count: number) => Object.fromEntries(many(count).map((each) => [each.label, each]));

describe('invalid input', () => {
  const after = (...names: string[]) => ({ job: job(), after: names });
  const dense = Object.fromEntries(
    many(11).map(({ label }) => [`p${label}`, after(...Object.keys(named(10_000)))]),
  );

  it.for<[string, (queue: Queue) => Promise<unknown>]>([
    ['no array', (queue) => queue.batch(job() as never)],
    ['a member that is not a job', (queue) => queue.batch([job(), {} as never])],
    ['an unknown option', (queue) => queue.batch([job()], { onSucess: job() } as never)],
    ['an empty chain', (queue) => queue.batch([{ chain: [] }])],
    ['a unique key in a chain', (queue) => queue.batch([{ chain: [job(), { job: job(), uniqueKey: 'k' }] }])],
    ['a unique callback', (queue) => queue.batch([], { onFinish: { job: job(), uniqueKey: 'k' } })],
    ['a unique job in a flow', (queue) => queue.flow({ a: { job: job(), uniqueKey: 'k' } })],
    [
      'a debounced member',
      (queue) => queue.batch([{ job: job(), debounce: { key: 'k', seconds: 1 } } as never]),
    ],
    [
      'a delay beyond the deadline',
      (queue) => queue.batch([job()], { delaySeconds: 60, deadlineSeconds: 60 }),
    ],
    [
      'runAt after a dependency',
      (queue) => queue.flow({ a: job(), b: { job: job(), after: ['a'], runAt: new Date() } }),
    ],
    ['an unknown dependency', (queue) => queue.flow<string>({ a: job(), b: after('toString') })],
    ['a job that waits for itself', (queue) => queue.flow<string>({ a: after('a') })],
    [
      'a cycle',
      (queue) => queue.flow<string>({ z: after('b'), a: job(), b: after('a', 'c'), c: after('b') }),
    ],
    ['a map of jobs', (queue) => queue.flow(new Map([['a', job()]]) as never)],
    ['too many members', (queue) => queue.batch(Array.from({ length: 100_001 }, () => null as never))],
    ['too many jobs in a flow', (queue) => queue.flow(named(20_001))],
    ['too many dependencies', (queue) => queue.flow<string>({ ...named(10_000), ...dense })],
  ])('is rejected before any request: %s', async ([, create]) => {
    const { queue, calls } = await open();
    await expect(create(queue)).rejects.toMatchObject({ code: 'INVALID_QUEUE_ARGUMENT' });
    expect(calls).toEqual([]);
  });

  it.for<[string, (queue: Queue) => Promise<unknown>]>([
    ['batch()', (queue) => queue.batch([job()], { colour: 1 } as never)],
    ['a member', (queue) => queue.batch([{ job: job(), colour: 1 } as never])],
    ['a job of a flow', (queue) => queue.flow({ a: { job: job(), colour: 1 } as never })],
    ['add()', (queue) => queue.batch('0'.repeat(32)).add([job()], { colour: 1 } as never)],
  ])('does not offer debounce for an unknown option of %s', async ([, create]) => {
    const { queue } = await open();
    const message = String(await create(queue).catch((error: unknown) => error));
    expect(message).toContain('maxAttempts');
    expect(message).not.toContain('debounce');
  });

  it('names the options of a flow when one is unknown', async () => {
    const { queue } = await open();
    const b = { job: job(), dependsOn: ['a'] };
    await expect(queue.flow({ a: job(), b })).rejects.toThrow(/dependsOn.*after, runAnyway/);
  });

  it('is rejected before any request: a member that is too large', async () => {
    const { queue, calls } = await open();
    await expect(queue.batch([job(), job('ü'.repeat(140_000))])).rejects.toMatchObject({
      code: 'UNSERIALIZABLE_JOB',
    });
    expect(calls).toEqual([]);
  });

  it('is rejected without a state store', async () => {
    const { queue } = new WorkerFixture((await memoryServers()).jobs);
    await expect(queue.batch([job()])).rejects.toMatchObject({ code: 'QUEUE_CONFIGURATION' });
  });

  it('cannot add to a sealed, cancelled or unknown batch, or to a flow', async () => {
    const { queue } = await open();
    const cancelled = await queue.batch([], { open: true });
    await cancelled.cancel();
    for (const batch of [await queue.batch([job()]), await queue.flow({ a: job() }), cancelled])
      await expect(batch.add([job()])).rejects.toMatchObject({ code: 'BATCH_CLOSED' });
    const unknown = queue.batch('\0 from a URL');
    for (const call of [unknown.add([job()]), unknown.seal(), unknown.wait(), unknown.results()])
      await expect(call).rejects.toMatchObject({ code: 'UNKNOWN_BATCH' });
    expect([await unknown.status(), await unknown.cancel(), await unknown.retry()]).toEqual([null, false, 0]);
    expect(await queue.size()).toBe(2);
  });
});

describe('a member', () => {
  it('that is a duplicate is left out', async () => {
    const { queue, runAll } = await open();
    await queue.push(job('holder'), { uniqueKey: 'k' });
    const batch = await queue.batch([{ job: job('duplicate'), uniqueKey: 'k' }, job()]);
    expect(batch.ids).toEqual([null, expect.any(String)]);
    await runAll();
    expect(await batch.status()).toMatchObject({ state: 'succeeded', total: 1 });
  });

  it('stays failed on retry() while another job has its unique key', async () => {
    const { queue, fixture, runAll } = await open();
    fixture.handler = () => Promise.reject(new Error('No.'));
    const batch = await queue.batch([{ job: job(), uniqueKey: 'k' }]);
    await runAll();
    await queue.push(job('holder'), { uniqueKey: 'k' });
    await batch.retry();
    expect(await batch.status()).toMatchObject({ state: 'failed', failed: 1, pending: 0 });
  });

  it('counts only its last attempt, and also fails if its class is unknown', async () => {
    const { queue, fixture, runAll } = await open();
    fixture.handler = ({ attempts }) => attempts === 1 && Promise.reject(new Error('Not yet.'));
    const batch = await queue.batch([job(), new UnregisteredJob('b')], { maxAttempts: 2 });
    fixture.start({ schemaGraceSeconds: 0 });
    await runAll();
    expect(await batch.wait()).toMatchObject({ reason: 'members-failed', succeeded: 1, failed: 1 });
  });

  it.for(['remove', 'cancel'])('that is taken out with %s() skips its dependents', async (how) => {
    const { queue, admin, runAll } = await open();
    const flow = await queue.flow(
      { a: { job: job(), track: how === 'cancel' }, b: { job: job('b'), after: ['a'] } },
      { onFailure: job('onFailure') },
    );
    expect(
      await (how === 'cancel' ? queue.job(flow.ids.a).cancel() : admin.browse.remove('default', flow.ids.a)),
    ).toBe(true);
    expect(await flow.status()).toMatchObject({ reason: 'members-cancelled', cancelled: 1, skipped: 1 });
    expect(await runAll()).toEqual(['onFailure']);
  });

  it('that is cancelled while it runs counts as cancelled', async () => {
    const { queue, fixture, runAll } = await open();
    fixture.handler = ({ id }) => queue.job(id).cancel();
    const batch = await queue.batch([job()], { track: true });
    await runAll();
    expect(await batch.status()).toMatchObject({ reason: 'members-cancelled', cancelled: 1 });
  });

  it('that is tracked is cancelled with its batch, and so is the rest of its chain', async () => {
    const { queue, fixture, runAll } = await open();
    fixture.handler = async (delivery) => {
      await queue.batch(delivery).cancel();
      delivery.signal.throwIfAborted();
    };
    const batch = await queue.batch([job('running'), { chain: [job('waiting'), job('later')] }], {
      track: true,
    });
    expect(await runAll()).toEqual(['running']);
    expect(await queue.job(batch.ids[0] as string).status()).toMatchObject({ state: 'cancelled' });
    expect(await fixture.admin.history.counts('default')).toEqual({ succeeded: 0, failed: 0, cancelled: 3 });
  });

  it('fails at the crash limit', async () => {
    const { queue, fixture, skip } = await open();
    const batch = await queue.batch([job()]);
    await new QueueConsumer(queue).pop(1, ['default']);
    await skip(3_600_000);
    await fixture.worker({ crashAllowance: 0 }).processNext(1);
    expect((await batch.failed()).members).toMatchObject([
      { error: { name: 'MaxAttemptsExceededException' } },
    ]);
  });

  it('does not run again once it has been counted as succeeded', async () => {
    const stored: NewJob[] = [];
    const { servers, queue, runAll } = await open({
      intercept: (name, call, [jobs]) => (name === 'store' && stored.push(...(jobs as NewJob[])), call()),
    });
    await queue.batch([job()]);
    await runAll();
    await servers.jobs.store(stored);
    expect(await runAll()).toEqual(['a']);
  });

  it('is counted before its worker stops', async () => {
    const { queue, fixture } = await open({
      intercept: (name, call) => (name.startsWith('state.') ? sleep(10).then(call) : call()),
    });
    await queue.batch([job()], { onSuccess: job('onSuccess') });
    await fixture.worker({ maxJobs: 1 }).run();
    expect(await queue.size()).toBe(1);
  });

  it('is counted when QueueConsumer settles it', async () => {
    const { queue } = await open();
    const batch = await queue.batch(many(2));
    const consumer = new QueueConsumer(queue);
    await consumer.ack((await consumer.pop(1, ['default']))!);
    await consumer.fail((await consumer.pop(1, ['default']))!, new Error('No.'));
    expect(await batch.status()).toMatchObject({ state: 'failed', succeeded: 1, failed: 1 });
  });

  it('keeps its group when it is released or retried', async () => {
    const groups: unknown[] = [];
    const { queue, fixture, runAll } = await open({
      intercept(name, call, [stored]) {
        if (name === 'store') groups.push(...(stored as { group?: string }[]).map(({ group }) => group));
        return call();
      },
    });
    fixture.handler = (_, { label }) => label === 'b' && Promise.reject(new Error('No.'));
    const flow = await queue.flow({ a: job(), b: { job: job('b'), after: ['a'] } }, { group: 'tenant' });
    await runAll();
    await fixture.connection.backend.flushFailed();
    await flow.retry();
    expect(groups).toEqual(['tenant', 'tenant', 'tenant']);
  });

  it('still runs after the deadline, and then lets its batch succeed', async () => {
    const { queue, runAll, skip } = await open();
    const batch = await queue.batch([job()], {
      onFailure: job('onFailure'),
      onSuccess: job('onSuccess'),
      deadlineSeconds: 86_400,
    });
    await skip(DAY_MS);
    expect(await batch.status()).toMatchObject({ state: 'failed', reason: 'deadline', pending: 1 });
    expect(await runAll()).toEqual(['a', 'onFailure', 'onSuccess']);
  });

  it('whose result cannot be stored succeeds, and a dependent that reads it gets an error', async () => {
    const { queue, fixture, runAll } = await open();
    fixture.handler = async (delivery, { label }) =>
      label === 'a' ? 'x'.repeat(300_000) : (await delivery.results()).a;
    const flow = await queue.flow({ a: job(), b: { job: job('b'), after: ['a'] } });
    await runAll();
    expect((await flow.failed()).members).toMatchObject([
      { node: 'b', error: { name: 'UnserializableResultException' } },
    ]);
  });
});

describe('a batch', () => {
  it('shows its progress to watch(), and the metadata of a failed member', async () => {
    const { queue, fixture } = await open();
    fixture.handler = (_, { label }) => label === 'b' && Promise.reject(new Error('No.'));
    const batch = await queue.batch([job(), { job: job('b'), metadata: { row: '2' } }]);
    const pending: number[] = [];
    for await (const status of batch.watch()) {
      pending.push(status.pending);
      if (status.pending > 0) await fixture.worker().processNext(1);
    }
    expect(pending).toEqual([2, 1, 0]);
    expect((await batch.failed()).members).toMatchObject([{ metadata: { row: '2' } }]);
  });

  it('is sealed if a member added a duplicate before batch() had returned', async () => {
    let isFirst = true;
    const { queue, fixture } = await open({
      async intercept(name, call) {
        const result = await call();
        if (name !== 'store' || !isFirst) return result;
        isFirst = false;
        await fixture.worker().processNext(1);
        return result;
      },
    });
    fixture.handler = (delivery) => queue.batch(delivery).add([{ job: job(), uniqueKey: 'k' }]);
    const batch = await queue.batch([{ job: job(), uniqueKey: 'k' }]);
    expect(await batch.status()).toMatchObject({ state: 'succeeded', total: 1 });
  });
});

describe('a wide flow', () => {
  it('does not read its graph again for each job', async () => {
    let reads = 0;
    const { queue, fixture, runAll } = await open({
      intercept(name, call, [, names]) {
        if (name === 'state.read') reads += (names as string[]).filter((each) => /graph/.test(each)).length;
        return call();
      },
    });
    fixture.handler = (delivery) => delivery.results();
    const children = many(50).map((child) => [child.label, { job: child, after: ['root'] }]);
    await queue.flow<string>({ root: job(), ...Object.fromEntries(children) });
    expect(await runAll()).toHaveLength(51);
    expect(reads).toBeLessThan(5);
  });

  it('gives the parent the result of every child, whether it is small or large', async () => {
    const { queue, fixture } = await open();
    const resultOf = (label: string) => label + '€'.repeat(Number(label) % 50 === 0 ? 80_000 : 3_900);
    const seen = deferred<unknown>();
    fixture.handler = async (delivery, { label }) =>
      label === 'parent' ? seen.resolve(await delivery.results()) : resultOf(label);
    const names = Object.keys(named(200));
    const flow = await queue.flow<string>({ ...named(200), parent: { job: job('parent'), after: names } });
    fixture.start({ concurrency: 100 });
    const expected = Object.fromEntries(names.map((name) => [name, resultOf(name)]));
    expect(await seen.promise).toEqual(expected);
    expect(await flow.results()).toEqual(expected);
  });
});

describe('a large batch', () => {
  it(
    'is counted, listed and retried across its chunks, with far fewer requests than members',
    { tags: ['release'] },
    async () => {
      const { queue, fixture, calls } = await open();
      let failures = ['7', '19999', '20000'];
      fixture.handler = (_, { label }) =>
        failures.includes(label) && Promise.reject(new FailJobException('No.'));
      vi.spyOn(fixture.lines, 'push').mockReturnValue(0);
      const batch = await queue.batch(many(20_500));
      fixture.start({ concurrency: 500 });
      expect(await batch.wait()).toMatchObject({ total: 20_500, succeeded: 20_497, failed: 3 });
      expect(calls.filter((name) => name.startsWith('state.')).length).toBeLessThan(1_000);

      const first = await batch.failed({ limit: 2 });
      const second = await batch.failed({ limit: 2, cursor: first.cursor as string });
      expect([...first.members, ...second.members].map(({ id }) => id)).toEqual(
        failures.map((each) => batch.ids[Number(each)]),
      );
      failures = ['20000'];
      expect(await batch.retry()).toBe(3);
      expect(await batch.wait()).toMatchObject({ succeeded: 20_499, failed: 1 });
      expect((await batch.failed({ limit: 1 })).members).toMatchObject([{ id: batch.ids[20_000] }]);
    },
  );
});

describe('retention', () => {
  it('removes every record of a batch, after a day if it succeeded and a month later if it failed', async () => {
    const written = new Map<string, { kind: string; name: string }>();
    const { servers, queue, admin, fixture, runAll, skip } = await open({
      intercept(method, call, [writes]) {
        if (method === 'state.write')
          for (const write of writes as { kind: string; name: string }[]) written.set(write.name, write);
        return call();
      },
    });
    const recordsOf = async (id: string) => {
      const store = fixture.connection.state('The test').store;
      const own = [...written.values()].filter(({ name }) => name.includes(id));
      const found = await Promise.all(own.map(({ kind, name }) => store.read(kind, [name])));
      return found.filter(({ records }) => records[0] !== null).length;
    };
    fixture.handler = (_, { label }) => (label === 'bad' ? Promise.reject(new Error('No.')) : label);
    const good = await queue.flow({ a: job(), b: { job: job('b'), after: ['a'] } }, { onFailure: job() });
    const bad = await queue.batch([job('bad')]);
    await runAll();
    expect(await admin.batches.counts()).toEqual({ running: 0, succeeded: 1, failed: 1, cancelled: 0 });
    expect(await recordsOf(good.id)).toBeGreaterThan(0);
    await skip(DAY_MS);
    expect(await recordsOf(good.id)).toBe(0);
    await skip(28 * DAY_MS);
    expect((await bad.failed()).members).toHaveLength(1);
    await skip(DAY_MS);
    expect(await recordsOf(bad.id)).toBe(0);
    expect(await servers.jobs.count('default')).toMatchObject({ ready: 0 });
  });
});

describe('a large batch whose members end one by one', () => {
  async function halfDone() {
    const opened = await open();
    opened.fixture.handler = () => sleep(5);
    const batch = await opened.queue.batch(many(400));
    opened.calls.length = 0;
    await opened.fixture.worker({ maxJobs: 200 }).run();
    return { ...opened, batch };
  }

  it('is not read and updated for each of them', async () => {
    const { calls } = await halfDone();
    expect(calls.filter((name) => name === 'state.read').length).toBeLessThan(100);
  });

  it.for([
    ['its last successes', { ending: 199 }, { state: 'succeeded' }],
    ['a failure', { ending: 1, fails: true }, { failed: 1 }],
    ['a success near its deadline', { ending: 1, deadlineSeconds: 5 }, { succeeded: 2 }],
  ])('does not hold back %s', async ([, { ending, fails, deadlineSeconds }, expected]) => {
    const { fixture, queue } = await open();
    fixture.handler = async (_, { label }) => {
      if (label === '0') return;
      await sleep(Number(label) <= ending ? 10 : 500);
      if (fails) throw new Error('No.');
    };
    const batch = await queue.batch(many(200), { deadlineSeconds });
    const run = fixture.worker({ concurrency: 200, maxTimeSeconds: 1 }).run();
    await sleep(60);
    expect(await batch.status()).toMatchObject(expected);
    await run;
  });

  it('shows every outcome to other processes once the worker has stopped', async () => {
    const { servers, batch } = await halfDone();
    const status = await new FeatureFixture(servers).queue.batch(batch.id).status();
    expect(status).toMatchObject({ succeeded: 200, pending: 200 });
  });
});
