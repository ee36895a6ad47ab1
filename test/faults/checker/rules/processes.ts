import { type Delivery, linesOf } from '../deliveries.js';
import type { Evidence, Rule } from '../evidence.js';
import { endsProcess } from '../fault-spans.js';
import type { Violation } from '../verdict.js';

/** Processes exit only when the run ends them, and report no internal errors. */
export const processes: Rule = ({ entries, faults, deliveries }) =>
  entries.flatMap((entry): Violation[] => {
    if (entry.kind === 'defect') {
      return [{ rule: 'defect', promise: 'run', text: `${entry.process}: ${entry.text}`, lines: [entry] }];
    }
    if (entry.kind !== 'exit' || entry.code === 0) return [];
    const own = faults.filter(({ line }) => line.of === entry.of);
    if (own.some(endsProcess)) return [];
    if (entry.code === 1 && own.some(({ line }) => line.fault === 'second-signal')) return [];
    // A worker that gets SIGTERM while booting holds no jobs, so it need not shut down gracefully.
    const isIdle = deliveries.every(({ process }) => process !== entry.of);
    if (entry.signal === 'SIGTERM' && isIdle && own.some(({ line }) => line.fault === 'sigterm')) return [];
    const how = entry.signal ?? `code ${String(entry.code)}`;
    return [{ rule: 'process-ended', promise: 'run', text: `${entry.of} ended with ${how}`, lines: [entry] }];
  });

/** How long after its lease expires a job may start, because other workers are busy with earlier jobs. */
const SLACK_US = 10_000_000;

/** P6: a graceful shutdown settles all running jobs. After a forced stop, they are redelivered within a lease. */
export const stops: Rule = (evidence) =>
  evidence.entries.flatMap((entry) => {
    if (entry.kind !== 'exit') return [];
    const own = evidence.faults.filter(({ line }) => line.of === entry.of);
    if (own.some(endsProcess)) return [];
    const forced = own.some(({ line }) => line.fault === 'second-signal');
    const unsettled = evidence.deliveries.filter(
      ({ process, settled }) => process === entry.of && settled === null,
    );
    if (!forced) return unsettled.map((delivery) => leftBehind(evidence, delivery));
    return unsettled
      .filter((delivery) => !isRedelivered(evidence, delivery, entry.atUs))
      .map((delivery) => leftBehind(evidence, delivery));
  });

function isRedelivered(evidence: Evidence, { id }: Delivery, exitUs: number): boolean {
  const latest = exitUs + evidence.facts.leaseSeconds * 1_000_000 + SLACK_US;
  return (evidence.byId.get(id) ?? []).some(({ fromUs }) => fromUs > exitUs && fromUs < latest);
}

function leftBehind(evidence: Evidence, delivery: Delivery): Violation {
  return {
    rule: 'unsettled-at-shutdown',
    promise: 'P6',
    text: `${delivery.process} stopped and left job ${String(evidence.jobOf.get(delivery.id))} unsettled`,
    lines: linesOf(delivery),
  };
}
