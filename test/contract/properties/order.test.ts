// @module-tag property
import * as fc from 'fast-check';
import { describe, expect, it, onTestFinished } from 'vitest';
import type { QueuedJob } from '../../../lib/contract/index.js';
import type { ConformanceHarness } from '../../../lib/testing.js';
import { storeOf } from '../../../lib/testing/conformance/failed.cases.js';
import { Note } from '../../../lib/testing/conformance/fixtures.js';
import { jobsOf, textOf } from '../../../lib/testing/conformance/expect.js';
import { Session } from '../../../lib/testing/conformance/session.js';
import { memoryHarness } from '../../support/conformance/memory-harness.js';
import { openRedisHarness } from '../../support/conformance/redis-harness.js';
import { openSqlServerHarness } from '../../support/conformance/sql-server-harness.js';
import { openSqliteHarness } from '../../support/conformance/sqlite-harness.js';
import { LONG } from '../../support/long.js';
import { isTested } from '../../support/servers.js';
import { driverNamed } from '../../support/sql/servers.js';

const DELAY_SECONDS = 100;
const delay = fc.constantFrom(0, 0, DELAY_SECONDS);
/** Picks among the jobs that are reserved, in this order. */
const picks = fc.array(fc.nat(), { minLength: 1, maxLength: 6 });
const kind = <Kind extends string>(name: Kind) => fc.constant(name);

/** It leaves out what docs/backends/redis.md lists as different: a delayed push of priority 0, and several deferred jobs. */
const pushed = fc
  .record({ priority: fc.constantFrom(0, 0, 0, 1, -1), delaySeconds: delay })
  .map((options) => (options.priority === 0 ? { ...options, delaySeconds: 0 } : options));
const push = fc.record({ kind: kind('push'), jobs: fc.array(pushed, { minLength: 2, maxLength: 8 }) });
const reserve = fc.record({ kind: kind('reserve'), limit: fc.integer({ min: 1, max: 6 }) });
const step = fc.oneof(
  push,
  { arbitrary: reserve, weight: 3 },
  {
    arbitrary: fc.record({ kind: kind('release'), picks, delaySeconds: delay, together: fc.boolean() }),
    weight: 2,
  },
  // Failures of the same moment have no order.
  fc.record({ kind: kind('fail'), picks, together: fc.constant(false) }),
  fc.record({ kind: kind('defer'), pick: fc.nat() }),
  fc.record({ kind: kind('retryAll') }),
  fc.record({ kind: kind('expire') }),
);
type Step = typeof step extends fc.Arbitrary<infer Value> ? Value : never;

/** Runs the steps and returns the jobs of each reserve. */
async function deliveriesOf(harness: ConformanceHarness, steps: readonly Step[]): Promise<string[]> {
  const session = await Session.open(harness);
  const { queue, connection } = session;
  const deliveries: string[] = [];
  let held: QueuedJob[] = [];
  let count = 0;
  const take = async (limit: number): Promise<void> => {
    const jobs = jobsOf(await session.reserve(limit));
    deliveries.push(jobs.map(textOf).join(' '));
    held.push(...jobs);
  };
  const pick = (index: number): QueuedJob[] => held.splice(index % held.length, 1);
  const end: Step[] = [{ kind: 'retryAll' }, { kind: 'expire' }, { kind: 'reserve', limit: 1_000 }];
  try {
    for (const next of [...steps, ...end]) {
      if (next.kind === 'push') {
        await session.api.pushMany(
          next.jobs.map((options) => ({ job: new Note(`${++count}`), queue, ...options })),
        );
      } else if (next.kind === 'reserve') await take(next.limit);
      else if (next.kind === 'retryAll') await storeOf(session).retryAllFailed(queue);
      else if (next.kind === 'expire') {
        await session.expireLease();
        held = [];
      } else if (next.kind === 'defer') {
        for (const job of pick(next.pick)) await connection.settler.defer(job);
        await take(1);
      } else {
        const settle = (job: QueuedJob): Promise<void> =>
          next.kind === 'fail'
            ? connection.settler.fail(job, new Error('no'))
            : connection.settler.release(job, { delaySeconds: next.delaySeconds });
        const jobs = next.picks.flatMap(pick);
        if (next.together) await Promise.all(jobs.map(settle));
        else for (const job of jobs) await settle(job);
      }
    }
    return deliveries;
  } finally {
    await session.close();
  }
}

const backends = [
  ['sqlite', openSqliteHarness, 30],
  ['postgres', () => openSqlServerHarness(driverNamed('postgresql')), 8],
  ['mariadb', () => openSqlServerHarness(driverNamed('mariadb')), 8],
  ['redis', openRedisHarness, 30],
] as const;

for (const [name, open, runs] of backends) {
  describe.runIf(isTested(name))(name, () => {
    it(
      'delivers jobs in the same order as the memory backend',
      { timeout: LONG ? 3_600_000 : 300_000 },
      async () => {
        const { harness, close } = await open();
        onTestFinished(close);
        await fc.assert(
          fc.property(push, fc.array(step, { maxLength: 25, size: 'max' }), async (first, steps) => {
            const expected = await deliveriesOf(memoryHarness, [first, ...steps]);
            expect(await deliveriesOf(harness, [first, ...steps])).toEqual(expected);
          }),
          { numRuns: LONG ? runs * 20 : runs },
        );
      },
    );
  });
}
