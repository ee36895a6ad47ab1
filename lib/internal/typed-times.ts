// Ages, rates and times as an operator types them, in a flag or in a field of the dashboard.

const UNIT_SECONDS = { d: 86_400, h: 3_600, min: 60, m: 60, s: 1 };

/** Returns NaN for a number without a unit, because reading "7" as seconds would delete almost everything. */
export function secondsIn(age: unknown): number {
  const [, count, unit] = /^(\d+(?:\.\d+)?)\s*(min|[dhms])$/.exec(String(age)) ?? [];
  return Number(count) * UNIT_SECONDS[unit as keyof typeof UNIT_SECONDS];
}

/** Reads a rate such as `100/1m` or `5/s`. Returns undefined for any other text, and for a rate of nothing. */
export function rateIn(text: unknown): { max: number; perSeconds: number } | undefined {
  const [, max, count, unit] = /^0*([1-9]\d*)\s*\/\s*([\d.]*)\s*([a-z]+)$/.exec(String(text)) ?? [];
  const perSeconds = secondsIn(`${count || 1}${unit}`);
  return perSeconds > 0 ? { max: Number(max), perSeconds } : undefined;
}

/** Completes "must be". */
export const TIME_FORMS =
  'a date (2030-01-31), a time in UTC (2030-01-31 09:00), a time with an offset (2030-01-31T09:00:00+01:00) or an age (90s, 30m, 12h, 7d)';

const DATE_AND_TIME =
  /^(?<day>\d{4}-\d\d-\d\d)(?:(?:T| +)(?<clock>\d?\d:\d\d)(?::(?<second>\d\d)(?:[.,](?<fraction>\d+))?)? *(?:Z|UTC|(?<hours>[+-]\d\d)(?::?(?<minutes>\d\d))?)?)?$/i;

/**
 * Returns one end of a range of time, or null if the text has none of the `TIME_FORMS`. As `until`, a date covers its whole
 * day. A time covers its whole second, so one that was copied from a page includes the job that showed it.
 */
export function boundIn(typed: string, end: 'since' | 'until', now = Date.now()): Date | null {
  const text = typed.trim();
  const age = secondsIn(text);
  if (!Number.isNaN(age)) return new Date(Math.max(now - age * 1_000, 0));
  const {
    day,
    clock,
    second = '00',
    fraction,
    hours = '+00',
    minutes = '00',
  } = DATE_AND_TIME.exec(text)?.groups ?? {};
  const local = `${day}T${(clock ?? '00:00').padStart(5, '0')}:${second}`;
  const start = Date.parse(`${local}.${(fraction ?? '').padEnd(3, '0').slice(0, 3)}${hours}:${minutes}`);
  // `Date.parse()` reads February 30 as a day in March.
  if (day === undefined || Number.isNaN(start) || !new Date(`${local}Z`).toISOString().startsWith(local))
    return null;
  if (end === 'since' || fraction !== undefined) return new Date(start);
  return new Date(start + UNIT_SECONDS[clock === undefined ? 'd' : 's'] * 1_000 - 1);
}
