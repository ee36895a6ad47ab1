import assert from 'node:assert/strict';
import {
  MalformedJobSettledException,
  MalformedQueuedJobDataException,
  QueuedJob,
} from '../../contract/index.js';
import type { ReserveResult } from '../../queue/index.js';
import { topic } from './conformance-case.js';
import { at, expectSame, textOf, textsOf } from './expect.js';
import { malformedKinds, rawItem } from './fixtures.js';
import type { Session } from './session.js';

const malformedCase = topic('malformed', { facilities: ['storeRaw'] });

/** Checks the result for a malformed item that was removed from its queue. */
function assertSettled(session: Session, result: ReserveResult | undefined): void {
  assert.ok(
    result instanceof MalformedJobSettledException,
    `Expected a MalformedJobSettledException, but got ${result === undefined ? 'nothing' : result.constructor.name}.`,
  );
  expectSame(result.queue, session.queue, "the item's queue");
  assert.ok(result.cause instanceof MalformedQueuedJobDataException, 'The cause must say what is malformed.');
  expectSame(result.settlementError, null, 'settlementError');
  const expected = { yes: 'failed-store', scan: 'failed-store', elsewhere: 'dead-letter', no: 'removed' };
  expectSame(result.disposition, expected[session.backend.capabilities.failedJobs], 'disposition');
}

const NEWER = rawItem({ v: 3, future: 'field' }, { shape: 'unknown' });

export const malformedCases = [
  ...malformedKinds.map(({ kind, make }) =>
    malformedCase(`${kind} is taken out of the queue`, { holds: kind }, async (session) => {
      await session.storeRaw(make());
      assertSettled(session, await session.poll());
      await session.expectNothing('the item was removed');
      await session.expectGone();
      await session.push('good');
      await session.expectNext('good');
    }),
  ),
  ...malformedKinds.map(({ kind, make }) =>
    malformedCase(
      `${kind} is taken out of the queue by a reclaim`,
      { holds: kind, extend: true },
      async (session) => {
        // Simulates a worker that crashed before it decoded the item.
        await session.storeRaw(make());
        await session.item();
        await session.expireLease();
        assertSettled(session, await session.poll());
        await session.expectNothing('the item was removed');
        await session.push('good');
        await session.expectNext('good');
      },
    ),
  ),
  malformedCase('in a batch the good jobs come, in order, and each bad item is told', async (session) => {
    await session.push('first');
    await session.storeRaw({ header: rawItem().header, body: 'not json' });
    await session.push('second');
    await session.storeRaw(rawItem({ v: -1 }));
    await session.storeRaw(rawItem({}, { args: [] }));
    await session.push('third');
    const bad = 'MalformedJobSettledException';
    const results = await session.gather(6);
    session.expectTexts(textsOf(results), ['first', bad, 'second', bad, bad, 'third']);
    for (const result of results) {
      if (result instanceof QueuedJob) await session.settler.ack(result);
      else assertSettled(session, result);
    }
    await session.expectCounts({ ready: 0, reserved: 0 });
  }),
  malformedCase('a bad item counts towards the limit of a batch', async (session) => {
    await session.storeRaw(rawItem({}, { class: '' }));
    await session.pushAll(['a', 'b']);
    const first = textsOf(await session.reserve(2));
    assert.ok(first.length <= 2, `Expected at most 2 results, but got ${first.length}.`);
    const texts = [...first, ...textsOf(await session.gather(3 - first.length))];
    session.expectTexts(texts, ['MalformedJobSettledException', 'a', 'b']);
  }),
  malformedCase(
    'an unreadable header in a batch stops nothing',
    { holds: 'header: unreadable' },
    async (session) => {
      await session.push('first');
      await session.storeRaw({ header: null, body: 'anything' });
      await session.push('second');
      const texts = textsOf(await session.gather(3));
      expectSame(
        texts.toSorted(),
        ['MalformedJobSettledException', 'first', 'second'],
        'the delivered items',
      );
    },
  ),
  malformedCase('pop() throws for one bad item and gives the next job', async (session) => {
    await session.storeRaw(rawItem({}, { metadata: { tenant: 7 } }));
    await assert.rejects(() => session.pop(5), MalformedJobSettledException);
    await session.push('good');
    const job = await session.pop(5);
    expectSame(job && textOf(job), 'good', 'the next job');
  }),
  malformedCase('fifty bad items in front of a job are worked off', async (session) => {
    for (let index = 0; index < 50; index += 1) await session.storeRaw(rawItem({}, { id: index }));
    await session.push('good');
    const results = await session.gather(51);
    expectSame(
      results.filter((result) => result instanceof MalformedJobSettledException).length,
      50,
      'the number of malformed items',
    );
    expectSame(
      results.filter((result) => result instanceof QueuedJob).map((job) => textOf(job)),
      ['good'],
      'the valid jobs',
    );
  }),
  malformedCase('no message shows what is stored', async (session) => {
    const secret = 'hunter2hunter2';
    for (const item of [
      { header: rawItem().header, body: `{"password":"${secret}"` },
      rawItem({}, { class: 7, args: { password: secret } }),
      rawItem({}, { id: secret }),
      rawItem({}, { metadata: { password: [secret] } }),
    ]) {
      await session.storeRaw(item);
      const result = await session.poll();
      assertSettled(session, result);
      for (const error of [result, (result as Error).cause] as Error[])
        assert.ok(!error.message.includes(secret), 'Neither the error nor its cause may show stored data.');
    }
  }),
  malformedCase('a bad item frees its unique key', { unique: true }, async (session) => {
    await session.pushKey('k');
    const held = await session.take();
    const { uniqueKey } = held.header;
    await session.settler.ack(held);
    await session.storeRaw(rawItem({ uniqueKey }, { class: '' }));
    assertSettled(session, await session.poll());
    expectSame(typeof (await session.pushKey('k')), 'string', "the type of the next push's id");
  }),
  malformedCase('a class that no code knows is a job like any other to the queue', async (session) => {
    await session.storeRaw(rawItem({}, { class: 'nobody.knows', args: { a: [1, { b: null }] } }));
    const job = await session.take();
    expectSame([job.class, job.args], ['nobody.knows', { a: [1, { b: null }] }], 'class and arguments');
  }),
  malformedCase(
    'counters at the edge of what is allowed are no damage',
    { freeDeferral: true },
    async (session) => {
      const most = Number.MAX_SAFE_INTEGER - 2;
      await session.storeRaw(
        rawItem({ attempts: most, deferrals: most, graceRounds: most, serial: 2 ** 50 }),
      );
      const job = await session.take();
      expectSame(job.header.attempts, most, 'attempts');
      expectSame(job.deferrals, most, 'deferrals');
    },
  ),

  // Envelopes of a newer version.
  malformedCase('an envelope of a newer version is given back, not taken out', async (session) => {
    await session.storeRaw(NEWER);
    expectSame(await session.available(5), [], 'the deliveries');
    await session.expectCounts({ ready: 0, delayed: 1, reserved: 0 }, 'a newer envelope');
    expectSame(session.warnings.length, 1, 'the number of warnings');
    assert.match(at(session.warnings, 0), /version 3/);
  }),
  malformedCase(
    'an envelope of a newer version comes again, with nothing spent',
    { facilities: ['storeRaw', 'clock'], freeDeferral: true },
    async (session) => {
      await session.storeRaw(NEWER);
      for (const round of [1, 2, 3]) {
        expectSame(await session.available(5), [], `round ${round}`);
        await session.pass(60);
      }
      const item = await session.item();
      expectSame(item.body, NEWER.body, 'the body');
      expectSame(item.header?.v, 3, 'the version');
      expectSame(item.header?.attempts, 0, 'attempts');
    },
  ),
  malformedCase('in a batch a newer envelope holds nothing back', async (session) => {
    await session.push('first');
    await session.storeRaw(NEWER);
    await session.push('second');
    session.expectTexts(textsOf(await session.gather(2)), ['first', 'second']);
  }),
];
