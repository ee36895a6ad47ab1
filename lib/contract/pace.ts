/** The share of a window by which one handler may start later after its reserve than another, and its upper bound. */
const MARGIN = { share: 0.03, longestMs: 1_000 };
/** The share of a window by which a reserve may be late without slowing a backlog, and its upper bound. */
const TOLERANCE = { share: 0.05, longestMs: 250 };

/** How a rate without an explicit `burst` is applied, so that no window has more than `max` starts (ADR 0041). */
export interface Pace {
  /** The time between two starts. */
  readonly intervalMs: number;
  /** Replaces the `burst` of the rate. */
  readonly burst: number;
  /** The next interval may begin this long before a start that was late. */
  readonly graceMs: number;
  /** The `burst` that is stored next to the pace. It tells that default from a burst that was set later. */
  readonly legacyBurst?: number;
}

/** Returns the `burst` of a rate with a pace. `QueueAdmin.limits()` reports it, and a custom backend may apply it. */
export function legacyBurst(max: number, perSeconds: number): number {
  return 1 + Math.floor(max / perSeconds / 10);
}

/** How long a handler may start after its reserve without exceeding the rate. */
export function rateMarginMs(perSeconds: number): number {
  return Math.min(perSeconds * 1_000 * MARGIN.share, MARGIN.longestMs);
}

/**
 * The burst and the grace together let a start run ahead by the tolerance. So `max` intervals must cover the window, the
 * margin and the tolerance.
 */
export function paceOf(max: number, perSeconds: number): Pace {
  const windowMs = perSeconds * 1_000;
  // With one start in each window, lost time cannot be made up.
  const toleranceMs = max === 1 ? 0 : Math.min(windowMs * TOLERANCE.share, TOLERANCE.longestMs);
  const intervalMs = (windowMs + rateMarginMs(perSeconds) + toleranceMs) / max;
  const legacy = legacyBurst(max, perSeconds);
  // `latestFullAt()` lowers a state that exceeds the rate's own burst, which would grant extra starts.
  const legacyMs = ((legacy - 1) * windowMs) / max;
  const ahead = Math.floor(Math.min(toleranceMs, legacyMs) / intervalMs);
  return { intervalMs, burst: 1 + ahead, graceMs: toleranceMs - ahead * intervalMs, legacyBurst: legacy };
}
