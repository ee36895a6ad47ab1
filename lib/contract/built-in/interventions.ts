// An intervention is a pause, or an override of limits. Backends report its times on the clock of this process.
import { ENDLESS_FROM, type LimitControls, type LimitsOverride, type QueueLimits } from '../limits.js';
import { hasGroups } from '../optional/state-and-groups.js';
import type { QueueBackend } from '../queue-backend.js';

export interface Pause {
  /** Null for the whole queue. */
  readonly group: string | null;
  /** A repeated or extended pause keeps its first time. Null if that was not stored. */
  readonly since: Date | null;
  /** Null if it lasts until a resume. */
  readonly until: Date | null;
}

export interface ActiveOverride {
  readonly limits: LimitsOverride;
  readonly configured: QueueLimits | null;
  /** When it got its present values, or null if that is unknown. */
  readonly since: Date | null;
}

/** What is in force on one queue. */
export interface Interventions {
  /** Those of the whole queue, and of up to `MAX_PAUSED_GROUPS` groups. */
  readonly pauses: readonly Pause[];
  readonly override: ActiveOverride | null;
}

export const NO_INTERVENTIONS: Interventions = { pauses: [], override: null };

export interface InterventionReader {
  /** It does not read the waiting jobs. */
  read(queue: string): Promise<Interventions>;
  /** Returns the queues with an intervention, even if they have no jobs. It may include others. */
  queues(): Promise<readonly string[]>;
}

/** Those of the built-in backends. On a custom backend, the ages of pauses and overrides are unknown. */
export interface BuiltInLimitControls extends LimitControls {
  readonly interventions: InterventionReader;
}

export function interventionReaderOf(backend: QueueBackend): InterventionReader | undefined {
  const controls: Partial<BuiltInLimitControls> | undefined = hasGroups(backend)
    ? backend.limitControls?.()
    : undefined;
  return controls?.interventions;
}

/** Converts a time of a server whose clock shows `now`. */
export function localTime(time: number | null, now: number): Date | null {
  return time === null ? null : new Date(Date.now() + time - now);
}

/** Returns the pause with these times of a server, or none if it has ended. */
export function activePause(group: string | null, since: number | null, until: number, now: number): Pause[] {
  if (until <= now) return [];
  return [
    { group, since: localTime(since, now), until: until >= ENDLESS_FROM ? null : localTime(until, now) },
  ];
}

export function activeOverride(
  limits: LimitsOverride | null,
  configured: QueueLimits | undefined,
  since: number | null,
  now: number,
): ActiveOverride | null {
  return limits && { limits, configured: configured ?? null, since: localTime(since, now) };
}
