import { describe, expect, it } from 'vitest';
import { sleep } from '../../lib/internal/time.js';
import { chunkHandler } from '../../lib/jobs/chunk-handler.js';
import { jobDefinition } from '../../lib/jobs/index.js';
import { deferred, eventually } from '../support/eventually.js';
import { memoryServers, type Servers } from '../support/feature-fixture.js';
import { describeOnEachSite } from '../support/feature-sites.js';
import { useVirtualTime } from '../support/time.js';
import { newJob, openClient, range } from '../support/worker/client.js';
import { WorkerFixture } from '../support/worker/worker-fixture.js';
import { isTested } from '../support/servers.js';

const queue = 'tenants';
const TENANTS = 12;

/** Each tenant has `each` jobs of every class, interleaved. A size of 1 stands for a handler without chunks. */
async function run(servers: Servers, { sizes = [10], each = 20, waitSeconds = 2, workers = 1 } = {}) {
  const { client } = await openClient(servers);
  const calls: { tenant: number; size: number; length: number }[] = [];
  const done = deferred();
  let left = TENANTS * each * sizes.length;
  const classes = sizes.map((size) => {
    const Job = newJob({ queue, group: ({ data }) => data.n });
    const record = (jobs) => {
      calls.push({ tenant: jobs[0].data.n, size, length: jobs.length });
      if ((left -= jobs.length) === 0) done.resolve();
    };
    if (size === 1) client.handle(Job, (job) => record([job]));
    else client.handle(Job, record, { chunk: { size, waitSeconds } });
    return Job;
  });
  await client.queue.pushMany(
    range(TENANTS).flatMap((n) => range(each).flatMap(() => classes.map((Job) => new Job({ n })))),
  );
  await Promise.all(range(workers).map(() => client.workers.start({ concurrency: 2 })));
  await done.promise;
  return calls;
}

describeOnEachSite(
  'many tenants',
  (servers) => {
    it('take turns by chunk', async () => {
      const calls = await run(servers, { sizes: [5], each: 10 });
      expect(calls.map(({ length }) => length)).toEqual(range(2 * TENANTS).map(() => 5));
      expect(new Set(calls.slice(0, TENANTS).map(({ tenant }) => tenant)).size).toBe(TENANTS);
    });
  },
  (backend) => backend !== 'rabbitmq' && backend !== 'sqs',
);

describe.runIf(isTested('memory'))('the chunks of many tenants', () => {
  useVirtualTime();

  it.each([
    { each: 7 },
    { each: 17, waitSeconds: 0 },
    { each: 17, workers: 3 },
    { sizes: [10, 10, 4] },
    { sizes: [1, 10], waitSeconds: 0 },
    { limits: { concurrency: 15 } },
    { limits: { perGroup: { concurrency: 5 } } },
    { limits: { rate: { max: 50, perSeconds: 1, burst: 1 } } },
  ])('are at least half full with %j', async ({ limits, ...options }) => {
    const calls = await run(await memoryServers(limits && { limits: { [queue]: limits } }), options);
    expect(calls.filter(({ length, size }) => length < size / 2)).toEqual([]);
  });

  /** Gives tenant n `counts[n]` jobs, and returns the calls of the first `forMs` on one slot. */
  async function callsOf(perGroup, counts: number[], { waitSeconds = 1, callMs, forMs }) {
    const limits = { [queue]: { perGroup } };
    const { client, push } = await openClient(
      await memoryServers({ clock: { now: () => Date.now() }, limits }),
      { limits },
    );
    const Job = newJob({ queue, group: ({ data }) => data.n });
    const calls: { tenant: number; at: number }[] = [];
    const ended = new AbortController();
    const handle = async ([{ data }]) => {
      calls.push({ tenant: data.n, at: performance.now() });
      await sleep(callMs(data.n), ended.signal);
    };
    client.handle(Job, handle, { chunk: { size: 20, waitSeconds } });
    await push(
      Job,
      counts.flatMap((count, n) => range(count).map(() => n)),
    );
    await client.workers.start({ concurrency: 1 });
    await sleep(forMs);
    ended.abort();
    return [...calls];
  }

  it(
    'reach a tenant whose chunk cannot fill, although the calls of the others are slow',
    { tags: ['release'] },
    async () => {
      const calls = await callsOf(undefined, [200, 1, 200], { callMs: () => 35_000, forMs: 200_000 });
      expect(calls.map(({ tenant }) => tenant)).toContain(1);
    },
  );

  it('wait to fill when their jobs are retried at different times', async () => {
    const { client, push } = await openClient(await memoryServers({ clock: { now: () => Date.now() } }));
    const [Job, lengths] = [newJob({ group: () => 'a', maxAttempts: 2 }), []];
    const failOnce = (jobs) =>
      lengths.push(jobs.length) === 1 ? Promise.reject(new Error('down')) : undefined;
    client.handle(Job, failOnce, { chunk: { size: 2, waitSeconds: 5 } });
    for (const backoff of [0, 1]) await push(Job, [backoff], { backoff });
    await client.workers.start();
    await eventually('the retry', () => lengths.length > 1);
    expect(lengths).toEqual([2, 2]);
  });

  it('keep the rate of a tenant behind the slow call of another', async () => {
    const options = { waitSeconds: 0, callMs: (n) => (n === 0 ? 1_100 : 5), forMs: 3_000 };
    const [, first, second] = await callsOf({ rate: { max: 1, perSeconds: 1 } }, [1, 2], options);
    expect(second.at - first.at).toBeGreaterThan(1_000);
  });

  it('do not exceed the job limit of the run', async () => {
    const [{ jobs }, Job] = [await memoryServers(), newJob()];
    const fixture = new WorkerFixture(jobs, [Job]);
    const handler = chunkHandler('count()', { size: 10, waitSeconds: 1 }, () => undefined);
    const scopes = { ...fixture.scopes(), chunkHandlers: new Map([[jobDefinition(Job), handler]]) };
    fixture.scopes = () => scopes;
    await fixture.queue.pushMany(
      range(10).map((n) => new Job({ n })),
      { group: 'a' },
    );
    await fixture.worker({ queues: [Job.queue], maxJobs: 4 }).run();
    expect(fixture.logged('job.succeeded')).toHaveLength(4);
    // A job that was reserved and requeued would have a higher serial.
    expect(await jobs.reserve([Job.queue], 10)).toMatchObject(
      range(6).map(() => ({ header: { serial: 1 } })),
    );
  });
});
