import type { HistoryLine } from '../apps/history.js';

const OUTCOMES = new Set([
  'JobSucceeded',
  'JobReleased',
  'JobFailedPermanently',
  'JobSettlementLost',
  'JobSettlementUnknown',
]);
/** Outcomes after which a job may be redelivered. */
const COMES_AGAIN = new Set(['JobReleased', 'JobSettlementLost', 'JobSettlementUnknown']);

/** A summary of the deliveries in a history. Each list holds violations, as a job id and an attempt. */
export interface Deliveries {
  /** Jobs whose handler began. */
  readonly ids: ReadonlySet<string>;
  /** The number of redeliveries. */
  readonly again: number;
  /** Handlers that finished without exactly one reported outcome. */
  readonly unreported: readonly string[];
  /** Deliveries that started after the job was reported as successful. */
  readonly afterSuccess: readonly string[];
  /** Deliveries whose predecessor has no outcome that allows another. A worker that repeats a settlement reports it late. */
  readonly withoutCause: readonly string[];
}

/** Checks a history against the delivery guarantees. It does not support histories with killed workers. */
export function deliveriesOf(lines: readonly HistoryLine[]): Deliveries {
  const last = new Map<string, string>();
  const outcomes = new Map<string, string[]>();
  const ended: string[] = [];
  const afterSuccess: string[] = [];
  const repeats: { delivery: string; before: string }[] = [];
  for (const { event, id = '', attempt } of lines) {
    const delivery = `${id} attempt ${attempt}`;
    if (event === 'start') {
      const before = last.get(id);
      last.set(id, delivery);
      if (before === undefined) continue;
      if (outcomes.get(before)?.includes('JobSucceeded')) afterSuccess.push(delivery);
      else repeats.push({ delivery, before });
    } else if (event === 'end') ended.push(delivery);
    else if (OUTCOMES.has(event)) outcomes.set(delivery, [...(outcomes.get(delivery) ?? []), event]);
  }
  const unreported = ended.filter((delivery) => outcomes.get(delivery)?.length !== 1);
  const withoutCause = repeats
    .filter(({ before }) => !outcomes.get(before)?.every((event) => COMES_AGAIN.has(event)))
    .map(({ delivery }) => delivery);
  const again = repeats.length + afterSuccess.length;
  return { ids: new Set(last.keys()), again, unreported, afterSuccess, withoutCause };
}
