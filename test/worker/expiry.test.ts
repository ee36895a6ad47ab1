// @module-tag no-server
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { sync } from '../../lib/backends/sync/sync.js';
import {
  type BrowsingBackend,
  decodeItem,
  JobExpiredException,
  withDueTime,
} from '../../lib/contract/index.js';
import { JobFailedPermanently } from '../../lib/events/index.js';
import { Job } from '../../lib/jobs/index.js';
import type { Feature } from '../../lib/queue/index.js';
import { testBackendContext } from '../../lib/testing.js';
import { deferred } from '../support/eventually.js';
import { FeatureFixture, firedBy, memoryServers } from '../support/feature-fixture.js';
import { LabelledJob, WorkerFixture } from '../support/worker/worker-fixture.js';

class Urgent extends LabelledJob {}
Job({ args: ['label', 'secret'], backoff: 0, expiresInSeconds: 60 })(Urgent);

beforeEach(() => void vi.useFakeTimers({ toFake: ['Date'] }));
afterEach(() => void vi.useRealTimers());

const pass = (seconds: number): void => void vi.setSystemTime(Date.now() + seconds * 1_000);

async function open() {
  const servers = await memoryServers({ clock: { now: () => Date.now() } });
  const fixture = new FeatureFixture(servers, { jobs: [LabelledJob, Urgent] });
  const drain = async (): Promise<void> => {
    while ((await fixture.queue.counts()).ready > 0)
      await fixture.worker({}, [JobFailedPermanently]).processNext(1);
  };
  const stored = async () =>
    (await (servers.jobs as BrowsingBackend).listJobs({ queue: 'default', state: 'ready', limit: 1 }))
      .jobs[0];
  return { servers, fixture, queue: fixture.queue, drain, stored };
}

it('fails a late job without running it, whatever attempts it has left', async () => {
  const { fixture, queue, drain } = await open();
  const id = await queue.push(new Urgent('late'), { maxAttempts: 5, track: true });
  await queue.push(new Urgent('longer'), { expiresInSeconds: 62 });
  await queue.push(new Urgent('never'), { expiresInSeconds: null });
  await fixture.push('plain');
  pass(61);
  await drain();
  expect(fixture.begun).toEqual(['longer', 'never', 'plain']);
  expect(fixture.events).toMatchObject([{ id, cause: 'fatal', error: expect.any(JobExpiredException) }]);
  expect(await queue.job(id).status()).toMatchObject({
    state: 'failed',
    error: { name: 'JobExpiredException' },
  });
});

it('counts from the due time', async () => {
  const { fixture, queue, drain } = await open();
  await queue.push(new Urgent('delayed'), { delaySeconds: 100 });
  await queue.push(new Urgent('timed'), { runAt: new Date(Date.now() + 100_000) });
  await queue.push(new Urgent('late'), { delaySeconds: 90 });
  pass(155);
  await drain();
  expect(fixture.begun).toEqual(['delayed', 'timed']);
});

it('does not interrupt a running job, or let it expire after a forced stop', async () => {
  const { fixture, queue, drain } = await open();
  await queue.push(new Urgent('a'));
  const [started, ended] = [deferred(), deferred()];
  fixture.handler = ({ signal }) => {
    pass(100);
    started.resolve(undefined);
    signal.addEventListener('abort', () => ended.reject(signal.reason));
    return ended.promise;
  };
  fixture.start();
  await started.promise;
  await fixture.stop();
  fixture.handler = () => undefined;
  await drain();
  expect(fixture.begun).toEqual(['a', 'a']);
});

it('does not let a job expire after a crash', async () => {
  const { servers, fixture, queue, drain } = await open();
  await queue.push(new Urgent('a'));
  await servers.jobs.reserve(['default'], 1);
  pass(100);
  await drain();
  expect(fixture.begun).toEqual(['a']);
});

it('counts the time for which a hook holds the job back', async () => {
  const waits: Feature = { beforeRun: async () => void pass(61) };
  const fixture = new WorkerFixture((await memoryServers()).jobs, [Urgent], null, [waits]);
  await fixture.queue.push(new Urgent('a'));
  await fixture.worker().processNext(1);
  expect(fixture.logged('job.failed')).toMatchObject([{ cause: 'fatal' }]);
  expect(fixture.begun).toEqual([]);
});

it('lets a job expire while it waits for a deploy, but not after an operator has retried it', async () => {
  const { servers, fixture, queue, drain } = await open();
  const outdated = new FeatureFixture(servers);
  const id = await queue.push(new Urgent('a'));
  await outdated.worker().processNext(1);
  expect(outdated.logged('job.not-rebuilt')).toMatchObject([{ graceRounds: 1 }]);
  pass(61);
  await drain();
  expect(fixture.begun).toEqual([]);
  await fixture.admin.failed.retry(id);
  await outdated.worker().processNext(1);
  pass(61);
  await drain();
  expect(fixture.begun).toEqual(['a']);
});

it('gives each step of a chain its own due time, and ends the chain at an expired step', async () => {
  const { fixture, queue, drain } = await open();
  const later = (label: string) => ({ job: new Urgent(label), delaySeconds: 100 });
  await queue.chain([new LabelledJob('a'), later('b'), later('c'), new LabelledJob('d')]);
  for (const seconds of [1_000, 159, 161]) {
    pass(seconds);
    await drain();
  }
  expect(fixture.begun).toEqual(['a', 'b']);
  expect(await queue.counts()).toMatchObject({ ready: 0, delayed: 0, failed: 1 });
});

it('fails a batch with an expired member, starts the clock of its callback then, and runs the member after retry()', async () => {
  const { fixture, queue, drain } = await open();
  const batch = await queue.batch([new Urgent('member')], { onFailure: new Urgent('callback') });
  pass(100);
  await drain();
  expect(await batch.status()).toMatchObject({ state: 'failed', failed: 1 });
  await batch.retry();
  pass(50);
  await fixture.worker().processNext(1);
  pass(1_000);
  await drain();
  expect(fixture.begun).toEqual(['callback', 'member']);
});

it('counts from the release of a job of a flow', async () => {
  const { fixture, queue, drain } = await open();
  await queue.flow({
    first: new LabelledJob('first'),
    timely: { job: new Urgent('timely'), after: ['first'], delaySeconds: 30 },
    late: { job: new Urgent('late'), after: ['first'], delaySeconds: 10 },
  });
  for (const seconds of [1_000, 80]) {
    pass(seconds);
    await drain();
  }
  expect(fixture.begun).toEqual(['first', 'timely']);
});

it.each([
  [159, ['a']],
  [161, []],
])('counts from the end of a debounce (%i s after the push)', async (seconds, begun) => {
  const { fixture, queue, drain } = await open();
  await queue.push(new Urgent('a'), { debounce: { key: 'k', seconds: 100 } });
  pass(seconds);
  expect(await firedBy(fixture.connection)).toHaveLength(1);
  await drain();
  expect(fixture.begun).toEqual(begun);
});

it.each([0, -1, NaN, Infinity, '60'])('rejects expiresInSeconds: %s', async (value) => {
  const { fixture } = await open();
  const options = { expiresInSeconds: value as number };
  await expect(fixture.push('a', options)).rejects.toMatchObject({ code: 'INVALID_QUEUE_ARGUMENT' });
  expect(() => Job(options)(class Bad extends LabelledJob {})).toThrow(/expiresInSeconds/);
});

it('is accepted by sync()', async () => {
  const fixture = new WorkerFixture(
    await sync()({ ...testBackendContext(), runInline: async () => undefined }),
  );
  await expect(fixture.push('a', { expiresInSeconds: 1, backoff: 1 })).resolves.toEqual(expect.any(String));
});

describe('the stored job', () => {
  it.each([{ expiresInSeconds: 5 }, { backoff: 0 }])(
    'requires %o, also for a later step',
    async (options) => {
      const { queue, stored } = await open();
      await queue.chain([new LabelledJob('a'), { job: new LabelledJob('b'), ...options }]);
      expect(JSON.parse((await stored()).body).requires).toEqual(Object.keys(options));
    },
  );

  it.each([
    { expiresInSeconds: '5' },
    { dueAt: 'now' },
    { backoff: [] },
    { backoff: null },
    { backoff: { base: 1, max: 'x' } },
    { backoff: [[1]] },
  ])('is malformed with %o', async (fields) => {
    const { queue, stored } = await open();
    await queue.push(new Urgent('a'));
    const item = await stored();
    const body = JSON.stringify({ ...JSON.parse(item.body), ...fields });
    expect(decodeItem({ ...item, body, leaseSeconds: null }).kind).toBe('malformed');
  });

  it('gets a new due time only if it has one', () => {
    expect(withDueTime('{"dueAt":1,"other":2}', 5)).toBe('{"dueAt":5,"other":2,"readyAt":5}');
    for (const body of ['{"args":{"dueAt":1}}', 'null', '{']) expect(withDueTime(body, 5)).toBeUndefined();
  });
});
