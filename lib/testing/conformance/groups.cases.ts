import assert from 'node:assert/strict';
import {
  canBrowse,
  canListQueues,
  canPause,
  encodeEnvelope,
  type GroupingBackend,
  hasGroups,
  keepsFailedJobs,
  type QueuedJob,
  StaleJobHandleException,
} from '../../contract/index.js';
import { topic } from './conformance-case.js';
import { allPages, at, expectSame, jobsOf, textOf, textsOf } from './expect.js';
import { failedForNewText } from './failed.cases.js';
import { goodBody, Note } from './fixtures.js';
import type { Session } from './session.js';

export function groupsOf({ backend }: Session): GroupingBackend {
  assert.ok(hasGroups(backend), 'The capability groups needs the methods pauseFor() and limitStatus().');
  return backend;
}

export function pauseFor(s: Session, name: string | null, seconds = s.delaySeconds): Promise<void> {
  return groupsOf(s).pauseFor(s.queue, name, seconds);
}

/** Pushes notes such as "a1", whose first letter is their group. A note that begins with "-" has no group. */
export async function pushGrouped(s: Session, ...texts: string[]): Promise<void> {
  for (const text of texts) await s.push(text, { group: text.startsWith('-') ? null : text.charAt(0) });
}

/** Reserves once, with room for more, and expects exactly these jobs in any order. Returns them in the given order. */
export async function expectStarts(s: Session, ...texts: string[]): Promise<QueuedJob[]> {
  const jobs = jobsOf(await s.reserve(texts.length + 10));
  expectSame(jobs.map(textOf).toSorted(), texts.toSorted(), 'the jobs that may start');
  return jobs.toSorted((a, b) => texts.indexOf(textOf(a)) - texts.indexOf(textOf(b)));
}

/** Each round is the next jobs in any order, because the contract does not say which group goes first. */
function expectRounds(texts: readonly string[], ...rounds: string[][]): void {
  const rest = [...texts];
  const found = rounds.map((round) => rest.splice(0, round.length).toSorted());
  expectSame(found, rounds, 'the rounds of turns');
}

const group = topic('groups', { groups: true });

export const groupCases = [
  group('an item names the group that it was reserved from, and a plain item names none', async (s) => {
    const names = ['a', 'A', 'a ', 'é', 'e', '0', '00', 'null', '\'|{x}:%_\\"', '😀', '界'.repeat(128)];
    for (const name of names) await s.push('grouped', { group: name });
    await s.push('plain');
    const items = await s.items(names.length + 1);
    expectSame(items.map((item) => item.group).toSorted(), [...names.toSorted(), undefined], 'the groups');
    expectSame((await groupsOf(s).limitStatus(s.queue, 1)).groups, names.length, 'the number of groups');
  }),

  group('groups take turns, and the jobs without a group share one turn', async (s) => {
    await pushGrouped(s, 'a1', 'a2', 'a3', 'a4', '-1', '-2', '-3', 'b1', 'b2');
    const texts = await s.takeTexts(9);
    expectRounds(texts, ['-1', 'a1', 'b1'], ['-2', 'a2', 'b2'], ['-3', 'a3'], ['a4']);
  }),

  group('one reserve is shared evenly among the groups, and is filled', async (s) => {
    await pushGrouped(s, 'a1', 'a2', 'a3', 'a4', 'a5', 'a6', 'b1', 'b2', 'b3', 'c1');
    expectRounds(textsOf(await s.reserve(5)), ['a1', 'a2', 'b1', 'b2', 'c1']);
    await expectStarts(s, 'a3', 'a4', 'a5', 'a6', 'b3');
  }),

  group('a new group does not wait for the backlog of another', async (s) => {
    await s.fill(200, { group: 'a' });
    await s.take();
    await pushGrouped(s, 'b1');
    assert.ok((await s.takeTexts(2)).includes('b1'), 'The new group did not get the next turn.');
  }),

  group('priorities and deferrals order the jobs within a group', { priorityLevels: 'full' }, async (s) => {
    await s.push('low', { group: 'a', priority: -5 });
    await s.pushAll(['first', 'second'], { group: 'a' });
    const deferred = await s.take();
    await s.push('high', { group: 'a', priority: 5 });
    await s.settler.defer(deferred);
    await s.expectOrder(['first', 'high', 'second', 'low']);
  }),

  group('a delayed job waits without holding back its group', async (s) => {
    await s.push('later', { group: 'a', delaySeconds: s.delaySeconds });
    await s.push('now', { group: 'a' });
    await s.expectCounts({ ready: 1, delayed: 1, reserved: 0 });
    await s.settler.ack(at(await expectStarts(s, 'now'), 0));
    await s.passDelay();
    await s.expectCounts({ ready: 1, delayed: 0, reserved: 0 });
    expectSame((await s.item()).group, 'a', 'the group');
  }),

  group('a job stays in its group when it is released, and when its lease expires', async (s) => {
    await pushGrouped(s, 'a1');
    await s.settler.release(await s.take(), s.delayed);
    await s.expectCounts({ ready: 0, delayed: 1, reserved: 0 });
    await s.passDelay();
    const second = await s.item();
    expectSame([second.group, second.header?.attempts], ['a', 1], 'the group and the attempts');
    await s.expectCounts({ ready: 0, delayed: 0, reserved: 1 });
    await s.expireLease();
    await s.expectCounts({ ready: 1, delayed: 0, reserved: 0 });
    const third = await s.item();
    expectSame([third.group, third.header?.attempts], ['a', 2], 'the group and the attempts');
  }),

  group('a renewal keeps a grouped job, and a second settlement is stale', async (s) => {
    await pushGrouped(s, 'a1');
    const job = await s.take();
    await s.settler.extend(job, { seconds: s.leaseSeconds * 3 });
    await s.expireLease();
    await s.expectNothing('the lease was renewed');
    await s.settler.ack(job);
    await assert.rejects(s.settler.release(job), StaleJobHandleException);
    await s.expectCounts({ ready: 0, delayed: 0, reserved: 0 });
  }),

  group('a unique key holds across the groups and the plain jobs of a queue', { unique: true }, async (s) => {
    const push = (name: string | null) => s.pushKey('key', { group: name });
    assert.ok((await push('a')) !== null);
    expectSame([await push('a'), await push('b'), await push(null)], [null, null, null], 'the duplicates');
    await s.ackNext();
    assert.ok((await push('b')) !== null, 'The ack did not free the key.');
  }),

  group('pushMany() and a chain store each job in its own group', async (s) => {
    const entries = ['a', null, 'b'].map((name) => ({ job: new Note(String(name)), group: name }));
    await s.api.chain(entries, { queue: s.queue });
    await s.ackNext();
    await s.ackNext();
    expectSame((await s.item()).group, 'b', 'the group of the last step');
    await s.api.pushMany(entries, { queue: s.queue });
    expectSame((await s.items(3)).map((item) => item.group).toSorted(), ['a', 'b', undefined], 'the groups');
  }),

  group(
    'a grouped job in the plain queue moves to the end of its group, and spends no attempt',
    async (s) => {
      await pushGrouped(s, 'a1', 'a2');
      const body = { ...goodBody(), args: { text: 'a3' }, maxAttempts: 1, group: 'a' };
      const envelope = encodeEnvelope(body, { leaseSeconds: null, priority: 0, uniqueKey: null });
      await s.backend.store([{ id: body.id, queue: s.queue, delaySeconds: 0, ...envelope }]);
      await pushGrouped(s, 'a4');
      await pauseFor(s, 'a');
      await s.expectNothing('the group is paused');
      await s.expectCounts({ ready: 4, delayed: 0, reserved: 0 });
      await s.passDelay();
      const jobs = await s.takeMany(4);
      expectSame(jobs.map(textOf), ['a1', 'a2', 'a4', 'a3'], 'the order');
      expectSame(at(jobs, 3).attempts, 1, 'the attempt');
    },
  ),

  group('a failed job returns to its group when it is retried', { failedJobs: 'yes' }, async (s) => {
    assert.ok(keepsFailedJobs(s.backend));
    const id = await s.push('a1', { group: 'a' });
    await s.fail(await s.take());
    await s.expectCounts({ ready: 0, reserved: 0, failed: 1 });
    await pauseFor(s, 'a');
    expectSame(await s.backend.retryFailed(id), 'retried', 'retryFailed()');
    await s.expectNothing('the group is paused');
    await s.passDelay();
    await s.expectAttempt(1);
  }),

  group('a built-in backend returns a job with a new body to its group', { failedJobs: 'yes' }, async (s) => {
    const retryWith = await failedForNewText(s, 'a1', { group: 'a' });
    if (retryWith === null) return;
    await pauseFor(s, 'a');
    expectSame(await retryWith('a2'), 'retried', 'retryFailedWith()');
    await s.expectNothing('the group is paused');
    await s.passDelay();
    await s.expectNext('a2');
  }),

  group(
    'clear() removes the waiting jobs of every group, and frees their keys',
    { clear: true },
    async (s) => {
      await pushGrouped(s, 'a1');
      const running = await s.take();
      await pushGrouped(s, 'a2', '-1');
      await s.push('b1', { group: 'b', uniqueKey: 'key' });
      await s.push('c1', { group: 'c', delaySeconds: s.delaySeconds });
      await s.expectCleared(4);
      await s.settler.ack(running);
      expectSame((await groupsOf(s).limitStatus(s.queue, 5)).groups, 0, 'the number of groups');
      await s.push('b2', { group: 'b', uniqueKey: 'key' });
      await s.passDelay();
      await expectStarts(s, 'b2');
    },
  ),

  group('grouped jobs can be listed, found, promoted and removed', { browse: true }, async (s) => {
    const { backend, queue } = s;
    assert.ok(canBrowse(backend));
    const reserved = await s.push('a0', { group: 'a' });
    await s.take();
    const ready = [
      await s.push('-1'),
      ...(await s.pushAll(['a1', 'a2'], { group: 'a' })),
      await s.push('b1', { group: 'b' }),
    ];
    const delayed = await s.push('c1', { group: 'c', delaySeconds: s.leaseSeconds * 10 });
    for (const [state, ids] of [
      ['ready', ready],
      ['delayed', [delayed]],
      ['reserved', [reserved]],
    ] as const) {
      const listed: string[] = await allPages(
        (page) => backend.listJobs({ queue, state, ...page }),
        ({ jobs }) => jobs.map(({ id }) => id),
        2,
      );
      expectSame(listed.toSorted(), ids.toSorted(), `the ${state} jobs`);
      for (const id of ids) expectSame((await backend.findJob(queue, id))?.state, state, 'the state');
    }
    expectSame(await backend.removeJob(queue, reserved), false, 'removing a reserved job');
    expectSame(await backend.removeJob(queue, at(ready, 1)), true, 'removing a ready job');
    expectSame(await backend.promoteJob(queue, delayed), true, 'promoting a delayed job');
    await expectStarts(s, '-1', 'a2', 'b1', 'c1');
  }),

  group(
    'a queue with only grouped jobs is listed, and its jobs have an age',
    { listQueues: true },
    async (s) => {
      assert.ok(canListQueues(s.backend));
      await pushGrouped(s, 'a1');
      assert.ok((await s.backend.queues()).includes(s.queue), 'The queue is not listed.');
      await s.passDelay();
      const age = (await s.counts()).oldestReadySeconds;
      assert.ok(age !== null && age >= s.delaySeconds, `Expected the age of the job, but got ${age}.`);
    },
  ),

  group('a paused queue delivers no grouped job', { pause: true }, async (s) => {
    assert.ok(canPause(s.backend));
    await pushGrouped(s, 'a1');
    await s.backend.pauseQueue(s.queue);
    await s.expectNothing('the queue is paused');
    await s.backend.resumeQueue(s.queue);
    await s.expectNext('a1');
  }),

  group('pauseFor() stops one group of one queue, and a shorter pause does not end it', async (s) => {
    const other = s.anotherQueue();
    await pushGrouped(s, 'a1', 'b1', '-1');
    await s.push('elsewhere', { queue: other, group: 'a' });
    await pauseFor(s, 'a', s.delaySeconds * 2 + s.slackSeconds);
    await pauseFor(s, 'a', s.delaySeconds / 2);
    for (const job of await expectStarts(s, 'b1', '-1')) await s.settler.ack(job);
    await s.expectNext('elsewhere', other);
    await s.passDelay();
    await s.expectNothing('the group is paused');
    await s.passDelay();
    await expectStarts(s, 'a1');
  }),

  group('a pause outlives the last job of its group', async (s) => {
    await pushGrouped(s, 'a1');
    const job = await s.take();
    await pauseFor(s, 'a');
    await s.settler.ack(job);
    await s.expectNothing('the queue is empty');
    await pushGrouped(s, 'a2');
    await s.expectNothing('the group is paused');
    await s.passDelay();
    await expectStarts(s, 'a2');
  }),

  group('limitStatus() lists the largest groups, and forgets those without jobs', async (s) => {
    const status = () => groupsOf(s).limitStatus(s.queue, 2);
    await pushGrouped(s, 'b1');
    const running = await s.take();
    await pushGrouped(s, 'a1', 'b2', 'b3', 'c1', 'c2', '-1');
    await s.push('c3', { group: 'c', delaySeconds: s.delaySeconds });
    const largestGroups = [
      { group: 'c', waiting: 3, running: 0, heldBy: null },
      { group: 'b', waiting: 2, running: 1, heldBy: null },
    ];
    expectSame(await status(), { limits: null, heldBy: null, groups: 3, largestGroups }, 'limitStatus()');
    await s.settler.ack(running);
    await s.passDelay();
    for (const job of await s.takeMany(7)) await s.settler.ack(job);
    expectSame(await status(), { limits: null, heldBy: null, groups: 0, largestGroups: [] }, 'limitStatus()');
  }),
];
