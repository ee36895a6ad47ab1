import assert from 'node:assert/strict';
import { SECOND, topic } from './conformance-case.js';
import { expectInvalid, expectSame, textOf } from './expect.js';
import type { Session } from './session.js';

const popCase = topic('pop');

function startPop(
  session: Session,
  timeoutSeconds: number,
  queues = [session.queue],
  connection = session.connection,
) {
  const controller = new AbortController();
  let ended = false;
  const result = connection.pop(timeoutSeconds, queues, controller.signal).finally(() => {
    ended = true;
  });
  // If this case fails early, an unhandled rejection must not fail the next one.
  result.catch(() => undefined);
  return { result, ended: () => ended, abort: () => controller.abort() };
}

/** Resolves once a `pop()` has made its first, empty poll. */
async function untilWaiting(session: Session): Promise<void> {
  await session.counts();
  await session.expectNothing('the queue is empty while pop() waits');
}

async function waitingPop(...args: Parameters<typeof startPop>) {
  const pop = startPop(...args);
  await untilWaiting(args[0]);
  return pop;
}

export const popCases = [
  ...[-1, -0.001, Number.NaN, Infinity, '5', null].map((timeout) =>
    popCase(`a timeout of ${typeof timeout === 'string' ? 'text' : timeout} is refused`, async (session) => {
      await session.push('untouched');
      await expectInvalid(() => session.pop(timeout as number));
      await session.expectAttempt(1);
    }),
  ),
  popCase('a positive timeout looks that long and then answers null', async (session) => {
    const before = performance.now();
    expectSame(await startPop(session, 0.25).result, null, 'pop()');
    // Timers may fire up to a millisecond early.
    assert.ok(performance.now() - before >= 249, 'pop() must wait until its timeout.');
  }),
  popCase('a job that waits is returned whatever the timeout', async (session) => {
    for (const [timeout, text] of [
      [0, 'a'],
      [5, 'b'],
    ] as const) {
      await session.push(text);
      const job = await startPop(session, timeout).result;
      expectSame(job && textOf(job), text, 'pop()');
    }
  }),
  popCase('a timeout of 0 waits until a job comes', async (session) => {
    const pop = await waitingPop(session, 0);
    expectSame(pop.ended(), false, 'whether pop() has returned');
    const id = await session.push('late');
    expectSame((await pop.result)?.id, id, 'pop()');
  }),
  popCase('a push during a wait ends it', async (session) => {
    const pop = await waitingPop(session, 20);
    const id = await session.push('late');
    expectSame((await pop.result)?.id, id, 'pop()');
  }),
  popCase('a release during a wait ends it', async (session) => {
    const held = await session.pushAndTake('a');
    const pop = await waitingPop(session, 20);
    await session.settler.release(held);
    expectSame((await pop.result)?.attempts, 2, 'attempts');
  }),
  popCase('a job that falls due during a wait is found', async (session) => {
    await session.push('a', session.delayed);
    const pop = await waitingPop(session, 60);
    await session.passDelay();
    const job = await pop.result;
    expectSame(job && textOf(job), 'a', 'pop()');
  }),
  popCase(
    'a lease that ends during a wait is found',
    { extend: true, countsCrashes: true },
    async (session) => {
      await session.pushAndTake('a');
      const pop = await waitingPop(session, 60);
      await session.expireLease();
      expectSame((await pop.result)?.attempts, 2, 'attempts');
    },
  ),
  popCase('a push by another process is found by a waiting pop', SECOND, async (session) => {
    const { result } = await waitingPop(session, 20, [session.queue], await session.second());
    const id = await session.push('late');
    expectSame((await result)?.id, id, "another process's pop()");
  }),

  // Abort signals.
  popCase('a signal that is aborted already gives null and takes nothing', async (session) => {
    await session.push('untouched');
    for (const timeout of [0, 5]) {
      const pop = await session.connection.pop(timeout, [session.queue], AbortSignal.abort());
      expectSame(pop, null, 'an aborted pop()');
    }
    await session.expectAttempt(1);
  }),
  ...[0, 60].map((timeout) =>
    popCase(`an abort ends a wait with timeout ${timeout}, and the next job is left`, async (session) => {
      const pop = await waitingPop(session, timeout);
      pop.abort();
      expectSame(await pop.result, null, 'an aborted pop()');
      const id = await session.push('for the next one');
      expectSame((await session.take()).id, id, 'the next job');
    }),
  ),
  popCase('an abort that races a push never loses the job', async (session) => {
    for (let round = 0; round < 20; round += 1) {
      const pop = startPop(session, 30);
      if (round % 2 === 0) await untilWaiting(session);
      const push = session.push(`round ${round}`);
      pop.abort();
      const [id, popped] = await Promise.all([push, pop.result]);
      const job = popped ?? (await session.take());
      expectSame(job.id, id, 'the job that raced the abort');
      expectSame(job.attempts, 1, 'attempts');
      await session.settler.ack(job);
    }
  }),

  // Several waits, jobs or queues.
  popCase('one job ends one of two waits', async (session) => {
    const pops = [startPop(session, 30), startPop(session, 30)];
    await untilWaiting(session);
    const first = await session.push('first');
    const winner = await Promise.race(pops.map((pop) => pop.result));
    expectSame(winner?.id, first, 'the first pop()');
    const second = await session.push('second');
    const jobs = await Promise.all(pops.map((pop) => pop.result));
    expectSame(new Set(jobs.map((job) => job?.id)), new Set([first, second]), 'both pop() calls');
  }),
  popCase('pop() takes one job and leaves the rest', async (session) => {
    await session.pushAll(['a', 'b', 'c']);
    assert.ok(await startPop(session, 5).result, 'pop() must return a ready job.');
    await session.expectCounts({ ready: 2 });
  }),
  popCase('a later queue of the list is looked at before any wait', async (session) => {
    const other = session.anotherQueue();
    await session.push('there', { queue: other });
    const job = await startPop(session, 30, [session.queue, other]).result;
    expectSame(job?.queue, other, "the job's queue");
  }),
  popCase('a job that comes to a later queue during the wait is found', async (session) => {
    const other = session.anotherQueue();
    const pop = await waitingPop(session, 30, [session.queue, other]);
    const id = await session.push('there', { queue: other });
    expectSame((await pop.result)?.id, id, 'pop()');
  }),
];
