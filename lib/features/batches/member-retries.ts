import {
  inKnownQueue,
  type JobBody,
  keepsFailedJobs,
  type NewJob,
  type QueueBackend,
  type StoreOutcome,
} from '../../contract/index.js';
import { Batcher } from '../../internal/batcher.js';
import { GroupOrder, isInBackend, jobIn, storeEach } from '../../queue/index.js';
import { newJobOf, type Records, WithEffects } from '../../state/index.js';
import { prepareRetry, stateIn, type Tracker } from '../tracking/index.js';
import { memberIdOf } from './batch-record.js';
import type { BatchRecords } from './batch-records.js';
import {
  copyOf,
  isDeletedMember,
  isReplaced,
  type MemberFailure,
  replacedBy,
  withArgumentsOf,
  withRetry,
} from './member-failure.js';

const APPLIED: StoreOutcome = { status: 'applied' };
/** The member stays failed, as it does if another job has its key. */
const DELETED: StoreOutcome = { status: 'duplicate' };

/** Retries a member as an operator would. If the backend does not have it as a failed job, a copy replaces it. */
export class MemberRetries {
  readonly #tracker: Tracker;
  readonly #copies = new Batcher<NewJob, StoreOutcome>({
    send: (jobs) => storeEach(this.#tracker.connection.backend, jobs),
  });

  constructor(tracker: Tracker) {
    this.#tracker = tracker;
  }

  /** It is safe to repeat. The outcome is null if the state store has lost the member. */
  async retry(failures: Records<MemberFailure>, keys: readonly string[]): Promise<(StoreOutcome | null)[]> {
    const unknown = (error: Error): StoreOutcome => ({ status: 'unknown', error });
    const mark = (stored: MemberFailure | null) =>
      stored === null || isDeletedMember(stored)
        ? undefined
        : { ...(withRetry(stored.body, stored) ?? stored), isRetried: true as const };
    const found = await Promise.all(
      keys.map((key) => failures.update(key, mark).then(({ value }) => value, unknown)),
    );
    const members = found.flatMap((failure, place) =>
      failure === null || 'status' in failure
        ? []
        : { failure, place, queue: failure.queue, group: failure.body.group },
    );
    const outcomes = found.map((each) => (each !== null && 'status' in each ? each : null));
    await new GroupOrder(this.#tracker.connection.backend).map(members, async ({ failure, place }) => {
      outcomes[place] = await this.#retry(failures, keys[place] as string, failure).catch(unknown);
    });
    return outcomes;
  }

  async #retry(failures: Records<MemberFailure>, key: string, failure: MemberFailure): Promise<StoreOutcome> {
    if (isDeletedMember(failure)) return DELETED;
    const { backend, keys } = this.#tracker.connection;
    if ((await keys?.retake(newJobOf(failure))) === null) return { status: 'duplicate' };
    const markWaiting = await prepareRetry(this.#tracker, failure);
    await forgetReplaced(backend, failure);
    const status = keepsFailedJobs(backend)
      ? await inKnownQueue(backend).retryFailed(failure.body.id, failure.queue)
      : 'missing';
    if (status === 'duplicate') return { status };
    if (status === 'missing' && (await this.#wasRetried(failure))) return APPLIED;
    const outcome = status === 'retried' ? APPLIED : await this.#replace(failures, key, failure);
    if (outcome.status === 'applied') await markWaiting?.();
    return outcome;
  }

  /** Whether someone else was faster. The outcome of that retry reaches the batch too. */
  async #wasRetried(failure: MemberFailure): Promise<boolean> {
    if (failure.isResumed) return true;
    const view = await this.#tracker.records.read(failure.body.id);
    if (stateIn(view) === 'waiting') return isInBackend(this.#tracker.connection.backend, newJobOf(failure));
    return stateIn(view) === 'running' || view.value?.failedDelivery !== undefined;
  }

  /** The job may be in its queue, so workers drop it only once the copy is stored. */
  async #replace(
    failures: Records<MemberFailure>,
    key: string,
    failure: MemberFailure,
  ): Promise<StoreOutcome> {
    const copy = copyOf(failure, Date.now());
    // Since `failure` was read, `rerun()` may have retried the job with new arguments. This copy replaces that job.
    const jobFor = (stored: MemberFailure | null) => newJobOf(withArgumentsOf(stored ?? copy, copy));
    let view = await failures.update(key, (stored) => {
      const value = isDeletedMember(stored) ? undefined : replacedBy(copy, stored);
      return (
        stored && value && new WithEffects(stored, { completion: () => ({ value, store: [jobFor(stored)] }) })
      );
    });
    // The job was missing because an operator has deleted it since this retry read the copy.
    if (isDeletedMember(view.value)) return DELETED;
    if (replacedBy(copy, view.value) !== undefined) {
      const outcome = await this.#copies.add(jobFor(view.value));
      if (outcome.status !== 'applied') return outcome;
      view = await failures.update(key, (stored) => replacedBy(copy, stored), view);
    }
    await forgetReplaced(this.#tracker.connection.backend, view.value);
    return APPLIED;
  }
}

/** Keeps a worker from mistaking the retry of an untracked member for a redelivery of its failure. */
export async function noteRetry(records: BatchRecords, job: JobBody): Promise<void> {
  if (job.batch?.index === undefined) return;
  const { id, index } = job.batch;
  const { value: batch } = await records.read(id);
  if (batch)
    await records.parts(id, 'failure', batch).update(String(index), (stored) => withRetry(job, stored));
}

/** A job can join the failed jobs while it is replaced. Both sides call this after their write, so one sees the other's. */
export async function forgetReplaced(backend: QueueBackend, failure: MemberFailure | null): Promise<void> {
  if (failure?.replacedUntil === undefined || !keepsFailedJobs(backend)) return;
  const stored = await inKnownQueue(backend).findFailed(failure.body.id, failure.queue);
  const job = stored && jobIn(stored);
  if (job && isReplaced(job.body, failure)) await inKnownQueue(backend).forgetFailed(job.id, job.queue);
}

/** Whether a job that its tree counts as failed has been retried. Another report of that job then follows. */
export async function isRetried({ records }: Tracker, treeId: string, index: number): Promise<boolean> {
  const state = stateIn(await records.read(memberIdOf(treeId, index)));
  return state === 'waiting' || state === 'running' || state === 'succeeded';
}
