import assert from 'node:assert/strict';
import {
  canBrowse,
  type QueuedJob,
  type QueueLimits,
  StaleJobHandleException,
} from '../../contract/index.js';
import { CLOCK, type ConformanceCase, type Needs, SECOND, topic } from './conformance-case.js';
import { at, expectSame, jobsOf, textOf, textsOf } from './expect.js';
import { expectStarts, groupsOf, pauseFor, pushGrouped } from './groups.cases.js';
import type { Session } from './session.js';

const limited = topic('limits', { groups: true });

const ONE = { concurrency: 1 };
const ONE_PER_GROUP = { perGroup: ONE };
const ORDERED = { perGroup: { concurrency: 1, ordered: true } };
/** The real time that a case takes is small compared with 100 seconds between starts. */
const RATE = { max: 1, perSeconds: 100, burst: 2 };

async function expectStart(s: Session, text: string): Promise<QueuedJob> {
  return at(await expectStarts(s, text), 0);
}

/** Checks what holds back the queue, and then its largest group. */
async function expectHeldBy(s: Session, queue: string | null, group?: string | null): Promise<void> {
  const { heldBy, largestGroups } = await groupsOf(s).limitStatus(s.queue, 1);
  expectSame([heldBy, largestGroups[0]?.heldBy], [queue, group], 'what holds back the queue and the group');
}

/** Reserves and acks until nothing may start, and returns how many jobs started. */
async function runAll(s: Session): Promise<number> {
  const jobs = jobsOf(await s.reserve(100));
  await Promise.all(jobs.map((job) => s.settler.ack(job)));
  return jobs.length === 0 ? 0 : jobs.length + (await runAll(s));
}

function expectHeld(s: Session, group: string | null, by: string): Promise<void> {
  return group === null ? expectHeldBy(s, by) : expectHeldBy(s, null, by);
}

/** Declares a case for the limits of a queue, and one for those of a group. `%s` in the title names the scope. */
function inEachScope(
  title: string,
  limits: QueueLimits,
  body: (s: Session, group: string | null) => Promise<void>,
  needs?: Needs,
): ConformanceCase[] {
  return [
    limited(title.replace('%s', 'a queue'), { ...needs, limits }, (s) => body(s, null)),
    limited(title.replace('%s', 'a group'), { ...needs, limits: { perGroup: limits } }, (s) => body(s, 'a')),
  ];
}

export const limitCases = [
  ...inEachScope(
    'every settlement frees a permit of %s, and a renewal does not',
    { concurrency: 2 },
    async (s, group) => {
      await s.pushAll(['1', '2', '3', '4', '5', '6'], { group });
      const first = at(await expectStarts(s, '1', '2'), 0);
      await s.settler.extend(first, { seconds: s.leaseSeconds });
      await s.expectNothing('both permits are taken');
      await s.expectCounts({ ready: 4, delayed: 0, reserved: 2 });
      await expectHeld(s, group, 'concurrency');
      const later = { delaySeconds: s.leaseSeconds * 10 };
      await s.settler.ack(first);
      await s.fail(await expectStart(s, '3'));
      await s.settler.release(await expectStart(s, '4'), later);
      await s.settler.defer(await expectStart(s, '5'), later);
      await expectStart(s, '6');
    },
  ),

  ...inEachScope('a crashed worker holds a permit of %s for one lease', ONE, async (s, group) => {
    await s.pushAll(['1', '2'], { group });
    await expectStart(s, '1');
    await s.expireLease();
    const again = await expectStart(s, '1');
    expectSame(again.attempts, 2, 'the attempt');
    await s.settler.ack(again);
    await expectStart(s, '2');
  }),

  ...inEachScope('a worker that thaws after a reclaim gets no second permit of %s', ONE, async (s, group) => {
    await s.pushAll(['1', '2'], { group });
    const frozen = await expectStart(s, '1');
    await s.expireLease();
    const reclaimed = await expectStart(s, '1');
    await assert.rejects(s.settler.extend(frozen, { seconds: s.leaseSeconds }), StaleJobHandleException);
    await assert.rejects(s.settler.ack(frozen), StaleJobHandleException);
    await assert.rejects(s.settler.release(frozen), StaleJobHandleException);
    await s.expectNothing('the reclaimed job holds the permit');
    await s.settler.ack(reclaimed);
    await expectStart(s, '2');
  }),

  ...inEachScope(
    'a renewal that races with a reclaim leaves one valid lease in %s',
    ONE,
    async (s, group) => {
      const other = await s.second();
      await s.fill(10, { group });
      let holder = await s.take();
      for (let round = 1; round <= 5; round += 1) {
        await s.push('urgent', { group, priority: round });
        await s.expireLease();
        const renewal = { operation: 'extend', receipt: holder.handle, seconds: s.leaseSeconds } as const;
        const [taken, { status }] = await Promise.all([
          other.reserve([s.queue], 5),
          s.settler.attempt(holder, renewal),
        ]);
        const started = jobsOf([...taken, ...(await s.reserve(5))]);
        const valid = status === 'applied' ? [holder, ...started] : started;
        expectSame(valid.length, 1, 'the number of valid leases');
        holder = at(valid, 0);
      }
    },
    { facilities: ['clock', 'second'] },
  ),

  ...inEachScope(
    'simultaneous reserves never exceed the concurrency of %s',
    { concurrency: 3 },
    async (s, group) => {
      const workers = [s.connection, await s.second(), await s.second(), await s.second()];
      await s.fill(40, { group });
      for (let round = 0; round < 10; round += 1) {
        const taken = await Promise.all(workers.map((worker) => worker.reserve([s.queue], 2)));
        const jobs = jobsOf([...taken.flat(), ...(await s.reserve(5))]);
        expectSame(jobs.length, 3, 'the number of running jobs');
        await Promise.all(jobs.map((job) => s.settler.ack(job)));
      }
    },
    SECOND,
  ),

  ...inEachScope('waiting for %s spends no attempt', ONE, async (s, group) => {
    await s.pushAll(['1', '2'], { group, maxAttempts: 1 });
    const first = await expectStart(s, '1');
    await s.settler.extend(first, { seconds: 600 });
    for (let poll = 0; poll < 50; poll += 1) await s.expectNothing('the permit is taken');
    await s.settler.ack(first);
    const second = await expectStart(s, '2');
    expectSame([second.attempts, second.deferrals], [1, 0], 'the attempt and the deferrals');
  }),

  ...inEachScope(
    'a waiting poll gets a job when another worker frees a permit of %s',
    ONE,
    async (s, group) => {
      const other = await s.second();
      await s.pushAll(['1', '2'], { group });
      const first = at(jobsOf(await other.reserve([s.queue], 1)), 0);
      const waiting = s.take();
      await s.counts();
      await other.settler.ack(first);
      expectSame(textOf(await waiting), '2', 'the next job');
    },
    SECOND,
  ),

  ...inEachScope(
    'a waiting poll gets a job when the rate of %s allows it',
    { rate: { max: 1, perSeconds: 1, burst: 1 } },
    async (s, group) => {
      await s.pushAll(['1', '2'], { group });
      await s.expectNext('1');
      await Promise.all([s.expectNext('2'), s.pass(1)]);
    },
  ),

  ...inEachScope(
    'the rate of %s allows its burst, and then spreads the starts',
    { rate: RATE },
    async (s, group) => {
      await s.fill(20, { group });
      expectSame(await runAll(s), 2, 'the burst');
      await expectHeld(s, group, 'rate');
      await s.expectCounts({ ready: 18, delayed: 0, reserved: 0 });
      const starts: number[] = [];
      for (const seconds of [70, 70, 70, 40, 1_000]) {
        await s.pass(seconds);
        starts.push(await runAll(s));
      }
      expectSame(starts, [0, 1, 1, 0, 2], 'the starts at 70, 140, 210, 250 and 1,250 seconds');
    },
    CLOCK,
  ),

  ...inEachScope(
    'the rate of %s counts retries, not empty polls, and outlives the last job',
    { rate: RATE },
    async (s, group) => {
      for (let poll = 0; poll < 3; poll += 1) await s.expectNothing('the queue is empty');
      await s.push('1', { group });
      await s.settler.release(await expectStart(s, '1'));
      expectSame(await runAll(s), 1, 'the retries');
      await s.push('2', { group });
      await s.expectNothing('the burst is spent');
      await s.pass(101);
      await expectStart(s, '2');
    },
    CLOCK,
  ),

  ...inEachScope('a refund returns one start to the rate of %s', { rate: RATE }, async (s, group) => {
    const limiter = groupsOf(s);
    if (limiter.refundStart === undefined) return;
    await s.fill(20, { group });
    await s.take();
    for (let round = 0; round < 5; round += 1) {
      const dropped = await s.take();
      await s.expectNothing('the burst is spent');
      limiter.refundStart(dropped.handle);
      await s.settler.ack(dropped);
    }
    expectSame(await runAll(s), 1, 'the rest of the burst');
  }),

  ...inEachScope(
    'simultaneous reserves share the rate of %s',
    { rate: RATE },
    async (s, group) => {
      const workers = [s.connection, await s.second(), await s.second(), await s.second()];
      await s.fill(20, { group });
      const taken = await Promise.all(workers.map((worker) => worker.reserve([s.queue], 2)));
      expectSame(taken.flat().length + (await runAll(s)), 2, 'the burst');
    },
    SECOND,
  ),

  limited(
    'the concurrency of a queue counts plain and grouped jobs, and no other queue',
    { limits: { concurrency: 3 } },
    async (s) => {
      const other = s.anotherQueue();
      await pushGrouped(s, 'a1', 'a2', 'b1', 'b2', '-1', '-2');
      await expectStarts(s, 'a1', 'b1', '-1');
      await s.push('elsewhere', { queue: other });
      expectSame(textsOf(await s.connection.reserve([s.queue, other], 5)), ['elsewhere'], 'the next jobs');
      expectSame((await groupsOf(s).limitStatus(s.queue, 1)).limits?.concurrency, 3, 'the reported limit');
    },
  ),

  limited(
    'a blocked group leaves the other slots of the queue free',
    { limits: { concurrency: 10, ...ONE_PER_GROUP } },
    async (s) => {
      await s.fill(100, { group: 'a' });
      await expectStart(s, '0');
      const others = [...'bcdefghijk'].map((name) => `${name}1`);
      await pushGrouped(s, ...others);
      const started = textsOf(await s.reserve(20));
      expectSame(
        started.map((text) => others.includes(text)),
        Array<boolean>(9).fill(true),
        'the jobs of other groups',
      );
    },
  ),

  limited(
    'the job behind the backlog of a blocked group comes in the next reserve',
    { limits: ONE_PER_GROUP },
    async (s) => {
      await s.fill(2_000, { group: 'a' });
      await s.take();
      await pushGrouped(s, 'b1');
      expectSame(textsOf(await s.reserve(1)), ['b1'], 'the next job');
    },
  ),

  limited(
    'the limits of a group do not apply to jobs without one',
    { limits: { perGroup: { ...ORDERED.perGroup, rate: RATE } } },
    async (s) => {
      await pushGrouped(s, '-1', '-2', '-3', 'a1', 'a2', 'b1');
      await expectStarts(s, '-1', '-2', '-3', 'a1', 'b1');
    },
  ),

  limited(
    'a blocked group spends none of the rate of its queue',
    { limits: { rate: RATE, ...ONE_PER_GROUP } },
    async (s) => {
      await pushGrouped(s, 'a1', 'a2', 'a3');
      await expectStart(s, 'a1');
      await s.expectNothing('the group is blocked');
      await pushGrouped(s, 'b1', 'c1');
      expectSame((await s.reserve(5)).length, 1, 'the rest of the burst');
    },
  ),

  limited(
    'a push that races with the last ack of its group is not stranded',
    { limits: ONE_PER_GROUP, ...SECOND },
    async (s) => {
      const other = await s.second();
      const names = Array.from({ length: 50 }, (_, index) => `group-${index}`);
      const push = (group: string) => s.push(group, { group });
      await Promise.all(names.map(push));
      for (let round = 0; round < 40; round += 1) {
        const jobs = jobsOf(await s.gather(names.length));
        // An empty poll is where a backend may delete a group that it believes to be empty.
        const [, , early] = await Promise.all([
          Promise.all(jobs.map((job) => other.settler.ack(job))),
          Promise.all(names.map(push)),
          other.reserve([s.queue], names.length),
        ]);
        await Promise.all(jobsOf(early).map((job) => other.settler.requeue(job)));
      }
      const last = textsOf(await s.gather(names.length));
      expectSame(last.toSorted(), names.toSorted(), 'the last job of each group');
    },
  ),

  limited(
    'pauseFor() stops a whole queue, and a shorter pause does not end it',
    { limits: {} },
    async (s) => {
      await pushGrouped(s, '-1');
      await pauseFor(s, null, s.delaySeconds * 2 + s.slackSeconds);
      await pauseFor(s, null, s.delaySeconds / 2);
      await expectHeldBy(s, 'paused');
      await pushGrouped(s, 'a1');
      await s.passDelay();
      await s.expectNothing('the queue is paused');
      await s.expectCounts({ ready: 2, delayed: 0, paused: false });
      await s.passDelay();
      await expectStarts(s, '-1', 'a1');
    },
  ),

  limited('an ack does not end the pause of its group', { limits: ONE_PER_GROUP }, async (s) => {
    await pushGrouped(s, 'a1', 'a2');
    const first = await expectStart(s, 'a1');
    await pauseFor(s, 'a');
    await s.settler.ack(first);
    await s.expectNothing('the group is paused');
    await expectHeldBy(s, null, 'paused');
    await s.passDelay();
    await expectStart(s, 'a2');
  }),

  limited(
    'with strict order, a job holds its group until it succeeds or fails permanently',
    { limits: ORDERED },
    async (s) => {
      await pushGrouped(s, 'a1', 'a2');
      let job = await expectStart(s, 'a1');
      await s.push('urgent', { group: 'a', priority: 10 });
      for (const operation of ['release', 'defer', 'requeue'] as const) {
        await s.settler[operation](job, s.delayed);
        await s.expectNothing('the first job waits for its retry');
        await expectHeldBy(s, null, 'order');
        await s.passDelay();
        job = await expectStart(s, 'a1');
      }
      await s.settler.release(job);
      await expectStart(s, 'a1');
      await s.expireLease();
      await s.fail(await expectStart(s, 'a1'));
      await s.settler.ack(await expectStart(s, 'urgent'));
      await expectStart(s, 'a2');
    },
  ),

  limited(
    'with strict order, a delayed job that has not started holds nothing',
    { limits: ORDERED },
    async (s) => {
      await s.push('a1', { group: 'a', delaySeconds: s.leaseSeconds * 10 });
      await pushGrouped(s, 'a2');
      await expectStart(s, 'a2');
    },
  ),

  limited(
    'with strict order, promoting, removing or clearing the held job lets the group go on',
    { limits: ORDERED, browse: true, clear: true },
    async (s) => {
      const { backend, queue } = s;
      assert.ok(canBrowse(backend));
      const retryLater = async (text: string): Promise<string> => {
        const job = await expectStart(s, text);
        await s.settler.release(job, { delaySeconds: s.leaseSeconds * 10 });
        await s.expectNothing('a job waits for its retry');
        return job.id;
      };
      await pushGrouped(s, 'a1', 'a2', 'a3');
      await backend.promoteJob(queue, await retryLater('a1'));
      await backend.removeJob(queue, await retryLater('a1'));
      await retryLater('a2');
      await s.expectCleared(2);
      await pushGrouped(s, 'a4');
      await expectStart(s, 'a4');
    },
  ),
];
