import {
  type BrowsingBackend,
  canBrowse,
  hasCompletionMark,
  isCompleted,
  preventCompletion,
  type QueuedJob,
  QueueNotAdministrableException,
  type StoredJob,
} from '../../contract/index.js';
import { jobIn, keepsKeysInStateStore, type QueueConnection } from '../../queue/index.js';
import {
  cancelUnlessRunning,
  claimLeftMs,
  hasBegunSteps,
  isActive,
  isFinished,
  isUndoing,
  type JobRecord,
  stateIn,
  type StatusView,
  type Tracker,
  trackingRemovals,
  withClaimLeft,
} from '../tracking/index.js';
import { isWanted, type KeyState, partsOf, type SentJob } from './key-record.js';

/** A job that has a unique key, or had it. */
export interface Holder {
  readonly id: string;
  /** Null if the job cannot be decoded. */
  readonly name: string | null;
  /** The application asked for tracking. */
  readonly isTracked: boolean;
  /** Null unless the job has a status, which may be a temporary one. Its value is null until that is created. */
  readonly status: StatusView | null;
  /** When the job becomes ready, or null if it is not delayed. */
  readonly runAt: Date | null;
  /** Only a backend with unique keys has it. */
  readonly stored?: StoredJob;
  /** The job was sent to a backend without unique keys so long ago that it may have been purged. */
  readonly hasExpired?: boolean;
}

export type ReadStatus = (id: string) => Promise<StatusView>;

type KeyedBackend = BrowsingBackend & Required<Pick<BrowsingBackend, 'findByKey'>>;

/** Whether a holder has an outcome, and only keeps its key until its handler has ended and it is settled. */
export function hasEnded({ status }: Holder): boolean {
  return status !== null && isFinished(stateIn(status) ?? 'waiting');
}

/** Whether a holder is cancelled and has no running handler. Its removal crashed, or came while a worker had it. */
export function isLeftOver({ status }: Holder): boolean {
  return status?.value?.state === 'cancelled' && claimLeftMs(status) === 0;
}

function markReplaced(record: JobRecord | null, view: StatusView): JobRecord | undefined {
  if (record === null || record.isReplaced || isFinished(record.state)) return undefined;
  return { ...withClaimLeft(record, view), isReplaced: true };
}

/** Returns when a job that a worker has returned to its queue with a delay is due, or 0 for any other job. */
export function redeliveryTime({ value, record }: StatusView): number {
  if (value?.state !== 'waiting' || value.run === undefined) return 0;
  return (record?.updatedAt ?? 0) + (value.delaySeconds ?? 0) * 1_000;
}

/**
 * Finds and removes the jobs that hold the keys of one connection. If the backend has no unique keys, a job holds its key
 * while the key's record lists it and its status is active. So whatever ends the job also frees the key. A job with
 * steps holds its key like that on every backend, from its first delivery on.
 */
export class Holders {
  readonly areInStateStore: boolean;
  readonly readStatus: ReadStatus;
  readonly #connection: QueueConnection;
  readonly #tracker: Tracker;

  constructor(connection: QueueConnection, tracker: Tracker) {
    this.#connection = connection;
    this.#tracker = tracker;
    this.areInStateStore = keepsKeysInStateStore(connection.backend);
    this.readStatus = (id) => tracker.records.read(id);
  }

  /** The backend, if it can find the holder of a key. */
  get backend(): KeyedBackend | null {
    const { backend } = this.#connection;
    return backend.capabilities.unique && canBrowse(backend) && backend.findByKey !== undefined
      ? (backend as KeyedBackend)
      : null;
  }

  /** `what` begins the error. */
  assertFindable(what: string): void {
    const { backend, description } = this.#connection;
    if (!backend.capabilities.unique) this.#connection.state(what);
    else if (this.backend === null) {
      throw new QueueNotAdministrableException(
        `${what} needs a backend that can find a job by its key, but ${description} cannot. Implement findByKey(), or ` +
          'use a built-in backend.',
      );
    }
  }

  /** Asks a backend with unique keys. */
  async inBackend(key: string, read = this.readStatus, transaction?: unknown): Promise<Holder | null> {
    const [queue, hash] = partsOf(key);
    const stored = await this.backend?.findByKey(
      queue,
      hash,
      transaction === undefined ? {} : { transaction },
    );
    if (!stored) return null;
    const job = jobIn(stored);
    const track = this.#connection.hasStateStore ? job?.body.track : undefined;
    return {
      id: stored.id,
      name: job?.class ?? null,
      isTracked: isWanted(track),
      status: track ? await read(stored.id) : null,
      runAt: stored.state === 'delayed' ? stored.dueAt : null,
      stored,
    };
  }

  /** Returns the jobs of a record that may still start or may be running, oldest first. */
  async inRecord({ sent }: Pick<KeyState, 'sent'>, read = this.readStatus): Promise<Holder[]> {
    const holders = await Promise.all(sent.map(async (job) => this.#holderOf(job, await read(job.id))));
    return holders.filter(({ status }) => status !== null && isActive(status));
  }

  /**
   * Returns `changed`, but with the stored last job if the new one had ended before it. A slow call can report a job long
   * after its successor has run. The time of the push alone cannot tell, because an operator may retry an earlier job.
   */
  async keepLatest(stored: KeyState | null, changed: KeyState): Promise<KeyState> {
    const [last, other] = [stored?.last, changed.last];
    if (!last || !other || last.id === other.id || (other.pushedAt ?? 0) > (last.pushedAt ?? 0))
      return changed;
    const [{ value: later }, { value: earlier }] = await Promise.all([
      this.readStatus(last.id),
      this.readStatus(other.id),
    ]);
    const isOvertaken = (earlier?.finishedAt ?? Infinity) < (later?.finishedAt ?? later?.startedAt ?? 0);
    return isOvertaken ? { ...changed, last } : changed;
  }

  /** Cancels and removes a holder unless it is running. Returns whether it has let go of its key. */
  async evict({ id, status, stored }: Holder): Promise<boolean> {
    // The next delivery of a job that has committed `complete()` records its success.
    if (stored !== undefined && hasCompletionMark(stored.body)) return false;
    const mayCommit = status !== null && stateIn(status) === 'waiting' && status.value?.state === 'running';
    if (mayCommit && !(await preventCompletion(this.#connection.backend, id))) return false;
    const view = status && (await cancelUnlessRunning(this.#tracker, id, null));
    if (view !== null && claimLeftMs(view) > 0) {
      await this.#tracker.records.update(id, markReplaced, view);
      return false;
    }
    if (isUndoing(view?.value) && isUndoing((await this.readStatus(id)).value)) return false;
    if (stored === undefined) return true;
    // The next delivery of a job that has an outcome must still settle it.
    return (view?.value?.state ?? 'cancelled') === 'cancelled' && this.remove(stored);
  }

  /** Removes a job from a backend with unique keys. Returns false if it is reserved or gone. */
  async remove({ queue, id }: Pick<QueuedJob, 'queue' | 'id'>): Promise<boolean> {
    const backend = this.backend as KeyedBackend;
    const removal = this.#connection.hasStateStore ? trackingRemovals(backend, this.#tracker) : backend;
    return !(await isCompleted(backend, queue, id)) && removal.removeJob(queue, id);
  }

  /** Keys belong to a queue, which surprises someone who gives two classes the same id as their key. */
  warnOfOtherClass(
    queue: string,
    name: string,
    holder: Holder,
    fate: 'dropped' | 'joined' | 'replaced',
  ): void {
    if (holder.name === null || holder.name === name) return;
    const what = {
      dropped: `A job ${name} was dropped, because a job ${holder.name} has`,
      joined: `A job ${name} was not stored, and its push returned the id of a job ${holder.name} that has`,
      replaced: `A job ${name} replaced a job ${holder.name} that had`,
    }[fate];
    this.#connection.warnOnce(
      `${what} the same unique key in the queue "${queue}". All classes of a queue share its keys. If both jobs ` +
        'should run, begin each key with the name of its class.',
      `key of ${[name, holder.name].toSorted().join(' and ')}`,
    );
  }

  #holderOf({ id, dueAt }: SentJob, status: StatusView): Holder {
    const readyAt = Math.max(dueAt, redeliveryTime(status));
    // A job whose worker has crashed was last seen at the last write of its status.
    const seenAt = status.value?.state === 'running' ? (status.record?.updatedAt ?? 0) : readyAt;
    const stepsSeconds = hasBegunSteps(status.value) ? (status.value?.stepsSeconds ?? 0) : 0;
    const expiresAt = seenAt + (stepsSeconds + this.#connection.settings.uniqueKeyExpirySeconds) * 1_000;
    return {
      id,
      name: status.value?.name ?? null,
      isTracked: isWanted(status.value),
      status,
      runAt: readyAt > status.now && stepsSeconds === 0 ? new Date(readyAt) : null,
      hasExpired: claimLeftMs(status) === 0 && status.now >= expiresAt,
    };
  }
}
