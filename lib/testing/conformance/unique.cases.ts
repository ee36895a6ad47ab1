import assert from 'node:assert/strict';
import { type Act, acts } from './acts.js';
import { topic } from './conformance-case.js';
import { expectSame, textOf } from './expect.js';
import { Note, rawItem } from './fixtures.js';

const uniqueCase = topic('unique', { unique: true });

/** What frees a key, and what does not. */
const ways: readonly { what: string; frees: boolean; act: Act }[] = [
  { what: 'an ack', frees: true, act: acts.ack },
  { what: 'a fail', frees: true, act: acts.fail },
  { what: 'a reserve', frees: false, act: async () => undefined },
  { what: 'a release', frees: false, act: acts.release },
  {
    what: 'a release with a delay',
    frees: false,
    act: (session, job) => session.settler.release(job, session.delayed),
  },
  { what: 'a deferral', frees: false, act: acts.defer },
  { what: 'the end of a lease', frees: false, act: acts.expire },
];

export const uniqueCases = [
  uniqueCase('a duplicate of a waiting job is refused with null', async (session) => {
    expectSame(typeof (await session.pushKey('k')), 'string', 'the type of the first id');
    expectSame(await session.pushKey('k'), null, 'a duplicate');
    await session.expectCounts({ ready: 1 });
  }),
  uniqueCase('a duplicate of a delayed job is refused with null', async (session) => {
    await session.pushKey('k', session.delayed);
    expectSame(await session.pushKey('k'), null, 'a duplicate');
  }),
  ...ways.map(({ what, frees, act }) =>
    uniqueCase(`${what} ${frees ? 'frees the key' : 'keeps the key held'}`, async (session) => {
      await session.pushKey('k');
      await act(session, await session.take());
      expectSame((await session.pushKey('k')) !== null, frees, 'whether the key is free');
    }),
  ),
  uniqueCase('a clear frees keys', { clear: true }, async (session) => {
    await session.pushKey('ready');
    await session.pushKey('delayed', session.delayed);
    await session.expectCleared(2);
    assert.notEqual(await session.pushKey('ready'), null);
    assert.notEqual(await session.pushKey('delayed'), null);
  }),
  uniqueCase('keys of two queues are apart, and so are different keys', async (session) => {
    await session.pushKey('k');
    assert.notEqual(await session.pushKey('k', { queue: session.anotherQueue() }), null);
    for (const key of ['K', 'k ', '\u00e9']) assert.notEqual(await session.pushKey(key), null);
    assert.notEqual(await session.pushKey('e\u0301'), null, 'Keys must not be normalized.');
  }),
  uniqueCase('jobs without a key are never duplicates', async (session) => {
    await session.pushKey('k');
    await session.pushAll(['k', 'k']);
    await session.expectCounts({ ready: 3 });
  }),
  uniqueCase('pushMany() answers null for duplicates only', async (session) => {
    const entry = (uniqueKey: string) => ({ job: new Note('x'), queue: session.queue, uniqueKey });
    await session.pushKey('held');
    const ids = await session.api.pushMany([entry('a'), entry('held'), entry('a'), entry('b')]);
    expectSame(
      ids.map((id) => id === null),
      [false, true, true, false],
      'which ids are null',
    );
  }),
  uniqueCase('of pushes at the same time one is stored', async (session) => {
    const ids = await Promise.all(Array.from({ length: 10 }, () => session.pushKey('k')));
    expectSame(ids.filter((id) => id !== null).length, 1, 'the number of stored jobs');
    await session.expectCounts({ ready: 1 });
  }),
  uniqueCase(
    'a job that does not hold its key frees none',
    { facilities: ['storeRaw'], keepsOrder: true },
    async (session) => {
      await session.pushKey('k');
      const first = await session.take();
      await session.settler.ack(first);
      // Some backends give the key to any stored item, and others only to a pushed job.
      await session.storeRaw(rawItem({ uniqueKey: first.header.uniqueKey }));
      const isHeldByPush = (await session.pushKey('k')) !== null;
      const raw = await session.take();
      expectSame(textOf(raw), 'raw', 'the older job');
      await session.settler.ack(raw);
      expectSame((await session.pushKey('k')) === null, isHeldByPush, 'whether the key is held');
    },
  ),
  uniqueCase('the longest and the strangest keys are keys', async (session) => {
    for (const key of ['k'.repeat(255), "' or 1=1 --", '\0', '\u{1f600}', '?', ':name', '$1']) {
      assert.notEqual(await session.pushKey(key), null);
      expectSame(await session.pushKey(key), null, 'a duplicate');
    }
  }),
];
