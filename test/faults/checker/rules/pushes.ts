import type { Evidence, Rule } from '../evidence.js';
import { reachesWire, touches } from '../fault-spans.js';

/** Every job was eventually accepted by a push. */
export const pushed: Rule = ({ facts, pushes }) => {
  const numbers = Array.from({ length: facts.jobs }, (_, job) => job);
  return numbers
    .filter((job) => pushes.get(job)?.some(({ kind }) => kind === 'push-ok') !== true)
    .map((job) => ({
      rule: 'not-accepted',
      promise: 'run',
      text: `job ${job} of ${facts.jobs} was ${pushes.has(job) ? 'tried and never accepted' : 'never tried'}`,
      lines: pushes.get(job) ?? [],
    }));
};

/** P2: only pushed jobs run, and a rejected push stores nothing. Each id needs its own accepted or unknown push. */
export const unexpected: Rule = (found) =>
  unexpectedJobs(found).map(({ job, text }) => ({
    rule: 'unexpected',
    promise: 'P2',
    text,
    lines: [
      ...(found.pushes.get(job) ?? []),
      ...found.entries.filter((entry) => entry.kind === 'start' && entry.job === job),
    ],
  }));

export function unexpectedJobs({ entries, pushes }: Evidence): readonly { job: number; text: string }[] {
  const idsOf = new Map<number, Set<string>>();
  for (const entry of entries) {
    if (entry.kind === 'start') idsOf.set(entry.job, (idsOf.get(entry.job) ?? new Set()).add(entry.id));
  }
  const found: { job: number; text: string }[] = [];
  for (const [job, ids] of idsOf) {
    const own = pushes.get(job) ?? [];
    const accepted = new Set(own.filter(({ kind }) => kind === 'push-ok').map(({ id }) => id));
    const unknown = own.filter(({ kind }) => kind === 'push-unknown').length;
    const others = [...ids].filter((id) => !accepted.has(id)).length;
    if (own.length === 0) found.push({ job, text: `job ${job} ran and was never pushed` });
    else if (others > unknown) {
      const text = `job ${job} ran under ${others} ids that no push returned, but only ${unknown} pushes had an unknown outcome`;
      found.push({ job, text });
    }
  }
  return found;
}

/** Every unknown outcome needs a cause: a fault of the network, the server, the call or the process. */
export const unknownOutcomes: Rule = ({ entries, faults }) =>
  entries
    .filter(({ kind }) => kind === 'settle-unknown' || kind === 'push-unknown')
    .filter(
      (entry) =>
        !faults.some(
          (span) =>
            touches(span, entry.process) &&
            span.fromUs <= entry.atUs &&
            (reachesWire(span) || ['injected', 'stopped', 'blocked'].includes(span.line.fault)),
        ),
    )
    .map((entry) => ({
      rule: 'unknown-without-fault',
      promise: 'P4',
      text: `${entry.process} got no response, and no fault explains it`,
      lines: [entry],
    }));
