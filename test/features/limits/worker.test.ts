// @module-tag no-server
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { memory } from '../../../lib/backends/memory/memory.js';
import { ConnectionFailed, type QueueBackend, type QueueLimits } from '../../../lib/contract/index.js';
import { Limits } from '../../../lib/features/limits/index.js';
import { sleep } from '../../../lib/internal/time.js';
import { linkConnections } from '../../../lib/module/features.js';
import { ConnectionDirectory } from '../../../lib/queue/index.js';
import { testBackendContext } from '../../../lib/testing.js';
import type { WorkerOptions } from '../../../lib/worker/index.js';
import { deferred, eventually } from '../../support/eventually.js';
import {
  FeatureFixture,
  type Interceptor,
  memoryServers,
  type Servers,
} from '../../support/feature-fixture.js';
import { msUntil, useVirtualTime } from '../../support/time.js';
import { type Handler, LabelledJob, WorkerFixture } from '../../support/worker/worker-fixture.js';

const LEASE_SECONDS = 3;

useVirtualTime();

let servers: Servers;
let fixtures: FeatureFixture[];
/** The times at which handlers started, in all workers. */
let starts: number[];
let handler: Handler;
let running: { now: number; most: number };

/** Stands for a custom backend: it has neither groups nor limits of its own. */
async function withoutGroups(options: object = {}, capabilities: object = {}): Promise<QueueBackend> {
  const backend = await memory({ clock: { now: () => Date.now() }, leaseSeconds: LEASE_SECONDS, ...options })(
    testBackendContext(),
  );
  return Object.assign(backend, {
    capabilities: { ...backend.capabilities, groups: false, ...capabilities },
  });
}

function process(limits: QueueLimits, intercept?: Interceptor): FeatureFixture {
  const fixture = new FeatureFixture(servers, {
    limits: { default: limits },
    ...(intercept && { intercept }),
  });
  fixture.handler = async (delivery, job) => {
    starts.push(performance.now());
    running.most = Math.max(running.most, (running.now += 1));
    try {
      await handler(delivery, job);
    } finally {
      running.now -= 1;
    }
  };
  fixtures.push(fixture);
  return fixture;
}

function work(
  limits: QueueLimits,
  options: Partial<WorkerOptions> = {},
  intercept?: Interceptor,
): FeatureFixture {
  const fixture = process(limits, intercept);
  fixture.start({ concurrency: 10, ...options });
  return fixture;
}

async function fill(count: number, queue = 'default'): Promise<void> {
  await process({}).queue.pushMany(
    Array.from({ length: count }, () => new LabelledJob(queue)),
    { queue, maxAttempts: 1 },
  );
}

const started = (count: number) => eventually(`${count} starts`, () => starts.length >= count);

/** Gives each request to a server a round trip of 4 milliseconds. */
const withLatency: Interceptor = async (_, call) => {
  await sleep(2);
  return call().finally(() => sleep(2));
};

beforeEach(async () => {
  servers = {
    jobs: await withoutGroups(),
    state: (await memoryServers({ clock: { now: () => Date.now() } })).state,
  };
  [fixtures, starts, handler, running] = [[], [], () => undefined, { now: 0, most: 0 }];
});
afterEach(async () => {
  await Promise.all(fixtures.map((fixture) => fixture.stop()));
});

it.each([[['default']], [['default', 'other']]])(
  'gives a backlog 95 percent of 100 per second on four workers of %j, and exceeds no window',
  { tags: ['release'] },
  async (queues) => {
    await fill(600);
    const rate = { max: 100, perSeconds: 1, burst: 11 };
    for (let index = 0; index < 4; index += 1)
      work({ rate }, { queues }, (name, call, args) =>
        name.startsWith('state.') || name === 'reserve' ? withLatency(name, call, args) : call(),
      );
    await started(500);
    // The 11 jobs of the burst start at once.
    expect(((starts[499] as number) - (starts[20] as number)) / 479).toBeLessThan(10 / 0.95);
    const excess = starts.flatMap((from, first) =>
      starts.slice(first).map((to, index) => index + 1 - (to - from) / 10),
    );
    expect(excess.reduce((a, b) => Math.max(a, b))).toBeLessThanOrEqual(11);
  },
);

it('uses the whole concurrency across workers, and no more', async () => {
  await fill(200);
  handler = () => sleep(50);
  for (let index = 0; index < 4; index += 1) work({ concurrency: 5 }, { concurrency: 2 });
  expect(await msUntil(started(200))).toBeLessThan((200 / 5) * 50 * 1.3);
  expect(running.most).toBe(5);
});

it('lets no idle worker keep a permit or a start from a busy one', async () => {
  const limits = { concurrency: 2, rate: { max: 10, perSeconds: 1, burst: 2 } };
  const findsNothing: Interceptor = async (name, call) =>
    name === 'reserve' ? sleep(5).then(() => []) : call();
  for (let index = 0; index < 3; index += 1) work(limits, {}, findsNothing);
  await sleep(1_500);
  await fill(30);
  work(limits);
  expect(await msUntil(started(30))).toBeLessThan(3_200);
});

it('frees the permits of a killed worker within one lease, and renews those of a long job', async () => {
  await fill(2);
  let isKilled = false;
  handler = () => new Promise(() => undefined);
  work({ concurrency: 1 }, {}, (_, call) => (isKilled ? new Promise(() => undefined) : call()));
  await started(1);
  work({ concurrency: 1 });
  await sleep(LEASE_SECONDS * 2_000);
  expect(starts).toHaveLength(1);
  isKilled = true;
  expect(await msUntil(started(2))).toBeLessThan(LEASE_SECONDS * 1_000 + 300);
});

it('frees its permits when it stops', async () => {
  await fill(2);
  await process({ concurrency: 1 }).worker({ maxJobs: 1 }).run();
  work({ concurrency: 1 });
  expect(await msUntil(started(2))).toBeLessThan(50);
});

it.each([1, 4])(
  'keeps %i slots free for other queues while a slow rate holds one back',
  async (concurrency) => {
    await Promise.all([fill(20), fill(40, 'other')]);
    handler = ({ queue }) => queue === 'other' && sleep(50);
    const { begun } = work(
      { rate: { max: 1, perSeconds: 10 } },
      { queues: ['default', 'other'], concurrency },
    );
    expect(await msUntil(started(41))).toBeLessThan((40 / concurrency) * 50 * 1.2);
    expect(begun.filter((label) => label === 'default')).toHaveLength(1);
    expect(await process({}).queue.counts()).toMatchObject({ ready: 19, reserved: 0 });
  },
);

it('starts nothing while the store is down, and keeps the limit when expired permits come back', async () => {
  await Promise.all([fill(3), fill(1, 'other')]);
  let isDown = false;
  const outage: Interceptor = (name, call) =>
    isDown && name.startsWith('state.') ? Promise.reject(new ConnectionFailed('down')) : call();
  const mayEnd = deferred();
  handler = ({ queue }) => queue === 'default' && mayEnd.promise;
  const first = work({ concurrency: 1 }, {}, outage);
  await started(1);
  isDown = true;
  const second = work({ concurrency: 1 }, { queues: ['default', 'other'] }, outage);
  await sleep(LEASE_SECONDS * 1_000 + 1_100);
  isDown = false;
  await sleep(3_000);
  expect([first.begun, second.begun]).toEqual([['default'], ['other']]);
  expect(second.logged('worker.limits-unavailable')).toHaveLength(1);
  mayEnd.resolve();
  await started(4);
});

/** Pauses the queue just after each of the first jobs was fetched. */
function pausingOnFetch(times: number, seconds: number): Interceptor {
  const limits = process({}).connection.feature(Limits);
  return async (name, call) => {
    const result = await call();
    if (name === 'reserve' && (result as unknown[]).length > 0 && (times -= 1) >= 0)
      await limits.pauseFor('test', 'default', null, seconds);
    return result;
  };
}

it('spends no attempt on a job that is fetched and blocked 50 times', async () => {
  await fill(1);
  const attempts: number[] = [];
  handler = (delivery) => attempts.push(delivery.attempts);
  const worker = work({}, {}, pausingOnFetch(50, 1.01));
  await eventually('the run', () => attempts.length > 0, 100_000);
  expect([attempts, worker.logged('job.given-back').length]).toEqual([[1], 50]);
});

it('holds and renews a blocked delivery where a requeue would cost an attempt, until the worker stops', async () => {
  servers = { ...servers, jobs: await withoutGroups({}, { freeDeferral: false }) };
  await fill(1);
  const fixture = process({}, pausingOnFetch(1, 9));
  const worker = fixture.worker();
  const result = worker.run();
  await sleep(LEASE_SECONDS * 2_000);
  expect([await fixture.queue.counts(), fixture.logged('job.given-back')]).toMatchObject([
    { reserved: 1 },
    [],
  ]);
  worker.stop();
  expect(await msUntil(result)).toBeLessThan(100);
  expect([(await result).exitCode, starts]).toEqual([0, []]);
  work({});
  await started(1);
});

it('pauses every worker after pauseQueue(), and shows that to a process without limits', async () => {
  await fill(2);
  handler = (delivery) => starts.length === 1 && delivery.pauseQueue({ seconds: 2 });
  work({ concurrency: 1 });
  work({ concurrency: 1 });
  await sleep(100);
  const status = await new FeatureFixture(servers).connection.feature(Limits).status('default', 5);
  expect(status).toMatchObject({ limits: { concurrency: 1 }, heldBy: 'paused' });
  await started(2);
  expect(Math.round(((starts[1] as number) - (starts[0] as number)) / 1_000)).toBe(2);
});

it('applies the limits of the newest worker everywhere, and the older ones again once it is gone', async () => {
  await fill(500);
  work({ rate: { max: 10, perSeconds: 1, burst: 2 } });
  await sleep(1_000);
  const startsIn = async (ms: number): Promise<number> => {
    const before = starts.length;
    await sleep(ms);
    return starts.length - before;
  };
  const newer = work({ rate: { max: 1, perSeconds: 3_600 } });
  await sleep(2_000);
  expect(await startsIn(30_000)).toBeLessThanOrEqual(1);
  await newer.stop();
  await sleep(8_000);
  expect(await startsIn(2_000)).toBeGreaterThanOrEqual(19);
});

it('lets an older worker follow a raised rate within two seconds', async () => {
  await fill(100);
  const older = work({ rate: { max: 1, perSeconds: 3_600 } });
  await started(1);
  work({ rate: { max: 10, perSeconds: 1 } }, {}, async (name, call) => (name === 'reserve' ? [] : call()));
  await sleep(2_000);
  expect(older.begun.length).toBeGreaterThan(1);
});

describe.each(['state store', 'backend'])('a rate in the %s', (place) => {
  const limits = { rate: { max: 2, perSeconds: 1 } };

  beforeEach(async () => {
    if (place === 'backend')
      servers = await memoryServers({ clock: { now: () => Date.now() }, limits: { default: limits } });
  });

  async function fillCancelled(count: number): Promise<void> {
    const batch = await process(limits).queue.batch(
      Array.from({ length: count }, () => new LabelledJob('member')),
    );
    await batch.cancel();
  }

  it('is not used up by cancelled jobs, and holds for the others', async () => {
    for (let index = 0; index < 4; index += 1) {
      await fillCancelled(50);
      await fill(2);
    }
    work(limits);
    work(limits);
    expect(await msUntil(started(8))).toBeLessThan(4_500);
    expect(
      Math.min(...starts.slice(1).map((at, index) => at - (starts[index] as number))),
    ).toBeGreaterThanOrEqual(499);
  });

  it('is not used up by expired jobs', async () => {
    const producer = process(limits);
    for (let index = 0; index < 50; index += 1) await producer.push('late', { expiresInSeconds: 0.001 });
    await sleep(5);
    await fill(2);
    work(limits);
    expect(await msUntil(started(2))).toBeLessThan(2_500);
  });

  it('holds when a job is dropped so late that another has used the refilled start', async () => {
    await fillCancelled(1);
    await fill(3);
    let isFirst = true;
    work(limits, {}, async (name, call, [kind]) => {
      if (name === 'state.read' && String(kind).startsWith('batch') && isFirst) {
        isFirst = false;
        await sleep(600);
      }
      return call();
    });
    await started(3);
    expect([isFirst, Math.round((starts[2] as number) - (starts[0] as number)) >= 999]).toEqual([
      false,
      true,
    ]);
  });
});

it('does not boot without a state store', async () => {
  const directory = new ConnectionDirectory();
  directory.add(new WorkerFixture(await withoutGroups({ limits: { mail: { concurrency: 1 } } })).connection);
  expect(() => linkConnections(directory)).toThrow(expect.objectContaining({ code: 'QUEUE_CONFIGURATION' }));
});
