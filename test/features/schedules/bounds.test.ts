// @module-tag no-server
import { describe, expect, test } from 'vitest';
import { type MissedPolicy, QueueSchedules } from '../../../lib/index.js';
import { job, openSite } from '../../support/site.js';
import { type Declared, SOURCES, timedSite } from './support.js';

const inMinutes = (minutes: number) => new Date(Date.now() + minutes * 60_000);

test.each([
  { bounds: () => ({ maxRuns: 3 }), sizes: [2, 3, 3] },
  { bounds: () => ({ startAt: inMinutes(4), endAt: inMinutes(6.5) }), sizes: [0, 2, 3] },
])('a schedule fires only within its bounds: $sizes', async ({ bounds, sizes }) => {
  const site = await openSite();
  const schedules = new QueueSchedules(site.queue);
  await schedules.upsert('report', { everySeconds: 60, missed: 'all', job: job(), ...bounds() });
  for (const size of sizes) {
    await site.skip(155);
    expect(await site.queue.size()).toBe(size);
  }
  expect(await schedules.get('report')).toMatchObject({ nextRunAt: null, error: null });
});

/** The minutes after 10:00 of due times. */
const minutesOf = (times: string[]) => times.map((time) => (Date.parse(time) - +at(0)) / 60_000);
const at = (minutes: number) => new Date(Date.parse('2026-01-01T10:00Z') + minutes * 60_000);
const TIMINGS = [{ cron: '* * * * *' }, { everySeconds: 60 }, { everySeconds: 60, startAt: at(1) }];
const POLICIES = ['once', 'all', 'skip'] as const;

describe.each(SOURCES.flatMap((source) => TIMINGS.map((timing) => ({ source, timing }))))(
  'a schedule from $source with $timing',
  ({ source, timing }) => {
    /** Creates the schedule at 10:00. A change of a declared one starts a new worker, whose first poll stores it. */
    async function open(missed: MissedPolicy, bounds: Partial<Declared>) {
      const site = await timedSite(at(0).toISOString());
      const settings = { ...timing, missed };
      let process = (await site.create(source, { name: 'bill', ...settings, ...bounds }))();
      return {
        schedules: () => process.schedules,
        async fireAt(...minutes: number[]): Promise<number[]> {
          const fired: string[] = [];
          for (const each of minutes) {
            site.set(at(each).toISOString());
            fired.push(...(await process.fire()));
          }
          return minutesOf(fired);
        },
        async changeAt(minutes: number, changed: Partial<Declared>): Promise<number[]> {
          site.set(at(minutes).toISOString());
          if (source === 'code') process = site.process([{ name: 'bill', ...settings, ...changed }]);
          else await process.schedules.upsert('bill', { ...settings, ...changed, job: job() });
          return minutesOf(await process.fire());
        },
      };
    }

    describe.each(POLICIES)('and missed: %s', (missed) => {
      test.each([
        ['a later end', { endAt: at(2.5) }, { endAt: at(60) }],
        ['no end', { endAt: at(2.5) }, {}],
        ['more runs', { maxRuns: 2 }, { maxRuns: 20 }],
        ['no limit of runs', { maxRuns: 2 }, {}],
        ['a limit of runs in place of its end', { endAt: at(2.5) }, { maxRuns: 20 }],
        ['an end in place of its limit of runs', { maxRuns: 2 }, { endAt: at(60) }],
      ])('continues with its next due time if it has ended and gets %s', async (_, before, after) => {
        const bill = await open(missed, before);
        expect(await bill.fireAt(1, 2, 3, 9)).toEqual([1, 2]);
        expect(await bill.changeAt(9.25, after)).toEqual([]);
        expect((await bill.schedules().get('bill'))?.nextRunAt).toEqual(at(10));
        expect(await bill.fireAt(10, 11)).toEqual([10, 11]);
      });

      test('catches up on the downtime before its end, and on nothing after it', async () => {
        const bill = await open(missed, { endAt: at(4.5) });
        expect(await bill.fireAt(1)).toEqual([1]);
        expect(await bill.changeAt(9.25, {})).toEqual({ once: [4], all: [2, 3, 4], skip: [] }[missed]);
        expect(await bill.fireAt(10)).toEqual([10]);
      });

      test('catches up on its downtime if its bounds change before it has ended', async () => {
        const bill = await open(missed, { endAt: at(5), maxRuns: 2 });
        expect(await bill.fireAt(1)).toEqual([1]);
        expect(await bill.changeAt(4.25, {})).toEqual(missed === 'all' ? [2, 3, 4] : [4]);
      });
    });

    test('fires nothing if its new end has passed too', async () => {
      const bill = await open('all', { endAt: at(1.5) });
      expect(await bill.fireAt(1)).toEqual([1]);
      expect(await bill.changeAt(9.25, { endAt: at(5) })).toEqual([]);
      expect(await bill.changeAt(12.25, {})).toEqual([]);
      expect(await bill.fireAt(15)).toEqual([13, 14, 15]);
    });

    test('loses no due time if it is extended just after its end', async () => {
      const bill = await open('once', { maxRuns: 1 });
      expect(await bill.fireAt(1)).toEqual([1]);
      expect(await bill.changeAt(1.9, { maxRuns: 3 })).toEqual([]);
      expect(await bill.fireAt(2, 3, 4)).toEqual([2, 3]);
    });

    test.each([3, 9])('skips the time for which a change had ended it, up to minute %d', async (minute) => {
      const bill = await open('all', {});
      expect(await bill.changeAt(0.25, { maxRuns: 0 })).toEqual([]);
      expect(await bill.changeAt(minute + 0.25, {})).toEqual([]);
      expect(await bill.fireAt(minute + 1)).toEqual([minute + 1]);
    });

    test('does not count the time after its end as missed in a pause', async () => {
      const bill = await open('all', { endAt: at(1.5) });
      await bill.schedules().pause('bill');
      await bill.changeAt(5.25, { endAt: at(7.5) });
      await bill.changeAt(9.25, {});
      await bill.fireAt(11);
      expect((await bill.schedules().get('bill'))?.pause).toMatchObject({ since: at(0), missed: 5 });
      await bill.schedules().resume('bill');
      expect(await bill.fireAt(12)).toEqual([12]);
    });
  },
);

test('a schedule that ends and is extended twice without a worker catches up on its active times', async () => {
  const site = await timedSite(at(0).toISOString());
  const process = site.process();
  for (const [now, end] of [
    [0, 2.5],
    [5.5, 7.5],
    [9.5, 60],
  ]) {
    site.set(at(now).toISOString());
    await process.schedules.upsert('bill', { everySeconds: 60, missed: 'all', endAt: at(end), job: job() });
  }
  site.set(at(11).toISOString());
  expect(minutesOf(await process.fire())).toEqual([1, 2, 6, 7, 10, 11]);
});

test.each([{ maxRuns: 1 }, { endAt: at(1.5) }])(
  'in a rolling deploy, the workers that still declare %o cost the others no due time',
  async (bounds) => {
    const site = await timedSite(at(0).toISOString());
    const bill = { name: 'bill', cron: '* * * * *', missed: 'all' } as const;
    const [old, current] = [site.process([{ ...bill, ...bounds }]), site.process([bill])];
    const fired: string[] = [];
    for (let minutes = 0; minutes <= 12; minutes += 0.25) {
      site.set(at(minutes).toISOString());
      fired.push(...(await old.fire()), ...(minutes > 4 ? await current.fire() : []));
    }
    expect(minutesOf(fired)).toEqual([1, 5, 6, 7, 8, 9, 10, 11, 12]);
  },
);

test('an old worker that restarts during a deploy costs the extended schedule no due time', async () => {
  const site = await timedSite(at(0).toISOString());
  const bill = { name: 'bill', cron: '* * * * *', missed: 'all' } as const;
  const fired: string[] = [];
  async function startAt(minutes: number, bounds = {}) {
    site.set(at(minutes).toISOString());
    fired.push(...(await site.process([{ ...bill, ...bounds }]).fire()));
  }
  for (const minutes of [0, 1, 4.2]) await startAt(minutes, { maxRuns: 1 });
  await startAt(4.5);
  await startAt(4.75, { maxRuns: 1 });
  await startAt(5.25);
  expect(minutesOf(fired)).toEqual([1, 5]);
});
