import assert from 'node:assert/strict';
import type {
  BrowsingBackend,
  ClearingBackend,
  DiagnosingBackend,
  FailedJobsBackend,
  JobState,
} from '../../contract/index.js';
import { sleep } from '../../internal/time.js';
import { hashUniqueKey } from '../../queue/index.js';
import { type ConformanceCase, type Needs, type Setup, topic } from './conformance-case.js';
import { at, expectSame, textOf } from './expect.js';
import { goodBody, goodHeader } from './fixtures.js';
import { expectStarts, pushGrouped } from './groups.cases.js';
import type { Session } from './session.js';

type Backend = Required<BrowsingBackend & ClearingBackend & DiagnosingBackend & FailedJobsBackend>;
type Body = (s: Session, backend: Backend, group: string | null) => Promise<void>;

const NEEDS = {
  checkServer: {},
  findByKey: { browse: true, unique: true },
  rescheduleJob: { browse: true, unique: true },
  clearMatching: { browse: true, unique: true, clear: true },
  countLowPriority: { browse: true },
  flushFailedBefore: { failedJobs: 'yes' },
} satisfies Record<string, Needs>;

const optionalCase = topic('optional');
const ORDERED = { groups: true, limits: { perGroup: { concurrency: 1, ordered: true } } };
const HOUR = { delaySeconds: 3_600 };

/** No capability declares these methods, so the case passes if the opened backend lacks its method. */
function optional(method: keyof typeof NEEDS, title: string, body: Body, setup: Setup = {}): ConformanceCase {
  return optionalCase(`${method}() ${title}`, { ...NEEDS[method], ...setup }, async (s) => {
    if (typeof Reflect.get(s.backend, method) === 'function') await body(s, s.backend as Backend, null);
  });
}

/** Declares a case twice: for plain jobs and for the jobs of a group. */
function alsoGrouped(method: keyof typeof NEEDS, title: string, body: Body): ConformanceCase[] {
  return [
    optional(method, title, body),
    optional(method, `${title}, in a group`, (s, backend) => body(s, backend, 'g'), { groups: true }),
  ];
}

async function expectState(s: Session, id: string, state: JobState): Promise<void> {
  expectSame((await (s.backend as Backend).findJob(s.queue, id))?.state, state, 'the state of the job');
}

/** Starts the next job of an ordered group, and lets it hold the group while it waits for a retry. */
async function retryLater(s: Session, text: string): Promise<string> {
  const job = at(await expectStarts(s, text), 0);
  await s.settler.release(job, HOUR);
  await s.expectNothing('a job waits for its retry');
  return job.id;
}

export const optionalCases = [
  optional('checkServer', 'finds that the server works, and leaves no job', async (s, backend) => {
    const { read, write } = await backend.checkServer({ holdsJobs: true, holdsState: false, queue: s.queue });
    expectSame(read.status, 'ok', 'the status of the read');
    assert.match(String(write?.status), /^(ok|skipped)$/);
    await s.expectNothing('the server was checked');
  }),
  optionalCase('a release with losesPlace keeps the job', { exactCounts: true }, async (s) => {
    const id = await s.push('released');
    const { handle: receipt } = await s.take();
    await s.backend.settle([
      { operation: 'release', receipt, changes: {}, delaySeconds: 0, losesPlace: true },
    ]);
    expectSame((await s.take()).id, id, 'the redelivered job');
  }),
  optional('countLowPriority', 'counts the ready jobs below priority 0', async (s, backend) => {
    for (const priority of [1, 0, -1, -100]) await s.push('ready', { priority });
    await s.push('delayed', { priority: -1, ...HOUR });
    expectSame(await backend.countLowPriority(s.queue), 2, 'the count');
  }),
  ...alsoGrouped('findByKey', 'follows the holder through its states', async (s, backend, group) => {
    const key = hashUniqueKey('k');
    const id = await s.push('a', { uniqueKey: 'k', group, ...HOUR });
    const expectFound = async (state: JobState): Promise<void> => {
      const found = await backend.findByKey(s.queue, key);
      expectSame([found?.id, found?.state, found?.header?.uniqueKey], [id, state, key], 'the holder');
      const byId = await backend.findJob(s.queue, id);
      expectSame([found?.body, found?.dueAt], [byId?.body, byId?.dueAt], 'the body and the due time');
    };
    await expectFound('delayed');
    expectSame(await backend.findByKey(s.anotherQueue(), key), null, 'the key on another queue');
    await backend.promoteJob(s.queue, id);
    await expectFound('ready');
    const job = await s.take();
    await expectFound('reserved');
    await s.settler.release(job, HOUR);
    await expectFound('delayed');
  }),

  ...alsoGrouped(
    'findByKey',
    'finds no job that was acked, failed, removed or cleared',
    async (s, backend, group) => {
      const ends: ((id: string) => Promise<unknown>)[] = [
        () => s.ackNext(),
        async () => s.fail(await s.take()),
        (id) => backend.removeJob(s.queue, id),
        ...(backend.capabilities.clear ? [() => s.clear()] : []),
      ];
      for (const end of ends) {
        await end(await s.push('a', { uniqueKey: 'k', group }));
        expectSame(await backend.findByKey(s.queue, hashUniqueKey('k')), null, 'findByKey()');
      }
    },
  ),

  ...alsoGrouped('rescheduleJob', 'moves a job in time, and keeps the rest', async (s, backend, group) => {
    const priority = backend.capabilities.priorityLevels === 'none' ? 0 : 7;
    const id = await s.push('a', { uniqueKey: 'k', priority, group });
    await s.settler.release(await s.take());
    const dueAfter = async (delaySeconds: number): Promise<number> => {
      expectSame(await backend.rescheduleJob(s.queue, id, { delaySeconds }), true, 'rescheduleJob()');
      await s.expectCounts({ ready: 0, delayed: 1, reserved: 0 });
      await s.expectNothing('the job is delayed');
      return Number((await backend.findJob(s.queue, id))?.dueAt) / 1_000;
    };
    const [first, later, earlier] = [await dueAfter(2_000), await dueAfter(3_000), await dueAfter(1_000)];
    const moves = [later - first, earlier - first].map((seconds) => Math.round(seconds / 100) * 100);
    expectSame(moves, [1_000, -1_000], 'the changes of the due time');
    expectSame(await s.pushKey('k'), null, 'a push with the same key');
    await backend.rescheduleJob(s.queue, id, { delaySeconds: 0 });
    await s.expectCounts({ ready: 1, delayed: 0 });
    const item = await s.item();
    expectSame(
      [item.header?.attempts, item.header?.priority, item.header?.uniqueKey, item.group ?? null],
      [1, priority, hashUniqueKey('k'), group],
      'attempts, priority, key and group',
    );
    await s.expectNothing('the only job is reserved');
  }),

  ...alsoGrouped(
    'rescheduleJob',
    'delivers the job once, at its new time and with its new body',
    async (s, backend, group) => {
      const [early, late] = [
        await s.push('early', { group, ...HOUR }),
        await s.push('late', { group, ...s.delayed }),
      ];
      const body = String((await backend.findJob(s.queue, early))?.body).replace('"early"', '"é 😀"');
      await backend.rescheduleJob(s.queue, late, HOUR);
      await backend.rescheduleJob(s.queue, early, { ...s.delayed, body });
      await s.expectDelayed();
      await s.expectNext('é 😀');
      await s.expectNothing('the other job was postponed');
    },
  ),

  ...alsoGrouped(
    'rescheduleJob',
    'leaves a ready job in its place if there is no delay',
    async (s, backend, group) => {
      const id = at(await s.pushAll(['a', 'b', 'c'], { group }), 1);
      const body = String((await backend.findJob(s.queue, id))?.body).replace('"b"', '"new"');
      expectSame(
        await backend.rescheduleJob(s.queue, id, { delaySeconds: 0, body }),
        true,
        'rescheduleJob()',
      );
      await s.expectDelivered(['a', 'new', 'c']);
    },
  ),

  ...alsoGrouped(
    'rescheduleJob',
    'changes no reservation, even an expired one',
    async (s, backend, group) => {
      const { id } = await s.pushAndTake('a', { group });
      const change = { ...HOUR, body: '{}' };
      expectSame(await backend.rescheduleJob(s.queue, 'f'.repeat(32), change), false, 'an unknown id');
      expectSame(await backend.rescheduleJob(s.queue, id, change), false, 'a reserved job');
      await expectState(s, id, 'reserved');
      if (!backend.capabilities.extend) return;
      await s.expireLease();
      expectSame(await backend.rescheduleJob(s.queue, id, change), false, 'an expired reservation');
      await s.expectNext('a');
    },
  ),

  optional(
    'rescheduleJob',
    'lets a job keep holding its ordered group',
    async (s, backend) => {
      await pushGrouped(s, 'a1', 'a2');
      const id = await retryLater(s, 'a1');
      await backend.rescheduleJob(s.queue, id, { delaySeconds: 0 });
      await backend.rescheduleJob(s.queue, id, s.delayed);
      await s.expectDelayed();
      await retryLater(s, 'a1');
      await backend.rescheduleJob(s.queue, id, { delaySeconds: 0 });
      await s.settler.ack(at(await expectStarts(s, 'a1'), 0));
      await expectStarts(s, 'a2');
    },
    ORDERED,
  ),

  ...alsoGrouped(
    'clearMatching',
    'removes the jobs of one state, and frees only their keys',
    async (s, backend, group) => {
      const held = await s.pushAndTake('held', { group });
      const other = s.anotherQueue();
      await s.push('other', { queue: other });
      const pushBoth = async (): Promise<boolean[]> => [
        (await s.pushKey('ready', { group })) !== null,
        (await s.pushKey('delayed', { group, ...HOUR })) !== null,
      ];
      await pushBoth();
      expectSame(await backend.clearMatching(s.queue, { state: 'delayed' }), 1, 'the delayed jobs');
      expectSame(await pushBoth(), [false, true], 'the free keys');
      expectSame(await backend.clearMatching(s.queue, { state: 'ready' }), 1, 'the ready jobs');
      expectSame(await pushBoth(), [true, false], 'the free keys');
      expectSame(await backend.clearMatching(s.queue, {}), 2, 'all waiting jobs');
      await s.settler.ack(held);
      await s.expectCounts({ ready: 0, delayed: 0, reserved: 0 });
      await s.expectNext('other', other);
    },
  ),

  ...alsoGrouped(
    'clearMatching',
    'takes a due job for ready, but not an expired reservation',
    async (s, backend, group) => {
      await s.pushAndTake('held', { group });
      await s.push('due', { group, ...s.delayed });
      await s.pass(s.leaseSeconds + s.slackSeconds);
      expectSame(await backend.clearMatching(s.queue, { state: 'delayed' }), 0, 'the delayed jobs');
      expectSame(await backend.clearMatching(s.queue, { state: 'ready' }), 1, 'the ready jobs');
      if (backend.capabilities.extend) expectSame(textOf(await s.take()), 'held', 'the remaining job');
    },
  ),

  optional('clearMatching', 'compares the time of the push, also in a large queue', async (s, backend) => {
    const times = ['2020-01-01T00:00:00.999Z', '2020-01-01T00:00:01.000Z', undefined];
    const jobs = Array.from({ length: 1_200 }, (_, index) => {
      const body = { ...goodBody(), pushedAt: times[index % 3] };
      const delaySeconds = index % 2 === 0 ? 0 : HOUR.delaySeconds;
      return { id: body.id, queue: s.queue, header: goodHeader, body: JSON.stringify(body), delaySeconds };
    });
    await backend.store(jobs);
    const pushedBefore = new Date('2020-01-01T00:00:01Z');
    expectSame(
      await backend.clearMatching(s.queue, { pushedBefore, state: 'ready' }),
      200,
      'the old ready jobs',
    );
    expectSame(await backend.clearMatching(s.queue, { pushedBefore }), 200, 'the other old jobs');
    await s.expectCounts({ ready: 400, delayed: 400 });
  }),

  optional(
    'clearMatching',
    'lets an ordered group go on without the job that held it',
    async (s, backend) => {
      await pushGrouped(s, 'a1', 'a2');
      await retryLater(s, 'a1');
      await backend.clearMatching(s.queue, { state: 'delayed' });
      await expectStarts(s, 'a2');
    },
    ORDERED,
  ),

  optional('flushFailedBefore', 'deletes only the earlier failures of the queue', async (s, backend) => {
    const other = s.anotherQueue();
    const failNew = async (queue: string): Promise<Date> => {
      const job = await s.pushAndTake('a', { queue });
      await s.fail(job);
      // A harness that advances its due times may still stamp failures with the real time.
      await Promise.all([s.pass(0.01), sleep(10)]);
      return (await backend.findFailed(job.id))?.failedAt ?? assert.fail('Expected a failed job.');
    };
    await failNew(other);
    await failNew(s.queue);
    expectSame(await backend.flushFailedBefore(await failNew(s.queue), s.queue), 1, 'flushFailedBefore()');
    await s.expectCounts({ failed: 1 });
    await s.expectCounts({ failed: 1 }, 'the other queue', other);
  }),
];
