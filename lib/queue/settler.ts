import * as v from 'valibot';
import {
  type AckSettlement,
  DEFERRED_RANK,
  DELAY_SECONDS,
  failedSettlement,
  failedWrite,
  type FailureCause,
  graceRoundsOf,
  type HeaderChanges,
  InvalidQueueArgumentException,
  marksOf,
  type NewJob,
  parseArgument,
  type QueueBackend,
  type QueuedJob,
  type Settlement,
  type SettleOutcome,
  StaleJobHandleException,
  SECONDS_OPTION,
} from '../contract/index.js';
import { strictOptions } from '../internal/options.js';
import type { Secrets } from '../jobs/index.js';
import type { Chains } from './chains.js';
import { failureOf } from './failure-of.js';
import type { Verdict } from './feature.js';
import type { JobWriter } from './pusher.js';

const DELAY_OPTION = strictOptions({ delaySeconds: v.optional(DELAY_SECONDS, 0) });

/** The delay before a released or deferred job is delivered again. */
export interface DelayOption {
  /** In seconds. Defaults to 0. */
  readonly delaySeconds?: number;
}

/**
 * Sends settlements. A worker uses `attempt()`, which returns the outcome. The other methods serve `QueueConsumer` and the
 * conformance suite. They throw `StaleJobHandleException` if the delivery has ended, `ServerRefused` if the call may be
 * repeated, and another `QueueServerException` if the outcome is unknown.
 */
export class Settler {
  readonly #connection: JobWriter;
  readonly #backend: QueueBackend;
  readonly #chains: Chains;
  /** Deliveries whose follow-ups were sent ahead of the ack. A repeated ack must not store them again. */
  readonly #followUps = new WeakMap<QueuedJob, 'stored' | 'unknown'>();

  constructor(connection: JobWriter, chains: Chains) {
    this.#connection = connection;
    this.#backend = connection.backend;
    this.#chains = chains;
  }

  /** Translates a verdict for the backend. `secrets` are removed from a stored error. */
  settlementOf(job: QueuedJob, verdict: Verdict, secrets?: Secrets): Settlement {
    const { handle: receipt, header } = job;
    switch (verdict.action) {
      case 'succeed':
        return { operation: 'ack', receipt, followUps: verdict.followUps?.jobs ?? [] };
      case 'park':
      case 'discard':
        return { operation: 'ack', receipt, followUps: [] };
      case 'retry':
        return releaseOf(job, verdict.delaySeconds, { attempts: header.attempts + 1 });
      case 'postpone': {
        const marks = { isWakeUp: marksOf(header).isWakeUp, postponedRounds: verdict.postponedRounds };
        return releaseOf(job, verdict.delaySeconds, { graceRounds: graceRoundsOf(marks) });
      }
      case 'requeue':
        return releaseOf(job, verdict.delaySeconds, {});
      case 'defer': {
        const rank = this.#backend.capabilities.priorityLevels === 'none' ? {} : { rank: DEFERRED_RANK };
        const changes = { deferrals: header.deferrals + 1, ...rank };
        return { operation: 'defer', receipt, changes, delaySeconds: verdict.delaySeconds };
      }
      case 'fail':
        return {
          operation: 'fail',
          receipt,
          failure: failureOf(verdict.error, verdict.cause, secrets?.forStorage),
          ...(verdict.holdGroupSeconds !== undefined && { holdGroupSeconds: verdict.holdGroupSeconds }),
        };
    }
  }

  /**
   * Sends a settlement once. Follow-ups are stored atomically with the ack if the backend can. Otherwise they are stored
   * first, so they may run twice but are never lost, and `stored` is called in between.
   */
  attempt(job: QueuedJob, settlement: Settlement, stored?: () => void): Promise<SettleOutcome> {
    if (settlement.operation === 'ack' && !this.#isAtomic(job, settlement.followUps)) {
      return this.#storeThenAck(job, settlement, stored);
    }
    // It is not an async method, because every job would pay for that.
    try {
      return Promise.resolve(this.#backend.settle([settlement])).then(onlyOutcome, failedSettlement);
    } catch (error) {
      return Promise.reject(error).catch(failedSettlement);
    }
  }

  /** `followUps` defaults to the next job of the chain. */
  async ack(job: QueuedJob, followUps?: readonly NewJob[]): Promise<void> {
    const next = followUps === undefined ? this.#chains.nextLink(job) : undefined;
    const jobs = followUps ?? next?.jobs ?? [];
    try {
      await this.#settle(job, { operation: 'ack', receipt: job.handle, followUps: jobs }, next?.end);
      next?.end();
    } catch (error) {
      next?.end(error, error instanceof StaleJobHandleException ? 'refused' : 'unknown');
      throw error;
    }
  }

  async release(job: QueuedJob, options: DelayOption = {}): Promise<void> {
    const delaySeconds = this.#parseDelay('release()', options);
    await this.#settle(job, this.settlementOf(job, { action: 'retry', error: null, delaySeconds }));
  }

  async defer(job: QueuedJob, options: DelayOption = {}): Promise<void> {
    const delaySeconds = this.#parseDelay('defer()', options);
    await this.#settle(job, this.settlementOf(job, { action: 'defer', error: null, delaySeconds }));
  }

  async requeue(job: QueuedJob, options: DelayOption = {}, changes: HeaderChanges = {}): Promise<void> {
    await this.#settle(job, releaseOf(job, this.#parseDelay('requeue()', options), changes));
  }

  async fail(
    job: QueuedJob,
    error: unknown,
    cause: FailureCause = 'fatal',
    secrets?: Secrets,
  ): Promise<void> {
    await this.#settle(job, this.settlementOf(job, { action: 'fail', error, cause }, secrets));
  }

  async extend(job: QueuedJob, options: { readonly seconds: number }): Promise<void> {
    const { seconds } = parseArgument('extend()', SECONDS_OPTION, options);
    if (!this.#backend.capabilities.extend) {
      throw new InvalidQueueArgumentException(
        `extend(): the backend "${this.#backend.driver}" has no leases. A delivery lasts as long as its connection, ` +
          'so remove the call.',
      );
    }
    await this.#settle(job, { operation: 'extend', receipt: job.handle, seconds });
  }

  #isAtomic(job: QueuedJob, followUps: readonly NewJob[]): boolean {
    if (followUps.length === 0) return true;
    if (this.#connection.staging?.takes(followUps)) return false;
    const { atomicFollowUps } = this.#backend.capabilities;
    if (atomicFollowUps !== 'same-queue') return atomicFollowUps;
    return followUps.every(({ queue }) => queue === job.queue);
  }

  async #storeThenAck(job: QueuedJob, ack: AckSettlement, stored?: () => void): Promise<SettleOutcome> {
    const before = this.#followUps.get(job);
    if (before === undefined && (await this.#wasTaken(job))) return { status: 'stale' };
    if (before !== 'stored') {
      const outcomes = await this.#connection
        .store(ack.followUps, { followUps: true })
        .catch((error: unknown) => [failedWrite(error)]);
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

  /** `erase()` stops an untracked chain by deleting the message of its running job. */
  async #wasTaken(job: QueuedJob): Promise<boolean> {
    const { handle: receipt, leaseSeconds: seconds, body } = job;
    const isBroker = !this.#backend.capabilities.atomicFollowUps;
    if (body.track || body.chain.length === 0 || seconds === null || isBroker) return false;
    return (await this.attempt(job, { operation: 'extend', receipt, seconds })).status === 'stale';
  }

  #parseDelay(call: string, options: DelayOption): number {
    const { driver, capabilities } = this.#backend;
    const { delaySeconds } = parseArgument(call, DELAY_OPTION, options);
    if (delaySeconds <= capabilities.maxReleaseDelaySeconds) return delaySeconds;
    throw new InvalidQueueArgumentException(
      `${call}: delaySeconds must be at most ${capabilities.maxReleaseDelaySeconds} on the backend "${driver}", ` +
        `but got ${delaySeconds}.`,
    );
  }

  async #settle(job: QueuedJob, settlement: Settlement, stored?: () => void): Promise<void> {
    const outcome = await this.attempt(job, settlement, stored);
    if (outcome.status === 'applied') return;
    throw outcome.status === 'stale'
      ? new StaleJobHandleException(settlement.operation, job.queue, job.id)
      : outcome.error;
  }
}

function onlyOutcome(outcomes: readonly SettleOutcome[]): SettleOutcome {
  if (outcomes[0] === undefined) throw new TypeError("The backend's settle() returned no outcome.");
  return outcomes[0];
}

function releaseOf(job: QueuedJob, delaySeconds: number, changes: HeaderChanges): Settlement {
  return { operation: 'release', receipt: job.handle, changes, delaySeconds };
}
