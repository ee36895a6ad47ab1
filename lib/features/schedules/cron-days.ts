// Cron libraries agree on the time of day, but not on the days. This compares the days of a pattern here with those of another.

/** The fields that choose the days. `L` stands for the last date of a month, and `5L` for its last Friday. */
export interface DayFields {
  readonly dateText: string;
  readonly weekdayText: string;
  readonly dates: readonly (number | string)[];
  readonly weekdays: readonly (number | string)[];
  readonly months: readonly number[];
  /** Whether the dates are all from 1 to 31. `dates` may lack those that the pattern's month does not have. */
  readonly hasEveryDate: boolean;
  /** The number after `#`, or 0. */
  readonly week: number;
}

export type Day = Readonly<Record<'month' | 'monthLength' | 'date' | 'weekday', number>>;
type Reading = (fields: DayFields) => (day: Day) => boolean;

/** A library from which an application may have copied a pattern. */
export interface CronLibrary {
  readonly name: string;
  /** Whether it accepts a pattern that is valid here. */
  accepts(pattern: string): boolean;
  readonly read: Reading;
  /** The weekdays that it finds in that field, if they can differ from those here. */
  weekdaysOf?(fields: DayFields): DayFields['weekdays'];
}

export const LONGEST_MONTHS = [31, 29, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];

export const partsOf = (pattern: string): string[] => pattern.trim().split(/\s+/);
const isWildcard = (text: string | undefined): boolean => text === '*' || text === '?';
/** The H of THU is not a hash. */
export const hasHash = (pattern: string): boolean => /\bH\b/.test(pattern);

/** It uses the package `cron`, in which a field that covers every day is a wildcard. That has no `?`, `L`, `#` or `H`. */
export const NEST_SCHEDULE: CronLibrary = {
  name: '@nestjs/schedule',
  accepts: (pattern) => !/[?#]|(?<![a-z])[LH]/i.test(pattern),
  read(fields) {
    const hasEveryWeekday = new Set(fields.weekdays.map((value) => Number(value) % 7)).size === 7;
    return (day) => {
      if (hasEveryWeekday) return matchesDate(fields, day);
      return matchesWeekday(fields.weekdays, day) || (!fields.hasEveryDate && matchesDate(fields, day));
    };
  },
};

/** Returns a warning if another library runs a pattern on other days. The pattern must be valid here. */
export async function otherDaysWarning(pattern: string, other: CronLibrary): Promise<string | null> {
  if (pattern.startsWith('@') || isWildcard(partsOf(pattern).at(-1)) || !other.accepts(pattern)) return null;
  const fields = await dayFieldsOf(pattern);
  const [theirs, ours] = [daysOf(fields, other.read), daysOf(fields, readHere)];
  if (theirs === ours) return null;
  return (
    `${other.name} runs the cron pattern "${pattern}" on other days than this package. ` +
    `For the days of ${other.name}, ${await adviceFor(pattern, fields, theirs, other)}. ` +
    `For the days of this package, ${await adviceFor(pattern, fields, ours, other)}.`
  );
}

/** Looks for a pattern that has these days in both libraries. */
async function adviceFor(
  pattern: string,
  fields: DayFields,
  days: string,
  other: CronLibrary,
): Promise<string> {
  const parts = partsOf(pattern);
  const listed = [fields.weekdays, other.weekdaysOf?.(fields) ?? fields.weekdays].map((values) =>
    [...new Set(values)].filter((value) => value !== 7).join(','),
  );
  for (const weekdayText of ['*', fields.weekdayText, ...listed]) {
    for (const dateText of ['*', fields.dateText]) {
      const candidate = [...parts.slice(0, -3), dateText, parts.at(-2), weekdayText].join(' ');
      // Without its weekdays, a pattern for 30 February is invalid.
      const parsed = await dayFieldsOf(candidate).catch(() => null);
      const isSame = parsed && daysOf(parsed, readHere) === days && daysOf(parsed, other.read) === days;
      if (isSame) return `write "${candidate}"`;
    }
  }
  return 'use several schedulers that each have * as the day of the month or of the week';
}

async function dayFieldsOf(pattern: string): Promise<DayFields> {
  const { CronExpressionParser } = await import('cron-parser');
  const { dayOfMonth, month, dayOfWeek } = CronExpressionParser.parse(pattern, { tz: 'UTC' }).fields;
  const [dateText = '', , weekdayText = ''] = partsOf(pattern).slice(-3);
  const datesOf = (item: string) =>
    CronExpressionParser.parse(`0 0 ${item} * *`).fields.dayOfMonth.values.filter((date) => date !== 'L');
  return {
    dateText,
    weekdayText,
    dates: dayOfMonth.values,
    weekdays: dayOfWeek.values,
    months: month.values,
    hasEveryDate: new Set(dateText.split(',').flatMap(datesOf)).size === 31,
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

export function matchesDate({ dates }: DayFields, { date, monthLength }: Day): boolean {
  return dates.includes(date) || (date === monthLength && dates.includes('L'));
}

export function matchesWeekday(
  weekdays: DayFields['weekdays'],
  { weekday, date, monthLength }: Day,
): boolean {
  const isLastWeek = date > monthLength - 7;
  return weekdays.some((value) =>
    typeof value === 'number' ? value === weekday : isLastWeek && Number.parseInt(value, 10) % 7 === weekday,
  );
}

export function matchesWeek({ week }: DayFields, { date }: Day): boolean {
  return week === 0 || Math.ceil(date / 7) === week;
}
