import assert from 'node:assert/strict';
import { topic } from './conformance-case.js';
import { at, expectEach, expectInvalid, expectSame, jobsOf, textOf, textsOf } from './expect.js';
import { Note } from './fixtures.js';
import type { Session } from './session.js';

const orderCase = topic('order');
const LETTERS = [...'abcdefghijklmnopqrst'];

export const orderCases = [
  orderCase('jobs pushed without a delay come oldest first', async (session) => {
    await session.pushAll(LETTERS);
    await session.expectDelivered(LETTERS);
  }),
  orderCase('a batch is in order too', async (session) => {
    await session.pushAll(LETTERS);
    const texts = [...textsOf(await session.gather(7)), ...textsOf(await session.gather(13))];
    session.expectTexts(texts, LETTERS);
  }),
  orderCase(
    'a job released at once comes before every job not yet delivered',
    { keepsPlace: true },
    async (session) => {
      await session.pushAll(['a', 'b', 'c', 'd']);
      const held = await session.takeMany(2);
      await session.settler.release(at(held, 1));
      await session.settler.release(at(held, 0));
      const others = ['a', 'b', 'c', 'd'].filter((text) => !held.some((job) => textOf(job) === text));
      await session.expectDelivered(held.map(textOf), 'the released jobs');
      await session.expectDelivered(others);
    },
  ),
  orderCase(
    'jobs released together return in their original order',
    { keepsPlace: true },
    async (session) => {
      await session.pushAll(LETTERS.slice(0, 5));
      for (const order of [
        [0, 1, 2, 3],
        [2, 0, 3, 1],
      ]) {
        const held = await session.takeMany(4);
        await Promise.all(order.map((index) => session.settler.release(at(held, index))));
        const again = await session.takeMany(4);
        session.expectTexts(again.map(textOf), held.map(textOf));
        for (const job of again) await session.settler.release(job);
      }
    },
  ),
  orderCase(
    'jobs pushed in one call with the same delay keep their order',
    { keepsPlace: true },
    async (session) => {
      const { queue, delaySeconds } = session;
      await session.api.pushMany(LETTERS.map((text) => ({ job: new Note(text), queue, delaySeconds })));
      await session.passDelay();
      session.expectTexts(textsOf(await session.gather(LETTERS.length)), LETTERS);
    },
  ),
  orderCase(
    'a job given back comes before every job not yet delivered',
    { keepsPlace: true, freeDeferral: true },
    async (session) => {
      await session.pushAll(['a', 'b']);
      const first = await session.take();
      await session.settler.requeue(first);
      expectSame((await session.take()).id, first.id, 'the next job');
    },
  ),
  orderCase('a delayed job at the front holds nothing back', async (session) => {
    await session.push('later', session.delayed);
    await session.pushAll(['a', 'b']);
    await session.expectDelivered(['a', 'b']);
  }),
  orderCase('a reserved job at the front holds nothing back', async (session) => {
    await session.pushAndTake('held');
    await session.pushAll(['a', 'b']);
    await session.expectDelivered(['a', 'b']);
  }),

  // Several queues.
  orderCase('the order of the list goes before the order of pushes', async (session) => {
    const other = session.anotherQueue();
    // Try both orders, so that a backend that sorts by name does not pass.
    for (const [first, second] of [
      [session.queue, other],
      [other, session.queue],
    ] as const) {
      await session.push('older', { queue: second });
      await session.push('newer', { queue: first });
      expectSame(textsOf(await session.gather(1, [first, second])), ['newer'], 'the first job');
      expectSame(textsOf(await session.gather(1, [first, second])), ['older'], 'the second job');
    }
  }),
  orderCase(
    'the order of the list goes before priority',
    { priorityLevels: ['full', 'levels'] },
    async (session) => {
      const other = session.anotherQueue();
      await session.push('urgent', { queue: other, priority: 100 });
      await session.push('idle', { priority: -100 });
      const jobs = await session.gather(2, [session.queue, other]);
      expectSame(textsOf(jobs), ['idle', 'urgent'], 'the delivered jobs');
    },
  ),
  orderCase('a batch fills up from the queues in list order', async (session) => {
    const [second, third] = [session.anotherQueue(), session.anotherQueue()];
    await session.push('3a', { queue: third });
    await session.pushAll(['2a', '2b'], { queue: second });
    await session.pushAll(['1a', '1b']);
    const jobs = jobsOf(await session.gather(4, [session.queue, second, third]));
    const queues = [session.queue, session.queue, second, second];
    const places = jobs.map((job) => `${textOf(job)} of ${job.queue}`);
    session.expectTexts(
      places,
      ['1a', '1b', '2a', '2b'].map((text, index) => `${text} of ${queues[index]}`),
    );
  }),
  orderCase('nothing is reserved from a queue that was not asked for', async (session) => {
    const other = session.anotherQueue();
    await session.push('there', { queue: other });
    await session.expectNothing('the queue is empty');
    await session.expectCounts({ ready: 1 }, 'the other queue', other);
    await session.expectAttempt(1, other);
  }),
  orderCase('a queue that never existed gives nothing', async (session) => {
    await session.expectNothing('the queue never existed', session.anotherQueue());
    expectSame(
      await session.connection.reserve([session.anotherQueue(), session.anotherQueue()], 3),
      [],
      'reserve()',
    );
  }),

  // The limit of a reserve.
  ...[1, 2, 5].map((limit) =>
    orderCase(`reserve() gives at most ${limit} when asked for ${limit}`, async (session) => {
      await session.pushAll(LETTERS.slice(0, 6));
      const first = textsOf(await session.available(limit));
      if (session.backend.capabilities.keepsOrder)
        expectSame(first, LETTERS.slice(0, limit), 'the first jobs');
      assert.ok(
        first.length >= 1 && first.length <= limit,
        `Expected 1 to ${limit} jobs, but got ${first.length}.`,
      );
      const others = textsOf(await session.gather(6 - first.length));
      session.expectTexts([...first, ...others], LETTERS.slice(0, 6), 'all jobs');
    }),
  ),
  orderCase('the limit holds over several queues together', async (session) => {
    const other = session.anotherQueue();
    await session.pushAll(['a', 'b']);
    await session.pushAll(['c', 'd'], { queue: other });
    const queues = [session.queue, other];
    const first = textsOf(await session.connection.reserve(queues, 3));
    assert.ok(first.length <= 3, `Expected at most 3 jobs, but got ${first.length}.`);
    const texts = [...first, ...textsOf(await session.gather(4 - first.length, queues))];
    session.expectTexts(texts, ['a', 'b', 'c', 'd'], 'all jobs');
  }),
  orderCase('a limit that is no count is refused and nothing is reserved', async (session) => {
    await session.push('untouched');
    for (const limit of [0, -1, 1.5, Number.NaN, Infinity, '1', null]) {
      await expectInvalid(() => session.reserve(limit as number));
    }
    await session.expectAttempt(1);
  }),
];

const priorityCase = topic('priority', { priorityLevels: 'full' });

/** Pushes a job with each priority, and checks that they are delivered from the highest to the lowest. */
async function deliversByPriority(session: Session, priorities: readonly number[]): Promise<void> {
  for (const priority of priorities) await session.push(String(priority), { priority });
  const jobs = await session.takeMany(priorities.length);
  const expected = priorities.toSorted((a, b) => b - a);
  expectSame(jobs.map(textOf), expected.map(String), 'the order');
  expectEach(jobs, 'priority', expected);
}

export const priorityCases = [
  priorityCase('higher priorities come first', (session) =>
    deliversByPriority(session, [0, -100, 50, 100, -1, 1, 99, -99]),
  ),
  priorityCase('a batch is in order of priority too', async (session) => {
    for (const priority of [0, 10, -10, 20]) await session.push(String(priority), { priority });
    expectSame(textsOf(await session.gather(3)), ['20', '10', '0'], 'the first batch');
    expectSame(textsOf(await session.gather(1)), ['-10'], 'the second batch');
  }),
  priorityCase('within one priority the oldest comes first', async (session) => {
    for (const [text, priority] of [
      ['a', 5],
      ['x', 0],
      ['b', 5],
      ['y', 0],
      ['c', 5],
    ] as const) {
      await session.push(text, { priority });
    }
    const texts = await session.takeTexts(5);
    session.expectTexts(texts.slice(0, 3), ['a', 'b', 'c']);
    session.expectTexts(texts.slice(3), ['x', 'y']);
  }),
  priorityCase('a priority that is left out is 0', async (session) => {
    await session.push('low', { priority: -1 });
    await session.push('plain');
    await session.push('high', { priority: 1 });
    await session.expectOrder(['high', 'plain', 'low']);
  }),
  priorityCase('a released job keeps its priority', async (session) => {
    await session.settler.release(await session.pushAndTake('low', { priority: -5 }));
    await session.push('plain');
    const jobs = await session.takeMany(2);
    expectSame(jobs.map(textOf), ['plain', 'low'], 'the order');
    expectSame(at(jobs, 1).priority, -5, 'the priority');
  }),
  priorityCase('a reclaimed job keeps its priority', { extend: true }, async (session) => {
    await session.pushAndTake('high', { priority: 5 });
    await session.push('plain');
    await session.expireLease();
    await session.expectOrder(['high', 'plain']);
  }),
  priorityCase('a delayed job keeps its priority', async (session) => {
    await session.push('high', { priority: 5, delaySeconds: session.delaySeconds });
    await session.push('low', { priority: -5, delaySeconds: session.delaySeconds });
    await session.push('plain');
    await session.passDelay();
    await session.expectOrder(['high', 'plain', 'low']);
  }),
  priorityCase('pushMany() keeps each entry’s priority', async (session) => {
    await session.api.pushMany(
      [0, 7, -7].map((priority) => ({ job: new Note(String(priority)), queue: session.queue, priority })),
    );
    await session.expectOrder(['7', '0', '-7']);
  }),

  // The highest, middle and lowest priority never share a level.
  topic('priority', { priorityLevels: ['full', 'levels'] })(
    'the highest, the middle and the lowest are apart',
    (session) => deliversByPriority(session, [0, -100, 100]),
  ),
];
