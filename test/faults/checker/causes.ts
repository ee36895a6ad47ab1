import type { Evidence } from './evidence.js';
import { type Delivery, isFinal, isReturned } from './deliveries.js';
import {
  endsProcess,
  type FaultSpan,
  freezes,
  LATE_US,
  overlaps,
  reachesWire,
  touches,
} from './fault-spans.js';
import type { Cause } from './verdict.js';

/** How long an ack that gets no response can still be in flight when its connection is lost. */
const UNCONFIRMED_ACK_US = 2_000_000;
/** How long a copy can wait for its confirmation, before the original is acked. */
const UNCONFIRMED_COPY_US = 2_000_000;
/** A lease is renewed after a third of its length, so a freeze of two thirds can let it expire. */
const LOSABLE_PART = 2 / 3;

/** Returns the P4 cause that explains why `later` was delivered after `earlier`, or null if the history shows none. */
export function causeBetween(evidence: Evidence, earlier: Delivery, later: Delivery): Cause | null {
  if (isReturned(earlier)) return 'returned';
  if (!isFinal(earlier)) return causeBeforeSettling(evidence, earlier, later);
  const cause = wasOvertaken(evidence, earlier, later)
    ? causeBeforeSettling(evidence, earlier, later)
    : causeAfterSettling(evidence, earlier, later);
  return cause ?? causeOfLateStart(evidence, earlier, later);
}

/**
 * Counts the copies of a job whose original a fault may have left in the queue, before `later` was delivered. RabbitMQ gets
 * the copy before the ack of the original, so both are delivered if the connection or the worker is lost in between.
 */
export function interruptedCopies(evidence: Evidence, later: Delivery): number {
  return evidence.entries.filter(
    (entry) =>
      entry.kind === 'copied' &&
      entry.id === later.id &&
      entry.atUs < later.fromUs &&
      mayLoseAck(
        evidence,
        entry.process,
        { fromUs: entry.atUs, toUs: entry.atUs + UNCONFIRMED_COPY_US },
        later,
      ),
  ).length;
}

function causeBeforeSettling(evidence: Evidence, earlier: Delivery, later: Delivery): Cause | null {
  const waitedUs = mayHaveWaited(evidence, earlier) ? leaseUs(evidence) : 0;
  const early = Math.min(earlier.fromUs, later.fromUs) - waitedUs - LATE_US;
  const late = Math.max(earlier.fromUs, later.fromUs);
  const hits = evidence.faults.filter(
    (span) => touches(span, earlier.process) && overlaps(span, early, late),
  );
  const ofProcess = hits.filter(({ line: { of } }) => of === earlier.process);
  if (ofProcess.some(({ line }) => line.fault === 'second-signal')) return 'requeued';
  if (!evidence.facts.rules.leases) return causeWithoutLease(evidence, earlier, hits, early, late);
  if (earlier.settled?.kind === 'settle-unknown') return 'settlement-unknown';
  if (diedReturning(evidence, earlier, later)) return 'returned';
  if (hits.some(({ line }) => line.fault === 'lease-ended' && line.id === earlier.id)) return 'lease-ended';
  // An untouched lease cannot expire early. The delivery that was reserved first may still start second.
  if (
    earlier.fromUs <= later.fromUs &&
    later.fromUs <
      earlier.fromUs + leaseLeftUs(evidence, earlier, hits) - LATE_US - lagAround(evidence, earlier)
  )
    return null;
  if (ofProcess.some(endsProcess)) return 'worker-died';
  if (wasFrozen(evidence, earlier.process, early - leaseUs(evidence), late)) return 'lease-ended';
  if (hits.some((span) => reachesWire(span) || endsLease(span, earlier))) return 'lease-ended';
  return null;
}

/** Whether a lease may have begun well before its handler, because the job has waited for a slot or for a child process. */
function mayHaveWaited({ facts }: Evidence, { start }: Delivery): boolean {
  return facts.jobsWait === true || start?.child !== undefined;
}

/** How much of a lease is certainly left when its handler starts. A fault may have kept a waiting job from being renewed. */
function leaseLeftUs(evidence: Evidence, delivery: Delivery, hits: readonly FaultSpan[]): number {
  if (!mayHaveWaited(evidence, delivery)) return leaseUs(evidence);
  const before = hits.filter(({ fromUs }) => fromUs < delivery.fromUs);
  if (before.some((span) => endsLease(span, delivery))) return 0;
  const unrenewedUs = Math.max(0, ...before.map(({ fromUs }) => delivery.fromUs - fromUs));
  return LOSABLE_PART * leaseUs(evidence) - unrenewedUs;
}

/**
 * Whether the handler threw and its worker died before recording the release, even if it had received the job again.
 */
function diedReturning(
  { faults }: Evidence,
  { threw, settled, process }: Delivery,
  later: Delivery,
): boolean {
  if (threw === null || settled !== null) return false;
  return faults.some(
    (span) =>
      endsProcess(span) &&
      span.line.of === process &&
      span.toUs >= threw.atUs &&
      span.fromUs <= Math.max(threw.atUs, later.fromUs) + LATE_US,
  );
}

/** Without fencing, a delivery that was already lost can still settle successfully. */
function wasOvertaken({ facts }: Evidence, { settled }: Delivery, later: Delivery): boolean {
  return !facts.rules.fenced && later.fromUs < (settled?.atUs ?? 0);
}

/** Without fencing, deliveries cannot be ordered: a frozen worker may start a job that it lost long ago. */
function causeOfLateStart(evidence: Evidence, earlier: Delivery, later: Delivery): Cause | null {
  const { fenced, leases } = evidence.facts.rules;
  if (fenced) return null;
  const fromUs = earlier.fromUs - leaseUs(evidence);
  if (leases) return wasFrozen(evidence, later.process, fromUs, later.fromUs) ? 'lease-ended' : null;
  return wasSilent(evidence, later.process, fromUs, later.fromUs) ? 'connection-lost' : null;
}

/** Handles the two exceptions to P3. A manual retry of a failed job is not a redelivery. */
function causeAfterSettling(
  evidence: Evidence,
  { id, process, settled }: Delivery,
  later: Delivery,
): Cause | null {
  const { faults, facts } = evidence;
  const settledUs = settled?.atUs ?? 0;
  const isRetried = faults.some(
    ({ line }) => line.fault === 'retried' && line.id === id && line.atUs < later.fromUs,
  );
  if (isRetried && settled?.operation === 'fail') return 'retried';
  const { confirmsAcks, redelivers } = facts.rules;
  if (redelivers) return 'service';
  if (confirmsAcks) return null;
  const sent = { fromUs: settledUs, toUs: settledUs };
  return mayLoseAck(evidence, process, sent, later) ? 'connection-lost' : null;
}

/** Whether a fault before `later` may have lost an ack that gets no response, and was sent within this time. */
function mayLoseAck(
  evidence: Evidence,
  process: string,
  { fromUs, toUs }: Pick<FaultSpan, 'fromUs' | 'toUs'>,
  later: Delivery,
): boolean {
  const lost = evidence.faults.some(
    (span) =>
      touches(span, process) &&
      (reachesWire(span) || endsProcess(span)) &&
      overlaps(span, fromUs - LATE_US, toUs + UNCONFIRMED_ACK_US) &&
      span.fromUs < later.fromUs,
  );
  // After a long freeze, a process acks before it notices that its connection is gone. An ack written just before the
  // freeze may also never have been sent.
  return (
    lost ||
    wasSilent(evidence, process, fromUs - UNCONFIRMED_ACK_US, toUs) ||
    fellSilent(evidence, process, toUs, later.fromUs)
  );
}

/** Whether a process froze just after `sinceUs`, for long enough that the server had disconnected it by `byUs`. */
function fellSilent(evidence: Evidence, process: string, sinceUs: number, byUs: number): boolean {
  return evidence.faults.some(
    (span) =>
      freezes(span) &&
      span.fromUs <= sinceUs + LATE_US &&
      overlaps(span, sinceUs, byUs) &&
      wasSilent(evidence, process, span.fromUs, byUs),
  );
}

/** Whether a process froze for long enough to be disconnected. Its last heartbeat may already have been late. */
function wasSilent(evidence: Evidence, process: string, fromUs: number, toUs: number): boolean {
  const { silenceSeconds } = evidence.facts.rules;
  if (silenceSeconds === null) return false;
  return longestFreezeUs(evidence, process, fromUs, toUs) >= silenceSeconds * 1_000_000 - LATE_US;
}

/** Without leases, a redelivery needs a lost worker, connection or server, or missed heartbeats. */
function causeWithoutLease(
  evidence: Evidence,
  earlier: Delivery,
  hits: readonly FaultSpan[],
  early: number,
  late: number,
): Cause | null {
  if (hits.some((span) => span.line.of === earlier.process && endsProcess(span))) return 'worker-died';
  if (hits.some(reachesWire)) return 'connection-lost';
  if (wasSilent(evidence, earlier.process, early, late)) return 'connection-lost';
  return earlier.settled?.kind === 'settle-unknown' ? 'settlement-unknown' : null;
}

/** Whether the run let this lease expire, or made the renewals of its process fail. */
function endsLease({ line }: FaultSpan, { id }: Delivery): boolean {
  if (line.fault === 'lease-ended') return line.id === undefined || line.id === id;
  return line.fault === 'injected' && line.detail?.startsWith('extend') === true;
}

/** Whether a process froze for long enough to lose a lease, through an injected fault or event loop lag. */
export function wasFrozen(evidence: Evidence, process: string, fromUs: number, toUs: number): boolean {
  return longestFreezeUs(evidence, process, fromUs, toUs) >= LOSABLE_PART * leaseUs(evidence) - LATE_US;
}

function longestFreezeUs(
  { faults, entries }: Evidence,
  process: string,
  fromUs: number,
  toUs: number,
): number {
  const spans = faults.filter(
    (span) => freezes(span) && span.line.of === process && overlaps(span, fromUs, toUs),
  );
  const freezesUs = spans.map((span) => Math.min(span.toUs, toUs) - span.fromUs);
  for (const entry of entries) {
    if (entry.kind !== 'lag' || !holdsUp(entry.process, process)) continue;
    const lag = { fromUs: entry.atUs - entry.ms * 1_000, toUs: entry.atUs };
    if (overlaps(lag, fromUs, toUs)) freezesUs.push(entry.ms * 1_000);
  }
  return Math.max(0, ...freezesUs);
}

/** The recorded event loop lag that can lie between the reservation of a delivery and its history entry. */
function lagAround({ entries, facts }: Evidence, { process, fromUs }: Delivery): number {
  const leaseUs = facts.leaseSeconds * 1_000_000;
  let sum = 0;
  for (const entry of entries) {
    if (entry.kind !== 'lag' || !holdsUp(entry.process, process)) continue;
    if (entry.atUs > fromUs - leaseUs && entry.atUs - entry.ms * 1_000 < fromUs + LATE_US)
      sum += entry.ms * 1_000;
  }
  return sum;
}

/** The run records its own lag only if the workers' requests pass through it. */
function holdsUp(lagging: string, process: string): boolean {
  return lagging === process || lagging === 'run';
}

function leaseUs({ facts }: Evidence): number {
  return facts.leaseSeconds * 1_000_000;
}
