import type { FaultName, HistoryEntry, PushEntry } from '../history/entries.js';
import type { DeliveryRules, Leftovers } from '../target.js';
import { deliveriesOf, type Delivery } from './deliveries.js';
import { type FaultSpan, faultSpans } from './fault-spans.js';
import type { Violation } from './verdict.js';

/** What must be under way when a fault hits, for the fault to show anything. */
export type InFlight = 'delivery' | 'settlement' | 'push' | 'anything';

/** A fault that must have hit, so often, while that was under way. */
export interface ExpectedHit {
  readonly fault: FaultName;
  readonly while: InFlight;
  readonly times: number;
}

/** What the checker knows of a run beside its histories. */
export interface RunFacts {
  /** How many jobs were to be pushed, numbered from 0. */
  readonly jobs: number;
  readonly leaseSeconds: number;
  readonly rules: DeliveryRules;
  readonly expectedHits: readonly ExpectedHit[];
  /** What the backend counted after draining; null when it could not be asked. */
  readonly leftovers: Leftovers | null;
}

/** What all rules look at: the lines of a run, put together once. */
export interface Evidence {
  readonly facts: RunFacts;
  readonly entries: readonly HistoryEntry[];
  readonly faults: readonly FaultSpan[];
  readonly deliveries: readonly Delivery[];
  /** Deliveries by the job's id, each list in the order in which the backend made them. */
  readonly byId: ReadonlyMap<string, readonly Delivery[]>;
  /** Our own number of a job by its id, as an answered push or a handler told it. */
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

/** Where the backend counts each delivery its number orders them; a frozen worker may begin an earlier one later. */
function inOrderOf({ rules }: RunFacts): (a: Delivery, b: Delivery) => number {
  return (a, b) => (rules.countsCrashes && rules.leases ? a.attempt - b.attempt : 0) || a.fromUs - b.fromUs;
}

function grouped<Item, Key>(items: readonly Item[], keyOf: (item: Item) => Key): Map<Key, Item[]> {
  const groups = new Map<Key, Item[]>();
  for (const item of items) {
    const key = keyOf(item);
    const group = groups.get(key);
    if (group === undefined) groups.set(key, [item]);
    else group.push(item);
  }
  return groups;
}

/** One thing that must hold of every run; answers what shows that it did not. */
export type Rule = (found: Evidence) => readonly Violation[];
