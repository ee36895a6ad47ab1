// @module-tag no-server
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { Job, QueueAdmin } from '../../../lib/index.js';
import { waitFor } from '../../support/eventually.js';
import { Heavy, openSite, Plain, RELEASE, site, Workflow } from './site.js';

const secret = 'hunter2-token';

describe('in a child', () => {
  let shared: Awaited<ReturnType<typeof openSite>>;
  beforeAll(async () => void (shared = await openSite({ args: ['--queue=heavy,plain,limited,llm'] })));
  afterAll(() => shared.fixture.close());

  test('which starts on demand and is reused, only isolated jobs run', async () => {
    const { run, worker, fixture } = shared;
    expect(await run(new Plain({ act: 'pid' }))).toBe(worker.pid);
    expect(fixture.lines('boot')).toHaveLength(1);
    const pid = await run(new Heavy({ act: 'pid' }));
    expect(pid).not.toBe(worker.pid);
    expect(await run(new Heavy({ act: 'pid' }))).toBe(pid);
  });

  test('results are exact, and progress and logs are redacted', async () => {
    const job = await shared.push(new Heavy({ act: 'report', secret }));
    expect(await job.result()).toEqual({ secret, at: new Date(5), size: 1n, bytes: Buffer.from('a') });
    expect(await job.status()).toMatchObject({ progress: { secret: '[redacted]' } });
    expect((await job.details())!.log.lines).toMatchObject([{ text: 'line [redacted]' }]);
    await shared.logged('handler.logged');
  });

  test('a result that cannot be stored is reported, and the job succeeds', async () => {
    const job = await shared.push(new Heavy({ act: 'unstorable' }));
    await expect(job.result()).rejects.toMatchObject({ code: 'UNSERIALIZABLE_RESULT' });
    expect(await job.status()).toMatchObject({ state: 'succeeded' });
  });

  test('listeners get a copy of such a result, unless it is too large', async () => {
    const lengths = [];
    for (const act of ['smallCopy', 'largeCopy']) {
      const { id } = await shared.push(new Heavy({ act }));
      const event = await waitFor(act, () => shared.fixture.lines('result').find((each) => each.id === id));
      lengths.push(event.fileLength);
    }
    expect(lengths).toEqual([1_000_000, null]);
    await shared.logged('job.result-not-copied');
  });

  test('a flood of progress and log calls ends as it would in the worker', async () => {
    const outcomes = [];
    for (const Class of [Heavy, Plain]) {
      const job = await shared.push(new Class({ act: 'flood', secret }));
      await job.result();
      const { progress, log } = (await job.details())!;
      outcomes.push({ progress, dropped: log.dropped, lines: log.lines.map(({ text }) => text) });
    }
    expect(outcomes[0]).toEqual(outcomes[1]);
    expect(outcomes[0]).toMatchObject({ progress: 100_000, dropped: 99_801 });
  });

  test('a subclass of FailJobException ends the retries, and the failure hook gets it in the worker', async () => {
    expect(await shared.failureOf(new Heavy({ act: 'fatal', secret }), { maxAttempts: 3 })).toMatchObject({
      pid: shared.worker.pid,
      name: 'CorruptFile',
      page: 7,
      cause: 'TypeError',
      status: { attempts: 1 },
    });
    expect(shared.worker.output).not.toContain(secret);
  });

  test('a deferral spends no attempt', async () => {
    expect(await shared.run(new Heavy({ act: 'defer' }))).toBe(1);
  });

  test.each(['obey', 'reportUntilAbort'])('the signal has the reason of a cancellation (%s)', async (act) => {
    const [starts, aborts] = ['start', 'aborted'].map((event) => shared.fixture.lines(event).length);
    const job = await shared.push(new Heavy({ act }));
    await shared.fixture.seen('start', starts + 1);
    await job.cancel();
    expect((await shared.fixture.seen('aborted', aborts + 1)).at(-1)).toMatchObject({
      code: 'JOB_CANCELLED',
    });
  });

  test('a job of a flow reads the results before it', async () => {
    const flow = await shared.queue.flow({
      first: new Plain({ act: 'pid' }),
      second: { job: new Heavy({ act: 'results' }), after: ['first'] },
    });
    await expect
      .poll(() => flow.results(), { timeout: 45_000 })
      .toMatchObject({ second: { first: shared.worker.pid } });
  });

  test("the secrets in other jobs' results are redacted", async () => {
    const flow = await shared.queue.flow({
      first: new Plain({ act: 'report', secret }),
      second: { job: new Heavy({ act: 'quoteResults' }), after: ['first'] },
    });
    await flow.wait();
    const [first, second] = (await new QueueAdmin(shared.queue).batches.nodes(flow.id)).nodes;
    const reader = await shared.push(new Heavy({ act: 'quoteResult' }), { metadata: { source: first.id } });
    await reader.result();
    for (const job of [shared.queue.job(second.id), reader])
      expect((await job.details())!.log.lines[0].text).toContain("secret: '[redacted]'");
  });

  test('a pause reaches the worker, which checks it', async () => {
    await shared.run(new Heavy({ act: 'pause' }), { queue: 'limited' });
    expect(await shared.failureOf(new Heavy({ act: 'pause' }))).toMatchObject({
      code: 'INVALID_QUEUE_ARGUMENT',
    });
  });

  test('a job spends a budget and writes output, and a cancellation ends its wait', async () => {
    const job = await shared.push(new Heavy({ act: 'stream' }), { queue: 'llm' });
    expect(await Array.fromAsync(job.output())).toMatchObject([
      { data: '😀'[0] },
      { data: { text: 'last' } },
    ]);
    expect(await job.result()).toEqual(['INVALID_QUEUE_ARGUMENT', 'INVALID_QUEUE_ARGUMENT']);
    const admin = new QueueAdmin(shared.queue);
    const waiters = async () => (await admin.limits('llm')).budgetWaits.length;
    const waiting = await shared.push(new Heavy({ act: 'spend' }), { queue: 'llm' });
    await waitFor('the wait', async () => (await waiters()) === 1);
    await waiting.cancel();
    await waitFor('the end of the wait', async () => (await waiters()) === 0);
  });

  test('a rejected write() that nothing awaits fails the job', async () => {
    expect(await shared.failureOf(new Heavy({ act: 'writeAndIgnore' }))).toMatchObject({
      code: 'INVALID_QUEUE_ARGUMENT',
    });
  });

  test('a second run in a new process is a new attempt of the output', RELEASE, async () => {
    const { run, push } = await site();
    await run(new Heavy({ act: 'mark' }));
    const job = await push(new Heavy({ act: 'writeAndCrashIfMarked' }));
    expect(await Array.fromAsync(job.output())).toMatchObject([
      { attempt: 1, data: 'Hello ' },
      { attempt: 2, data: 'Hello ' },
      { attempt: 2, data: 'world' },
    ]);
  });

  test('a job pushes another', async () => {
    expect(await shared.run(new Heavy({ act: 'push' }))).toBe(shared.worker.pid);
  });

  test('the child job of a workflow runs', async () => {
    expect(await shared.run(new Workflow({ act: 'child' }))).toBe(shared.fixture.lines('boot').at(-1)!.pid);
  });

  test('complete() is rejected', async () => {
    expect(await shared.failureOf(new Heavy({ act: 'complete' }))).toMatchObject({ code: 'JOB_DECLARATION' });
  });
});

test("a child's push to an in-memory connection reaches the worker", RELEASE, async () => {
  const { fixture, worker } = await site({ env: { IN_MEMORY: '1' } });
  expect(await fixture.seen('end', 2)).toMatchObject([{ act: 'pid', pid: worker.pid }, { act: 'push' }]);
});

@Job({ queue: 'heavy' })
class Scoped {}

test(
  'a child has scopes, middleware, ORM contexts and the trace, and starts no worker',
  RELEASE,
  async () => {
    const { fixture, worker, run, logged } = await site({
      app: 'isolated-scopes-worker',
      args: ['--health-port=0', '--nest-schedules=run'],
    });
    const metadata = { tenant: 'acme' };
    const results = [await run(new Scoped(), { metadata }), await run(new Scoped(), { metadata })];
    const events = await fixture.seen('succeeded', 2, worker.pid);
    expect(results).toMatchObject(
      events.map(({ id, span }, index) => ({ id, span, uses: 1, tenant: 'acme', jobs: index + 1 })),
    );
    expect(results[0].span).toMatch(/^[\da-f]{16}$/);
    expect(results[0].em).not.toBe(results[1].em);
    const { childPid: pid } = await logged('worker.child-started');
    expect(fixture.lines('middleware')).toMatchObject([{ pid }, { pid }]);
    expect(fixture.lines('disposed')).toMatchObject([{ pid }, { pid }]);
    expect(worker.logged().filter((line) => line.pid === pid && line.message.event)).toEqual([]);
    expect(fixture.lines('scheduled')).toMatchObject([{ pid: worker.pid }]);
  },
);

test(
  'a stop requeues an isolated job that waits for a budget, without using an attempt',
  RELEASE,
  async () => {
    const { push, run, queue, worker } = await site({ args: ['--queue=llm'] });
    await run(new Heavy({ act: 'spend' }), { queue: 'llm' });
    const job = await push(new Heavy({ act: 'spend' }), { queue: 'llm' });
    await waitFor(
      'the wait',
      async () => (await new QueueAdmin(queue).limits('llm')).budgetWaits.length === 1,
    );
    process.kill(worker.pid, 'SIGTERM');
    expect(await worker.exit()).toBe(0);
    expect(await job.status()).toMatchObject({ state: 'waiting', attempts: 0 });
  },
);
