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

/** `requestedAt` is a `performance.now()` time, and `claimedAt` is the store's. */
export interface GrantedClaim {
  readonly fields: ReserveClaim;
  readonly requestedAt: number;
  readonly claimedAt: number;
}

/** Any other feature in `requires` may keep a job from starting. That list is the last field of a body. */
export const CLAIMABLE_FEATURES = ['track', 'backoff', 'debounce', 'key', 'steps', ENCRYPTION_FEATURE];

export interface ClaimingOptions extends ReserveOptions {
  readonly claim?: ReserveClaim | undefined;
  /** Set by a worker or a relay, which keeps reserving. A job that is expensive to find may then be left to a later reserve. */
  readonly isRepeated?: boolean | undefined;
}

export interface ClaimedItem extends ReservedItem {
  /** The store's time, if the reserve has claimed the job. Two copies of a job never both have it. */
  readonly claimedAt?: number | undefined;
}
