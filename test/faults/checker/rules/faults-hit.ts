import type { ExpectedHit, Evidence, InFlight, Rule } from '../evidence.js';
import { type FaultSpan, LATE_US, overlaps } from '../fault-spans.js';
import { runsOf } from '../feature-runs.js';

/** A run proves nothing unless its fault hit an operation in flight. */
export const faultsHit: Rule = (evidence) =>
  evidence.facts.expectedHits.flatMap((expected) => {
    const spans = evidence.faults.filter(({ line }) => line.fault === expected.fault);
    const hitCount = spans.filter((span) => hits(evidence, span, expected.while)).length;
    if (hitCount >= expected.times) return [];
    return [
      {
        rule: 'fault-missed',
        promise: 'run',
        text: textOf(expected, spans.length, hitCount),
        lines: spans.map(({ line }) => line),
      },
    ];
  });

function textOf({ fault, while: what, times }: ExpectedHit, count: number, hitCount: number): string {
  if (what === 'anything') return `expected ${times} × ${fault}, but got ${count}`;
  return `expected ${times} × ${fault} while a ${what} was in flight, but got ${hitCount} of ${count}`;
}

function hits(evidence: Evidence, span: FaultSpan, what: InFlight): boolean {
  if (what === 'anything') return true;
  const ofFeatures = span.line.fault === 'reply-dropped' ? featuresInFlight(evidence, what) : [];
  return [...inFlight(evidence, what), ...ofFeatures].some(
    ({ process, fromUs, toUs }) => isNear(span, process) && overlaps(span, fromUs, toUs),
  );
}

/** A server or network fault affects all of its clients. A process fault affects only that process. */
function isNear({ line: { of } }: FaultSpan, process: string): boolean {
  return of === process || of === 'server' || of === (process === 'pusher' ? 'pusher' : 'workers');
}

interface Busy {
  readonly process: string;
  readonly fromUs: number;
  readonly toUs: number;
}

function inFlight(evidence: Evidence, what: Exclude<InFlight, 'anything'>): readonly Busy[] {
  if (what === 'push') return pushesInFlight(evidence);
  return evidence.deliveries.flatMap(({ process, start, end, threw, settled }) => {
    const fromUs = what === 'delivery' ? start?.atUs : (end ?? threw)?.atUs;
    return fromUs === undefined ? [] : [{ process, fromUs, toUs: settled?.atUs ?? Infinity }];
  });
}

/** A reply that is dropped can also be that of a feature's push or settlement. */
function featuresInFlight({ entries }: Evidence, what: InFlight): readonly Busy[] {
  if (what === 'push')
    return entries.flatMap((entry) => (entry.kind === 'call' ? [{ ...entry, toUs: entry.atUs }] : []));
  if (what !== 'settlement') return [];
  return runsOf(entries).map(({ process, toUs }) => ({ process, fromUs: toUs, toUs: toUs + LATE_US }));
}

function pushesInFlight({ pushes }: Evidence): readonly Busy[] {
  return [...pushes.values()].flatMap((entries) =>
    entries.flatMap((entry, index) =>
      entry.kind === 'push-try'
        ? [{ process: entry.process, fromUs: entry.atUs, toUs: entries[index + 1]?.atUs ?? Infinity }]
        : [],
    ),
  );
}
