import { failedSettlement, failedStore } from '../contract/failed-outcomes.js';
import {
  type AckSettlement,
  type Capabilities,
  DEFERRED_RANK,
  DELAY_SECONDS,
  type FailSettlement,
  type FailureCause,
  type HeaderChanges,
  InvalidQueueArgumentException,
  type NewJob,
  parseArgument,
  POSITIVE_SECONDS,
  type QueueBackend,
  type QueuedJob,
  type ReturnSettlement,
  type Settlement,
  type SettleOutcome,
  StaleJobHandleException,
} from '../contract/index.js';
import { followUpsOf } from './chain-steps.js';
import { failureOf } from './failure-of.js';

/** How long a job that goes back to its queue stays away. */
export interface DelayOption {
  /** 0 (the default) or a positive finite number. */
  readonly delaySeconds?: number;
}

/** Returns the job to its queue for another attempt. */
export function releaseOf(job: QueuedJob, delaySeconds: number): ReturnSettlement {
  return requeueOf(job, delaySeconds, { attempts: job.header.attempts + 1 });
}

/** Returns the job without spending an attempt, as far as the backend can. `changes` are the worker's own. */
export function requeueOf(job: QueuedJob, delaySeconds = 0, changes: HeaderChanges = {}): ReturnSettlement {
  return { operation: 'release', receipt: job.handle, changes, delaySeconds };
}

/** Returns the job without spending an attempt. Its next delivery comes before the other jobs of the queue. */
export function deferralOf(
  job: QueuedJob,
  delaySeconds: number,
  { priorityLevels }: Capabilities,
): ReturnSettlement {
  const deferrals = job.header.deferrals + 1;
  const changes = priorityLevels === 'none' ? { deferrals } : { deferrals, rank: DEFERRED_RANK };
  return { operation: 'defer', receipt: job.handle, changes, delaySeconds };
}

/** Fails the job permanently. `secrets` are removed from the stored error. */
export function permanentFailureOf(
  job: QueuedJob,
  error: unknown,
  cause: FailureCause,
  secrets: readonly string[],
): FailSettlement {
  return { operation: 'fail', receipt: job.handle, failure: failureOf(error, cause, secrets) };
}

/**
 * Sends settlements. `attempt()` returns the outcome. The other methods resolve when the server applied the settlement.
 * They throw `StaleJobHandleException` when nothing was written, `ServerRefused` when it may be tried again, and another
 * `QueueServerException` when the outcome is unknown.
 */
export class Settler {
  readonly #backend: QueueBackend;
  /** Deliveries whose follow-ups were sent ahead of the ack. A repeated ack must not store them again. */
  readonly #followUps = new WeakMap<QueuedJob, 'stored' | 'unknown'>();

  constructor(backend: QueueBackend) {
    this.#backend = backend;
  }

  /**
   * Sends a settlement once. The next job of a chain is stored atomically with the ack where the backend can. Otherwise
   * it is stored first, so it may run twice but is never lost, and `stored` is called in between.
   */
  async attempt(job: QueuedJob, settlement: Settlement, stored?: () => void): Promise<SettleOutcome> {
    if (settlement.operation === 'ack' && !this.#isAtomic(job, settlement.followUps)) {
      return this.#storeThenAck(job, settlement, stored);
    }
    let outcome: SettleOutcome | undefined;
    try {
      [outcome] = await this.#backend.settle([settlement]);
    } catch (error) {
      return failedSettlement(error);
    }
    if (outcome === undefined) throw new TypeError('The backend returned no outcome for a settlement.');
    return outcome;
  }

  ack(
    job: QueuedJob,
    followUps: readonly NewJob[] = followUpsOf(job, null),
    stored?: () => void,
  ): Promise<void> {
    return this.#settle(job, { operation: 'ack', receipt: job.handle, followUps }, stored);
  }

  async release(job: QueuedJob, { delaySeconds = 0 }: DelayOption = {}): Promise<void> {
    await this.#return(job, releaseOf(job, delaySeconds));
  }

  async defer(job: QueuedJob, { delaySeconds = 0 }: DelayOption = {}): Promise<void> {
    await this.#return(job, deferralOf(job, delaySeconds, this.#backend.capabilities));
  }

  async giveBack(job: QueuedJob, { delaySeconds }: DelayOption = {}, changes?: HeaderChanges): Promise<void> {
    await this.#return(job, requeueOf(job, delaySeconds, changes));
  }

  async fail(
    job: QueuedJob,
    error: unknown,
    cause: FailureCause = 'fatal',
    secrets: readonly string[] = [],
  ): Promise<void> {
    await this.#settle(job, permanentFailureOf(job, error, cause, secrets));
  }

  /** The lease ends `seconds` from now. Refused where there is no lease. */
  async extend(job: QueuedJob, options: { readonly seconds: number }): Promise<void> {
    parseArgument('extend(): seconds', POSITIVE_SECONDS, options.seconds);
    if (!this.#backend.capabilities.extend) {
      throw new InvalidQueueArgumentException(
        `extend(): the backend "${this.#backend.driver}" has no leases; a delivery there ends only with its connection.`,
      );
    }
    await this.#settle(job, { operation: 'extend', receipt: job.handle, seconds: options.seconds });
  }

  #isAtomic(job: QueuedJob, followUps: readonly NewJob[]): boolean {
    if (followUps.length === 0) return true;
    const { atomicFollowUps } = this.#backend.capabilities;
    if (atomicFollowUps !== 'same-queue') return atomicFollowUps;
    return followUps.every(({ queue }) => queue === job.queue);
  }

  async #storeThenAck(job: QueuedJob, ack: AckSettlement, stored?: () => void): Promise<SettleOutcome> {
    const before = this.#followUps.get(job);
    if (before !== 'stored') {
      const outcomes = await this.#backend
        .store(ack.followUps, { followUps: true })
        .catch((error: unknown) => [failedStore(error)]);
      const [failed] = outcomes.flatMap((outcome) => ('error' in outcome ? [outcome] : []));
      if (failed?.status === 'unknown') {
        // One repeat may store the next job twice. Giving up would do that too, and run this job again as well.
        if (before === 'unknown') return { status: 'unknown', error: failed.error, safeToRepeat: false };
        this.#followUps.set(job, 'unknown');
      }
      // The ack itself was not sent.
      if (failed !== undefined) return { status: 'refused', error: failed.error };
      stored?.();
      this.#followUps.set(job, 'stored');
    }
    return this.attempt(job, { ...ack, followUps: [] });
  }

  async #return(job: QueuedJob, settlement: ReturnSettlement): Promise<void> {
    const { operation, delaySeconds } = settlement;
    parseArgument(`${operation}(): delaySeconds`, DELAY_SECONDS, delaySeconds);
    const longest = this.#backend.capabilities.maxReleaseDelaySeconds;
    if (delaySeconds > longest) {
      throw new InvalidQueueArgumentException(
        `${operation}(): delaySeconds: expected at most ${longest} on the backend "${this.#backend.driver}", ` +
          `came ${delaySeconds}.`,
      );
    }
    await this.#settle(job, settlement);
  }

  async #settle(job: QueuedJob, settlement: Settlement, stored?: () => void): Promise<void> {
    const outcome = await this.attempt(job, settlement, stored);
    if (outcome.status === 'applied') return;
    if (outcome.status === 'stale') {
      throw new StaleJobHandleException(settlement.operation, job.queue, job.id);
    }
    throw outcome.error;
  }
}
