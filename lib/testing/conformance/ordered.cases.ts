import assert from 'node:assert/strict';
import { canBrowse, keepsFailedJobs, type QueuedJob } from '../../contract/index.js';
import { topic } from './conformance-case.js';
import { at, expectSame } from './expect.js';
import { expectStarts, groupsOf, pauseFor, pushGrouped } from './groups.cases.js';
import type { Session } from './session.js';

const ORDERED = { limits: { perGroup: { concurrency: 1, ordered: true } } };
const RETRIES = { ...ORDERED, failedJobs: 'yes' } as const;

const ordered = topic('fifo', { groups: true });

async function expectStart(s: Session, text: string): Promise<QueuedJob> {
  return at(await expectStarts(s, text), 0);
}

async function expectRuns(s: Session, ...texts: string[]): Promise<void> {
  for (const text of texts) await s.settler.ack(await expectStart(s, text));
  await s.expectNothing('all jobs have run');
}

/** Fails these jobs as they start, and returns their ids. */
async function failEach(s: Session, ...texts: string[]): Promise<string[]> {
  const ids: string[] = [];
  for (const text of texts) {
    const job = await expectStart(s, text);
    await s.fail(job);
    ids.push(job.id);
  }
  return ids;
}

async function retry({ backend, queue }: Session, ids: readonly string[] | 'all'): Promise<void> {
  assert.ok(keepsFailedJobs(backend));
  if (ids === 'all') await backend.retryAllFailed(queue);
  else for (const id of ids) expectSame(await backend.retryFailed(id, queue), 'retried', 'retryFailed()');
}

/** Fails the job, and holds its group. Returns the release, or null if the backend has no holds. */
async function failAndHold(s: Session, job: QueuedJob, holdGroupSeconds = s.leaseSeconds * 10) {
  const backend = groupsOf(s);
  if (backend.releaseGroup === undefined) return null;
  const verdict = { action: 'fail', error: new Error('failed'), cause: 'fatal', holdGroupSeconds } as const;
  await s.settler.attempt(job, s.settler.settlementOf(job, verdict));
  return backend.releaseGroup.bind(backend, job.handle);
}

export const orderedCases = [
  ordered(
    'retried jobs join the end of a paused group at once, in the order of failure',
    RETRIES,
    async (s) => {
      await pushGrouped(s, 'a1', 'a2', 'a3');
      await failEach(s, 'a1', 'a2');
      await pauseFor(s, 'a');
      await retry(s, 'all');
      await pushGrouped(s, 'a4');
      expectSame(
        at((await groupsOf(s).limitStatus(s.queue, 1)).largestGroups, 0).waiting,
        4,
        'the waiting jobs',
      );
      await s.passDelay();
      await expectRuns(s, 'a3', 'a1', 'a2', 'a4');
    },
  ),

  ordered(
    'the last job that failed does not go first when its empty group is retried',
    RETRIES,
    async (s) => {
      await pushGrouped(s, 'a1', 'a2', 'a3');
      await retry(s, await failEach(s, 'a1', 'a2', 'a3'));
      await failEach(s, 'a1', 'a2', 'a3');
      await retry(s, 'all');
      await expectRuns(s, 'a1', 'a2', 'a3');
    },
  ),

  ordered('a retried job waits for the job that runs or waits for its next attempt', RETRIES, async (s) => {
    await pushGrouped(s, 'a1', 'a2', 'a3', 'a4');
    const ids = await failEach(s, 'a1', 'a2');
    const holder = await expectStart(s, 'a3');
    await retry(s, [at(ids, 0)]);
    await s.expectNothing('a job of the group runs');
    await s.settler.release(holder, s.delayed);
    await retry(s, [at(ids, 1)]);
    await s.expectNothing('a job of the group waits for its next attempt');
    await s.passDelay();
    await expectRuns(s, 'a3', 'a4', 'a1', 'a2');
  }),

  ordered('a retried job keeps its group, whatever it contains', { ...RETRIES, unique: true }, async (s) => {
    const group = 'é "group":\\';
    const large = 'x'.repeat(70_000);
    await s.push('keyed', { group, uniqueKey: 'key' });
    await s.push(large, { group });
    await s.push('marked', { group, metadata: { group: 'other' } });
    const texts = ['keyed', large, 'marked'];
    await failEach(s, ...texts);
    await retry(s, 'all');
    expectSame(await s.pushKey('key', { group }), null, 'a push of the same key');
    await s.push('last', { group });
    await expectRuns(s, ...texts, 'last');
  }),

  ordered('a job whose key is in use stays failed', { ...RETRIES, unique: true }, async (s) => {
    assert.ok(keepsFailedJobs(s.backend));
    await s.push('a1', { group: 'a', uniqueKey: 'key' });
    await pushGrouped(s, 'a2');
    await failEach(s, 'a1', 'a2');
    await s.push('a3', { group: 'a', uniqueKey: 'key' });
    expectSame({ ...(await s.backend.retryAllFailed(s.queue)) }, { retried: 1, duplicates: 1 }, 'the result');
    await expectRuns(s, 'a3', 'a2');
  }),

  ordered('a delayed job keeps its place when it is promoted', { ...ORDERED, browse: true }, async (s) => {
    assert.ok(canBrowse(s.backend));
    const ids = await s.pushAll(['a1', 'a2'], { group: 'a', delaySeconds: s.leaseSeconds * 10 });
    await pushGrouped(s, 'a3');
    for (const id of ids.toReversed()) await s.backend.promoteJob(s.queue, id);
    await expectRuns(s, 'a1', 'a2', 'a3');
  }),

  ordered('a failure holds only its own group, until the release', ORDERED, async (s) => {
    await pushGrouped(s, 'a1', 'a2');
    const release = await failAndHold(s, await expectStart(s, 'a1'));
    if (release === null) return;
    await s.expectCounts({ ready: 1, delayed: 0, reserved: 0 });
    await s.expectNothing('the group is held');
    const { largestGroups } = await groupsOf(s).limitStatus(s.queue, 1);
    expectSame(largestGroups, [{ group: 'a', waiting: 1, running: 0, heldBy: 'order' }], 'the status');
    await pushGrouped(s, 'a3', 'b1');
    await expectRuns(s, 'b1');
    await release();
    await expectRuns(s, 'a2', 'a3');
  }),

  ordered('a hold outlives the last job of its group, and the retry of that job', RETRIES, async (s) => {
    await pushGrouped(s, 'a1');
    const release = await failAndHold(s, await expectStart(s, 'a1'));
    if (release === null) return;
    await s.expectNothing('the queue is empty');
    await pushGrouped(s, 'a2');
    await retry(s, 'all');
    await s.expectNothing('the group is held');
    await release();
    await expectRuns(s, 'a2', 'a1');
  }),

  ordered('a hold ends by itself, and its late release leaves the next hold alone', ORDERED, async (s) => {
    await pushGrouped(s, 'a1', 'a2', 'a3');
    const late = await failAndHold(s, await expectStart(s, 'a1'), s.delaySeconds);
    if (late === null) return;
    await s.expectNothing('the group is held');
    await s.passDelay();
    const release = await failAndHold(s, await expectStart(s, 'a2'));
    await late();
    await s.expectNothing('the second failure holds the group');
    await release?.();
    await expectRuns(s, 'a3');
  }),

  ordered('a stale failure holds nothing', ORDERED, async (s) => {
    await pushGrouped(s, 'a1', 'a2');
    const job = await expectStart(s, 'a1');
    await s.settler.release(job);
    await failAndHold(s, job);
    await expectRuns(s, 'a1', 'a2');
  }),

  ordered('a resume does not end a hold, and a release does not end a pause', ORDERED, async (s) => {
    const controls = groupsOf(s).limitControls?.();
    await pushGrouped(s, 'a1', 'a2');
    const release = await failAndHold(s, await expectStart(s, 'a1'));
    if (release === null || controls === undefined) return;
    await controls.pauseGroup(s.queue, 'a');
    await controls.resumeGroup(s.queue, 'a');
    await s.expectNothing('the group is held');
    await controls.pauseGroup(s.queue, 'a');
    await release();
    await s.expectNothing('the group is paused');
    await controls.resumeGroup(s.queue, 'a');
    await expectRuns(s, 'a2');
  }),
];
