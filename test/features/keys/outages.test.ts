// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { ConnectionFailed, type NewJob, ServerRefused } from '../../../lib/contract/index.js';
import { sleep } from '../../../lib/internal/time.js';
import type { PushOptions, Queue } from '../../../lib/queue/index.js';
import { deferred, eventually } from '../../support/eventually.js';
import { firedBy, type Interceptor, memoryServers } from '../../support/feature-fixture.js';
import { job, openSite } from '../../support/site.js';
import { useVirtualTime } from '../../support/time.js';

useVirtualTime();

const LIMITS = { default: { perGroup: { ordered: true, concurrency: 1 } } };

const refusesJobs: Interceptor = async (name, call) =>
  name === 'store' ? [{ status: 'refused', error: new ServerRefused('Down.') }] : call();

/** The state store is on a separate server, which the process `cutOff` cannot reach. */
async function open(options = {}) {
  const site = await openSite();
  const { jobs } = await memoryServers(options);
  Object.assign(jobs, { capabilities: { ...jobs.capabilities, transactionalPush: true } });
  let skippedMs = 0;
  const { state } = await memoryServers({ clock: { now: () => Date.now() + skippedMs } });
  Object.assign(site.servers, { jobs, state });
  const healthy = site.process(undefined, options);
  const cutOff = site.process(
    (name, call) => (name.startsWith('state.') ? Promise.reject(new ConnectionFailed('Down.')) : call()),
    options,
  );
  const push = ({ queue }: typeof healthy, label: string, pushOptions: PushOptions = {}) =>
    queue.push(job(label), { uniqueKey: 'k', ...pushOptions }) as Promise<string>;

  /** Pushes "older" behind a cancelled job. That job then ends, and "older" stays in the state store for the moment. */
  async function leaveWaiting(pushOptions: PushOptions): Promise<string> {
    const end = deferred();
    site.handler = (_, { label }) => label === 'holder' && end.promise;
    const holder = await push(healthy, 'holder', { track: true });
    const running = site.process(refusesJobs).worker().processNext(1);
    await eventually('the holder', () => site.runs.length > 0);
    await healthy.queue.job(holder).cancel();
    const id = await push(healthy, 'older', { onDuplicate: 'join', track: true, ...pushOptions });
    end.resolve();
    await running;
    site.runs.length = 0;
    await sleep(10);
    return id;
  }

  async function runAll(): Promise<string[]> {
    for (let round = 0; round < 3; round += 1) {
      while ((await jobs.count('default')).ready > 0) await healthy.worker().processNext(1);
      skippedMs += 60_000;
      await firedBy(healthy.connection);
    }
    return site.runs;
  }
  return { site, healthy, cutOff, push, leaveWaiting, runAll };
}

describe.for(['drop', 'join'] as const)('a %s while a separate state store is down', (onDuplicate) => {
  it.for(['join', 'replace'] as const)('does not overtake a %s that waits there', async (policy) => {
    const { healthy, cutOff, push, leaveWaiting, runAll } = await open();
    const older = await leaveWaiting({ onDuplicate: policy });
    expect(await push(cutOff, 'newer', { onDuplicate })).toEqual(expect.any(String));
    expect(await runAll()).toEqual(['older']);
    expect(await healthy.queue.job(older).status()).toMatchObject({ state: 'succeeded' });
    await push(healthy, 'later');
    expect(await runAll()).toEqual(['older', 'later']);
  });

  it('does not overtake a replacement in an ordered group', async () => {
    const { site, healthy, cutOff, push, runAll } = await open({ limits: LIMITS });
    const end = deferred();
    site.handler = (_, { label }) => label === 'first' && end.promise;
    await healthy.queue.push(job('first'), { group: 'g' });
    await push(healthy, 'older', { onDuplicate: 'replace', group: 'g' });
    const running = healthy.worker().processNext(1);
    await eventually('the first job', () => site.runs.length > 0);
    await push(cutOff, 'newer', { onDuplicate });
    await healthy.worker().processNext(1);
    end.resolve();
    await running;
    expect(await runAll()).toEqual(['first', 'older']);
  });

  it('runs if the waiting job is cancelled', async () => {
    const { healthy, cutOff, push, leaveWaiting, runAll } = await open();
    const older = await leaveWaiting({});
    await push(cutOff, 'newer', { onDuplicate });
    await healthy.queue.job(older).cancel();
    expect(await runAll()).toEqual(['newer']);
  });

  it('runs if the waiting job has expired', async () => {
    const { cutOff, push, leaveWaiting, runAll } = await open();
    await leaveWaiting({ expiresInSeconds: 5 });
    await push(cutOff, 'newer', { onDuplicate });
    await sleep(6_000);
    expect(await runAll()).toEqual(['newer']);
  });

  it('is rejected if it is tracked, also in a transaction', async () => {
    const { cutOff, push, leaveWaiting, runAll } = await open();
    await leaveWaiting({});
    await expect(push(cutOff, 'newer', { onDuplicate, track: true, transaction: {} })).rejects.toThrow();
    expect(await runAll()).toEqual(['older']);
  });
});

/** Returns the jobs that an outbox would store for these entries. */
async function rowsOf(
  site: Awaited<ReturnType<typeof openSite>>,
  entries: Parameters<Queue['pushMany']>[0],
): Promise<NewJob[]> {
  const rows: NewJob[] = [];
  const recorder = site.process(async (name, call, [jobs]: any[]) =>
    name === 'store' ? jobs.map((each) => (rows.push(each), { status: 'applied' })) : call(),
  );
  await recorder.queue.pushMany(entries);
  return rows;
}

it('does not drop a job that is relayed again during the outage as its own duplicate', async () => {
  const { site, healthy, cutOff, push, runAll } = await open();
  const relayed = await rowsOf(site, [{ job: job('relayed'), uniqueKey: 'k' }]);
  /** Runs `work` while a worker that cannot push is about to settle the next job. */
  async function beforeSettlement(work: () => Promise<unknown>): Promise<void> {
    const [reached, settle] = [deferred(), deferred()];
    const pausing: Interceptor = (name, call, args) =>
      name === 'settle' ? (reached.resolve(), settle.promise.then(call)) : refusesJobs(name, call, args);
    const running = site.process(pausing).worker().processNext(1);
    await reached.promise;
    await work();
    settle.resolve();
    await running;
  }

  await push(healthy, 'holder', { track: true });
  await beforeSettlement(() => healthy.connection.store(relayed));
  await cutOff.connection.store(relayed);
  // The key's timer finds the job in the queue, and removes it from the record.
  await beforeSettlement(runAll);
  expect(await runAll()).toEqual(['holder', 'relayed']);
});

it('stores the plain jobs of a relayed call, and refuses only a tracked one with a key', async () => {
  const { site, healthy, cutOff } = await open();
  const entries = [
    { job: job('tracked'), uniqueKey: 'k', track: true },
    { job: job('plain'), uniqueKey: 'l' },
  ];
  const relayed = await rowsOf(site, entries);
  expect(await cutOff.connection.store(relayed)).toMatchObject([
    { status: 'refused' },
    { status: 'applied' },
  ]);
  expect(await healthy.connection.store(relayed.slice(0, 1))).toMatchObject([{ status: 'applied' }]);
});
