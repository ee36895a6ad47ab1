// A built-in backend can claim a tracked job in the request that reserves it, which saves a round trip (ADR 0039).
import { ENCRYPTION_FEATURE } from '../envelope.js';
import type { ReservedItem, ReserveOptions } from '../queue-backend.js';

/**
 * Asks a reserve to claim tracked jobs, which it may ignore. The job must be in its first delivery, with no attempts, the
 * default lease, and only `CLAIMABLE_FEATURES`. Its status must be waiting and have the version `new`. That status becomes
 * running, with one attempt and these fields. `run` is also its new version.
 */
export interface ReserveClaim {
  readonly run: string;
  readonly startedAt: number;
  readonly claimMs: number;
  readonly worker: string;
  readonly appVersion?: string | null | undefined;
}

/** What a worker asks of one reserve. It leaves out a kind of claim that its recent jobs have not needed. */
export interface WantedClaims {
  readonly fields: ReserveClaim;
  /** The same fields as a `leaseClaim`. */
  readonly text: string | undefined;
  readonly includesRecords: boolean;
}

/** `requestedAt` is a `performance.now()` time. */
export interface GrantedClaim {
  readonly fields: ReserveClaim;
  readonly requestedAt: number;
  /** The store's time at which it has claimed the record. It is undefined if the claim is part of a lazy job's lease. */
  readonly claimedAt: number | undefined;
}

/** Any other feature in `requires` may keep a job from starting. That list is the last field of a body. */
export const CLAIMABLE_FEATURES = ['track', 'backoff', 'debounce', 'key', 'steps', ENCRYPTION_FEATURE];

export interface ClaimingOptions extends ReserveOptions {
  readonly claim?: ReserveClaim | undefined;
  /** Printable ASCII without spaces. A reserve may store it with the lease of each tracked job in its first delivery. */
  readonly leaseClaim?: string | undefined;
  /** Set by a worker or a relay, which keeps reserving. A job that is expensive to find may then be left to a later reserve. */
  readonly isRepeated?: boolean | undefined;
}

export interface ClaimedItem extends ReservedItem {
  /** The store's time, if the reserve has claimed the job. Two copies of a job never both have it. */
  readonly claimedAt?: number | undefined;
  /** The reserve has stored the `leaseClaim`, if this is the first delivery of a tracked job. */
  readonly hasLeaseClaim?: boolean;
}
