// @module-tag release
// @module-tag alone
// Checks the guarantee "Cost follows the work". CONTRIBUTING.md describes how to run and extend it.
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { isTested } from '../support/servers.js';
import { type Allowance, growth, MAX_GROWTH, type Measure, total } from './costs.js';
import { COUNTS, HOUSEKEEPING, NOT_RUN, RARE_SCANS } from './exceptions.js';
import { kinetis, RELEASE } from './library.js';
import { METERS, type Request } from './meters.js';
import {
  COUNTING,
  fail,
  FLEET_JOBS,
  SAME_WORK,
  SAME_WORK_IN_INBOX,
  SAME_WORK_ON_SQL,
  type Scenario,
} from './scenarios.js';
import { type Application, BACKLOGS, DAY, PATIENCE_MS, Site, Task, times } from './site.js';

const SIZE = Number(process.env['KINETIS_SCALE_SIZE'] ?? 500);

const STATE_WRITE = /state\/(write|insert|lock|occupy)$/;
const IDLE_MS = 5_000;
/** What the rarer reports of twenty workers can add to one statement, outside the idle measurement. */
const REPORTS = { requests: 200, read: 2_000, locked: 200 };

/** Both sites delete the records of earlier jobs in bursts, but not at the same time. A pile of the large site is five times this. */
const BURST_OF_REMOVALS = 2 * SIZE;

/** A short measurement can contain a few of the scans and removals that many jobs pay for. */
function housekeeping(name: string, what: Measure): number {
  // MariaDB locks the records of a trim before it deletes them.
  if (/^state\/(remove|lock)$/.test(name) && what === 'locked') return BURST_OF_REMOVALS;
  return what === 'read' ? (RARE_SCANS[name] ?? 0) * 10 * SIZE : 0;
}

const counts: Allowance = (name, what) =>
  what === 'read' && COUNTS.includes(name) ? Infinity : housekeeping(name, what);

for (const [backend, openMeter] of Object.entries(METERS)) {
  describe.runIf(isTested(backend))(`cost on ${backend}`, { timeout: 2 * PATIENCE_MS }, () => {
    const isSql = backend !== 'redis';
    const cleanups: (() => unknown)[] = [];
    const defer = (cleanup: () => unknown): void => void cleanups.unshift(cleanup);
    /** The small site and the large one. */
    const sites: Site[] = [];
    let applications: Application[];
    const seen: Request[][] = [[], []];

    /** Both sites are measured over the same time, so a slow machine adds as many polls to one as to the other. */
    async function measure(scenario: Scenario): Promise<Request[][]> {
      await Promise.all(applications.map(scenario));
      // A settlement that comes later still counts, in the next measurement.
      await sleep(100);
      const requests = await Promise.all(applications.map(({ site }) => site.meter.take()));
      for (const index of [0, 1]) seen[index] = seen[index].concat(requests[index]);
      return requests;
    }

    /** A start may read more, such as all schedules. Work that does not end is left for the tests to report. */
    async function waitForStart(allowance: Allowance): Promise<void> {
      await measure(() => sleep(5_000));
      for (let round = 0; round < 20; round += 1)
        if (growth(await measure(() => sleep(2_000)), allowance).length === 0) return;
    }

    beforeAll(async () => {
      for (const size of [SIZE, 10 * SIZE]) {
        const site = new Site(await openMeter(defer), size, defer);
        await site.fill();
        await site.meter.begin();
        sites.push(site);
      }
    }, 3 * PATIENCE_MS);

    afterAll(async () => {
      for (const cleanup of cleanups) await cleanup();
    }, PATIENCE_MS);

    describe('with ten times the store and the workers', () => {
      const fleet: Application[] = [];

      beforeAll(async () => {
        const worker = { queues: ['default', 'fleet-groups', 'fleet-rate'], concurrency: 5 };
        for (const site of sites)
          for (let count = 0; count < (2 * site.size) / SIZE; count += 1)
            fleet.push(await site.boot([worker]));
        applications = await Promise.all(sites.map((site) => site.boot([])));
        await measure(() => sleep(3_000));
      }, PATIENCE_MS);

      afterAll(() => Promise.all([...fleet, ...applications].map(({ app }) => app.close())), PATIENCE_MS);

      it.each(Object.entries(FLEET_JOBS))('does not grow for %s jobs', async (kind, optionsOf) => {
        const start = performance.now();
        const busy = await measure(async ({ site, queue }) => {
          const { job, ran } = site.handler(kind === 'failing' ? fail : undefined);
          for (let n = 0; n < 100; n += 1) {
            await queue.push(job, optionsOf(n));
            if (kind !== 'rate-limited') await sleep(30);
          }
          await ran(100);
        });
        // Each worker also polls and reports without any job. That cost is measured next, and is allowed.
        const busyMs = performance.now() - start;
        const [, idle] = await measure(() => sleep(IDLE_MS));
        const share = (1.5 * busyMs) / (performance.now() - start - busyMs);
        const polls: Allowance = (name, what) =>
          HOUSEKEEPING.includes(name) || name === 'state/count'
            ? housekeeping(name, what)
            : share * total(idle, what, name) + REPORTS[what];
        expect(growth(busy, polls)).toEqual([]);
      });

      it('does not repeat conflicting writes for the members of a batch', async () => {
        const requests = await measure(async ({ site, queue }) => {
          // Both fleets finish about 100 members a second.
          const { job } = site.handler(() => sleep((Math.random() * 200 * site.size) / SIZE));
          const batch = await queue.batch(times(1_000, () => ({ job, track: false })));
          await batch.wait();
        });
        const [small, large] = requests.map(
          (each) => each.filter(({ name }) => STATE_WRITE.test(name)).length,
        );
        expect(large).toBeLessThan(1.8 * small);
      });
    });

    describe.runIf(isSql && !RELEASE)('with ten times the inbox', () => {
      beforeAll(async () => {
        for (const site of sites) await site.fillInbox().then(() => site.meter.begin());
        const workers = [{ concurrency: 100, schemaGraceSeconds: DAY }];
        applications = await Promise.all(sites.map((site) => site.boot(workers, { hasInbox: true })));
        await waitForStart(housekeeping);
      }, PATIENCE_MS);

      afterAll(() => Promise.all(applications.map(({ app }) => app.close())), PATIENCE_MS);

      it.each(Object.entries(SAME_WORK_IN_INBOX))('does not grow: %s', async (_, scenario) => {
        expect(growth(await measure(scenario), housekeeping)).toEqual([]);
      });

      it('grows only by counting: demand()', async () => {
        const requests = await measure(({ admin }) => admin.demand({ queues: ['default'] }));
        expect(growth(requests, counts)).toEqual([]);
      });

      it.each([
        ['new', {}],
        ['due', { grace_from: 1, retry_at: 1 }],
      ])('reads a page at a time of a backlog of %s rows', async (_, columns) => {
        const [, large] = await measure(async ({ site, queue }) => {
          const { name, ran } = site.handler();
          const row = { name: 'task', args: `"${name}"`, ...columns };
          await site.addToInbox(site.size, { ...row, queue: 'converted' });
          await site.addToInbox(1, row);
          await ran(1);
          await new kinetis.ClearableQueue(queue).clear('converted');
        });
        // A page has up to 1,000 rows, and MariaDB reports each row up to four times.
        expect(large.filter(({ name, read }) => name.startsWith('inbox/') && read > 4_100)).toEqual([]);
      });
    });

    describe('with ten times the store', () => {
      let started: { at: number; requests: number[] };

      beforeAll(async () => {
        for (const site of sites) await site.addSchedules();
        const workers = [
          {
            queues: ['default', 'brief', 'chunks', 'later', 'in-order', ...Object.keys(BACKLOGS)],
            concurrency: 10,
          },
          ...(isSql ? [{ connection: 'broker', queues: ['default'] }] : []),
        ];
        applications = await Promise.all(sites.map((site) => site.boot(workers, { hasOutbox: isSql })));
        const at = performance.now();
        await waitForStart(housekeeping);
        // The worker has now created the rows of the groups.
        if (isSql) for (const { meter } of sites) await meter.begin();
        started = { at, requests: seen.map(({ length }) => length) };
      }, PATIENCE_MS);

      it.each(Object.entries({ ...SAME_WORK, ...(isSql && SAME_WORK_ON_SQL) }))(
        'does not grow: %s',
        async (_, scenario) => {
          expect(growth(await measure(scenario), housekeeping)).toEqual([]);
        },
      );

      it.runIf(isSql)('notices a call that does read the backlog', async () => {
        const requests = await measure(({ queue }) => queue.counts());
        expect(growth(requests, housekeeping)).toContainEqual(expect.stringMatching(/^count: rows read/));
      });

      it.each(Object.entries(COUNTING))('grows only by counting: %s', async (title, scenario) => {
        // demand() reads all schedules, and then keeps the result for longer the more there are.
        if (title === 'demand()') await measure(scenario);
        expect(growth(await measure(scenario), counts)).toEqual([]);
      });

      it.each([
        ['plain', () => ({ track: false })],
        ['tracked', (n) => ({ delaySeconds: (n % 2) * DAY })],
        ['keyed', (n) => ({ uniqueKey: `key-${n}` })],
        ['grouped', (n) => ({ group: `tenant-${n}` })],
      ])('clear() works in batches on %s jobs', async (kind, optionsOf) => {
        const requests = await measure(async ({ site, queue }) => {
          const entries = times(site.size / 5, (n) => ({ job: new Task('succeed'), ...optionsOf(n) }));
          await queue.pushMany(entries, { queue: `clear-${kind}` });
          expect(await new kinetis.ClearableQueue(queue).clear(`clear-${kind}`)).toBe(entries.length);
        });
        const tenTimesTheRows: Allowance = (name, what, before) =>
          what === 'requests' ? 0 : 9 * MAX_GROWTH * before + housekeeping(name, what);
        expect(growth(requests, tenTimesTheRows)).toEqual([]);
      });

      it('does not grow for the timers of a minute, or for all housekeeping since the start', async () => {
        const rest = await measure(async ({ queue }) => {
          do await queue.push(new Task('succeed')).then(() => sleep(500));
          while (performance.now() < started.at + 70_000);
        });
        const chores = seen.map((requests, index) =>
          requests.slice(started.requests[index]).filter(({ name }) => HOUSEKEEPING.includes(name)),
        );
        expect([...growth(rest, housekeeping), ...growth(chores, housekeeping)]).toEqual([]);
      });
    });

    it.skipIf(RELEASE)('has run every statement and script, or lists why not', () => {
      const known = new Set([...seen.flat().map(({ name }) => name), ...Object.values(NOT_RUN).flat()]);
      const { names } = sites[0].meter.catalog;
      const missing = names.filter((name) => !known.has(name));
      expect(missing, 'Add a scenario that runs these, or a reason to exceptions.ts').toEqual([]);
    });
  });
}
