import * as v from 'valibot';
import {
  type BrowsingBackend,
  canBrowse,
  type FailedJobsBackend,
  keepsFailedJobs,
  parseArgument,
} from '../contract/index.js';
import { type JobRecords, keptFor, Tracker, UNFINISHED_SECONDS } from '../features/tracking/index.js';
import { finite } from '../internal/options.js';
import type { QueueClient } from '../module/connect-queue.js';
import type { QueueConnection } from '../queue/index.js';
import { Records, type RecordType } from '../state/index.js';

/** The states in which a job has ended. */
export type FinishedStatus = 'completed' | 'failed';
/** The state of a job. No job is ever `waiting-children`. */
export type JobState = FinishedStatus | 'active' | 'delayed' | 'prioritized' | 'waiting' | 'waiting-children';
/** Selects jobs to list or count. */
export type JobType = JobState | 'repeat' | 'wait' | 'paused';
/** What `updateProgress()` accepts. */
export type JobProgress = string | boolean | number | object;

/** What BullMQ shows of a job and a native job lacks. A job that just succeeds has no notes. */
export interface Notes {
  readonly progress?: JobProgress;
  readonly logs?: readonly string[];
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

/** The starts of a `limiter` until a time. */
export interface RateWindow {
  readonly starts: number;
  readonly until: number;
}

export const NATIVE_STATES = { completed: 'succeeded', failed: 'failed' } as const;

/** One queue of a client, with the records that only BullMQ's behaviour needs. */
export class Store {
  readonly connection: QueueConnection;
  /** These two are null on a broker, where the statuses take their place. */
  readonly browser: BrowsingBackend | null;
  readonly failedJobs: FailedJobsBackend | null;
  readonly statuses: JobRecords;
  readonly notes: Records<Notes>;
  readonly originals: Records<Original>;
  readonly windows: Records<RateWindow>;
  readonly idLocks: Records<{ readonly lastsMs: number }>;

  constructor(
    readonly client: QueueClient,
    readonly queue: string,
  ) {
    this.connection = client.queue.connection;
    this.connection.state('A BullMQ class');
    const { backend } = this.connection;
    this.browser = canBrowse(backend) ? backend : null;
    this.failedJobs = keepsFailedJobs(backend) && backend.capabilities.failedJobs === 'yes' ? backend : null;
    this.statuses = this.connection.feature(Tracker).records;
    const lifetime = (delay = 0) => keptFor(UNFINISHED_SECONDS + Math.max(delay, 0) / 1_000);
    this.notes = this.records<Notes>('notes', ({ end, delay }) => ({
      expires: lifetime(delay),
      listed: { group: `${queue}:${end?.state ?? 'open'}`, position: end ? -end.at : 0 },
    }));
    this.originals = this.records<Original>('original', ({ until, delay, lockedUntil = 0 }) => ({
      expires: until === undefined ? lifetime(delay) : { at: Math.max(until, lockedUntil) },
      listed: { group: queue, position: 0 },
    }));
    this.idLocks = this.records('adding', ({ lastsMs }) => ({ expires: { inMs: lastsMs } }));
    this.windows = this.records<RateWindow>('window', ({ until }) => ({ expires: { at: until } }));
  }

  records<Value>(kind: string, storage: RecordType<Value>['storage']): Records<Value> {
    const type = { kind: `bullmq-${kind}`, prefix: `${this.queue}:`, schema: v.object({}), storage };
    return new Records(() => this.connection.state('A BullMQ class'), type);
  }

  async annotate(nativeId: string, change: (notes: Notes) => Notes): Promise<Notes> {
    const { value } = await this.notes.update(nativeId, (notes) => ({ ...notes, ...change(notes ?? {}) }));
    return value ?? {};
  }

  /** Uses one start of the rate. Returns 0, or the milliseconds until there is one. */
  async takeStart(max: number, duration: number): Promise<number> {
    let waitMs = 0;
    await this.windows.update('', (window, { now }) => {
      const { starts, until } =
        window && window.until > now ? window : { starts: 0, until: now + Math.ceil(duration) };
      waitMs = starts < max ? 0 : until - now;
      return waitMs > 0 ? undefined : { starts: starts + 1, until };
    });
    return waitMs;
  }

  async blockStarts(ms: number): Promise<void> {
    parseArgument('rateLimit()', finite('a number of milliseconds', 0, 1e15), ms);
    await this.windows.update('', (_, { now }) => ({
      starts: Number.MAX_SAFE_INTEGER,
      until: now + Math.ceil(ms),
    }));
  }
}
