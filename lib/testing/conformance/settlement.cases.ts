import assert from 'node:assert/strict';
import type { NewJob, Settlement } from '../../contract/index.js';
import { ackOf } from './acts.js';
import { topic } from './conformance-case.js';
import { at, expectEach, expectInvalid, expectSame, textOf, withText } from './expect.js';
import type { Session } from './session.js';

const settleCase = topic('settlement');

const FAILURE = { cause: 'fatal', error: 'Error', message: 'given up on', stack: null } as const;

const deferral = { freeDeferral: true, priorityLevels: ['full', 'levels'] } as const;

/** Returns a job for an ack to store. It is a copy of one that was pushed and acked on another queue. */
async function followUpOf(session: Session, queue = session.queue, delaySeconds = 0): Promise<NewJob> {
  const job = await session.pushAndTake('follow-up', { queue: session.anotherQueue() });
  await session.settler.ack(job);
  const header = { ...job.header, serial: 0, attempts: 0 };
  return { id: job.id, queue, header, body: JSON.stringify(job.body), delaySeconds };
}

export const settlementCases = [
  settleCase('an acknowledged job is gone for good', async (session) => {
    await session.settler.ack(await session.pushAndTake('a'));
    await session.expectGone();
  }),
  settleCase('a failed job leaves the queue for good', async (session) => {
    await session.fail(await session.pushAndTake('a'));
    await session.expectGone();
  }),
  settleCase('no text of an error keeps a failure from being recorded', async (session) => {
    const errors = [
      new Error('NUL \0, a lone \ud800 surrogate, \u{1f600}, \' " ` ; -- ? :name $1 %s \\'),
      new Error('x'.repeat(200_000)),
      'only text',
      null,
      { toString: () => assert.fail('never shown') },
    ];
    for (const error of errors) {
      await session.settler.fail(await session.pushAndTake('a'), error);
    }
    await session.expectNothing('every job failed permanently');
    await session.expectCounts({ ready: 0 });
  }),
  settleCase('a job released without a delay is there at once', async (session) => {
    await session.settler.release(await session.pushAndTake('a'));
    await session.expectCounts({ ready: 1 });
    await session.expectAttempt(2);
  }),
  settleCase('settling one delivery leaves the others', async (session) => {
    await session.pushAll(['acked', 'released', 'failed', 'kept']);
    const jobs = await session.takeMany(4);
    await session.settler.ack(withText(jobs, 'acked'));
    await session.settler.release(withText(jobs, 'released'));
    await session.fail(withText(jobs, 'failed'));
    await session.expectNext('released');
    await session.expectNothing('the fourth job is reserved');
    await session.settler.ack(withText(jobs, 'kept'));
  }),
  settleCase('a delay that is no number of seconds is refused and the delivery goes on', async (session) => {
    const job = await session.pushAndTake('a');
    for (const delaySeconds of [-1, Number.NaN, Infinity, 1e300, '5', null]) {
      const options = { delaySeconds: delaySeconds as number };
      const { settler } = session;
      await expectInvalid(() => settler.release(job, options));
      await expectInvalid(() => settler.defer(job, options));
    }
    await session.expectNothing('the job is reserved');
    await session.settler.ack(job);
  }),

  // Deferrals.
  settleCase('a deferred job comes before everything else on its queue', deferral, async (session) => {
    const job = await session.pushAndTake('deferred');
    await session.push('b');
    await session.push('urgent', { priority: 100 });
    await session.settler.defer(job);
    await session.expectOrder(['deferred', 'urgent', 'b']);
  }),
  settleCase('after a delay a deferred job comes before everything else too', deferral, async (session) => {
    await session.settler.defer(await session.pushAndTake('deferred'), session.delayed);
    await session.push('urgent', { priority: 100 });
    await session.passDelay();
    await session.expectOrder(['deferred', 'urgent']);
  }),
  settleCase('a deferral’s precedence lasts for one round', deferral, async (session) => {
    await session.push('deferred');
    await session.push('urgent', { priority: 100 });
    const jobs = await session.takeMany(2);
    await session.settler.defer(at(jobs, 1));
    const deferred = await session.take();
    await session.settler.release(at(jobs, 0));
    await session.push('more urgent', { priority: 100 });
    await session.settler.release(deferred);
    const texts = await session.takeTexts(3);
    expectSame(texts.toSorted(), ['deferred', 'more urgent', 'urgent'], 'the delivered jobs');
    expectSame(texts[2], 'deferred', 'the last job');
  }),
  settleCase(
    'a deferral’s precedence does not outlast a lost lease',
    { ...deferral, priorityLevels: 'full', extend: true },
    async (session) => {
      await session.settler.defer(await session.pushAndTake('deferred'));
      await session.take();
      await session.push('urgent', { priority: 100 });
      await session.expireLease();
      await session.expectOrder(['urgent', 'deferred']);
    },
  ),

  // These call the backend directly, because only a worker settles in batches.
  settleCase('a batch is answered entry by entry, in order', async (session) => {
    const ids = await session.pushAll(['acked', 'released', 'failed', 'delayed']);
    const items = await session.items(4);
    const [a, b, c, d] = ids.map((id) => items.find(({ body }) => String(body).includes(id))?.receipt);
    const outcomes = await session.backend.settle([
      { operation: 'ack', receipt: a, followUps: [] },
      { operation: 'release', receipt: b, changes: { attempts: 1 }, delaySeconds: 0 },
      { operation: 'fail', receipt: c, failure: FAILURE },
      { operation: 'release', receipt: d, changes: {}, delaySeconds: session.delaySeconds },
    ]);
    expectEach(outcomes, 'status', ['applied', 'applied', 'applied', 'applied']);
    await session.expectNext('released');
    await session.expectNothing('the other jobs are gone or delayed');
    await session.passDelay();
    await session.expectNext('delayed');
  }),
  settleCase(
    'a stale entry of a batch is named and the others are applied',
    { fencedSettlement: true },
    async (session) => {
      await session.pushAll(['a', 'b', 'c', 'd']);
      const items = await session.items(4);
      const ack = (index: number): Settlement => ackOf(at(items, index));
      await session.backend.settle([ack(1)]);
      const outcomes = await session.backend.settle([ack(0), ack(1), ack(2), ack(3)]);
      expectEach(outcomes, 'status', ['applied', 'stale', 'applied', 'applied']);
      await session.expectCounts({ ready: 0, reserved: 0 });
    },
  ),
  settleCase(
    'stale entries of every kind in one batch change nothing',
    { fencedSettlement: true },
    async (session) => {
      await session.pushAll(['a', 'b']);
      const items = await session.items(2);
      const [stale, live] = items.map(({ receipt }) => receipt);
      await session.backend.settle([{ operation: 'release', receipt: stale, changes: {}, delaySeconds: 0 }]);
      const outcomes = await session.backend.settle([
        { operation: 'ack', receipt: stale, followUps: [] },
        { operation: 'release', receipt: stale, changes: { attempts: 9 }, delaySeconds: 0 },
        { operation: 'fail', receipt: stale, failure: FAILURE },
        { operation: 'ack', receipt: live, followUps: [] },
      ]);
      expectEach(outcomes, 'status', ['stale', 'stale', 'stale', 'applied']);
      const job = await session.take();
      expectSame(JSON.stringify(job.body), String(at(items, 0).body), 'the body');
      if (session.backend.capabilities.freeDeferral) expectSame(job.attempts, 1, 'attempts');
    },
  ),
  ...(['ack', 'release', 'fail'] as const).map((operation) =>
    settleCase(
      `of two entries of a batch that ${operation} one delivery, one is stale`,
      { fencedSettlement: true },
      async (session) => {
        await session.push('a');
        const { receipt } = await session.item();
        const settlement: Settlement =
          operation === 'ack'
            ? { operation, receipt, followUps: [] }
            : operation === 'fail'
              ? { operation, receipt, failure: FAILURE }
              : { operation, receipt, changes: {}, delaySeconds: 0 };
        const outcomes = await session.backend.settle([settlement, settlement]);
        expectSame(outcomes.map(({ status }) => status).toSorted(), ['applied', 'stale'], 'the outcomes');
      },
    ),
  ),
  settleCase('nothing to store or to settle is answered with nothing', async (session) => {
    expectSame(await session.backend.store([]), [], 'store()');
    expectSame(await session.backend.settle([]), [], 'settle()');
  }),

  // Follow-ups.
  settleCase('an ack stores its follow-ups', async (session) => {
    const followUp = await followUpOf(session);
    await session.settler.ack(await session.pushAndTake('first'), [followUp]);
    const next = await session.take();
    expectSame([textOf(next), next.attempts], ['follow-up', 1], 'the follow-up');
    await session.expectNothing('the job was acked');
  }),
  settleCase('a follow-up may go to another queue and may be delayed', async (session) => {
    const other = session.anotherQueue();
    const later = await followUpOf(session, other, session.delaySeconds);
    await session.settler.ack(await session.pushAndTake('first'), [later]);
    await session.expectDelayed(other);
    await session.expectNext('follow-up', other);
  }),
];
