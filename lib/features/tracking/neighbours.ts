// What tracking needs from the features that build on it. `lib/module/features.ts` supplies them.
import type { ClearScope, JobBody, QueuedJob, SignalOptions, StepTimeline } from '../../contract/index.js';
import type { ClassFilter } from './class-filter.js';
import type { OutputHooks } from './job-output.js';
import type { FailedDelivery, JobRecord, StatusView } from './job-record.js';

export interface Neighbours {
  readonly steps: StepHooks;
  readonly batches: BatchHooks;
  readonly keys: KeyHooks;
  readonly debouncer: CancelListener;
  readonly scheduleRuns: ScheduleRunHooks;
  readonly outputs: OutputHooks;
}

export interface ScheduleRunHooks {
  /** Deletes the copy of a job's error from the latest runs of its schedule. */
  eraseError(schedule: string, jobId: string): Promise<void>;
}

export interface CancelListener {
  /** Called when a job has been cancelled outside a worker. An error is ignored, so a timer must make up for it. */
  onCancelled(id: string, record: JobRecord): Promise<void>;
}

export interface BatchHooks {
  /**
   * Stands for the status of a job that its flow has not pushed yet. Returns null if the flow has pushed it, and undefined for the
   * id of any other job. `last` is an earlier result.
   */
  heldStatus(id: string, last: JobRecord | null): Promise<JobRecord | null> | undefined;
  /** Called before a failed job is deleted by hand. */
  dropFailed(id: string): Promise<void>;
  /** Deletes a batch's copies of a failed job, unless `isDeleted` says that they belong to another failure. */
  deleteCopies(job: JobBody, isDeleted: (delivery: FailedDelivery | undefined) => boolean): Promise<void>;
  /** The failure of a job without a status is recorded in its batch, if anywhere. */
  beforeUntrackedRetry(job: JobBody): Promise<void>;
}

export interface KeyHooks extends CancelListener {
  /** Reschedules a job that waits in the record of its key, and returns null for any other. */
  rescheduleHeld(id: string, record: JobRecord, delaySeconds: number): Promise<boolean | null>;
}

export interface PurgeHooks {
  /** Ends the tree of a retried job that was cancelled before its start, and that no worker may ever see. */
  afterPurge(id: string): Promise<void>;
  /** Remembers that a broker has just purged a queue. Call it before the time of that purge is taken. */
  notePurge(queue: string, scope: ClearScope): Promise<unknown>;
  /** Cancels a retried job if a purge may have deleted it before its status was written. `since` is on the store's clock. */
  afterRetry(id: string, status: StatusView, since: number): Promise<void>;
}

export interface StepHooks extends CancelListener {
  readonly clearing: PurgeHooks;
  signal(
    id: string,
    name: string,
    data: unknown,
    options: SignalOptions,
    filter?: ClassFilter,
  ): Promise<boolean>;
  timeline(id: string, filter?: ClassFilter): Promise<StepTimeline | null>;
  /** Makes a worker notice the cancellation, even if the caller crashes right after it. */
  beforeCancel(id: string, record: JobRecord): Promise<void>;
  /** Starts the undos of a cancelled job that is not running. It never rejects. */
  afterCancel(id: string): Promise<void>;
  /** Records that an operator asks for the retry of a child. */
  beforeChildRetry(id: string): Promise<unknown>;
  /** Called before a failed job is deleted by hand. Its batch can no longer retry it. */
  beforeDelete(job: QueuedJob): Promise<void>;
  /** Deletes the steps of a job that an operator has deleted from the failed jobs. */
  afterDelete(id: string, parent: string | undefined, keepsDebts: boolean): Promise<void>;
}
