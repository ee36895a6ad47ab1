import type { Evidence, Rule } from '../evidence.js';
import { causeBetween, interruptedCopies } from '../causes.js';
import { type Delivery, isFinal, linesOf } from '../deliveries.js';
import type { Cause, Violation } from '../verdict.js';

/** P3 and P4: every redelivery has a cause, and one cause explains only one redelivery. */
export const duplicates: Rule = (evidence) => secondDeliveries(evidence).violations;

export interface SecondDeliveries {
  readonly causes: readonly Cause[];
  readonly violations: readonly Violation[];
}

export function secondDeliveries(evidence: Evidence): SecondDeliveries {
  const causes: Cause[] = [];
  const violations: Violation[] = [];
  for (const deliveries of evidence.byId.values()) {
    // The deliveries that already explain a redelivery.
    const used = new Set<Delivery>();
    let usedCopies = 0;
    for (const [index, later] of deliveries.entries()) {
      if (index === 0) continue;
      const cause = takeCause(evidence, deliveries.slice(0, index), later, used);
      if (cause !== null) causes.push(cause);
      else if (usedCopies < interruptedCopies(evidence, later)) {
        usedCopies += 1;
        causes.push('copy-interrupted');
      } else violations.push(unexplained(evidence, deliveries, later));
    }
  }
  return { causes, violations };
}

function takeCause(
  evidence: Evidence,
  earlier: readonly Delivery[],
  later: Delivery,
  used: Set<Delivery>,
): Cause | null {
  for (const candidate of earlier.toReversed()) {
    if (used.has(candidate)) continue;
    const cause = causeBetween(evidence, candidate, later);
    if (cause === null) continue;
    used.add(candidate);
    return cause;
  }
  return null;
}

function unexplained(evidence: Evidence, deliveries: readonly Delivery[], later: Delivery): Violation {
  const done = deliveries.find(
    (delivery) => isFinal(delivery) && (delivery.settled?.atUs ?? 0) < later.fromUs,
  );
  const lines = deliveries.flatMap(linesOf);
  const job = String(evidence.jobOf.get(later.id));
  return done === undefined
    ? {
        rule: 'unexplained-duplicate',
        promise: 'P4',
        text: `job ${job} was delivered again, as attempt ${later.attempt} to ${later.process}, and no cause is known`,
        lines,
      }
    : {
        rule: 'delivered-after-settlement',
        promise: 'P3',
        text: `job ${job} was delivered to ${later.process} after ${done.process} had settled it`,
        lines,
      };
}
