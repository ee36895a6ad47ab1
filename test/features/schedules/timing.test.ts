// @module-tag no-server
import { expect, it } from 'vitest';
import { lastDueTimes, nextTimeOf } from '../../../lib/features/schedules/timing.js';
import { iso } from './support.js';

const nextOf = (cron: string, timeZone = 'UTC', name = 'report') =>
  nextTimeOf(name, { cron, timeZone, everySeconds: null, since: 0 });

const NEW_YORK = 'America/New_York';

it.each([
  // The clocks go back.
  [NEW_YORK, '30 1 * * *', '2026-11-01T00:00Z', ['2026-11-01T05:30Z', '2026-11-02T06:30Z']],
  [NEW_YORK, '*/30 1,2 * * *', '2026-11-01T05:10Z', ['2026-11-01T05:30Z', '2026-11-01T07:00Z']],
  [
    NEW_YORK,
    '30 * * * *',
    '2026-11-01T05:00Z',
    ['2026-11-01T05:30Z', '2026-11-01T06:30Z', '2026-11-01T07:30Z'],
  ],
  [NEW_YORK, '30 1 1 11 *', '2026-01-01T00:00Z', ['2026-11-01T05:30Z', '2027-11-01T05:30Z']],
  ['Europe/Berlin', '30 2 * * *', '2026-10-24T12:00Z', ['2026-10-25T00:30Z', '2026-10-26T01:30Z']],
  // The clocks go forward.
  [NEW_YORK, '30 2 * * *', '2026-03-08T00:00Z', ['2026-03-08T07:30Z', '2026-03-09T06:30Z']],
  [
    NEW_YORK,
    '15,45 2 * * *',
    '2026-03-08T00:00Z',
    ['2026-03-08T07:15Z', '2026-03-08T07:45Z', '2026-03-09T06:15Z'],
  ],
  [NEW_YORK, '30 2,3 * * *', '2026-03-08T00:00Z', ['2026-03-08T07:30Z', '2026-03-09T06:30Z']],
  [NEW_YORK, '30 2 8 3 *', '2025-07-01T00:00Z', ['2026-03-08T07:30Z', '2027-03-08T07:30Z']],
  ['America/Santiago', '30 0 * * *', '2026-09-05T12:00Z', ['2026-09-06T04:30Z', '2026-09-07T03:30Z']],
  ['Australia/Lord_Howe', '15 2 * * *', '2026-10-03T00:00Z', ['2026-10-03T15:45Z', '2026-10-04T15:15Z']],
  // No change.
  ['Asia/Kathmandu', '@daily', '2026-01-01T00:00Z', ['2026-01-01T18:15Z', '2026-01-02T18:15Z']],
  ['UTC', '0 0 29 2 *', '2026-01-01T00:00Z', ['2028-02-29T00:00Z', '2032-02-29T00:00Z']],
  ['UTC', '*/20 * * * * *', '2026-01-01T00:00:00.001Z', ['2026-01-01T00:00:20Z', '2026-01-01T00:00:40Z']],
])('in %s, "%s" after %s has the same times wherever the search starts', async (zone, cron, start, times) => {
  const next = await nextOf(cron, zone);
  let from = Date.parse(start);
  for (const time of times.map(Date.parse)) {
    const starts = [from, from + 40 * 60_000, time - 20 * 60_000, time - 1].filter(
      (at) => at >= from && at < time,
    );
    for (const at of starts) expect(new Date(next(at))).toEqual(new Date(time));
    from = time;
  }
});

it('gives H one value for each schedule name', async () => {
  const firstOf = async (name: string) => (await nextOf('H H * * *', 'UTC', name))(0);
  expect(await firstOf('a')).toBe(await firstOf('a'));
  expect(await firstOf('a')).not.toBe(await firstOf('b'));
});

it('finds the latest due times after a long gap in few steps', async () => {
  const next = await nextOf('* * * * * *');
  let steps = 0;
  const counted = (after: number) => ((steps += 1), next(after));
  const times = lastDueTimes(
    counted,
    Date.parse('2020-01-01T00:00Z'),
    Date.parse('2026-01-01T00:00:02.5Z'),
    3,
  );
  expect(times.map((time) => new Date(time).toISOString())).toEqual(
    iso('2026-01-01T00:00:00Z', '2026-01-01T00:00:01Z', '2026-01-01T00:00:02Z'),
  );
  expect(steps).toBeLessThan(100);
});
