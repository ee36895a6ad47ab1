import assert from 'node:assert/strict';
import { type QueuedJob, StaleJobHandleException } from '../../contract/index.js';
import type { QueueConnection } from '../../queue/index.js';
import { topic, type ConformanceCase } from './conformance-case.js';
import { expectSame, jobsOf } from './expect.js';
import type { Session } from './session.js';

const concurrencyCase = topic('concurrency');

/** Far more than any case pushes. */
const MOST_DELIVERIES = 1_000;

/** Reserves until the queue is empty. Fails if it never is, because the backend repeats its deliveries. */
async function drain(
  session: Session,
  limit: number,
  connection: QueueConnection = session.connection,
): Promise<QueuedJob[]> {
  const jobs: QueuedJob[] = [];
  for (;;) {
    const batch = jobsOf(await session.available(limit, connection));
    if (batch.length === 0) return jobs;
    jobs.push(...batch);
    assert.ok(jobs.length <= MOST_DELIVERIES, 'The queue must not deliver more jobs than were pushed.');
  }
}

const reserves: readonly ConformanceCase[] = [
  ...[1, 7].map((limit) =>
    concurrencyCase(
      `two consumers that reserve ${limit} at a time never share a delivery`,
      { facilities: ['second'] },
      async (session) => {
        const other = await session.second();
        const ids = await session.fill(120);
        const drained = await Promise.all([
          drain(session, limit),
          drain(session, limit, other),
          drain(session, limit),
          drain(session, limit, other),
        ]);
        const seen = drained.flat().map((job) => job.id);
        expectSame(seen.length, ids.length, 'the number of deliveries');
        expectSame(new Set(seen), new Set(ids), 'the delivered ids');
      },
    ),
  ),
  concurrencyCase('reserves at the same time never share a delivery', async (session) => {
    const ids = await session.fill(60);
    const batches = await Promise.all(Array.from({ length: 20 }, () => session.reserve(4)));
    const jobs = batches.flatMap(jobsOf);
    const rest = await drain(session, 10);
    const seen = [...jobs, ...rest].map((job) => job.id);
    expectSame(seen.length, ids.length, 'the number of deliveries');
    expectSame(new Set(seen), new Set(ids), 'the delivered ids');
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
      expectSame(jobs.length, ids.length, 'the number of redeliveries');
      expectSame(new Set(jobs.map((job) => job.id)), new Set(ids), 'the redelivered ids');
      expectSame(new Set(jobs.map((job) => job.attempts)), new Set([2]), 'attempts');
    },
  ),
  concurrencyCase(
    'due jobs are promoted once, whoever looks at the same time',
    { facilities: ['second'] },
    async (session) => {
      const other = await session.second();
      for (let index = 0; index < 30; index += 1) {
        await session.push(String(index), { delaySeconds: session.delaySeconds });
      }
      await session.passDelay();
      const drained = await Promise.all([drain(session, 2), drain(session, 2, other)]);
      expectSame(drained.flat().length, 30, 'the number of deliveries');
      expectSame(new Set(drained.flat().map((job) => job.id)).size, 30, 'the number of distinct jobs');
    },
  ),
  concurrencyCase('pushes at the same time are all stored', async (session) => {
    const ids = await Promise.all(Array.from({ length: 50 }, (_, index) => session.push(String(index))));
    const jobs = await drain(session, 50);
    expectSame(new Set(jobs.map((job) => job.id)), new Set(ids), 'the delivered ids');
    expectSame(jobs.length, 50, 'the number of deliveries');
  }),
];

const settlements: readonly ConformanceCase[] = [
  concurrencyCase('acks at the same time are all applied', async (session) => {
    await session.fill(50);
    const jobs = await session.takeMany(50);
    await Promise.all(jobs.map((job) => session.settler.ack(job)));
    await session.expectCounts({ ready: 0 });
    await session.expireLease();
    await session.expectNothing('all jobs were acked');
  }),
  concurrencyCase(
    'among settlements at the same time exactly the stale ones are reported',
    { fencedSettlement: true },
    async (session) => {
      await session.fill(40);
      const jobs = await session.takeMany(40);
      const stale = jobs.filter((_, index) => index % 5 === 0);
      await Promise.all(stale.map((job) => session.settler.ack(job)));
      const results = await Promise.allSettled(jobs.map((job) => session.settler.ack(job)));
      for (const [index, result] of results.entries()) {
        expectSame(result.status, index % 5 === 0 ? 'rejected' : 'fulfilled', `settlement ${index}`);
        if (result.status === 'rejected')
          assert.ok(result.reason instanceof StaleJobHandleException, 'A rejected settlement must be stale.');
      }
      await session.expectCounts({ ready: 0, reserved: 0 });
    },
  ),
  concurrencyCase(
    'of all settlements of one delivery at the same time one is applied',
    { fencedSettlement: true },
    async (session) => {
      const { settler } = session;
      for (let round = 0; round < 10; round += 1) {
        await session.push('a');
        const job = await session.take();
        const results = await Promise.allSettled([
          settler.ack(job),
          settler.release(job),
          settler.fail(job, new Error('given up on')),
          settler.ack(job),
        ]);
        expectSame(
          results.filter(({ status }) => status === 'fulfilled').length,
          1,
          'the number of applied settlements',
        );
        for (const result of results) {
          if (result.status === 'rejected')
            assert.ok(
              result.reason instanceof StaleJobHandleException,
              'A rejected settlement must be stale.',
            );
        }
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
          if (done.length === total) return;
        }
      };
      await Promise.all([push(), consume()]);
      expectSame(new Set(done).size, total, 'the number of distinct jobs');
      await session.expectCounts({ ready: 0 });
    },
  ),
];

export const concurrencyCases: readonly ConformanceCase[] = [...reserves, ...settlements];
