// @module-tag no-server
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { FailJobException, JobFailedException, type StateWrite } from '../../../lib/contract/index.js';
import { deleteFailedJob, Tracker } from '../../../lib/features/tracking/index.js';
import { open } from '../../support/batch-fixture.js';
import { FeatureFixture, type Interceptor } from '../../support/feature-fixture.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';

const DATA = 'private';
const job = (label = DATA) => new LabelledJob(label);
const never = new Promise<never>(() => undefined);

/** A job whose label has `DATA` fails, and repeats that in its progress, its log and its error. */
async function openSite(intercept?: Interceptor) {
  const site = await open({ track: { args: true }, ...(intercept && { intercept }) });
  site.fixture.handler = async (delivery, { label }) => {
    if (!label.includes(DATA)) return;
    delivery.log(label);
    await delivery.progress(label);
    throw new FailJobException(`${label} was declined.`);
  };
  const store = site.servers.state.stateStore();
  const written: StateWrite[] = [];
  const write = store.write.bind(store);
  const commit = site.servers.state.commit.bind(site.servers.state);
  store.write = (writes, options) => (written.push(...writes), write(writes, options));
  site.servers.state.commit = (each) => (written.push(...(each.writes ?? [])), commit(each));
  return {
    ...site,
    other: (intercept?: Interceptor) => new FeatureFixture(site.servers, intercept && { intercept }),
    /** Returns the records that have `DATA`. */
    async traces(): Promise<string[]> {
      const found = await Promise.all(written.map(({ kind, name }) => store.read(kind, [name])));
      const values = found.flatMap(({ records }) => records[0]?.value ?? []);
      return [...new Set(values.filter((value) => value.includes(DATA)))];
    },
  };
}

type Site = Awaited<ReturnType<typeof openSite>>;

/** Runs `action` once, just before a call. */
function before(method: string, action: () => Promise<unknown>): Interceptor {
  let isDone = false;
  return async (name, call) => {
    if (name === method && !isDone) await ((isDone = true), action());
    return call();
  };
}

describe.for<[string, (site: Site, id: string) => Promise<unknown>]>([
  ['forget()', ({ admin }, id) => admin.failed.forget(id)],
  ['forgetMatching()', ({ admin }) => admin.failed.forgetMatching({ queue: 'default' })],
  ['flush()', ({ admin }) => admin.failed.flush()],
])('%s', ([, remove]) => {
  it('leaves a failed status without data', async () => {
    const site = await openSite();
    const [id, next] = await site.queue.chain([job(), job(`next ${DATA}`)]);
    await site.runAll();
    expect(await site.traces()).not.toEqual([]);
    await remove(site, id);
    expect(await site.traces()).toEqual([]);
    expect(await site.queue.job(id).details()).toMatchObject({
      state: 'failed',
      attempts: 1,
      args: null,
      error: null,
      progress: null,
      log: { lines: [] },
      startHistory: { starts: [{ outcome: 'failed', error: null }] },
    });
    expect(await site.queue.job(next).status()).toMatchObject({ state: 'cancelled' });
    await expect(site.queue.job(id).result()).rejects.toThrow(JobFailedException);
    await expect(site.queue.job(id).result()).rejects.toThrow('deleted');
    expect(await Array.fromAsync(site.queue.job(id).watch())).toMatchObject([{ state: 'failed' }]);
    expect(await site.admin.explain(id)).toMatchObject({ job: { state: 'failed' } });
  });

  it('deletes the copies in a flow, whose retry leaves the job out', async () => {
    const site = await openSite();
    const flow = await site.queue.flow({
      first: job('first'),
      bad: { job: job(), after: ['first'] },
      last: { job: job('last'), after: ['bad'] },
    });
    await site.runAll();
    await remove(site, flow.ids.bad);
    expect(await site.traces()).toEqual([]);
    expect(await flow.retry()).toBe(0);
    expect(await site.runAll()).toEqual(['first', DATA]);
    expect(await flow.status()).toMatchObject({ state: 'failed', pending: 0, failed: 1, skipped: 1 });
    expect((await flow.failed()).members).toMatchObject([{ id: flow.ids.bad, node: 'bad' }]);
    expect((await site.admin.batches.nodes(flow.id))?.nodes[1]).toMatchObject({ state: 'failed' });
  });
});

it('does not restart the retention of the status', async () => {
  const site = await openSite();
  const id = await site.queue.push(job(), { track: { retentionSeconds: 600 } });
  await site.runAll();
  vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + 400_000 });
  onTestFinished(() => void vi.useRealTimers());
  await site.admin.failed.forget(id);
  expect(await site.queue.job(id).status()).not.toBeNull();
  await site.skip(201_000);
  expect(await site.queue.job(id).status()).toBeNull();
});

it('retries the other members of a batch', async () => {
  const site = await openSite();
  const batch = await site.queue.batch([job(), job(`other ${DATA}`)], { track: false });
  await site.runAll();
  await site.admin.failed.forget(batch.ids[0]);
  site.fixture.handler = () => undefined;
  expect(await batch.retry()).toBe(1);
  expect((await site.runAll()).slice(2)).toEqual([`other ${DATA}`]);
  await vi.waitFor(async () => expect(await batch.status()).toMatchObject({ succeeded: 1, failed: 1 }));
});

it('deletes the copy of a failed callback', async () => {
  const site = await openSite();
  const batch = await site.queue.batch([job('member')], { onSuccess: job() });
  await site.runAll().then(() => batch.wait());
  await site.runAll();
  expect(await site.admin.failed.flush()).toBe(1);
  expect(await site.traces()).toEqual([]);
});

it('deletes the copy in an outcome that a crashed worker has not counted', async () => {
  const site = await openSite();
  const batch = await site.queue.batch([job()], { track: false });
  const doomed = site.other((name, call, [writes]) =>
    name === 'state.write' && JSON.stringify(writes).includes(':failure:') ? never : call(),
  );
  doomed.handler = site.fixture.handler;
  void doomed.worker().processNext(1);
  await vi.waitFor(async () => expect(await site.admin.failed.forget(batch.ids[0])).toBe(true));
  expect(await site.traces()).toEqual([]);
  await site.skip(60_000);
  expect([await site.traces(), await batch.retry()]).toEqual([[], 0]);
  expect(await batch.status()).toMatchObject({ state: 'failed', failed: 1 });
});

it.for([true, false])('does not run a late message of a deleted member (track: %s)', async (track) => {
  let message: unknown;
  const site = await openSite((name, call, args) => {
    if (name === 'store') message = args[0];
    return call();
  });
  const batch = await site.queue.batch([job()], { track });
  await site.runAll();
  await site.admin.failed.forget(batch.ids[0]);
  await site.servers.jobs.store(
    message.map((each) => ({ ...each, header: { ...each.header, attempts: 1 } })),
  );
  await site.skip(300).then(() => site.runAll());
  expect(await batch.retry()).toBe(0);
  expect([await site.runAll(), await site.traces()]).toEqual([[DATA], []]);
});

it('is finished by a second call after a crash at any request', async () => {
  for (let left = 0, hasCrashed = true; hasCrashed; left += 1) {
    const site = await openSite();
    const batch = await site.queue.batch([job()]);
    await site.runAll().then(() => batch.wait());
    const crash = Promise.withResolvers<boolean>();
    let calls = 0;
    const doomed = site.other((_, call) => (calls++ < left ? call() : (crash.resolve(true), never)));
    hasCrashed = await Promise.race([crash.promise, doomed.admin.failed.flush().then(() => false)]);
    await site.admin.failed.flush();
    expect([left, await site.traces(), await batch.retry()]).toEqual([left, [], 0]);
  }
});

it('leaves no copy of the status if it overtakes the clean-up of the worker', async () => {
  const site: Site = await openSite(async (name, call) => {
    const reply = await call();
    if (name === 'settle') await site.other().admin.failed.forget(id);
    return reply;
  });
  const id = await site.queue.push(job(), { track: { retentionSeconds: 600 } });
  await site.runAll();
  expect(await site.admin.failed.find(id)).toBeNull();
  const { unsettled } = site.fixture.connection.feature(Tracker).records;
  await vi.waitFor(async () => expect((await unsettled.read(id)).value).toBeNull());
});

describe('a retry that overtakes the deletion', () => {
  it.for([true, false])('runs, and its batch counts it (track: %s)', async (track) => {
    const site = await openSite();
    const batch = await site.queue.batch([job()], { track });
    const [id] = batch.ids;
    await site.runAll().then(() => batch.wait());
    const slow = site.other(before('forgetFailed', () => site.admin.failed.retry(id)));
    expect(await slow.admin.failed.forget(id)).toBe(false);
    await site.runAll();
    // The new failure has its own copy.
    await vi.waitFor(async () => expect((await batch.failed()).members[0]?.error.message).toContain(DATA));
    site.fixture.handler = () => undefined;
    expect(await batch.retry()).toBe(1);
    await site.runAll();
    await vi.waitFor(async () => expect(await batch.status()).toMatchObject({ state: 'succeeded' }));
  });

  it('keeps its new failure', async () => {
    const site = await openSite();
    const id = await site.queue.push(job());
    await site.runAll();
    const stored = await site.servers.jobs.findFailed(id);
    await site.admin.failed.retry(id).then(() => site.runAll());
    const tracker = site.fixture.connection.feature(Tracker);
    expect(await deleteFailedJob(site.servers.jobs, tracker, stored)).toBe(false);
    expect(await site.admin.failed.find(id)).not.toBeNull();
    expect(await site.queue.job(id).details()).toMatchObject({ args: { label: DATA }, error: {} });
  });

  it('leaves no data if its new failure is the one that is deleted', async () => {
    const site = await openSite();
    const batch = await site.queue.batch([job()]);
    const [id] = batch.ids;
    await site.runAll();
    const slow = site.other(before('forgetFailed', () => site.admin.failed.retry(id).then(site.runAll)));
    expect(await slow.admin.failed.forget(id)).toBe(true);
    expect([await site.traces(), await batch.retry()]).toEqual([[], 0]);
  });
});

it("does not let a batch's retry push its copy if the deletion overtakes it", async () => {
  const site = await openSite();
  const batch = await site.queue.batch([job()]);
  await site.runAll().then(() => batch.wait());
  const slow = site.other(before('retryFailed', () => site.admin.failed.forget(batch.ids[0])));
  await slow.queue.batch(batch.id).retry();
  expect([await site.runAll(), await site.traces()]).toEqual([[DATA], []]);
  expect(await batch.status()).toMatchObject({ state: 'failed', pending: 0, failed: 1 });
});

it('does not flush a job that fails during the call', async () => {
  const site = await openSite();
  await site.queue.push(job(), { track: false });
  await site.runAll();
  const late = await site.queue.push(job());
  const slow = site.other(async (name, call) => {
    const reply = await call();
    if (name === 'listFailed') await site.runAll();
    return reply;
  });
  expect(await slow.admin.failed.flush()).toBe(1);
  expect(await site.admin.failed.find(late)).not.toBeNull();
});
