import * as v from 'valibot';
import {
  type BrowsingBackend,
  canBrowse,
  type FailedJobsBackend,
  keepsFailedJobs,
} from '../../contract/index.js';
import { Limits } from '../../features/limits/index.js';
import {
  type JobRecords,
  keptFor,
  type NotedLog,
  Tracker,
  UNFINISHED_SECONDS,
} from '../../features/tracking/index.js';
import { uniqueText } from '../../internal/random.js';
import type { QueueClient } from '../../module/connect-queue.js';
import type { QueueConnection } from '../../queue/index.js';
import { Records, type RecordType } from '../../state/index.js';
import type { SourceJob } from '../jobs/stored-job.js';
import { EventPages, KEPT_MS } from '../running/event-pages.js';
import { RateWindow } from '../running/rate-window.js';
import { Calls, type Patience } from './calls.js';

/** The states in which a job has ended. */
export type FinishedStatus = 'completed' | 'failed';
/** The state of a job. */
export type JobState = FinishedStatus | 'active' | 'delayed' | 'prioritized' | 'waiting' | 'waiting-children';
/** Selects jobs to list or count. */
export type JobType = JobState | 'repeat' | 'wait' | 'paused';
/** What `updateProgress()` accepts. */
export type JobProgress = string | boolean | number | object;

/** What BullMQ shows of a job and a native job lacks. A job that just succeeds has no notes. */
export interface Notes extends NotedLog {
  /** Identifies the last change. */
  readonly write?: string;
  /** The JSON of `updateData()`. */
  readonly data?: string;
  readonly progress?: JobProgress;
  readonly stacktrace?: readonly string[];
  readonly failedReason?: string | undefined;
  readonly processedOn?: number | undefined;
  readonly delay?: number;
  /** These two leave out an attempt that is running or has succeeded. */
  readonly attemptsMade?: number;
  readonly attemptsStarted?: number;
  readonly stalledCounter?: number;
  /** The native attempts that are accounted for. Any others ended in a crash. */
  readonly spent?: number;
  readonly end?: { readonly state: FinishedStatus; readonly at: number } | undefined;
}

/** The job that has a deduplication id. Times are on the store's clock. */
export interface Original {
  readonly id?: string | undefined;
  readonly until?: number | undefined;
  readonly delay?: number | undefined;
  /** A producer is adding the next one. */
  readonly lockedUntil?: number | undefined;
}

/** The job keeps its first data, so notes with later data must not expire before it runs or is retried. */
const UPDATED_DATA_MS = 365 * 24 * 3_600_000;

/** One queue of a client, with the records that only BullMQ's behaviour needs. */
export class QueueBinding {
  readonly connection: QueueConnection;
  /** These two are null on a broker, where the statuses take their place. */
  readonly browser: BrowsingBackend | null;
  readonly failedJobs: FailedJobsBackend | null;
  readonly statuses: JobRecords;
  readonly notes: Records<Notes>;
  readonly originals: Records<Original>;
  /** Lists the unfinished parents of flows by their native ids, which begin with their time. */
  readonly parents: Records<object>;
  /** The jobs of `keepLastIfActive` that wait for an active job, under the same names as `originals`. */
  readonly successors: Records<SourceJob & { readonly token: string }>;
  readonly rate: RateWindow;
  readonly events: EventPages;
  readonly calls: Calls;
  readonly idLocks: Records<{ readonly lastsMs: number }>;

  constructor(
    readonly client: QueueClient,
    readonly queue: string,
    patience: Patience = () => [].values(),
  ) {
    this.connection = client.queue.connection;
    this.calls = new Calls(patience, this.connection.state('A BullMQ class').closed);
    const { backend } = this.connection;
    this.browser = canBrowse(backend) ? backend : null;
    this.failedJobs = keepsFailedJobs(backend) && backend.capabilities.failedJobs === 'yes' ? backend : null;
    this.statuses = this.connection.feature(Tracker).records;
    const lifetime = (delay = 0) => keptFor(UNFINISHED_SECONDS + Math.max(delay, 0) / 1_000);
    this.notes = this.records<Notes>('notes', ({ end, delay = 0, data }) => ({
      expires: lifetime(delay + (data === undefined ? 0 : UPDATED_DATA_MS)),
      listed: { group: `${queue}:${end?.state ?? 'open'}`, position: end ? -end.at : 0 },
    }));
    this.originals = this.records<Original>('original', ({ until, delay, lockedUntil = 0 }) => ({
      expires: until === undefined ? lifetime(delay) : { at: Math.max(until, lockedUntil) },
      listed: { group: queue, position: 0 },
    }));
    this.parents = this.records('parent', () => ({
      expires: lifetime(365 * 24 * 3_600_000),
      listed: { group: queue, position: 0 },
    }));
    this.idLocks = this.records('adding', ({ lastsMs }) => ({ expires: { inMs: lastsMs } }));
    this.successors = this.records('successor', () => ({ listed: { group: queue, position: 0 } }));
    this.rate = new RateWindow(
      this.connection.feature(Limits),
      queue,
      this.records('window', ({ until }) => ({ expires: { at: until } })),
    );
    const expires = { inMs: KEPT_MS };
    this.events = new EventPages(
      this.records('outcomes', ({ at }) => ({ expires, listed: { group: queue, position: -at } })),
      this.records('listener', () => ({ expires })),
      (error) => this.calls.report(error),
    );
  }

  records<Value>(kind: string, storage: RecordType<Value>['storage']): Records<Value> {
    const type = { kind: `bullmq-${kind}`, prefix: `${this.queue}:`, schema: v.object({}), storage };
    return new Records(() => this.connection.state('A BullMQ class'), type);
  }

  /** It waits out an outage, and applies the change once even if a reply is lost. */
  async annotate(nativeId: string, change: (notes: Notes) => Notes): Promise<void> {
    const write = uniqueText();
    const once = (notes: Notes | null) =>
      notes?.write === write ? undefined : { ...notes, ...change(notes ?? {}), write };
    await this.calls.outlast(() => this.notes.update(nativeId, once));
  }
}
