import type { HistoryLine } from '../apps/history.js';

const OUTCOMES = new Set([
  'JobSucceeded',
  'JobReleased',
  'JobFailedPermanently',
  'JobSettlementLost',
  'JobSettlementUnknown',
]);
/** Outcomes after which a job may come again. */
const COMES_AGAIN = new Set(['JobReleased', 'JobSettlementLost', 'JobSettlementUnknown']);

/** What a history says of the deliveries in it; the lists hold what should not have been, an id and an attempt each. */
export interface Deliveries {
  /** Jobs whose handler began. */
  readonly ids: ReadonlySet<string>;
  /** Deliveries of jobs whose handler had begun before. */
  readonly again: number;
  /** Handlers that ended, and no outcome, or more than one, was told. */
  readonly unreported: readonly string[];
  /** Deliveries that began after their job's success was told. */
  readonly afterSuccess: readonly string[];
  /** Deliveries whose predecessor has no outcome that allows another. A worker that repeats a settlement reports it late. */
  readonly withoutCause: readonly string[];
}

/** Judges a history by what is promised of deliveries. Workers that were killed themselves have no place in it. */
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
