// BullMQ 5 has version 4 of cron-parser. BullMQ 6 and this package have version 5, which gives some patterns other days.
import {
  type CronLibrary,
  type Day,
  type DayFields,
  hasHash,
  LONGEST_MONTHS,
  matchesDate,
  matchesWeek,
  matchesWeekday,
  otherDaysWarning,
  partsOf,
} from '../../features/schedules/cron-days.js';
import { warnOnce } from '../names/errors.js';

/** Sunday is both 0 and 7. */
const WEEKDAY_VALUES = 8;
const NEWER_ALIASES = new Map([
  ['@annually', '0 0 1 1 *'],
  ['@minutely', '* * * * *'],
  ['@secondly', '* * * * * *'],
  ['@weekdays', '0 0 * * 1-5'],
  ['@weekends', '0 0 * * 0,6'],
]);

const BULLMQ_5: CronLibrary = {
  name: 'BullMQ 5',
  accepts: (pattern) => !hasHash(pattern),
  read: readAsBullmq5,
  weekdaysOf: weekdaysInBullmq5,
};

/** An application that has come from BullMQ 5 would not notice otherwise. */
export async function warnOfCronDifference(pattern: string | undefined): Promise<void> {
  const difference = await cronDifferenceOf(pattern);
  if (difference !== null) warnOnce(difference);
}

/** Returns a warning if BullMQ 5 runs a pattern on other days. The pattern must be valid here. */
export async function cronDifferenceOf(pattern: string | undefined): Promise<string | null> {
  return pattern ? otherDaysWarning(pattern, BULLMQ_5) : null;
}

/** Returns a warning if a pattern has syntax that BullMQ 5 does not know. */
export function newerCronSyntaxOf(pattern = ''): string | null {
  const start = `BullMQ 5 cannot read the cron pattern "${pattern}", so the scheduler stops there.`;
  if (NEWER_ALIASES.has(pattern)) return `${start} Write "${NEWER_ALIASES.get(pattern)}".`;
  if (hasHash(pattern)) return `${start} Replace H with a number.`;
  const parts = partsOf(pattern);
  const timeAndMonth = [...parts.slice(0, -3), parts.at(-2)].join(' ');
  return timeAndMonth.includes('?') ? `${start} Write "${pattern.replaceAll('?', '*')}".` : null;
}

/** Any field with enough values is a wildcard, and `#` restricts the dates too. */
function readAsBullmq5(fields: DayFields): (day: Day) => boolean {
  const weekdays = weekdaysInBullmq5(fields);
  return (day) => {
    if (!matchesWeek(fields, day)) return false;
    if (weekdays.length === WEEKDAY_VALUES) return matchesDate(fields, day);
    const isWeekday = matchesWeekday(weekdays, day);
    const isAnyDate = fields.dates.length >= (LONGEST_MONTHS[day.month - 1] as number);
    return isAnyDate ? isWeekday : isWeekday || matchesDate(fields, day);
  };
}

/** There, a range that ends at 7 includes Sunday even if its step passes over it, as in `2-7/2` or `2/2`. */
function weekdaysInBullmq5({ weekdayText, weekdays }: DayFields): DayFields['weekdays'] {
  const hasStepToSunday = /(^|,)\w+(-7)?\//.test(weekdayText);
  return hasStepToSunday && !weekdays.includes(0) ? [0, ...weekdays] : weekdays;
}
