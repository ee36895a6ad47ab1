// @module-tag no-server
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { memory } from '../../../lib/backends/memory/memory.js';
import { ConnectionFailed, FailJobException, OutcomeUnknown } from '../../../lib/contract/index.js';
import { connectQueue } from '../../../lib/index.js';
import { sleep } from '../../../lib/internal/time.js';
import { Job } from '../../../lib/jobs/index.js';
import { deferred, eventually, waitFor } from '../../support/eventually.js';
import { FeatureFixture, type Interceptor, memoryServers } from '../../support/feature-fixture.js';
import { msUntil, passInSteps, useVirtualTime } from '../../support/time.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';
import { Order, Timed as TimedSteps } from '../steps/support.js';

useVirtualTime();

class Timed extends LabelledJob {}
Job({ name: 'TimedPlain', args: ['label', 'secret'], backoff: 0, timeoutSeconds: 1 })(Timed);

/** It refills by 100 a second. */
const BUDGET = { concurrency: 50, budget: { max: 200, perSeconds: 2 } };

async function open(limit: object = BUDGET) {
  const limits = { default: limit };
  const servers = await memoryServers({ limits, leaseSeconds: 1.5 });
  const site = {
    servers,
    /** By default, a job spends the number in its label. */
    handler: (delivery, { label }) =>
      delivery.spend(Number.parseFloat(label)).then(() => site.served.push(label)),
    served: [] as string[],
    process(intercept?: Interceptor) {
      const jobs = [LabelledJob, Timed, Order, TimedSteps];
      const fixture = new FeatureFixture(servers, { limits, track: true, jobs, intercept });
      fixture.handler = (delivery, job) => site.handler(delivery, job);
      onTestFinished(() => fixture.stop());
      return fixture;
    },
    push: async (label, options = {}, Class = LabelledJob) =>
      main.queue.job(await main.queue.push(new Class(String(label)), options)),
    waiting: (count: number) =>
      waitFor('the waiters', async () => {
        const { budgetWaits } = await main.admin.limits('default');
        return budgetWaits.flatMap(({ jobIds }) => jobIds).length === count && budgetWaits;
      }),
    /** Runs one job, and returns what its handler returns. */
    async run(handler, options = {}, Class = LabelledJob) {
      site.handler = handler;
      main.start();
      return (await site.push('a', options, Class)).result();
    },
  };
  const main = site.process();
  return Object.assign(site, { main });
}

const codeOf = (call: Promise<unknown>) =>
  call.then(
    () => null,
    ({ code }) => code,
  );

describe('the option budget', () => {
  const { budget } = BUDGET;
  it.each([
    { budget },
    { concurrency: 5, perGroup: { budget } },
    { concurrency: 5, budget: 100 },
    { concurrency: 5, budget: { max: 0, perSeconds: 1 } },
    { concurrency: 5, budget: { max: 10 } },
    { concurrency: 5, budget: { ...budget, burst: 1 } },
  ])('rejects %j', (llm) => {
    expect(() => memory({ limits: { llm } })).toThrow(
      expect.objectContaining({ code: 'QUEUE_CONFIGURATION' }),
    );
  });

  it('fails the boot without a state store', async () => {
    const connecting = connectQueue({ default: memory({ limits: { llm: BUDGET } }) });
    await expect(connecting).rejects.toMatchObject({ code: 'QUEUE_CONFIGURATION' });
  });
});

describe('spend()', () => {
  it('rejects an invalid amount, and takes nothing', async () => {
    const { run } = await open({
      ...BUDGET,
      perGroup: { concurrency: 1, budget: { max: 50, perSeconds: 60 } },
    });
    const handler = async (delivery) => {
      const codes = [-1, Number.NaN, Infinity, '5', undefined, 51].map((amount) =>
        codeOf(delivery.spend(amount)),
      );
      const spent = await delivery.spend(50);
      return Promise.all([
        ...codes,
        ...[-1, undefined, Infinity].map((actual) => codeOf(spent.correct(actual))),
      ]);
    };
    expect(await run(handler, { group: 'a' })).toEqual(Array(9).fill('INVALID_QUEUE_ARGUMENT'));
  });

  it('rejects on a queue without a budget', async () => {
    const { run } = await open({ concurrency: 1 });
    expect(await run((delivery) => codeOf(delivery.spend(1)))).toBe('INVALID_QUEUE_ARGUMENT');
  });

  it('serves the calls of all workers in the order of their arrival, as the budget refills', async () => {
    const site = await open();
    const labels = ['200 first', '150 large', '10 small', '40 last'];
    const startedAt = performance.now();
    for (const [index, label] of labels.entries()) {
      site.process().start();
      await site.push(label);
      await (index === 0 ? eventually('the first job', () => site.served.length === 1) : site.waiting(index));
    }
    await eventually('all jobs', () => site.served.length === 4);
    expect(site.served).toEqual(labels);
    expect(performance.now() - startedAt).toBeGreaterThanOrEqual(2_000);
    expect(performance.now() - startedAt).toBeLessThan(2_100);
  });

  it('lets other groups pass a group that is over its budget, and a job without one', async () => {
    const site = await open({
      ...BUDGET,
      perGroup: { concurrency: 5, budget: { max: 50, perSeconds: 600 } },
    });
    site.main.start({ concurrency: 10 });
    for (const label of ['50 a', '50 a', '50 a']) await site.push(label, { group: 'ä b' });
    expect(await site.waiting(2)).toMatchObject([{ group: 'ä b', waitSeconds: 1_200 }]);
    const others = [await site.push('50 b', { group: 'b' }), await site.push('100 none')];
    expect(await msUntil(Promise.all(others.map((job) => job.result())))).toBeLessThan(100);
  });

  it('moves the waiters of another process forward by a refund, and back by a charge', async () => {
    const site = await open({ concurrency: 5, budget: { max: 100, perSeconds: 100 } });
    const first = deferred<any>();
    site.handler = (delivery, { label }) =>
      delivery.spend(100).then((spent) => label === 'a' && first.resolve(spent));
    await site.push('a');
    await site.process().worker().processNext(1);
    const { correct } = await first.promise;
    site.main.start();
    const second = await site.push('b');
    await site.waiting(1);
    expect(await msUntil(correct(400))).toBeLessThan(10);
    expect(await site.waiting(1)).toMatchObject([{ jobIds: [second.id], waitSeconds: 400 }]);
    await correct(0);
    expect(await msUntil(second.result())).toBeLessThan(300);
  });

  it('shares one write among the calls of a process, and one read among its waiters', async () => {
    const site = await open({ concurrency: 100, budget: { max: 1, perSeconds: 600 } });
    const calls: string[] = [];
    const fixture = site.process((name, call, [first]) => {
      if ((first?.[0]?.kind ?? first)?.startsWith?.('budget')) calls.push(name);
      return call();
    });
    await fixture.queue.pushMany(
      Array.from({ length: 100 }, () => new LabelledJob('1')),
      { track: false },
    );
    fixture.start({ concurrency: 100 });
    await site.waiting(99);
    await sleep(1_000);
    expect(calls.filter((name) => name === 'state.write')).toHaveLength(1);
    expect(calls.length).toBeLessThan(9);
  });

  it.each([Timed, TimedSteps])(
    'stops the timeout while it waits, and continues it afterwards (%o)',
    async (Class) => {
      const site = await open();
      const work = async (delivery) => {
        await sleep(600);
        await Promise.all([delivery.spend(200), delivery.spend(200), delivery.spend(100)]);
        site.served.push(`waited, aborted: ${delivery.signal.aborted}`);
        site.served.push(`slept: ${await sleep(600, delivery.signal)}`);
      };
      const handler = (delivery) =>
        Class === Timed ? work(delivery) : delivery.steps.run('call', () => work(delivery));
      await expect(site.run(handler, {}, Class)).rejects.toThrow('JobTimeoutException');
      expect(site.served).toEqual(['waited, aborted: false', 'slept: false']);
    },
  );

  it('keeps a lease that the worker does not renew', async () => {
    const site = await open();
    site.main.start({ renewLeases: false, concurrency: 3 });
    const jobs = [await site.push(200), await site.push(200)];
    await jobs[1].result();
    expect([site.main.begun.length, site.main.logged('job.lease-lost')]).toEqual([2, []]);
  });

  it('rejects when the job is cancelled, and returns its amount to both budgets', async () => {
    const slow = { max: 100, perSeconds: 1_000 };
    const site = await open({ concurrency: 5, budget: slow, perGroup: { concurrency: 5, budget: slow } });
    site.main.start({ concurrency: 5 });
    await (await site.push(60)).result();
    const cancelled = await site.push(100, { group: 'a' });
    await site.waiting(1);
    await cancelled.cancel();
    await site.waiting(0);
    await (await site.push(40, { group: 'a' })).result({ timeoutSeconds: 1 });
    expect(site.served).toEqual(['60', '40']);
  });

  it('leaves the budget when its handler has ended without awaiting it', async () => {
    const site = await open({ concurrency: 5, budget: { max: 100, perSeconds: 1_000 } });
    await site.run(async (delivery) => {
      await delivery.spend(50);
      void delivery.spend(100);
      await site.waiting(1);
    });
    await site.waiting(0);
    await eventually('the warning', () => site.main.logged('job.call-failed').length === 1);
  });

  it('works only inside a step, and a replay does not repeat it', async () => {
    const site = await open({ concurrency: 5, budget: { max: 100, perSeconds: 1_000 } });
    const handler = async (delivery) => {
      await delivery.steps.run('call', async () => void (await delivery.spend(100)));
      await delivery.steps.sleep('pause', { seconds: 0.3 });
      return codeOf(delivery.spend(0));
    };
    expect(await site.run(handler, {}, Order)).toBe('INVALID_STEP');
  });
});

describe('a worker that stops', () => {
  const LIMIT = { concurrency: 5, budget: { max: 100, perSeconds: 3 } };

  it('requeues a waiting job without using an attempt, whatever its handler makes of the error', async () => {
    const site = await open(LIMIT);
    site.handler = (delivery) =>
      delivery.spend(100).then(
        () => 'done',
        () => Promise.reject(new FailJobException('The call failed.')),
      );
    const worker = site.process().worker();
    const running = worker.run();
    const [, job] = [await site.push('a'), await site.push('b')];
    await site.waiting(1);
    worker.stop();
    expect(await msUntil(running)).toBeLessThan(300);
    expect([await running, await site.waiting(0)]).toMatchObject([{ exitCode: 0 }, []]);
    site.main.start();
    await job.result();
    const { attempts, startHistory } = await job.details();
    expect([attempts, startHistory.starts.map(({ outcome }) => outcome)]).toEqual([
      1,
      ['shutdown', 'succeeded'],
    ]);
  });

  it('lets a parallel step finish, and does not count an attempt of the waiting step', async () => {
    const site = await open(LIMIT);
    site.handler = async (delivery) => {
      const call = (name) =>
        delivery.steps.run(name, async ({ attempt, signal }) => {
          await delivery.spend(100);
          site.served.push(name);
          return [attempt, await sleep(600, signal)];
        });
      return Promise.all([call('first'), call('second')]);
    };
    const worker = site.process().worker();
    const running = worker.run();
    const job = await site.push('a', {}, Order);
    await site.waiting(1);
    worker.stop();
    await running;
    site.main.start();
    expect(await job.result()).toEqual([
      [1, true],
      [1, true],
    ]);
    expect(site.served).toEqual(['first', 'second']);
  });

  it('lets the job wait if it only stops fetching', async () => {
    const site = await open();
    await site.push(200);
    await site.push(100);
    await site.main.worker({ maxJobs: 2, concurrency: 2 }).run();
    expect(site.served).toEqual(['200', '100']);
  });
});

describe('a state store that fails', () => {
  const isBudget = ([first]) => (first?.[0]?.kind ?? first)?.startsWith?.('budget');

  it('is waited for, and requeues the job without using an attempt if the outage lasts', async () => {
    const site = await open();
    let isDown = true;
    const fixture = site.process((_, call, args) =>
      isDown && isBudget(args) ? Promise.reject(new ConnectionFailed('Down.')) : call(),
    );
    fixture.start();
    await site.push(10, { track: false });
    await passInSteps(33, 200);
    expect([fixture.begun, await site.servers.jobs.count('default')]).toMatchObject([
      ['10'],
      { delayed: 1, failed: 0 },
    ]);
    isDown = false;
    await passInSteps(5, 200);
    expect(site.served).toEqual(['10']);
  });

  it('never fails correct(), and gets a refund only once', async () => {
    const site = await open({ concurrency: 5, budget: { max: 100, perSeconds: 1_000 } });
    let losesReply = false;
    const fixture = site.process(async (name, call, args) => {
      const reply = await call();
      if (losesReply && name === 'state.write' && isBudget(args)) throw new OutcomeUnknown('Lost.');
      return reply;
    });
    site.handler = async (delivery) => {
      const spent = await delivery.spend(100);
      losesReply = true;
      await spent.correct(60);
      losesReply = false;
      await delivery.spend(50);
    };
    fixture.start();
    await site.push('a');
    expect(await site.waiting(1)).toMatchObject([{ waitSeconds: 100 }]);
  });

  it('charges the waiters again if it has lost their record', async () => {
    const site = await open({ concurrency: 5, budget: { max: 100, perSeconds: 1_000 } });
    site.main.start({ concurrency: 5 });
    for (const label of [100, 100, 100, 100]) await site.push(label, { track: false });
    await site.waiting(3);
    site.servers.state.stateStore().clear();
    await vi.advanceTimersByTimeAsync(500);
    await site.waiting(2);
    expect(site.served).toHaveLength(2);
  });
});

it('explain() and diagnose() name the budget', async () => {
  const site = await open({ concurrency: 1, budget: { max: 100, perSeconds: 1_000 } });
  site.main.start();
  const jobs = [await site.push(100), await site.push(100), await site.push(100)];
  await site.waiting(1);
  const explained = await Promise.all(jobs.map(({ id }) => site.main.admin.explain(id)));
  expect(explained.map(({ job }) => [job.state, job.reasons.some(({ code }) => code === 'budget')])).toEqual([
    ['succeeded', false],
    ['running', true],
    ['waiting', true],
  ]);
  const findings = await site.main.admin.diagnose({ waitedSeconds: 0.001, observeSeconds: 0.01 });
  expect(findings).toMatchObject([{ cause: 'limit', message: expect.stringContaining('budget') }]);
});
