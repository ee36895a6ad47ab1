import assert from 'node:assert/strict';
import { QueueNotClearableException } from '../../contract/index.js';
import { SECOND, topic } from './conformance-case.js';
import { at, expectSame, jobsOf, textOf } from './expect.js';
import { Note } from './fixtures.js';

const clearCase = topic('clear', { clear: true });

export const clearCases = [
  clearCase('ready and delayed jobs are removed and counted', async (session) => {
    await session.pushAll(['a', 'b', 'c']);
    await session.pushAll(['x', 'y'], session.delayed);
    await session.expectCleared(5);
    await session.expectCounts({ ready: 0, delayed: 0 });
    await session.passDelay();
    await session.expectNothing('the jobs were removed');
  }),
  clearCase('a delayed job that is due is removed too', async (session) => {
    await session.push('a', session.delayed);
    await session.passDelay();
    await session.expectCleared(1);
    await session.expectNothing('the job was removed');
  }),
  clearCase('a job that was released is removed too', async (session) => {
    await session.settler.release(await session.pushAndTake('a'));
    await session.expectCleared(1);
    await session.expectNothing('the job was removed');
  }),
  clearCase('an empty queue and one that never existed give 0', async (session) => {
    await session.expectCleared(0);
    await session.push('a');
    await session.expectCleared(1);
    await session.expectCleared(0);
  }),
  clearCase('a large queue is cleared whole', async (session) => {
    const entries = Array.from({ length: 2_500 }, (_, index) => ({
      job: new Note(String(index)),
      queue: session.queue,
      delaySeconds: index % 2 === 0 ? 0 : session.delaySeconds,
    }));
    await session.api.pushMany(entries);
    await session.expectCleared(2_500);
    await session.expectCounts({ ready: 0, delayed: 0 });
  }),

  // What a clear leaves.
  clearCase('other queues are left alone', async (session) => {
    const others = [session.anotherQueue(), `${session.queue}-more`, `${session.queue}x`];
    for (const queue of others) await session.push('kept', { queue });
    await session.push('a');
    await session.expectCleared(1);
    for (const queue of others) await session.expectNext('kept', queue);
  }),
  clearCase('a reserved job is left, and its settlement holds', async (session) => {
    const held = await session.pushAndTake('held');
    await session.pushAll(['a', 'b']);
    await session.expectCleared(2);
    await session.settler.release(held);
    const again = await session.take();
    expectSame([textOf(again), again.attempts], ['held', 2], 'text and attempts');
    await session.settler.ack(again);
  }),
  clearCase(
    'a reservation is left even after its lease ended, and its settlement holds',
    { extend: true },
    async (session) => {
      const held = await session.pushAndTake('held');
      await session.expireLease();
      await session.expectCleared(0);
      await session.settler.ack(held);
      await session.expectCounts({ ready: 0 });
    },
  ),
  clearCase(
    'a reservation that expired is delivered again after a clear',
    { extend: true },
    async (session) => {
      await session.pushAndTake('held');
      await session.expireLease();
      await session.expectCleared(0);
      await session.expectNext('held');
    },
  ),
  clearCase('a push after a clear is stored', async (session) => {
    await session.push('a');
    await session.clear();
    await session.push('b');
    await session.expectNext('b');
  }),
  clearCase('a clear among reserves: each job is either removed or delivered', async (session) => {
    await session.fill(40);
    const [first, removed, second] = await Promise.all([
      session.reserve(10),
      session.clear(),
      session.reserve(10),
    ]);
    const delivered = [...jobsOf(first), ...jobsOf(second)];
    expectSame(removed + delivered.length, 40, 'removed plus delivered jobs');
    for (const job of delivered) await session.settler.ack(job);
    await session.expectCounts({ ready: 0, delayed: 0 });
  }),
  clearCase('what another process holds is left', SECOND, async (session) => {
    const other = await session.second();
    await session.pushAll(['held', 'a']);
    const held = at(jobsOf(await session.available(1, other)), 0);
    await session.expectCleared(1);
    await other.settler.ack(held);
  }),
  topic('clear')('is refused where the backend cannot', { clear: false }, async (session) => {
    await session.push('kept');
    await assert.rejects(async () => session.clear(), QueueNotClearableException);
    await session.expectNext('kept');
  }),
];
