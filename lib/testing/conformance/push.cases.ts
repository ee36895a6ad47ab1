import assert from 'node:assert/strict';
import { type NewJob, UnserializableJobException } from '../../contract/index.js';
import type { JobInstance } from '../../jobs/index.js';
import type { PushEntry, PushOptions } from '../../queue/index.js';
import { type Needs, topic } from './conformance-case.js';
import { at, expectInvalid, expectSame, jobsOf, textOf, textsOf } from './expect.js';
import { type Fields, goodBody, NoJob, Note, NoteWithSettings, Parcel, rawItem } from './fixtures.js';
import type { Session } from './session.js';

const pushCase = topic('push');

const badOptions: readonly (readonly [what: string, options: object])[] = [
  ['a negative delay', { delaySeconds: -1 }],
  ['a delay of NaN', { delaySeconds: Number.NaN }],
  ['an infinite delay', { delaySeconds: Infinity }],
  ['a delay beyond what a Date can hold', { delaySeconds: 1e300 }],
  ['a delay as text', { delaySeconds: '5' }],
  ['a delay of null', { delaySeconds: null }],
  ['a negative maxAttempts', { maxAttempts: -1 }],
  ['a fraction as maxAttempts', { maxAttempts: 1.5 }],
  ['a maxAttempts of NaN', { maxAttempts: Number.NaN }],
  ['a maxAttempts above 2^53', { maxAttempts: 2 ** 53 }],
  ['a priority of 101', { priority: 101 }],
  ['a priority of -101', { priority: -101 }],
  ['a fraction as priority', { priority: 0.5 }],
  ['an empty unique key', { uniqueKey: '' }],
  ['a unique key of 256 characters', { uniqueKey: 'k'.repeat(256) }],
  ['metadata with a number in it', { metadata: { tenant: 7 } }],
  ['metadata as an array', { metadata: ['a'] }],
  ['metadata above 4 KB', { metadata: { note: 'x'.repeat(4_097) } }],
  ['an unknown option', { delay: 5 }],
];

const notJobs: readonly (readonly [what: string, value: unknown])[] = [
  ['a class', Note],
  ['an empty object', {}],
  ['a plain object with a method handle', { handle: () => undefined }],
  ['an instance of a class that is no job', new NoJob()],
  ['text', 'conformance.note'],
  ['null', null],
];

const unsupported: readonly (readonly [title: string, needs: Needs, options: PushOptions])[] = [
  ['a priority is refused by a backend without priorities', { priorityLevels: 'none' }, { priority: 5 }],
  ['a unique key is refused by a backend that keeps none', { unique: false }, { uniqueKey: 'k' }],
  [
    'a transaction is refused by a backend that can join none',
    { transactionalPush: false },
    { transaction: {} },
  ],
];

export const pushCases = [
  ...badOptions.map(([what, options]) =>
    pushCase(`${what} is refused and nothing is stored`, async (session) => {
      await expectInvalid(() => session.push('x', options as PushOptions));
      const entry = { job: new Note('y'), queue: session.queue, ...options } as PushEntry;
      await expectInvalid(() => session.api.pushMany([entry]));
      await session.expectNothing('nothing was stored');
    }),
  ),
  ...notJobs.map(([what, value]) =>
    pushCase(`${what} is refused as a job`, async (session) => {
      await expectInvalid(() => session.api.push(value as JobInstance, { queue: session.queue }));
      await session.expectNothing('nothing was stored');
    }),
  ),
  pushCase('the id is 32 hexadecimal digits and the delivery carries it', async (session) => {
    const id = await session.push('a');
    assert.match(id, /^[0-9a-f]{32}$/);
    expectSame((await session.take()).id, id, "the delivery's id");
  }),
  pushCase('a delivery says what was pushed, when and how', async (session) => {
    const before = Date.now();
    const metadata = { tenant: 'acme', 'correlation-id': '42' };
    const job = await session.pushAndTake('hello', { maxAttempts: 4, metadata });
    expectSame(job.class, 'conformance.note', 'class');
    expectSame(job.args, { text: 'hello' }, 'args');
    expectSame(job.queue, session.queue, 'queue');
    expectSame(job.attempts, 1, 'attempts');
    expectSame(job.maxAttempts, 4, 'maxAttempts');
    expectSame(job.priority, 0, 'priority');
    expectSame(job.deferrals, 0, 'deferrals');
    expectSame(job.metadata, metadata, 'metadata');
    assert.ok(
      job.pushedAt.getTime() >= before && job.pushedAt.getTime() <= Date.now(),
      'pushedAt must be the time of the push.',
    );
  }),
  ...[null, 0, 1, 3, Number.MAX_SAFE_INTEGER].map((maxAttempts) =>
    pushCase(`maxAttempts ${maxAttempts} travels with the job`, async (session) => {
      expectSame((await session.pushAndTake('a', { maxAttempts })).maxAttempts, maxAttempts, 'maxAttempts');
    }),
  ),
  pushCase('options left out are the job class’s own', async (session) => {
    const id = await session.api.push(new NoteWithSettings('own'));
    const own = await session.takeOwn(id, 'conformance-settled');
    expectSame(own.maxAttempts, 7, "the class's maxAttempts");
    await session.settler.ack(own);
    await session.push(new NoteWithSettings('explicit'), { maxAttempts: null });
    expectSame((await session.take()).maxAttempts, null, 'an explicit null');
  }),
  pushCase('two identical jobs stay two', async (session) => {
    const [first, second] = await session.pushAll(['same', 'same']);
    assert.notEqual(first, second);
    const jobs = await session.takeMany(2);
    expectSame(new Set(jobs.map((job) => job.id)), new Set([first, second]), 'the delivered ids');
    await session.settler.ack(at(jobs, 0));
    await session.settler.release(at(jobs, 1));
    expectSame((await session.take()).id, at(jobs, 1).id, 'the released job');
  }),
  pushCase('what cannot be serialized is refused and nothing is stored', async (session) => {
    for (const contents of [Number.NaN, new Map(), 'lone \ud800 surrogate', [undefined], 1n]) {
      const job = new Parcel(contents as never);
      await assert.rejects(() => session.push(job), UnserializableJobException);
    }
    await session.expectNothing('nothing was stored');
  }),
  ...unsupported.map(([title, needs, options]) =>
    pushCase(title, needs, async (session) => {
      await expectInvalid(() => session.push('x', options));
      await session.expectNothing('nothing was stored');
    }),
  ),
  pushCase('pushMany() answers ids in order and stores in that order', async (session) => {
    const texts = Array.from({ length: 25 }, (_, index) => `note ${index}`);
    const entries = texts.map((text) => ({ job: new Note(text), queue: session.queue }));
    const ids = await session.api.pushMany(entries);
    const jobs = await session.takeMany(texts.length);
    session.expectTexts(jobs.map(textOf), texts);
    for (const job of jobs) expectSame(ids[texts.indexOf(textOf(job))], job.id, "the job's id");
  }),
  pushCase('pushMany() of nothing answers nothing', async (session) => {
    expectSame(await session.api.pushMany([]), [], 'pushMany()');
  }),
  pushCase('pushMany() gives each entry its own options', async (session) => {
    const other = session.anotherQueue();
    await session.api.pushMany([
      { job: new Note('here'), queue: session.queue, maxAttempts: 2 },
      { job: new Note('there'), queue: other, metadata: { tenant: 'b' } },
      { job: new Note('later'), queue: session.queue, delaySeconds: session.delaySeconds },
    ]);
    const [here] = jobsOf(await session.available(10));
    expectSame(here?.maxAttempts, 2, "the first job's maxAttempts");
    const there = await session.take(other);
    expectSame([textOf(there), there.metadata['tenant']], ['there', 'b'], 'the second job');
    await session.expectNothing('the third job is delayed');
  }),
  pushCase('pushMany() with one bad entry stores none', async (session) => {
    const good = { job: new Note('good'), queue: session.queue };
    const { queue } = session;
    await expectInvalid(() =>
      session.api.pushMany([good, { job: new Note('bad'), queue, delaySeconds: -1 }, good]),
    );
    await assert.rejects(
      () => session.api.pushMany([good, { job: new Parcel(Number.NaN), queue }, good]),
      UnserializableJobException,
    );
    await session.expectNothing('nothing was stored');
  }),
  pushCase(
    'pushMany() stores a thousand in one step',
    { atomicPushMany: [true, 'same-queue'] },
    async (session) => {
      const ids = await session.fill(1_000);
      expectSame(new Set(ids).size, 1_000, 'the number of distinct ids');
      session.expectTexts(
        textsOf(await session.gather(1_000)),
        ids.map((_, index) => String(index)),
      );
    },
  ),
  pushCase(
    'pushMany() refuses more than one step holds, by number and by bytes',
    { atomicPushMany: [true, 'same-queue'] },
    async (session) => {
      const note = { job: new Note('x'), queue: session.queue };
      const tooMany = Array.from({ length: 10_001 }, () => note);
      await expectInvalid(() => session.api.pushMany(tooMany));
      const large = { job: new Note('x'.repeat(1_100_000)), queue: session.queue };
      const tooLarge = Array.from({ length: 8 }, () => large);
      await expectInvalid(() => session.api.pushMany(tooLarge));
      await session.expectNothing('nothing was stored');
    },
  ),
];

const allOrNoneCase = topic('push', { atomicPushMany: [true, 'same-queue'] });

/** More than a backend sends in one statement or message. */
const GOOD_ENTRIES = 250;

/** Headers that no push writes. A backend may accept or reject them, but only for the whole batch. */
const strangeHeaders: readonly (readonly [what: string, header: Fields])[] = [
  ['attempts that are null', { attempts: null }],
  ['a priority that is missing', { priority: undefined }],
  ['a text as version', { v: 'one' }],
];

function entryOf(queue: string, header: Fields = {}): NewJob {
  const body = goodBody();
  return { id: body.id, queue, ...rawItem(header, { ...body }), delaySeconds: 0 } as never;
}

function goodEntries(queue: string, count = GOOD_ENTRIES): NewJob[] {
  return Array.from({ length: count }, () => entryOf(queue));
}

/** A backend may treat such a header as an internal error and throw. It must then have stored nothing. */
async function storeStatuses({ backend }: Session, entries: readonly NewJob[]): Promise<string[]> {
  const outcomes = await backend.store(entries).catch(() => entries.map(() => ({ status: 'refused' })));
  return outcomes.map(({ status }) => status);
}

export const allOrNoneCases = strangeHeaders.flatMap(([what, strange]) => [
  allOrNoneCase(`a store of many with one of ${what} stores all or none`, async (session) => {
    // Stores a batch whose last entry the backend may reject. If it accepts it, every entry must be stored.
    const { queue } = session;
    const entries = [...goodEntries(queue), entryOf(queue, strange)];
    const statuses = [...new Set(await storeStatuses(session, entries))];
    expectSame(statuses.length, 1, 'the number of distinct outcomes');
    if (statuses[0] === 'applied') await session.gather(GOOD_ENTRIES + 1);
    await session.expectNothing('all stored jobs were delivered');
  }),
  allOrNoneCase(
    `a store over two queues with one of ${what} answers for each queue what is there`,
    async (session) => {
      // Stores to two queues, with the invalid entry on the second. Each queue must hold what its outcomes say.
      const queues = [session.queue, session.anotherQueue()] as const;
      const mixed = goodEntries(queues[0], 5).flatMap((entry) => [entry, entryOf(queues[1])]);
      const entries = [...mixed, entryOf(queues[1], strange)];
      const outcomes = await storeStatuses(session, entries);
      const seen = queues.map((queue) => {
        const statuses = new Set(outcomes.filter((_, place) => entries[place]?.queue === queue));
        expectSame(statuses.size, 1, 'the number of distinct outcomes');
        return [...statuses][0];
      });
      if (session.backend.capabilities.atomicPushMany === true) {
        expectSame(seen[0], seen[1], "the second queue's outcome");
      }
      for (const [index, queue] of queues.entries()) {
        const { length } = entries.filter((entry) => entry.queue === queue);
        if (seen[index] === 'applied') await session.gather(length, [queue]);
        await session.expectNothing('all stored jobs were delivered', queue);
      }
    },
  ),
]);
