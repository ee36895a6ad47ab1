import type { CronExpression } from 'cron-parser';
import { BoundedCache } from '../../internal/bounded-cache.js';
import { describe } from '../../internal/describe.js';
import { partsOf } from './cron-days.js';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;

/** When a schedule is due. Either `cron` and `timeZone` are set, or `everySeconds` is. */
export interface TimingRule {
  readonly cron: string | null;
  readonly timeZone: string | null;
  readonly everySeconds: number | null;
  /** These three are absent unless they are set. */
  readonly startAt?: number | undefined;
  readonly endAt?: number | undefined;
  readonly maxRuns?: number | undefined;
}

/** Returns the first due time after the given one. Times are milliseconds since 1970. */
export type NextTime = (after: number) => number;

/** The time after `from`, up to and including `to`. */
export interface Period {
  readonly from: number;
  readonly to: number;
}

export function isSameTiming(a: TimingRule, b: TimingRule): boolean {
  return (
    a.cron === b.cron &&
    a.timeZone === b.timeZone &&
    a.everySeconds === b.everySeconds &&
    a.startAt === b.startAt
  );
}

export function hasSameBounds(a: TimingRule, b: TimingRule): boolean {
  return a.endAt === b.endAt && a.maxRuns === b.maxRuns;
}

/** An interval counts from `startAt`, or else from `since`. The name gives `H` in a pattern the same value in every process. */
export async function nextTimeOf(
  name: string,
  rule: TimingRule & { readonly since: number },
): Promise<NextTime> {
  const { cron, timeZone, everySeconds, startAt: since = rule.since } = rule;
  if (everySeconds === null) return cachedCronTimes(name, cron ?? '', timeZone ?? 'UTC');
  const everyMs = Math.round(everySeconds * 1_000);
  return (after) => since + (Math.floor((after - since) / everyMs) + 1) * everyMs;
}

/** Leaves out the due times in some periods, which are in order. */
export function skipping(next: NextTime, periods: readonly Period[]): NextTime {
  return (after) =>
    periods.reduce((time, { from, to }) => (time > from && time <= to ? next(to) : time), next(after));
}

/** Returns the last `limit` due times from `first`, which is one, up to `now`. Its cost does not grow with the gap. */
export function lastDueTimes(next: NextTime, first: number, now: number, limit: number): number[] {
  if (next(first) > now) return [first];
  const latest = next(firstWhere(first, now, (time) => next(time) > now) - 1);
  let times = [latest];
  for (let end = latest, span = 1_000; times.length < limit && end > first; end -= span, span *= 2) {
    const earlier: number[] = [];
    for (let time = next(Math.max(first, end - span) - 1); time < end; time = next(time)) earlier.push(time);
    times = [...earlier, ...times];
  }
  return times.slice(-limit);
}

/** Bisects for the first integer above `low` for which `holds` is true. It must be true for `high`. */
function firstWhere(low: number, high: number, holds: (value: number) => boolean): number {
  while (high - low > 1) {
    const middle = Math.floor((low + high) / 2);
    if (holds(middle)) high = middle;
    else low = middle;
  }
  return high;
}

const MAX_CACHED = 1_000;
const cached = new BoundedCache<string, NextTime>(MAX_CACHED);

/** Parsing and searching are most of the cost of a firing, and many schedules share a pattern and a due time. */
async function cachedCronTimes(name: string, cron: string, timeZone: string): Promise<NextTime> {
  const key = JSON.stringify([cron, timeZone, cron.includes('H') && name]);
  const found = cached.get(key);
  if (found !== undefined) return found;
  const next = cronTimes(await parseCron(name, cron), timeZone);
  cached.set(key, next);
  return next;
}

const ALIASES =
  '@yearly @annually @monthly @weekly @weekdays @weekends @daily @hourly @minutely @secondly'.split(' ');

async function parseCron(name: string, cron: string): Promise<CronExpression> {
  if (cron.startsWith('@every'))
    throw new RangeError('@every is not supported. Use everySeconds for an interval');
  if (cron.startsWith('@') && !ALIASES.includes(cron))
    throw new RangeError(`The aliases are ${ALIASES.join(', ')}`);
  if (/^\s*(CRON_)?TZ=/.test(cron)) throw new RangeError('Set the time zone with the option timeZone');
  // The parser would fill in missing fields, so that "0 3 * *" would run every minute.
  if (!cron.startsWith('@') && ![5, 6].includes(partsOf(cron).length))
    throw new RangeError(
      'It must have five fields, or six with seconds first. There is no field for the year',
    );
  const { CronExpressionParser } = await import('cron-parser');
  return CronExpressionParser.parse(cron, { tz: 'UTC', hashSeed: name });
}

/**
 * The parser only finds the next local time, as if it were UTC. Its own zone handling depends on where the search starts:
 * from inside a repeated hour it returns a fixed time again, and from just after a skipped hour it loses that hour's times.
 */
function cronTimes(expression: CronExpression, timeZone: string): NextTime {
  const offsetAt = offsetsOf(timeZone);
  const repeats = expression.fields.hour.values.length === 24;
  /** The change of the offset that was found last. */
  let change = NaN;

  const nextWithOffset = (after: number, offset: number): number => {
    expression.reset(new Date(after + offset));
    const time = expression.next().getTime() - offset;
    if (time > after) return time;
    throw new RangeError(`The pattern ${describe(expression.toString())} has no next time`);
  };

  /** The result is exact if it is within a day. */
  const nextNearby = (after: number): number => {
    const [early, late] = [offsetAt(after - DAY_MS), offsetAt(after + DAY_MS)];
    if (early === late) return nextWithOffset(after, early);
    if (!(Math.abs(change - after) < DAY_MS))
      change = firstWhere(after - DAY_MS, after + DAY_MS, (time) => offsetAt(time) !== early);
    const [skippedMs, repeatedMs] = [Math.max(0, late - early), Math.max(0, early - late)];
    // A skipped local time keeps the old offset, which moves it past the gap.
    const before = nextWithOffset(after, early);
    const behind = nextWithOffset(Math.max(after, change + (repeats ? 0 : repeatedMs) - 1), late);
    return before < change + skippedMs ? Math.min(before, behind) : behind;
  };

  let last = { after: NaN, time: NaN };
  return (after) => {
    if (after === last.after) return last.time;
    let [from, time] = [after, nextNearby(after)];
    while (time > from + DAY_MS) time = nextNearby((from = time - DAY_MS / 2));
    last = { after, time };
    return time;
  };
}

const formats = new Map<string, Intl.DateTimeFormat>();

/** Returns the zone's offset from UTC at a time, in milliseconds. Throws for an unknown zone. */
export function offsetsOf(timeZone: string): (time: number) => number {
  if (timeZone === 'UTC') return () => 0;
  // Zone names are not case sensitive, and the key must not let the cache grow.
  const format = formats.getOrInsertComputed(
    timeZone.toLowerCase(),
    () => new Intl.DateTimeFormat('en-US', { timeZone, timeZoneName: 'longOffset' }),
  );
  return (time) => {
    const [, sign, hours = 0, minutes = 0] = /GMT([+-])(\d\d):(\d\d)/.exec(format.format(time)) ?? [];
    return (sign === '-' ? -1 : 1) * (Number(hours) * HOUR_MS + Number(minutes) * 60_000);
  };
}
