// A lazy job is a tracked job that is pushed without a status record (ADR 0094). Its message is its status, its lease is its
// claim, and its ack appends its outcome. If anything else happens to it, it gets a record, which then takes precedence.
import { crc32 } from 'node:zlib';
import type { StoredJob } from '../optional/browsing.js';
import type { NewOutcome } from '../settlement.js';
import type { StateSnapshot } from '../state-store.js';

/** A stored outcome. It may have expired. */
export interface Outcome extends Omit<NewOutcome, 'keptMs'> {
  readonly queue: string;
  readonly expiresAt: number;
}

export interface ClaimedMessage extends StoredJob {
  /** The `leaseClaim` of the job's first delivery. It outlasts that lease. It is null before, and may be empty after a mark. */
  readonly claim: string | null;
}

/** A message that gets a record in the same commit. It must still have this serial. */
export interface Mark {
  readonly queue: string;
  readonly id: string;
  readonly serial: number;
  /** It must also still have no claim. The start of a prefetched job adds one, but keeps the serial. */
  readonly isUnclaimed?: boolean;
  /**
   * The job's own worker sends it, and will append no outcome, so the message only needs to be checked. On SQL it must stay as it is:
   * under repeatable read, a change would fail the `complete()` of a transaction that the handler has begun.
   */
  readonly isOwn?: boolean;
}

/** A queue's outcomes are ordered by `finishedAt`, and then by id. */
export interface OutcomeQuery {
  readonly isNewestFirst: boolean;
  readonly after?: Pick<Outcome, 'finishedAt' | 'id'> | undefined;
  /** It is not combined with `after`. */
  readonly offset?: number | undefined;
  readonly limit: number;
  /** Returns empty values, and leaves out no expired outcome. */
  readonly isBrief?: boolean;
}

/** The outcomes of a backend's queues. Only `features/tracking` knows their values, and merges them with the records. */
export interface OutcomeStore {
  /** Throws `QueueConfigurationException` if this user may not append, read or remove outcomes. */
  checkPermissions(): Promise<void>;
  /** Returns the outcome or else the message of each id. A job that succeeds meanwhile is not missed. */
  find(ids: readonly string[]): Promise<StateSnapshot<Outcome | ClaimedMessage | null>>;
  /** Returns whether each message still waits with that serial. It transfers far less than `find()`. */
  stillWait(messages: readonly Mark[]): Promise<boolean[]>;
  list(queue: string, query: OutcomeQuery): Promise<StateSnapshot<Outcome>>;
  /** Returns the oldest outcome of each queue that has any, without its value. */
  oldest(): Promise<StateSnapshot<Outcome>>;
  /** It may stop at `most`. Expired outcomes count until they are removed. */
  count(queues: readonly string[], most?: number): Promise<number>;
  remove(queue: string, ids: readonly string[]): Promise<void>;
}

/**
 * The highest serial of a first delivery. A reserve adds 1, and SQL adds 1 at the end of a delay. A requeue or the end of a lease
 * adds 1 too, so any later delivery has at least 3.
 */
export const FIRST_DELIVERY_SERIAL = 2;

/** An id begins with 12 digits for the time. In that of a lazy job, this digit and the tag of its queue follow. */
const LAZY_DIGIT = 'f';
const LAZY_ID = /^[0-9a-f]{12}f[0-9a-f]{19}$/;

/** Two hexadecimal digits, with which a backend finds the queue of an id. This is part of the stored format. */
export function tagOfQueue(queue: string): string {
  return (crc32(queue) & 0xff).toString(16).padStart(2, '0');
}

export function tagOfId(id: string): string {
  return id.slice(13, 15);
}

let last = { queue: '', digits: '' };

/** Returns the digits of a lazy job's id that follow the time. */
export function lazyDigitsOf(queue: string): string {
  if (last.queue !== queue) last = { queue, digits: LAZY_DIGIT + tagOfQueue(queue) };
  return last.digits;
}

/** Changes the digits that follow the time in any other id, so that no reader looks for its message or its outcome. */
export function withoutLazyDigit(digits: string): string {
  return digits.startsWith(LAZY_DIGIT) ? `0${digits.slice(1)}` : digits;
}

/** The id of a job from version 0.6.0 or earlier can match by chance, which only costs a request. */
export function mayBeLazy(id: string): boolean {
  return id[12] === LAZY_DIGIT && LAZY_ID.test(id);
}
