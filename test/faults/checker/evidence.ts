import type { BatchStatus, JobStatus } from '../../../lib/index.js';
import type { FaultName, HistoryEntry, PushEntry } from '../history/entries.js';
import type { DeliveryRules, Leftovers } from '../target.js';
import { deliveriesOf, type Delivery } from './deliveries.js';
import { type FaultSpan, faultSpans } from './fault-spans.js';
import type { Violation } from './verdict.js';

/** What must be in flight when a fault hits, for the run to prove anything. */
export type InFlight = 'delivery' | 'settlement' | 'push' | 'anything';

/** A fault that must hit at least `times` times while that operation is in flight. */
export interface ExpectedHit {
  readonly fault: FaultName;
  readonly while: InFlight;
  readonly times: number;
}

export type FinalBatch = Pick<
  BatchStatus,
  'state' | 'total' | 'pending' | 'succeeded' | 'failed' | 'cancelled' | 'skipped'
>;

/** What the state store and the outbox hold after draining. Statuses are by id, and null if they are unknown. */
export interface FeatureState {
  readonly jobs: Readonly<Record<string, Pick<JobStatus, 'state' | 'result'> | null>>;
  readonly batches: Readonly<Record<string, FinalBatch | null>>;
  /** The timers and journals that are due, or will be soon. */
  readonly timers: readonly string[];
  readonly outboxJobs: number;
}

/** What the checker knows about a run in addition to its history. */
export interface RunFacts {
  /** The number of jobs to push. They are numbered from 0. */
  readonly jobs: number;
  readonly leaseSeconds: number;
  /** Jobs may wait for a slot in the workers, so a lease may have begun well before its handler. */
  readonly jobsWait?: boolean;
  readonly rules: DeliveryRules;
  readonly expectedHits: readonly ExpectedHit[];
  /** Only the jobs that are recorded as poisoned may fail. */
  readonly sparesHealthyJobs?: boolean;
  /** The backend's counts after draining, or null if it did not respond. */
  readonly leftovers: Leftovers | null;
  /** With the features on: the concurrency limit of their queue, and their state, which is null if it could not be read. */
  readonly features?: { readonly limit: number | null; readonly state: FeatureState | null } | undefined;
}

/** The history of a run, indexed once for all rules. */
export interface Evidence {
  readonly facts: RunFacts;
  readonly entries: readonly HistoryEntry[];
  readonly faults: readonly FaultSpan[];
  readonly deliveries: readonly Delivery[];
  /** Deliveries by job id, in the order in which the backend delivered them. */
  readonly byId: ReadonlyMap<string, readonly Delivery[]>;
  /** The job number for each id, as recorded by an accepted push or a handler. */
  readonly jobOf: ReadonlyMap<string, number>;
  readonly pushes: ReadonlyMap<number, readonly PushEntry[]>;
}

export function collectEvidence(entries: readonly HistoryEntry[], facts: RunFacts): Evidence {
  const deliveries = deliveriesOf(entries);
  const pushes = grouped(entries.filter(isPush), ({ job }) => job);
  const jobOf = new Map<string, number>();
  for (const entry of entries) {
    if ((entry.kind === 'push-ok' || entry.kind === 'start') && entry.id !== undefined)
      jobOf.set(entry.id, entry.job);
  }
  const byId = grouped(deliveries, ({ id }) => id);
  for (const list of byId.values()) list.sort(inOrderOf(facts));
  return { facts, entries, faults: faultSpans(entries), deliveries, byId, jobOf, pushes };
}

function isPush(entry: HistoryEntry): entry is PushEntry {
  return entry.kind.startsWith('push-');
}

/** Orders by attempt if the backend counts every delivery, because a frozen worker may start an older one later. */
function inOrderOf({ rules }: RunFacts): (a: Delivery, b: Delivery) => number {
  return (a, b) => (rules.countsCrashes && rules.leases ? a.attempt - b.attempt : 0) || a.fromUs - b.fromUs;
}

export function grouped<Item, Key>(items: readonly Item[], keyOf: (item: Item) => Key): Map<Key, Item[]> {
  const groups = new Map<Key, Item[]>();
  for (const item of items) {
    const key = keyOf(item);
    const group = groups.get(key);
    if (group === undefined) groups.set(key, [item]);
    else group.push(item);
  }
  return groups;
}

/** A property that every run must have. Returns its violations. */
export type Rule = (evidence: Evidence) => readonly Violation[];
