// Names the limit, the override or the pause that keeps ready jobs from starting.
import type { Interventions, LimitReason, LimitStatus, Pause } from '../../contract/index.js';
import {
  describeOverride,
  formatLimit,
  limitIn,
  limitPauseIn,
  lowersLimit,
  pauseAge,
} from '../../features/limits/index.js';
import type { FindingActionName } from '../findings/finding.js';

export const CHECKED_GROUPS = 100;
/** A limit is the cause of a backlog if it holds this share of it. */
const HELD_SHARE = 0.8;
/** If more groups share a backlog, their limit may be too low for all of them. */
const FEW_GROUPS = 3;

export const LIMIT_NAMES: Readonly<Record<LimitReason, string>> = {
  concurrency: 'concurrency limit',
  rate: 'rate limit',
  paused: 'timed pause',
  order: 'earlier job',
};

/** A limit that is reached. */
export interface ReachedLimit {
  /** Null if the groups have different reasons. */
  readonly reason: LimitReason | 'budget' | null;
  /** It is empty for a limit of the whole queue. */
  readonly groups: readonly string[];
}

export interface LimitFacts {
  readonly limits: LimitStatus['limits'];
  readonly interventions: Interventions;
  readonly labelOf: (group: string) => string;
}

export interface LimitCause {
  /** Completes "held back by". */
  readonly text: string;
  /** The key of the intervention that the text names. */
  readonly intervention?: string;
  readonly action: FindingActionName;
  readonly target?: { readonly group: string };
}

export const OVERRIDE_KEY = 'override';
export const QUEUE_PAUSE_KEY = 'pause';

export function pauseKey({ group, until }: Pause, labelOf: LimitFacts['labelOf']): string {
  if (group !== null) return `group ${labelOf(group)}`;
  return until === null ? QUEUE_PAUSE_KEY : 'timed-pause';
}

/** Returns the limit that holds back most ready jobs of a queue, if one does. Of many groups, only the largest are checked. */
export function limitHolding(
  { heldBy, groups, largestGroups, budgetWaits = [] }: LimitStatus,
  ready: number,
): ReachedLimit | null {
  // Jobs that wait for a budget hold their slots, so more slots would not help.
  const waitsForBudget = (group: string | null) => budgetWaits.some((wait) => wait.group === group);
  if (heldBy !== 'paused' && waitsForBudget(null)) return { reason: 'budget', groups: [] };
  if (heldBy !== null) return { reason: heldBy, groups: [] };
  const held = largestGroups.filter((group) => group.heldBy !== null && group.waiting > 0);
  const [first] = held;
  const areAllHeld = groups > CHECKED_GROUPS && held.length === largestGroups.length;
  const areMostJobsHeld = held.reduce((sum, { waiting }) => sum + waiting, 0) >= ready * HELD_SHARE;
  if (first === undefined || !(areAllHeld || areMostJobsHeld)) return null;
  const reasonOf = (each: typeof first) =>
    each.heldBy === 'concurrency' && waitsForBudget(each.group) ? 'budget' : each.heldBy;
  const isShared = held.every((group) => reasonOf(group) === reasonOf(first));
  return { reason: isShared ? reasonOf(first) : null, groups: held.map(({ group }) => group) };
}

/** Whether a few groups have most ready jobs, and nothing but the limit of each group holds them back. */
export function isBacklogOfFewGroups(
  { limits, largestGroups }: LimitStatus,
  reached: ReachedLimit | null,
  ready: number,
): boolean {
  const isOwnLimit =
    reached === null ||
    (reached.groups.length > 0 && ['concurrency', 'rate', 'budget'].includes(reached.reason ?? ''));
  const waiting = largestGroups.slice(0, FEW_GROUPS).reduce((sum, group) => sum + group.waiting, 0);
  return Boolean(limits?.perGroup) && isOwnLimit && waiting >= ready * HELD_SHARE;
}

/** `reached` is null if the queue has limits, but none was reached at the moments when they were read. */
export function limitCause(reached: ReachedLimit | null, facts: LimitFacts): LimitCause {
  const { override } = facts.interventions;
  if (reached === null) {
    if (!override || !lowersLimit(override)) return { text: 'its limits', action: 'show-limits' };
    const text = `its limits, which include ${describeOverride(override)}`;
    return { text, intervention: OVERRIDE_KEY, action: 'reset-limits' };
  }
  const { reason, groups } = reached;
  const [group = null] = groups;
  if (reason === null) return { text: 'the limits or pauses of their groups', action: 'show-limits' };
  if (reason === 'paused')
    return groups.length > 1
      ? { text: 'the pauses of their groups', action: 'show-limits' }
      : pauseCause(group, facts);
  const owner = group !== null && groups.length === 1 ? `the group "${facts.labelOf(group)}"` : 'each group';
  if (reason === 'order') return { text: `the ${LIMIT_NAMES.order} of ${owner}`, action: 'show-limits' };
  if (reason === 'budget')
    return { text: group === null ? 'its budget' : `the budget of ${owner}`, action: 'show-limits' };
  const kind = { name: reason, isPerGroup: group !== null };
  const limit = kind.isPerGroup ? `the ${LIMIT_NAMES[reason]} of ${owner}` : `its ${LIMIT_NAMES[reason]}`;
  if (!override || !limitIn(override.limits, kind))
    return { text: `${limit} (${formatLimit(limitIn(facts.limits, kind))})`, action: 'show-limits' };
  return {
    text: `${limit}, which comes from ${describeOverride(override)}`,
    intervention: OVERRIDE_KEY,
    action: lowersLimit(override, [kind]) ? 'reset-limits' : 'show-limits',
  };
}

function pauseCause(group: string | null, { interventions, labelOf }: LimitFacts): LimitCause {
  const pause = limitPauseIn(interventions, group);
  const subject = group === null ? 'a pause' : `the pause of the group "${labelOf(group)}"`;
  if (pause === undefined) return { text: subject, action: 'show-limits' };
  const cause = {
    text: `${subject}, which has lasted ${pauseAge(pause)}`,
    intervention: pauseKey(pause, labelOf),
  };
  return group !== null && pause.until === null
    ? { ...cause, action: 'resume-group', target: { group: labelOf(group) } }
    : { ...cause, action: 'show-limits' };
}
