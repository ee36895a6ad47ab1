import assert from 'node:assert/strict';
import { type QueuedJob, type SettleOperation, StaleJobHandleException } from '../../contract/index.js';
import { type Act, acts } from './acts.js';
import { type ConformanceCase, type Needs, topic } from './conformance-case.js';
import { expectSame } from './expect.js';
import type { Session } from './session.js';

const staleCase = topic('stale', { fencedSettlement: true });

const operations: readonly SettleOperation[] = ['ack', 'release', 'defer', 'fail', 'extend'];

/** How the delivery ended, and whether the job is redelivered. */
const endings: readonly { what: string; needs: Needs; again: boolean; act: Act }[] = [
  { what: 'an ack', needs: {}, again: false, act: acts.ack },
  { what: 'a fail', needs: {}, again: false, act: acts.fail },
  { what: 'a release', needs: {}, again: true, act: acts.release },
  { what: 'a defer', needs: {}, again: true, act: acts.defer },
  { what: 'a give-back', needs: { freeDeferral: true }, again: true, act: acts.requeue },
  { what: 'a reclaim', needs: { extend: true }, again: true, act: acts.expire },
];

function expectStale(
  session: Session,
  job: QueuedJob,
  operation: SettleOperation,
  act: Act = acts[operation],
) {
  return assert.rejects(
    () => act(session, job),
    (error) => {
      assert.ok(
        error instanceof StaleJobHandleException,
        `Expected ${operation}() to be stale, but got ${error}.`,
      );
      expectSame(error.operation, operation, 'error.operation');
      expectSame(error.queue, job.queue, 'error.queue');
      expectSame(error.jobId, job.id, 'error.jobId');
      return true;
    },
  );
}

function afterEnding(ending: (typeof endings)[number], operation: SettleOperation): ConformanceCase {
  return staleCase(
    `${operation} after ${ending.what} is stale and changes nothing`,
    operation === 'extend' ? { ...ending.needs, extend: true } : ending.needs,
    async (session) => {
      const old = await session.pushAndTake('a');
      await ending.act(session, old);
      const current = ending.again ? await session.take() : null;
      const before = await session.counts();
      await expectStale(session, old, operation);
      const { ready, delayed, reserved, failed } = await session.counts();
      expectSame(
        { ready, delayed, reserved, failed },
        { ready: before.ready, delayed: before.delayed, reserved: before.reserved, failed: before.failed },
        'counts after a stale settlement',
      );
      if (current === null) return session.expectNothing('the job was removed');
      await session.expectNothing('the job is reserved');
      await session.settler.ack(current);
      await session.expectCounts({ ready: 0, reserved: 0 }, 'an acked job');
    },
  );
}

/** A stale settlement must not affect a job that is waiting either. */
function whileItWaits(operation: SettleOperation): ConformanceCase {
  return staleCase(
    `${operation} does not reach a job that waits again`,
    operation === 'extend' ? { extend: true } : {},
    async (session) => {
      const old = await session.pushAndTake('a');
      await session.settler.release(old, session.delayed);
      await expectStale(session, old, operation);
      await session.expectDelayed();
      await session.expectAttempt(2);
    },
  );
}

/** A settlement after the lease ended is valid until the job is reclaimed. */
function beforeReclaim(operation: SettleOperation): ConformanceCase {
  return staleCase(
    `${operation} after the lease ended, but before anyone reclaimed it, holds`,
    { extend: true, exactCounts: true },
    async (session) => {
      const job = await session.pushAndTake('a');
      await session.expireLease();
      await session.expectCounts({ ready: 1, reserved: 0 }, 'an expired lease');
      await acts[operation](session, job);
      if (operation === 'release') await session.expectAttempt(2);
      else if (operation === 'defer') expectSame((await session.take()).id, job.id, 'the deferred job');
      else await session.expectNothing('the job is settled or leased again');
    },
  );
}

export const staleCases = [
  ...endings.flatMap((ending) => operations.map((operation) => afterEnding(ending, operation))),
  ...operations.map(whileItWaits),
  ...operations.map(beforeReclaim),
  staleCase(
    'an ack that is stale stores no follow-ups',
    { atomicFollowUps: [true, 'same-queue'] },
    async (session) => {
      await session.pushAll(['a', 'follow-up']);
      const job = await session.take();
      const [template] = await session.items(1);
      await session.settler.ack(job);
      const followUp = {
        id: 'f'.repeat(32),
        queue: session.queue,
        header: { ...job.header, serial: 0, attempts: 0 },
        body: String(template?.body),
        delaySeconds: 0,
      };
      await expectStale(session, job, 'ack', () => session.settler.ack(job, [followUp]));
      await session.expectNothing('no follow-up was stored');
    },
  ),
  staleCase(
    'a worker that comes back after its lease cannot undo what another did',
    { extend: true, facilities: ['second'] },
    async (session) => {
      const other = await session.second();
      const lost = await session.pushAndTake('a');
      await session.expireLease();
      const [current] = await session.available(1, other);
      assert.ok(current !== undefined && 'handle' in current, 'Another process must reclaim the job.');
      for (const operation of operations) {
        await expectStale(session, lost, operation);
      }
      await other.settler.ack(current);
      await session.expectCounts({ ready: 0, reserved: 0 });
    },
  ),
];
