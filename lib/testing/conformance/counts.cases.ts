import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { CLOCK, SECOND, topic } from './conformance-case.js';
import { at, expectSame } from './expect.js';
import type { Session } from './session.js';

const countCase = topic('counts', { exactCounts: true });
const estimateCase = topic('counts', { exactCounts: false });
const listCase = topic('queues', { listQueues: true });

async function ageOf(session: Session): Promise<number> {
  const { oldestReadySeconds } = await session.counts();
  assert.ok(oldestReadySeconds !== null, 'oldestReadySeconds must not be null.');
  return oldestReadySeconds;
}

async function expectSize({ connection, queue }: Session, size: number): Promise<void> {
  expectSame(await connection.size(queue), size, 'size()');
}

async function expectListed(session: Session, queue: string, isListed: boolean, what: string): Promise<void> {
  expectSame((await session.connection.queues()).includes(queue), isListed, `whether ${what} is listed`);
}

/** An estimate may lag, so this waits for up to `waitMs`. */
async function expectEventually(session: Session, ready: number): Promise<void> {
  const deadline = performance.now() + session.waitMs;
  for (;;) {
    const counts = await session.counts();
    if (counts.ready === ready) return;
    assert.ok(
      performance.now() < deadline,
      `Expected ${ready} ready jobs in the end, but got ${counts.ready}.`,
    );
    await sleep(10);
  }
}

export const countCases = [
  countCase('a queue that never existed counts nothing', async (session) => {
    const { ready, delayed, reserved, oldestReadySeconds, paused } = await session.counts();
    expectSame(ready, 0, 'ready');
    assert.ok(delayed === 0 || delayed === null, 'delayed must be 0 or null.');
    assert.ok(reserved === 0 || reserved === null, 'reserved must be 0 or null.');
    expectSame(oldestReadySeconds, null, 'oldestReadySeconds');
    expectSame(paused, false, 'paused');
    await expectSize(session, 0);
  }),
  countCase('ready jobs are counted', async (session) => {
    await session.pushAll(['a', 'b', 'c']);
    await session.expectCounts({ ready: 3, delayed: 0, reserved: 0 });
  }),
  countCase('delayed jobs are counted apart, and by size() too', async (session) => {
    await session.push('now');
    await session.pushAll(['x', 'y'], session.delayed);
    await session.expectCounts({ ready: 1, delayed: 2, reserved: 0 });
    await expectSize(session, 3);
  }),
  countCase('a delayed job that is due counts as ready, before anyone looked for it', async (session) => {
    await session.push('a', session.delayed);
    await session.passDelay();
    await session.expectCounts({ ready: 1, delayed: 0 });
  }),
  countCase('reserved jobs are counted apart, and not by size()', async (session) => {
    await session.pushAll(['a', 'b', 'c']);
    await session.takeMany(2);
    await session.expectCounts({ ready: 1, delayed: 0, reserved: 2 });
    await expectSize(session, 1);
  }),
  countCase(
    'a reservation that expired counts as ready, before anyone reclaimed it',
    { extend: true },
    async (session) => {
      await session.pushAll(['a', 'b']);
      await session.take();
      await session.expireLease();
      await session.expectCounts({ ready: 2, reserved: 0 });
      await expectSize(session, 2);
    },
  ),
  countCase('counting changes nothing', async (session) => {
    await session.pushAll(['a', 'b']);
    await session.take();
    await session.push('c', session.delayed);
    const { oldestReadySeconds: _first, ...expected } = await session.counts();
    for (let round = 0; round < 5; round += 1) {
      const { oldestReadySeconds: _age, ...counts } = await session.counts();
      expectSame(counts, expected, 'repeated counts');
    }
    await session.expectAttempt(1);
  }),
  countCase('each queue counts its own', async (session) => {
    const other = session.anotherQueue();
    await session.pushAll(['a', 'b'], { queue: other });
    await session.push('c', { queue: other, delaySeconds: session.delaySeconds });
    await session.take(other);
    await session.expectCounts({ ready: 0, delayed: 0, reserved: 0 });
    await session.expectCounts({ ready: 1, delayed: 1, reserved: 1 }, 'the other queue', other);
  }),
  countCase('counts follow a job through its life', async (session) => {
    const { settler } = session;
    await session.push('a');
    await session.expectCounts({ ready: 1, delayed: 0, reserved: 0 }, 'a pushed job');
    const first = await session.take();
    await session.expectCounts({ ready: 0, delayed: 0, reserved: 1 }, 'a reserved job');
    await settler.release(first, session.delayed);
    await session.expectCounts({ ready: 0, delayed: 1, reserved: 0 }, 'a delayed job');
    await session.passDelay();
    await session.expectCounts({ ready: 1, delayed: 0, reserved: 0 }, 'a due job');
    await settler.ack(await session.take());
    await session.expectCounts({ ready: 0, delayed: 0, reserved: 0 }, 'an acked job');
  }),
  countCase('failed jobs are counted as far as the backend keeps them', async (session) => {
    await session.fail(await session.pushAndTake('a'));
    const { ready, reserved, failed } = await session.counts();
    expectSame(ready, 0, 'ready');
    expectSame(reserved, 0, 'reserved');
    if (session.backend.capabilities.failedJobs === 'no')
      assert.ok(failed === 0 || failed === null, 'failed must be 0 or null.');
    if (session.backend.capabilities.failedJobs === 'yes') expectSame(failed, 1, 'failed');
  }),
  countCase('another process counts the same', SECOND, async (session) => {
    const other = await session.second();
    await session.pushAll(['a', 'b']);
    await session.push('c', session.delayed);
    await session.take();
    const { oldestReadySeconds: _here, ...here } = await session.counts();
    const { oldestReadySeconds: _there, ...there } = await other.counts(session.queue);
    expectSame(there, here, "another process's counts");
  }),

  // The age of the oldest job.
  countCase(
    'the age of the oldest ready job grows with time',
    { facilities: ['clock'], keepsOrder: true },
    async (session) => {
      await session.push('old');
      assert.ok((await ageOf(session)) < session.delaySeconds, 'A new job must be younger than the delay.');
      await session.pass(session.delaySeconds);
      await session.push('young');
      assert.ok(
        (await ageOf(session)) >= session.delaySeconds - 0.01,
        'The age must be that of the oldest job.',
      );
      await session.ackNext();
      assert.ok((await ageOf(session)) < session.delaySeconds, 'An acked job must not count.');
    },
  ),
  countCase('there is no age without a ready job', async (session) => {
    await session.push('delayed', session.delayed);
    await session.pushAndTake('held');
    await session.expectCounts({ ready: 0, oldestReadySeconds: null });
  }),
  countCase('a delay does not count as waiting', CLOCK, async (session) => {
    await session.push('a', session.delayed);
    await session.passDelay();
    const age = await ageOf(session);
    assert.ok(
      age >= 0 && age < session.delaySeconds,
      `The age must count from the due time, but got ${age} s.`,
    );
  }),
  countCase(
    'the age is that of the job waiting longest, also behind delayed and lost ones',
    CLOCK,
    async (session) => {
      await session.pushAndTake('held');
      await session.push('waiting');
      await session.push('delayed', session.delayed);
      await session.passDelay();
      const age = await ageOf(session);
      assert.ok(age >= session.delaySeconds, `Expected the waiting job’s age, but got ${age} s.`);
    },
  ),
  estimateCase('an estimate comes right in the end', async (session) => {
    await expectEventually(session, 0);
    await session.pushAll(['a', 'b', 'c']);
    await expectEventually(session, 3);
    for (const job of await session.takeMany(3)) await session.settler.ack(job);
    await expectEventually(session, 0);
  }),
  estimateCase('what is not known is null, the rest are counts', async (session) => {
    await session.pushAll(['a', 'b']);
    await session.take();
    const { ready, delayed, reserved, failed, oldestReadySeconds, paused } = await session.counts();
    for (const count of [ready, delayed ?? 0, reserved ?? 0, failed ?? 0]) {
      assert.ok(Number.isSafeInteger(count) && count >= 0, `Expected a count, but got ${count}.`);
    }
    assert.ok(oldestReadySeconds === null || oldestReadySeconds >= 0, 'An age must not be negative.');
    expectSame(paused, false, 'paused');
    const size = await session.connection.size(session.queue);
    assert.ok(Number.isSafeInteger(size) && size >= 0, `Expected a size, but got ${size}.`);
  }),
  listCase('names the queues that hold jobs, sorted', async (session) => {
    const stem = session.queue;
    const names = ['c', 'a', 'b'].map((letter) => `${stem}-${letter}`);
    for (const queue of names) await session.push('x', { queue });
    const listed = (await session.connection.queues()).filter((name) => name.startsWith(stem));
    expectSame(listed, names.toSorted(), 'queues()');
  }),
  listCase('names a queue whose jobs are delayed or reserved', async (session) => {
    const [delayed, held] = [session.anotherQueue(), session.anotherQueue()];
    await session.push('x', { queue: delayed, delaySeconds: session.delaySeconds });
    await session.pushAndTake('x', { queue: held });
    await expectListed(session, delayed, true, 'a queue with a delayed job');
    await expectListed(session, held, true, 'a queue with a reserved job');
    await expectListed(session, session.queue, false, 'an unused queue');
  }),
  listCase('forgets a queue when its last job is gone', async (session) => {
    await session.pushAll(['a', 'b']);
    const jobs = await session.takeMany(2);
    await session.settler.ack(at(jobs, 0));
    await expectListed(session, session.queue, true, 'a queue with a reserved job');
    await session.settler.ack(at(jobs, 1));
    await expectListed(session, session.queue, false, 'an empty queue');
  }),
  listCase('names a queue that another process filled', SECOND, async (session) => {
    const other = await session.second();
    await session.push('a');
    assert.ok((await other.queues()).includes(session.queue), 'Another process must list the queue.');
  }),
];
