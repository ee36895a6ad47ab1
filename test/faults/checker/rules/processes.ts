import { type Delivery, linesOf } from '../deliveries.js';
import type { Evidence, Rule } from '../evidence.js';
import { endsProcess } from '../fault-spans.js';
import type { Violation } from '../verdict.js';

/** Processes end only when the run ends them, and meet nothing that no run expects. */
export const processes: Rule = ({ entries, faults, deliveries }) =>
  entries.flatMap((entry): Violation[] => {
    if (entry.kind === 'defect') {
      return [{ rule: 'defect', promise: 'run', text: `${entry.process}: ${entry.text}`, lines: [entry] }];
    }
    if (entry.kind !== 'exit' || entry.code === 0) return [];
    const own = faults.filter(({ line }) => line.of === entry.of);
    if (own.some(endsProcess)) return [];
    if (entry.code === 1 && own.some(({ line }) => line.fault === 'second-sigterm')) return [];
    // One that is told to stop while it boots has nothing in hand, and nothing to end in order.
    const isIdle = deliveries.every(({ process }) => process !== entry.of);
    if (entry.signal === 'SIGTERM' && isIdle && own.some(({ line }) => line.fault === 'sigterm')) return [];
    const how = entry.signal ?? `code ${String(entry.code)}`;
    return [{ rule: 'process-ended', promise: 'run', text: `${entry.of} ended with ${how}`, lines: [entry] }];
  });

/** How much later than its lease a job may be begun: the others are busy with what came before it. */
const SLACK_US = 10_000_000;

/** P6: a worker that is told to stop settles what it runs; after a forced stop a job is back within a lease. */
export const stops: Rule = (found) =>
  found.entries.flatMap((entry) => {
    if (entry.kind !== 'exit') return [];
    const own = found.faults.filter(({ line }) => line.of === entry.of);
    if (own.some(endsProcess)) return [];
    const forced = own.some(({ line }) => line.fault === 'second-sigterm');
    const unsettled = found.deliveries.filter(
      ({ process, settled }) => process === entry.of && settled === null,
    );
    if (!forced) return unsettled.map((delivery) => leftBehind(found, delivery));
    return unsettled
      .filter((delivery) => !comesBack(found, delivery, entry.atUs))
      .map((delivery) => leftBehind(found, delivery));
  });

function comesBack(found: Evidence, { id }: Delivery, exitUs: number): boolean {
  const latest = exitUs + found.facts.leaseSeconds * 1_000_000 + SLACK_US;
  return (found.byId.get(id) ?? []).some(({ fromUs }) => fromUs > exitUs && fromUs < latest);
}

function leftBehind(found: Evidence, delivery: Delivery): Violation {
  return {
    rule: 'left-by-a-stop',
    promise: 'P6',
    text: `${delivery.process} stopped and left job ${String(found.jobOf.get(delivery.id))} unsettled`,
    lines: linesOf(delivery),
  };
}
