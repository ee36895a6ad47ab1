// Finds out whether synchronous code depends on the time. Running it twice does not show that, because it may round the time
// to a day or a year. So the code runs with clocks that are set back. They are never set forward, because a generator of
// ordered ids or a cache would remember that time.
import { orUndefined } from './or-undefined.js';

/** A little over eight years. Its multiples differ in every unit, and reach each part of the week and the day. */
const STEP_MS = Date.UTC(1978, 2, 10, 3, 25, 31, 567);
const STEPS = [1, 2, 3, 4, 5, 6];

let behindMs = 0;
let reads = 0;

/**
 * Calls `compute()`, and returns its first result that is not undefined. If it has read a clock, it is called again at several
 * times in the past. An error counts as undefined, because code may reject a time.
 */
export function findAtAnyTime<T>(compute: () => T | undefined): T | undefined {
  const readsBefore = reads;
  const behindBefore = behindMs;
  const restorers = replaceClocks();
  try {
    let found = orUndefined(compute);
    for (const step of reads === readsBefore ? [] : STEPS) {
      behindMs = step * STEP_MS;
      found ??= orUndefined(compute);
    }
    return found;
  } finally {
    behindMs = behindBefore;
    for (const restore of restorers) restore();
  }
}

function shifted(ms: number): number {
  reads += 1;
  return ms - behindMs;
}

/** The clocks are read from the globals each time, because a test may have faked them. */
function replaceClocks(): (() => void)[] {
  const Real = Date;
  const now = (): number => shifted(Real.now());
  const elapsed = performance.now.bind(performance);
  const date = new Proxy(Real, {
    get: (_, key): unknown => (key === 'now' ? now : Reflect.get(Real, key)),
    apply: () => new Real(now()).toString(),
    construct: (_, args, type): object => Reflect.construct(Real, args.length > 0 ? args : [now()], type),
  });
  return [
    replace(globalThis, 'Date', date),
    replace(Real.prototype, 'constructor', date),
    replace(performance, 'now', () => shifted(elapsed())),
    replace(Object(Reflect.get(globalThis, 'Temporal')), 'Now', temporalNow(now)),
  ];
}

/** A clock that is frozen stays as it is. */
function replace(owner: object, key: string, value: unknown): () => void {
  const real: unknown = Reflect.get(owner, key);
  const isOwn = Object.hasOwn(owner, key);
  Reflect.set(owner, key, value);
  return () => (isOwn ? Reflect.set(owner, key, real) : Reflect.deleteProperty(owner, key));
}

function temporalNow(now: () => number): object {
  const { Now, Instant } = Object(Reflect.get(globalThis, 'Temporal'));
  const instant = () => Instant.fromEpochMilliseconds(now());
  const zoned = (zone: unknown = Now.timeZoneId()) => instant().toZonedDateTimeISO(zone);
  return {
    instant,
    timeZoneId: Now?.timeZoneId,
    zonedDateTimeISO: zoned,
    plainDateTimeISO: (zone?: unknown): unknown => zoned(zone).toPlainDateTime(),
    plainDateISO: (zone?: unknown): unknown => zoned(zone).toPlainDate(),
    plainTimeISO: (zone?: unknown): unknown => zoned(zone).toPlainTime(),
  };
}
