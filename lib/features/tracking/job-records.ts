import * as v from 'valibot';
import { type FeatureSettings, ID_PATTERN, isInMemory, type JobBody } from '../../contract/index.js';
import type { Keyring } from '../../encryption/index.js';
import { LONGEST_STEPS_SECONDS } from '../../jobs/index.js';
import type { QueueConnection } from '../../queue/index.js';
import { isDerived, Records, type StateView, type Storage } from '../../state/index.js';
import { ChangeAnnouncer, WatchRequest } from './announced-changes.js';
import type { Message } from './copy-facts.js';
import {
  claimLeftMs,
  type FailedDelivery,
  isDeletedError,
  isFinished,
  type JobRecord,
  recordsOfLinks,
  stateIn,
  STATUS_KIND,
  type StatusView,
  type TrackedJobState,
  UNSETTLED_KIND,
} from './job-record.js';
import {
  dequeued,
  erased,
  isErased,
  neverStored,
  remembered,
  rescheduled,
  stageOfStatus,
  withoutData,
} from './job-status.js';

/** The record of a job that never finishes is kept this long after its last write and its delay. */
export const UNFINISHED_SECONDS = 30 * 24 * 3_600;
/** How many finished jobs a state store in memory keeps by default, for each queue and state. */
export const DEFAULT_HISTORY_COUNT = 100_000;
/** A temporary status outlives its job for this long, so that a redelivery or a second copy is recognized. */
const TEMPORARY_SECONDS = 600;
/** A century. Every store can represent a time that is this far away. */
const LONGEST_SECONDS = 100 * 365 * 24 * 3_600;

const SCHEMA = v.object({ state: v.string(), attempts: v.pipe(v.number(), v.integer()) });

/** Looks for a job that has no status yet. Returns undefined if there is no place to look. `last` is its previous result. */
type StandIn = (id: string, last: JobRecord | null) => Promise<JobRecord | null> | undefined;

/** The records of one connection's tracked jobs, and how long each is kept. */
export class JobRecords extends Records<JobRecord> {
  /** A copy of each outcome whose delivery may not be settled yet. Retention leaves these alone. */
  readonly unsettled = new Records<JobRecord>(() => this.client, {
    kind: UNSETTLED_KIND,
    schema: SCHEMA,
    storage: () => ({ expires: keptFor(UNFINISHED_SECONDS) }),
  });

  readonly watchRequest = new WatchRequest(() => this.client);
  readonly announcer = new ChangeAnnouncer(() => this.client);

  /** Decrypts the arguments and the result in a record. */
  readonly keyring: Keyring;
  readonly #history: FeatureSettings['history'];
  readonly #connection: string;
  /** A broker cannot list its jobs. Elsewhere a second list would only slow each write down. */
  readonly #listsUnfinished: boolean;
  readonly #standIn: StandIn;

  constructor(connection: QueueConnection, standIn: StandIn) {
    // Job ids are unique everywhere, so connections that share a store share this kind. A moved job keeps its status.
    super(() => connection.state('A tracked job'), {
      kind: STATUS_KIND,
      schema: SCHEMA,
      waitable: {
        subject: 'job',
        queueOf: (view) => (stateIn(view) === 'waiting' ? view.value?.queue : undefined),
        stableMs,
      },
      storage: (record) => this.#storageOf(record),
      // Another connection can only end a job.
      stored: (record) =>
        (record.stepsSeconds === undefined && record.parent === undefined) || isFinished(record.state)
          ? record
          : { connection: connection.storedName, ...record },
    });
    this.#standIn = standIn;
    this.#listsUnfinished = !connection.backend.capabilities.browse;
    this.keyring = connection.keyring;
    this.#history = connection.settings.history;
    this.#connection = connection.storedName;
  }

  /** Like `read()`, but it also knows an outcome that the history has dropped before its settlement. */
  async readKept(id: string, read = (records: Records<JobRecord>) => records.read(id)): Promise<StatusView> {
    const view = await read(this);
    return view.value === null ? { ...view, value: (await read(this.unsettled)).value } : view;
  }

  /** Like `find()`, but it also knows a job that waits in a flow or an outbox, and gets its status when it leaves there. */
  async findEarly(id: string, last?: StatusView): Promise<StatusView> {
    const view = await this.find(id, last?.record ? last : undefined);
    const held =
      view.record === null && ID_PATTERN.test(id) ? this.#standIn(id, last?.value ?? null) : undefined;
    if (held === undefined) return view;
    const value = await held;
    // The job may have left that place between the two reads.
    return value === null ? this.find(id) : { ...view, value };
  }

  protected override findToWatch(id: string, last?: StatusView): Promise<StatusView> {
    // In the tick of a running job's poll, this needs no request of its own.
    this.announcer.flush();
    return this.findEarly(id, last);
  }

  protected override onWritten(id: string, { value }: StatusView): void {
    if (value === null || isFinished(value.state)) this.announcer.forget(id);
    else this.announcer.note(id);
  }

  /** Gives a waiting lazy job its record, so that its status stays here when its message leaves. */
  async keepApart(id: string): Promise<void> {
    await this.update(id, (status, view) =>
      isDerived(view.record?.version) && stateIn(view) === 'waiting' ? status : undefined,
    );
  }

  /** Call when a cancelled job has left its queue. Its retention starts now. */
  async dequeued(id: string, job?: Message): Promise<void> {
    await this.update(id, (record, view) => dequeued(record, view, job));
  }

  /** Like `dequeued()`, for a job whose message may have escaped a purge. */
  async purged(id: string): Promise<void> {
    const { value } = await this.read(id);
    if (!value?.isQueued) return;
    await this.unsettled.update(id, () => remembered(value));
    await this.dequeued(id);
  }

  /** Removes the data from the status of a failed job, unless `isDeleted` says that it shows another failure. */
  async deleteData(
    id: string,
    isDeleted: (delivery: FailedDelivery | undefined) => boolean = () => true,
  ): Promise<void> {
    const change = (record: JobRecord | null) =>
      isDeleted(record?.failedDelivery) ? withoutData(record) : undefined;
    await Promise.all([this.update(id, change), this.unsettled.update(id, change)]);
  }

  /** Call when an outcome is settled. `own` is the copy that its run has written. That of a later run stays. */
  deleteCopy(id: string, own: StatusView | undefined): Promise<unknown> {
    const version = own?.record?.version;
    if (!version) return this.unsettled.update(id, () => null);
    if (own.value?.state !== 'failed') return this.unsettled.deleteIf(id, version);
    // `deleteData()` may have changed the version.
    const isOwn = ({ record, value }: StatusView) =>
      record?.version === version || isDeletedError(value?.error ?? null);
    return this.unsettled.update(id, (_, view) => (isOwn(view) ? null : undefined), own);
  }

  /** Leaves only a marker of a job's status. Returns false if the job can still run. */
  async erase(id: string, queue: string, known: StatusView): Promise<boolean> {
    const { value } = await this.update(id, (_, view) => erased(view, queue, Date.now()), known);
    if (value === null || !isErased(value)) return false;
    await this.unsettled.update(id, () => null);
    return true;
  }

  /** Cancels the tracked jobs that follow a job in its chain, because they will never be stored. */
  cancelLaterLinks(body: JobBody): Promise<void> {
    return this.updateLaterLinks(body, (record) => neverStored(record, Date.now()));
  }

  async updateLaterLinks(
    { chain, pushedAt }: JobBody,
    change: (record: JobRecord) => JobRecord | undefined,
  ): Promise<void> {
    await Promise.all(
      recordsOfLinks(chain, pushedAt).map(({ id, record }) =>
        this.update(id, (stored) => change(stored ?? record)),
      ),
    );
  }

  /** Call before a waiting job gets a new delay, so that its record outlives that. */
  async keepThrough(id: string, delaySeconds: number): Promise<void> {
    await this.update(id, (record) => rescheduled(record, delaySeconds));
  }

  /** How many seconds the status of a job is kept after it has finished. */
  retentionOf({ queue, body: { track } }: { readonly queue: string; readonly body: JobBody }): number {
    return track?.retentionSeconds ?? this.historyOf(queue).maxAgeSeconds;
  }

  /** How long finished jobs of a queue are kept, and how many if the options say so. */
  historyOf(queue: string): { readonly maxAgeSeconds: number; readonly maxCount: number | undefined } {
    const { maxAgeSeconds, maxCount, queues } = this.#history;
    const own = queues !== undefined && Object.hasOwn(queues, queue) ? queues[queue] : undefined;
    return { maxAgeSeconds: own?.maxAgeSeconds ?? maxAgeSeconds, maxCount: own?.maxCount ?? maxCount };
  }

  /** See `default-count.ts`. */
  hasDefaultCount(queue: string): boolean {
    return this.historyOf(queue).maxCount === undefined && isInMemory(this.client.store);
  }

  /** How many finished jobs of a queue are kept in each state. */
  maxCountOf(queue: string): number {
    return this.hasDefaultCount(queue) ? DEFAULT_HISTORY_COUNT : (this.historyOf(queue).maxCount ?? Infinity);
  }

  /** See `HistoryLists`. */
  statusBehind(view: StateView): JobRecord | null {
    return this.viewOf(view).value;
  }

  /** The group in which the jobs of a queue are listed. */
  groupOf(queue: string, state: TrackedJobState): string {
    return `${this.#connection}:${queue}:${state}`;
  }

  /** Returns the queue whose successes a group lists, or undefined for any other group. */
  queueOfSuccesses(group: string): string | undefined {
    const queue = group.split(':').at(-2);
    return queue !== undefined && group === this.groupOf(queue, 'succeeded') ? queue : undefined;
  }

  #storageOf(record: JobRecord): Storage {
    const { state, queue, pushedAt, finishedAt = 0, delaySeconds = 0, stepsSeconds = 0 } = record;
    const { retentionSeconds, isQueued, isTemporary } = record;
    if (!isFinished(state) || isQueued) {
      // These statuses must outlast a backlog. Without its status, a cancelled job would run, and a child would fail its parent.
      const backlogSeconds = isQueued || record.parent !== undefined ? LONGEST_STEPS_SECONDS : 0;
      const expires = keptFor(UNFINISHED_SECONDS + delaySeconds + Math.max(stepsSeconds, backlogSeconds));
      if (isQueued) return { expires, notifies: true };
      if (!this.#listsUnfinished) return { expires };
      return { expires, listed: { group: this.groupOf(queue, state), position: pushedAt || 0 } };
    }
    if (isTemporary) return { expires: keptFor(TEMPORARY_SECONDS) };
    const seconds = retentionSeconds ?? this.historyOf(queue).maxAgeSeconds;
    // The deletion of a failed job must not restart the retention of its status.
    const isDeleted = state === 'failed' && isDeletedError(record.error);
    const ageSeconds = isDeleted ? Math.max(Date.now() - finishedAt, 0) / 1_000 : 0;
    return {
      expires: keptFor(Math.max(seconds - ageSeconds, Math.min(seconds, 1))),
      // Those who wait for the job were notified while its failure was settling.
      notifies: stageOfStatus(record) !== 'failed',
      // A cancelled job joins the history when it leaves its queue, and `events()` reads only the newest entries.
      listed: {
        group: this.groupOf(queue, state),
        position: state === 'cancelled' ? -Date.now() : -finishedAt,
      },
    };
  }
}

/** A claim can expire, and so can the deletion of a job's steps. A job in a flow or an outbox has no status to write yet. */
function stableMs(view: StatusView): number {
  if (view.record === null || view.value?.isForgetting) return 0;
  return stateIn(view) === 'waiting' ? Infinity : claimLeftMs(view);
}

export function keptFor(seconds: number): { readonly inMs: number } {
  return { inMs: Math.ceil(Math.min(seconds, LONGEST_SECONDS) * 1_000) };
}
