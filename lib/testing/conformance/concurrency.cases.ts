import assert from 'node:assert/strict';
import { type QueuedJob, StaleJobHandleException } from '../../contract/index.js';
import { SECOND, topic } from './conformance-case.js';
import { expectSame, jobsOf } from './expect.js';
import type { Session } from './session.js';

const concurrencyCase = topic('concurrency');

/** Far more than any case pushes. */
const MOST_DELIVERIES = 1_000;

/** Reserves until the queue is empty. Fails if it never is, because the backend repeats its deliveries. */
async function drain(session: Session, limit: number, connection = session.connection): Promise<QueuedJob[]> {
  const jobs: QueuedJob[] = [];
  for (;;) {
    const batch = jobsOf(await session.available(limit, connection));
    if (batch.length === 0) return jobs;
    jobs.push(...batch);
    assert.ok(jobs.length <= MOST_DELIVERIES, 'The queue must not deliver more jobs than were pushed.');
  }
}

/** Checks that each of the jobs with these ids was delivered exactly once. */
function expectEachOnce(jobs: readonly QueuedJob[], ids: readonly (string | null)[]): void {
  expectSame(jobs.length, ids.length, 'the number of deliveries');
  expectSame(new Set(jobs.map((job) => job.id)), new Set(ids), 'the delivered ids');
}

/** Waits for settlements, and returns whether each was applied. One that was not must be stale. */
async function wereApplied(settlements: readonly Promise<void>[]): Promise<boolean[]> {
  return (await Promise.allSettled(settlements)).map((result) => {
    if (result.status === 'fulfilled') return true;
    assert.ok(result.reason instanceof StaleJobHandleException, 'A rejected settlement must be stale.');
    return false;
  });
}

export const concurrencyCases = [
  ...[1, 7].map((limit) =>
    concurrencyCase(
      `two consumers that reserve ${limit} at a time never share a delivery`,
      SECOND,
      async (session) => {
        const other = await session.second();
        const ids = await session.fill(120);
        const drained = await Promise.all([
          drain(session, limit),
          drain(session, limit, other),
          drain(session, limit),
          drain(session, limit, other),
        ]);
        expectEachOnce(drained.flat(), ids);
      },
    ),
  ),
  concurrencyCase('reserves at the same time never share a delivery', async (session) => {
    const ids = await session.fill(60);
    const batches = await Promise.all(Array.from({ length: 20 }, () => session.reserve(4)));
    const jobs = batches.flatMap(jobsOf);
    expectEachOnce([...jobs, ...(await drain(session, 10))], ids);
  }),
  concurrencyCase(
    'a lost lease is reclaimed once, whoever looks at the same time',
    { facilities: ['second'], extend: true, countsCrashes: true },
    async (session) => {
      const other = await session.second();
      const ids = await session.fill(30);
      await session.gather(30);
      await session.expireLease();
      const drained = await Promise.all([drain(session, 2), drain(session, 2, other), drain(session, 2)]);
      const jobs = drained.flat();
      expectEachOnce(jobs, ids);
      expectSame(new Set(jobs.map((job) => job.attempts)), new Set([2]), 'attempts');
    },
  ),
  concurrencyCase('due jobs are promoted once, whoever looks at the same time', SECOND, async (session) => {
    const other = await session.second();
    const texts = Array.from({ length: 30 }, (_, index) => String(index));
    const ids = await session.pushAll(texts, session.delayed);
    await session.passDelay();
    const drained = await Promise.all([drain(session, 2), drain(session, 2, other)]);
    expectEachOnce(drained.flat(), ids);
  }),
  concurrencyCase('pushes at the same time are all stored', async (session) => {
    const ids = await Promise.all(Array.from({ length: 50 }, (_, index) => session.push(String(index))));
    expectEachOnce(await drain(session, 50), ids);
  }),
  concurrencyCase('acks at the same time are all applied', async (session) => {
    await session.fill(50);
    const jobs = await session.takeMany(50);
    await Promise.all(jobs.map((job) => session.settler.ack(job)));
    await session.expectGone();
  }),
  concurrencyCase(
    'among settlements at the same time exactly the stale ones are reported',
    { fencedSettlement: true },
    async (session) => {
      await session.fill(40);
      const jobs = await session.takeMany(40);
      const stale = jobs.filter((_, index) => index % 5 === 0);
      await Promise.all(stale.map((job) => session.settler.ack(job)));
      const expected = jobs.map((job) => !stale.includes(job));
      expectSame(
        await wereApplied(jobs.map((job) => session.settler.ack(job))),
        expected,
        'the applied acks',
      );
      await session.expectCounts({ ready: 0, reserved: 0 });
    },
  ),
  concurrencyCase(
    'of all settlements of one delivery at the same time one is applied',
    { fencedSettlement: true },
    async (session) => {
      const { settler } = session;
      for (let round = 0; round < 10; round += 1) {
        const job = await session.pushAndTake('a');
        const applied = await wereApplied([
          settler.ack(job),
          settler.release(job),
          settler.fail(job, new Error('given up on')),
          settler.ack(job),
        ]);
        expectSame(applied.filter(Boolean).length, 1, 'the number of applied settlements');
        for (const left of await drain(session, 5)) await settler.ack(left);
      }
    },
  ),
  concurrencyCase(
    'pushes, reserves and settlements at the same time lose and double nothing',
    async (session) => {
      const done: string[] = [];
      const total = 60;
      const push = async (): Promise<void> => {
        for (let index = 0; index < total; index += 1) await session.push(String(index));
      };
      const consume = async (): Promise<void> => {
        while (done.length < total) {
          const job = await session.pop(5 + session.waitMs / 1_000);
          if (job === null) return;
          await session.settler.ack(job);
          done.push(job.id);
        }
      };
      await Promise.all([push(), consume()]);
      expectSame(new Set(done).size, total, 'the number of distinct jobs');
      await session.expectCounts({ ready: 0 });
    },
  ),
];
