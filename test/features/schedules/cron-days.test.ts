// @module-tag no-server
// @module-tag property
import { createRequire } from 'node:module';
import { CronExpression } from '@nestjs/schedule';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { NEST_SCHEDULE, otherDaysWarning } from '../../../lib/features/schedules/cron-days.js';
import { standardPattern, timingProblems } from '../../../lib/features/schedules/spelling.js';
import { nextTimeOf } from '../../../lib/features/schedules/timing.js';

const { CronTime } = createRequire(import.meta.resolve('@nestjs/schedule'))('cron');

const nextHere = (cron: string) => nextTimeOf('a', { cron, timeZone: 'UTC', everySeconds: null, since: 0 });
const warningsOf = async (cron: string, name = 'a') =>
  (await timingProblems(name, { cron, timeZone: 'UTC' })).map(({ message }) => message);
/** The patterns that a warning suggests, after the one that it is about. */
const suggestionsIn = (text: string | null) =>
  [...(text ?? '').matchAll(/"(.+?)"/g)].slice(1).map(([, each]) => each);

/** Returns the due times from February to April of a leap year, or in the first of those days. */
function timesOf(next: (after: number) => number, days = 90): number[] {
  const [start, times] = [Date.UTC(2028, 1), [] as number[]];
  for (let time = next(start); time < start + days * 86_400_000; time = next(time)) times.push(time);
  return times;
}

test.each([
  ['0 3 15 * 0-6', '0 3 15 * *', '0 3 * * *'],
  ['0 3 15 * */1', '0 3 15 * *', '0 3 * * *'],
  ['0 3 15 JUL 1-7', '0 3 15 JUL *', '0 3 * JUL *'],
  ['0 3 */1 * 1', '0 3 * * 1', '0 3 * * *'],
  ['0 0 3 1-31 4 THU', '0 0 3 * 4 THU', '0 0 3 * 4 *'],
])('%s means %s in @nestjs/schedule, and %s here', async (pattern, theirs, ours) => {
  expect((await warningsOf(pattern)).map(suggestionsIn)).toEqual([[theirs, ours]]);
  expect(await warningsOf(pattern, 'bullmq/mail/a')).toEqual([]);
});

test.each([
  '@daily',
  '0 3 */1 * *',
  '0 3 * * 0-6',
  '0 3 1,15 * 1',
  '0 3 1-30 4 1',
  '0 3 ? * 1',
  '0 3 L * 5L',
  '0 3 H * 1',
])('%s causes no warning', async (pattern) => expect(await warningsOf(pattern)).toEqual([]));

test('the warning of an increment lists the weekdays on which the schedule fires', async () => {
  for (const start of ['*', 0, 1, 2, 3, 4, 5, 6, 7, 'MON', 'tue', 'SUN']) {
    for (const increment of [2, 3, 4, 5, 6, 8]) {
      const pattern = `0 3 * * ${start}/${increment}`;
      const listed = /weekday ([\d, ]+) of/.exec((await warningsOf(pattern)).join())?.[1].split(',') ?? [];
      const fired = timesOf(await nextHere(pattern), 7).map((time) => new Date(time).getUTCDay());
      expect(new Set(listed.map((day) => Number(day) % 7)), pattern).toEqual(new Set(fired));
    }
  }
});

/** Generates a field. `wide` are items that cover all of it, or nearly all. */
function fieldOf(min: number, max: number, wide: string[], names: string[] = []) {
  const value = fc.oneof(fc.integer({ min, max }), fc.constantFrom(min, max, ...names));
  const base = fc.oneof(
    value,
    fc.tuple(value, value).map((ends) => ends.join('-')),
    fc.constantFrom('*', ...wide),
  );
  const item = fc
    .tuple(base, fc.constantFrom('', '', '', '/1', '/2', '/3', '/7'))
    .map((parts) => parts.join(''));
  return fc.oneof(item, fc.array(item, { minLength: 2, maxLength: 3 }).map(String));
}

test(
  'it warns exactly if @nestjs/schedule has other days',
  { tags: ['release'], timeout: 900_000 },
  async () => {
    const timesInNest = (pattern: string): number[] => {
      const time = new CronTime(pattern, 'UTC');
      return timesOf((after) => time.getNextDateFrom(new Date(after), 'UTC').toMillis());
    };
    const fields = fc.tuple(
      fieldOf(1, 31, ['1-31', '1-30', '2-31', '1-28', '1-29']),
      fc.constantFrom('*', '2', '4', 'MAR', '2,4'),
      fieldOf(0, 7, ['0-6', '1-7', '0-7', '1-6', 'SUN-SAT'], ['SUN', 'mon', 'THU', 'sat']),
    );
    await fc.assert(
      fc.property(fields, async ([dates, months, weekdays]) => {
        const pattern = `0 3 ${dates} ${months} ${weekdays}`;
        const stored = standardPattern(pattern);
        const [theirs, ours] = await Promise.allSettled([
          Promise.resolve().then(() => timesInNest(pattern)),
          nextHere(stored).then(timesOf),
        ]);
        fc.pre(theirs.status === 'fulfilled' && ours.status === 'fulfilled');
        const warning = await otherDaysWarning(stored, NEST_SCHEDULE);
        const differs = String(theirs.value) !== String(ours.value);
        const advised = await Promise.all(
          suggestionsIn(warning).map(async (each) => timesOf(await nextHere(each))),
        );
        expect(advised, pattern).toEqual(differs ? [theirs.value, ours.value] : []);
      }),
      { numRuns: 300 },
    );
  },
);

test('no value of CronExpression is rejected', async () => {
  for (const cron of Object.values(CronExpression)) {
    const problems = await timingProblems('a', { cron, timeZone: 'UTC' });
    expect(
      problems.filter(({ isMistake }) => isMistake),
      cron,
    ).toEqual([]);
  }
});
