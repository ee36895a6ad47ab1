import assert from 'node:assert/strict';
import { type Act, acts } from './acts.js';
import { type Needs, topic } from './conformance-case.js';
import { expectSame } from './expect.js';

const attemptCase = topic('attempts');

/** A way to end a delivery so that the job is redelivered. */
interface Return {
  readonly what: string;
  readonly needs: Needs;
  /** What it adds to attempts and deferrals. */
  readonly adds: readonly [attempts: number, deferrals: number];
  readonly end: Act;
}

function withDelay(operation: 'release' | 'defer'): Act {
  return async (session, job) => {
    await session.settler[operation](job, session.delayed);
    await session.passDelay();
  };
}

const returns: readonly Return[] = [
  { what: 'a release', needs: {}, adds: [1, 0], end: acts.release },
  { what: 'a release with a delay', needs: {}, adds: [1, 0], end: withDelay('release') },
  { what: 'a reclaimed lease', needs: { extend: true, countsCrashes: true }, adds: [1, 0], end: acts.expire },
  { what: 'a deferral', needs: { freeDeferral: true }, adds: [0, 1], end: acts.defer },
  { what: 'a deferral with a delay', needs: { freeDeferral: true }, adds: [0, 1], end: withDelay('defer') },
  { what: 'a give-back', needs: { freeDeferral: true }, adds: [0, 0], end: acts.requeue },
];

export const attemptCases = [
  ...returns.map(({ what, needs, adds, end }) =>
    attemptCase(`${what} adds ${adds[0]} to attempts and ${adds[1]} to deferrals`, needs, async (session) => {
      let job = await session.pushAndTake('a');
      expectSame([job.attempts, job.deferrals], [1, 0], 'attempts and deferrals of the first delivery');
      for (let round = 1; round <= 3; round += 1) {
        await end(session, job);
        job = await session.take();
        expectSame(
          [job.attempts, job.deferrals],
          [1 + adds[0] * round, adds[1] * round],
          'attempts and deferrals of the next delivery',
        );
      }
    }),
  ),
  ...returns.map(({ what, needs, end }) =>
    attemptCase(`${what} keeps the job and changes the receipt`, needs, async (session) => {
      const before = await session.pushAndTake('kept', { maxAttempts: 9, metadata: { tenant: 'acme' } });
      await end(session, before);
      const after = await session.take();
      expectSame(after.body, before.body, 'the body');
      expectSame(after.queue, before.queue, 'the queue');
      expectSame(after.priority, before.priority, 'the priority');
      expectSame(after.header.leaseSeconds, before.header.leaseSeconds, "the job's own lease");
      assert.notDeepEqual(after.handle, before.handle, 'Each delivery must have its own receipt.');
      assert.ok(after.header.serial > before.header.serial, 'Every transition must raise the serial.');
    }),
  ),
  attemptCase(
    'releases, lost leases, deferrals and give-backs add up',
    { extend: true, countsCrashes: true, freeDeferral: true },
    async (session) => {
      const { settler } = session;
      await settler.release(await session.pushAndTake('a'));
      await session.take();
      await session.expireLease();
      await settler.defer(await session.take());
      await settler.requeue(await session.take());
      const job = await session.take();
      expectSame([job.attempts, job.deferrals], [3, 1], 'attempts and deferrals');
    },
  ),
  attemptCase(
    'an extension is no transition: it spends nothing and keeps the receipt',
    { extend: true },
    async (session) => {
      const job = await session.pushAndTake('a');
      await acts.extend(session, job);
      await acts.extend(session, job);
      await session.settler.release(job);
      await session.expectAttempt(2);
    },
  ),
  attemptCase('one job’s attempts are not another’s', async (session) => {
    await session.settler.release(await session.pushAndTake('a'), session.delayed);
    await session.push('b');
    await session.expectAttempt(1);
  }),
  attemptCase(
    'a give-back keeps the changes that the worker asks for',
    { freeDeferral: true },
    async (session) => {
      await session.settler.requeue(await session.pushAndTake('a'), {}, { graceRounds: 2 });
      const job = await session.take();
      expectSame([job.header.graceRounds, job.attempts], [2, 1], 'grace rounds and attempts');
      await session.settler.release(job);
      expectSame((await session.take()).header.graceRounds, 2, 'grace rounds after a release');
    },
  ),
];
