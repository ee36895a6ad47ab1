import {
  canBrowse,
  ConnectionFailed,
  decodeItem,
  FIRST_DELIVERY_SERIAL,
  hasGroups,
  isRejection,
  mayBeLazy,
  type NewJob,
  outcomesOf,
  type QueueBackend,
  type ReservedItem,
  ServerRefused,
  type StoredJob,
  type StoreOutcome,
} from '../../contract/index.js';
import { Tracker } from '../../features/tracking/index.js';
import { isInBackend, type QueueConnection, storeEach } from '../../queue/index.js';
import { BATCH_SIZE } from '../transfer.js';
import { withOwnStore } from '../unconfigured-store.js';
import type { MoveTally, SkipReason } from './move-tally.js';

export type StoreResult = 'stored' | 'already-there' | 'unique-key' | 'refused';

/** The backend that jobs are moved to. */
export class Destination {
  readonly #source: QueueConnection;
  readonly #backend: QueueBackend;
  readonly #tally: MoveTally;
  /** Lookups are limited, because without an index on the id each one scans the queue. */
  #lookupsLeft = BATCH_SIZE;

  constructor(source: QueueConnection, backend: QueueBackend, tally: MoveTally) {
    this.#source = source;
    this.#backend = backend;
    this.#tally = tally;
  }

  /** Returns the job with the same id, header and body, as far as this backend supports them, or why it cannot be moved. */
  convert({ queue, header, body }: ReservedItem | StoredJob, delaySeconds: number): NewJob | SkipReason {
    const { unique, priorityLevels, maxPushDelaySeconds } = this.#backend.capabilities;
    const decoded = decodeItem({ queue, header, body, receipt: null, leaseSeconds: null });
    if (decoded.kind !== 'job') return decoded.kind === 'newer' ? 'newer' : 'undecodable';
    if (delaySeconds > maxPushDelaySeconds) return 'delay';
    const { group, chain, steps, parent, track } = decoded.job.body;
    if (steps ?? parent) return 'steps';
    if (!hasGroups(this.#backend) && [{ group }, ...chain].some((link) => link.group !== undefined))
      return 'group';
    return {
      id: decoded.job.id,
      queue,
      header: {
        ...decoded.job.header,
        // The copy of a lazy job is marked, because the job gets its record before it leaves.
        ...(decoded.job.isLazy && { serial: decoded.job.header.serial + FIRST_DELIVERY_SERIAL }),
        ...(!unique && { uniqueKey: null }),
        ...(priorityLevels === 'none' && { priority: 0, rank: 0 }),
      },
      // A body that was decoded is valid UTF-8.
      body: typeof body === 'string' ? body : new TextDecoder().decode(body),
      delaySeconds,
      group,
      isLazy: (track !== undefined && mayBeLazy(decoded.job.id)) || undefined,
    };
  }

  /** Checks whether an interrupted move has already stored a job. Returns false if that cannot be checked. */
  async has(job: NewJob): Promise<boolean> {
    this.#lookupsLeft -= 1;
    return this.#lookupsLeft >= 0 && isInBackend(this.#backend, job);
  }

  /** Removes a stored job again. Returns false if that is not possible, for example because it is running. */
  async remove({ queue, id }: Pick<NewJob, 'id' | 'queue'>): Promise<boolean> {
    return canBrowse(this.#backend) && this.#backend.removeJob(queue, id);
  }

  /** Returns a result for each job. If it throws, none of the jobs may be removed from the source. */
  async store(jobs: readonly NewJob[]): Promise<StoreResult[]> {
    await this.#keepStatuses(jobs.filter(({ isLazy }) => isLazy));
    try {
      const outcomes = await storeEach(this.#backend, jobs);
      for (const outcome of outcomes) if ('error' in outcome && !isRejection(outcome)) throw outcome.error;
      const results: StoreResult[] = [];
      for (const [index, job] of jobs.entries()) results.push(await this.#resultOf(job, outcomes[index]));
      return results;
    } catch (error) {
      const mayBeStored = !(error instanceof ConnectionFailed || error instanceof ServerRefused);
      if (mayBeStored) this.#tally.mayRunTwice += jobs.length;
      throw error;
    }
  }

  /** The message of a lazy job is its status, which must stay in the source's state store. */
  async #keepStatuses(jobs: readonly NewJob[]): Promise<void> {
    const source = this.#source;
    if (jobs.length === 0 || outcomesOf(source.backend) === undefined) return;
    const { records } = (source.hasStateStore ? source : withOwnStore(source)).feature(Tracker);
    await Promise.all(jobs.map(({ id }) => records.keepApart(id)));
  }

  async #resultOf(job: NewJob, outcome: StoreOutcome | undefined): Promise<StoreResult> {
    if (outcome?.status === 'applied') return 'stored';
    if (outcome?.status !== 'duplicate') return 'refused';
    // The unique key may be held by this very job, if an interrupted move stored it.
    return (await isInBackend(this.#backend, job)) ? 'already-there' : 'unique-key';
  }
}
