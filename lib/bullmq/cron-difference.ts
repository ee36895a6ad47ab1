// BullMQ 5 has version 4 of cron-parser. BullMQ 6 and this package have version 5, which gives some patterns other days.
import { warnOnce } from './errors.js';

/** The fields that choose the days. `L` stands for the last date of a month, and `5L` for its last Friday. */
interface DayFields {
  readonly dateText: string;
  readonly weekdayText: string;
  readonly dates: readonly (number | string)[];
  readonly weekdays: readonly (number | string)[];
  readonly months: readonly number[];
  /** The number after `#`, or 0. */
  readonly week: number;
}

type Day = Readonly<Record<'month' | 'monthLength' | 'date' | 'weekday', number>>;
type Reading = (fields: DayFields) => (day: Day) => boolean;

const LONGEST_MONTHS = [31, 29, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
/** Sunday is both 0 and 7. */
const WEEKDAY_VALUES = 8;
const NEWER_ALIASES = new Map([
  ['@annually', '0 0 1 1 *'],
  ['@minutely', '* * * * *'],
  ['@secondly', '* * * * * *'],
  ['@weekdays', '0 0 * * 1-5'],
  ['@weekends', '0 0 * * 0,6'],
]);

const partsOf = (pattern: string): string[] => pattern.trim().split(/\s+/);
const isWildcard = (text: string | undefined): boolean => text === '*' || text === '?';
/** The H of THU is not a hash. */
const hasHash = (pattern: string): boolean => /\bH\b/.test(pattern);

/** An application that has come from BullMQ 5 would not notice otherwise. */
export async function warnOfCronDifference(pattern: string | undefined): Promise<void> {
  const difference = await cronDifferenceOf(pattern);
  if (difference !== null) warnOnce(difference);
}

/** Returns a warning if BullMQ 5 runs a pattern on other days. The pattern must be valid here. */
export async function cronDifferenceOf(pattern: string | undefined): Promise<string | null> {
  if (!pattern || pattern.startsWith('@') || hasHash(pattern)) return null;
  if (isWildcard(partsOf(pattern).at(-1))) return null;
  const fields = await dayFieldsOf(pattern);
  const [theirs, ours] = [daysOf(fields, readAsBullmq5), daysOf(fields, readHere)];
  if (theirs === ours) return null;
  return (
    `BullMQ 5 runs the cron pattern "${pattern}" on other days than this package and BullMQ 6. ` +
    `For the days of BullMQ 5, ${await adviceFor(pattern, fields, theirs)}. ` +
    `For the days of this package, ${await adviceFor(pattern, fields, ours)}.`
  );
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

/** Looks for a pattern that has these days in both libraries. */
async function adviceFor(pattern: string, fields: DayFields, days: string): Promise<string> {
  const parts = partsOf(pattern);
  const listed = [fields.weekdays, weekdaysInBullmq5(fields)].map((values) =>
    [...new Set(values)].filter((value) => value !== 7).join(','),
  );
  for (const weekdayText of ['*', fields.weekdayText, ...listed]) {
    for (const dateText of ['*', fields.dateText]) {
      const candidate = [...parts.slice(0, -3), dateText, parts.at(-2), weekdayText].join(' ');
      // Without its weekdays, a pattern for 30 February is invalid.
      const parsed = await dayFieldsOf(candidate).catch(() => null);
      const isSame = parsed && daysOf(parsed, readHere) === days && daysOf(parsed, readAsBullmq5) === days;
      if (isSame) return `write "${candidate}"`;
    }
  }
  return 'use several schedulers that each have * as the day of the month or of the week';
}

async function dayFieldsOf(pattern: string): Promise<DayFields> {
  const { CronExpressionParser } = await import('cron-parser');
  const { dayOfMonth, month, dayOfWeek } = CronExpressionParser.parse(pattern, { tz: 'UTC' }).fields;
  const [dateText = '', , weekdayText = ''] = partsOf(pattern).slice(-3);
  return {
    dateText,
    weekdayText,
    dates: dayOfMonth.values,
    weekdays: dayOfWeek.values,
    months: month.values,
    week: dayOfWeek.nthDay,
  };
}

/** Returns one digit for each date on each weekday, which is 1 if the pattern runs then. */
function daysOf(fields: DayFields, read: Reading): string {
  const runsOn = read(fields);
  let digits = '';
  for (const month of fields.months) {
    for (const monthLength of month === 2 ? [28, 29] : [LONGEST_MONTHS[month - 1] as number]) {
      for (let date = 1; date <= monthLength; date += 1) {
        for (let weekday = 0; weekday < 7; weekday += 1)
          digits += Number(runsOn({ month, monthLength, date, weekday }));
      }
    }
  }
  return digits;
}

/** Only `*` and `?` are wildcards. If neither field is one, a day needs to match just one of them. */
function readHere(fields: DayFields): (day: Day) => boolean {
  return (day) => {
    if (isWildcard(fields.weekdayText)) return matchesDate(fields, day);
    const isWeekday = matchesWeekday(fields.weekdays, day) && matchesWeek(fields, day);
    return isWildcard(fields.dateText) ? isWeekday : isWeekday || matchesDate(fields, day);
  };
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

function matchesDate({ dates }: DayFields, { date, monthLength }: Day): boolean {
  return dates.includes(date) || (date === monthLength && dates.includes('L'));
}

function matchesWeekday(weekdays: DayFields['weekdays'], { weekday, date, monthLength }: Day): boolean {
  const isLastWeek = date > monthLength - 7;
  return weekdays.some((value) =>
    typeof value === 'number' ? value === weekday : isLastWeek && Number.parseInt(value, 10) % 7 === weekday,
  );
}

function matchesWeek({ week }: DayFields, { date }: Day): boolean {
  return week === 0 || Math.ceil(date / 7) === week;
}
