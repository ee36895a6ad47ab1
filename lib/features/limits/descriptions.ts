// The words for limits, pauses and overrides, which findings, the CLI and the dashboard share.
import type {
  ActiveOverride,
  Interventions,
  LimitsOverride,
  Pause,
  RateLimit,
} from '../../contract/index.js';
import { formatAge, formatCount, formatWhen, secondsSince } from '../../internal/format.js';

type LimitValue = RateLimit | number | null | undefined;

/** One of the four limits that a queue can have. */
export interface LimitKind {
  readonly name: 'concurrency' | 'rate';
  readonly isPerGroup: boolean;
}

const KINDS: readonly LimitKind[] = [
  { name: 'concurrency', isPerGroup: false },
  { name: 'rate', isPerGroup: false },
  { name: 'concurrency', isPerGroup: true },
  { name: 'rate', isPerGroup: true },
];

export function limitIn(
  limits: LimitsOverride | null | undefined,
  { name, isPerGroup }: LimitKind,
): LimitValue {
  return (isPerGroup ? limits?.perGroup : limits)?.[name];
}

export function formatLimit(limit: LimitValue): string {
  if (typeof limit === 'number') return formatCount(limit);
  if (!limit) return 'none';
  const burst = limit.burst === undefined || 'pace' in limit ? '' : `, burst ${formatCount(limit.burst)}`;
  return `${formatCount(limit.max)} every ${limit.perSeconds} s${burst}`;
}

/** Returns a text such as "concurrency: 1 (configured: 10)" for each limit that is overridden. */
export function overriddenLimits({ limits, configured }: ActiveOverride): string[] {
  return KINDS.filter((kind) => limitIn(limits, kind) !== undefined).map(
    (kind) =>
      `${kind.name}${kind.isPerGroup ? ' per group' : ''}: ${formatLimit(limitIn(limits, kind))} (configured: ${formatLimit(limitIn(configured, kind))})`,
  );
}

export function overrideAge({ since }: ActiveOverride): string {
  return `set ${since ? formatWhen(since) : 'at an unknown time'}`;
}

export function describeOverride(override: ActiveOverride): string {
  return `an override of ${overriddenLimits(override).join(' and ')}, ${overrideAge(override)}`;
}

/** Whether a reset would let more jobs through one of these limits. */
export function lowersLimit(
  { limits, configured }: ActiveOverride,
  kinds: readonly LimitKind[] = KINDS,
): boolean {
  return kinds.some((kind) => capacityOf(limitIn(limits, kind)) < capacityOf(limitIn(configured, kind)));
}

function capacityOf(limit: LimitValue): number {
  if (typeof limit === 'number') return limit;
  return limit ? limit.max / limit.perSeconds : Infinity;
}

/** Completes "has been paused". A pause that was not found has an unknown age. */
export function pauseAge(pause: Partial<Pause> | undefined): string {
  const { since, until } = pause ?? {};
  const age = since ? `for ${formatAge(secondsSince(since))}` : 'for an unknown time';
  if (!until) return age;
  return `${age} (a timed pause that ends in ${formatAge(Math.max(1, (Number(until) - Date.now()) / 1_000))})`;
}

/** The pause of `QueueAdmin.pause()`. */
export function queuePauseIn({ pauses }: Interventions): Pause | undefined {
  return pauses.find(({ group, until }) => group === null && until === null);
}

/** The pause that a `heldBy` of `paused` stands for. For null, that is the timed pause of the whole queue. */
export function limitPauseIn({ pauses }: Interventions, group: string | null): Pause | undefined {
  return pauses.find((pause) => pause.group === group && (group !== null || pause.until !== null));
}
