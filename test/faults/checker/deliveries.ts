import type { HandleEntry, HistoryEntry, SettleEntry } from '../history/entries.js';

/** One delivery of a job, as the history of its worker shows it. */
export interface Delivery {
  readonly id: string;
  readonly attempt: number;
  readonly process: string;
  /** When its handler began; null where none was run (given up on before, or of an unknown class). */
  readonly start: HandleEntry | null;
  /** Its effect was made. */
  readonly end: HandleEntry | null;
  readonly threw: HandleEntry | null;
  readonly settled: SettleEntry | null;
  /** What was answered to whoever settled it once more. */
  readonly again: readonly SettleEntry[];
  /** The first that is known of it: of one that never began, when its settlement was sent. */
  readonly fromUs: number;
}

type Mutable<T> = { -readonly [Key in keyof T]: T[Key] };

/**
 * Puts the lines of deliveries together. Lines of one process stand in the order in which it wrote them. A job that was
 * deferred may begin again, as the same attempt, before its worker was told that it is settled.
 */
export function deliveriesOf(entries: readonly HistoryEntry[]): readonly Delivery[] {
  const deliveries: Delivery[] = [];
  const known = new Map<string, Mutable<Delivery>[]>();
  for (const entry of entries) {
    if (!isOfDelivery(entry)) continue;
    const key = `${entry.process} ${entry.id} ${entry.attempt}`;
    const own = known.get(key) ?? [];
    known.set(key, own);
    const delivery = ownerOf(entry, own);
    const last = own.at(-1);
    if (delivery !== undefined) add(delivery, entry);
    else if (last !== undefined && isSettlement(entry)) last.again = [...last.again, entry];
    else {
      const begun = newDelivery(entry);
      deliveries.push(begun);
      own.push(begun);
    }
  }
  return deliveries;
}

/**
 * Events do not say which delivery of an attempt they are about, and answers overtake each other: an ack of RabbitMQ waits
 * for nothing, the return before it for a confirmation. So an answer goes to a delivery that ended the way it says; and
 * an ack that was carried out to the last of those, which leaves the earlier ones to explain why there was another.
 */
function ownerOf(entry: HandleEntry | SettleEntry, own: readonly Delivery[]): Delivery | undefined {
  const open = own.filter((candidate) => belongsTo(entry, candidate));
  if (!isSettlement(entry)) return open.find(({ settled }) => settled === null) ?? open[0];
  const isAck = entry.operation === 'ack';
  const fitting = open.filter(({ end }) => isAck === (end !== null));
  return fitting.at(isAck && entry.kind === 'settle-ok' ? -1 : 0) ?? open[0];
}

function belongsTo(entry: HandleEntry | SettleEntry, { end, threw, settled }: Delivery): boolean {
  if (entry.kind === 'start') return false;
  // A forced stop settles what still runs, and its handler may end at any time after that.
  const handled = end ?? threw;
  if (!isSettlement(entry)) return handled === null;
  if (settled !== null) return false;
  const isAck = entry.operation === 'ack';
  if (handled === null) return !isAck;
  if (!isAck && (entry.sentUs ?? Infinity) < handled.atUs) return true;
  return isAck === (end !== null) || entry.kind !== 'settle-ok';
}

function isOfDelivery(entry: HistoryEntry): entry is HandleEntry | SettleEntry {
  return entry.kind === 'start' || entry.kind === 'end' || entry.kind === 'threw' || isSettlement(entry);
}

export function isSettlement(entry: HistoryEntry): entry is SettleEntry {
  return entry.kind === 'settle-ok' || entry.kind === 'settle-stale' || entry.kind === 'settle-unknown';
}

function newDelivery(entry: HandleEntry | SettleEntry): Mutable<Delivery> {
  const { id, attempt, process, atUs } = entry;
  const delivery: Mutable<Delivery> = {
    id,
    attempt,
    process,
    start: null,
    end: null,
    threw: null,
    settled: null,
    again: [],
    fromUs: isSettlement(entry) ? (entry.sentUs ?? atUs) : atUs,
  };
  add(delivery, entry);
  return delivery;
}

function add(delivery: Mutable<Delivery>, entry: HandleEntry | SettleEntry): void {
  if (entry.kind === 'start') delivery.start = entry;
  else if (entry.kind === 'end') delivery.end = entry;
  else if (entry.kind === 'threw') delivery.threw = entry;
  else if (isSettlement(entry)) delivery.settled = entry;
}

/** The settlement was answered, and takes the job out of its queue for good. */
export function isFinal({ settled }: Delivery): boolean {
  return settled?.kind === 'settle-ok' && (settled.operation === 'ack' || settled.operation === 'fail');
}

/** The settlement was answered, and puts the job back. */
export function isReturned({ settled }: Delivery): boolean {
  return settled?.kind === 'settle-ok' && (settled.operation === 'release' || settled.operation === 'defer');
}

/** The lines that a delivery is made of. */
export function linesOf({ start, end, threw, settled, again }: Delivery): readonly HistoryEntry[] {
  return [start, end, threw, settled, ...again].filter((line) => line !== null);
}
