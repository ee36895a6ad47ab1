import { hostname } from 'node:os';
import * as v from 'valibot';
import { waitedMs } from '../../contract/request-timing.js';
import { VERSION } from '../../internal/version.generated.js';
import { type HeldDelivery, PROGRESS_AT, storable } from '../../queue/index.js';
import {
  ABSENT,
  type RecordChange,
  type Records,
  type RecordType,
  type RecordView,
} from '../../state/index.js';
import type { WorkerContext } from '../../worker/index.js';
import { remainingMs } from './erased-samples.js';
import { type Erasable, HOUR_MS, type Unmerged } from './metrics.js';
import { type Recorder, shownGroup } from './recorder.js';

export const WORKERS_GROUP = 'workers';
export const TICK_MS = 1_000;
const BUSY_INTERVAL_MS = 5_000;
const IDLE_INTERVAL_MS = 10_000;
/** A worker is silent this long after its second missed report. */
const GRACE_MS = 5_000;
export const LISTED_MS = 50_000;
/** The record of a killed worker explains its stalled jobs, so it stays this long, or while their leases last. */
const KEPT_MS = 300_000;
const MAX_RUNNING = 100;
const MAX_JOB_NAMES = 500;

/** A job that had a slot when its worker last reported. */
export interface RunningJobInfo {
  readonly id: string;
  readonly name: string;
  readonly queue: string;
  /** Sensitive arguments in it are redacted. */
  readonly group?: string | undefined;
  readonly attempts: number;
  readonly startedAt: Date;
  readonly timeoutSeconds?: number | undefined;
  /** When it last reported progress, began a step or stored a checkpoint, in milliseconds since 1970. */
  readonly progressAt?: number | undefined;
  /** Set if its handler has not been called yet, or has ended. It then waits for a server, a middleware or a listener. */
  readonly isOutsideHandler?: true | undefined;
}

/**
 * A worker with `monitoring`, as it last reported itself. It does so every 5 to 10 seconds.
 *
 * @publicApi
 */
export interface WorkerInfo {
  /** Unlike the name, it is different for every start. */
  readonly id: string;
  readonly name: string;
  readonly host: string;
  readonly pid: number;
  readonly packageVersion: string;
  readonly appVersion: string | null;
  /** The ids of its encryption keys. The first one encrypts, unless `decryptOnly` is set. It is absent if the worker has no key. */
  readonly keyIds?: readonly string[] | undefined;
  /** Set if the worker has keys, but encrypts nothing. */
  readonly decryptOnly?: true | undefined;
  /** A `silent` worker has missed two reports. It was killed, is blocked, or cannot reach the state store. */
  readonly state: 'running' | 'paused' | 'stopping' | 'silent';
  /** When it was paused, in milliseconds since 1970. */
  readonly pausedAt?: number | undefined;
  /** Each watched queue, with the most slots that it may use and the number of its running jobs. */
  readonly queues: readonly {
    readonly name: string;
    readonly slots: number;
    readonly running: number;
    readonly busySlots: number;
  }[];
  readonly slots: number;
  readonly running: number;
  /** The jobs of a chunk share a slot. */
  readonly busySlots: number;
  /** The 100 jobs that have run longest, longest first. */
  readonly jobs: readonly RunningJobInfo[];
  /** The names and aliases of its job classes, or null if it does not list them. */
  readonly jobNames: readonly string[] | null;
  /** The resident memory of its process. */
  readonly memoryBytes: number;
  /** The longest delay of a one-second timer since the previous report. */
  readonly eventLoopDelayMs: number;
  /** How long it waited for the state store in the fastest of its previous three reports. */
  readonly storeDelayMs?: number;
  readonly startedAt: Date;
  readonly seenAt: Date;
}

export interface WorkerRecord extends Erasable, Omit<WorkerInfo, 'id' | 'jobs' | 'startedAt' | 'seenAt'> {
  readonly startedAt: number;
  readonly jobs: readonly (Omit<RunningJobInfo, 'startedAt'> & { readonly startedAt: number })[];
  readonly longestLeaseMs?: number;
  readonly unmerged?: Unmerged;
}

export function workerRecordType(kind: string): RecordType<WorkerRecord> {
  const list = v.custom(Array.isArray);
  return {
    kind,
    prefix: 'worker:',
    schema: v.object({ name: v.string(), startedAt: v.number(), queues: list, jobs: list }),
    storage: (value) => ({
      expires: {
        inMs: Math.max(
          1,
          remainingMs(KEPT_MS + Math.min(Math.ceil(value.longestLeaseMs ?? 0), HOUR_MS), value),
        ),
      },
      listed: { group: WORKERS_GROUP, position: value.startedAt },
    }),
  };
}

export function workerInfoOf(
  id: string,
  { value, record, now }: RecordView<WorkerRecord>,
): WorkerInfo | null {
  if (value === null || record === null) return null;
  const intervalMs = value.running > 0 ? BUSY_INTERVAL_MS : IDLE_INTERVAL_MS;
  const { unmerged: _, longestLeaseMs: __, erased: ___, writtenAt = record.updatedAt, ...shown } = value;
  return {
    id,
    ...shown,
    state: now - writtenAt > 2 * intervalMs + GRACE_MS ? 'silent' : value.state,
    // The record of a worker of an earlier release may lack `busySlots`.
    busySlots: value.busySlots ?? value.running,
    queues: value.queues.map((queue) => ({ ...queue, busySlots: queue.busySlots ?? queue.running })),
    jobs: value.jobs.map((job) => ({ ...job, startedAt: new Date(job.startedAt) })),
    startedAt: new Date(value.startedAt),
    seenAt: new Date(writtenAt),
  };
}

/** Returns the queues that a live worker watches, even if it is paused or stopping. */
export function servedQueues(workers: readonly WorkerInfo[]): Set<string> {
  const live = workers.filter(({ state }) => state !== 'silent');
  return new Set(live.flatMap(({ queues }) => queues.map(({ name }) => name)));
}

/** Keeps the record of one worker up to date. */
export class Heartbeat {
  readonly #startedAt = Date.now();
  #view: RecordView<WorkerRecord> = ABSENT;
  #written = { at: -Infinity, outline: '', hasLongJob: false };
  #tickDueAt = Infinity;
  #delayMs = 0;
  #storeDelays = [0, 0, 0];
  #pausedAt: number | undefined;
  #hasEnded = false;

  constructor(
    private readonly records: Records<WorkerRecord>,
    private readonly id: string,
    private readonly worker: WorkerContext,
    private readonly recorder: Recorder,
    private readonly appVersion: string | null,
    private readonly keys: Pick<WorkerInfo, 'keyIds' | 'decryptOnly'>,
  ) {}

  /** Returns the milliseconds until the next call. A change of state and the first long job are written at once. */
  async tick(): Promise<number> {
    const { options, running } = this.worker;
    const now = performance.now();
    this.#measureDelay();
    this.#pausedAt = options.isPaused ? (this.#pausedAt ?? Date.now()) : undefined;
    const hasLongJob = running().some(({ durationMs }) => durationMs > TICK_MS / 2);
    const outline = [this.#state, options.concurrency, ...options.queues].join();
    const intervalMs =
      running().length > 0 || this.#view.value?.running || this.recorder.hasNews
        ? BUSY_INTERVAL_MS
        : IDLE_INTERVAL_MS;
    const hasChanged = outline !== this.#written.outline || (hasLongJob && !this.#written.hasLongJob);
    if (this.#hasEnded || (!hasChanged && now - this.#written.at < intervalMs)) return TICK_MS;
    this.#written = { at: now, outline, hasLongJob };
    await this.#write();
    // Between two jobs that block the event loop, there is only a moment for an overdue report.
    return this.#delayMs >= BUSY_INTERVAL_MS ? 0 : TICK_MS;
  }

  async #write(): Promise<void> {
    const delayMs = this.#delayMs;
    this.#delayMs = 0;
    const timer = setInterval(() => this.#measureDelay(), TICK_MS).unref();
    try {
      const ms = await waitedMs(async () => {
        const change: RecordChange<WorkerRecord> = (stored, view) => {
          this.recorder.dropErasedSamples(stored === null && this.#view !== ABSENT ? null : view);
          return this.#record(delayMs);
        };
        this.#view = await this.records.update(this.id, change, this.#view);
      });
      this.#storeDelays = [...this.#storeDelays.slice(1), Math.round(ms)];
    } finally {
      clearInterval(timer);
      this.#measureDelay();
    }
  }

  #measureDelay(): void {
    const now = performance.now();
    this.#delayMs = Math.max(this.#delayMs, now - this.#tickDueAt);
    this.#tickDueAt = now + TICK_MS;
  }

  /** The updates of one record are applied in order, so a write in flight cannot bring it back. */
  async end(): Promise<void> {
    this.#hasEnded = true;
    if (this.#written.outline !== '') await this.records.update(this.id, () => null);
  }

  get #state(): WorkerInfo['state'] {
    if (this.worker.stopping.aborted) return 'stopping';
    return this.worker.options.isPaused ? 'paused' : 'running';
  }

  #record(delayMs: number): WorkerRecord {
    const { options, registry, running } = this.worker;
    const deliveries = running();
    const slotsOf = (all: readonly HeldDelivery[]): number =>
      new Set(all.map((each) => each.chunk ?? each)).size;
    const jobs = deliveries.map(reportedJobOf);
    const names = registry.names();
    return {
      name: options.name,
      host: hostname(),
      pid: process.pid,
      packageVersion: VERSION,
      appVersion: this.appVersion,
      ...this.keys,
      state: this.#state,
      pausedAt: this.#pausedAt,
      queues: options.queues.map((name) => ({
        name,
        slots: Math.min(options.concurrencyByQueue?.get(name) ?? Infinity, options.concurrency),
        running: jobs.filter(({ queue }) => queue === name).length,
        busySlots: slotsOf(deliveries.filter(({ job }) => job.queue === name)),
      })),
      slots: options.concurrency,
      running: jobs.length,
      busySlots: slotsOf(deliveries),
      jobs: jobs.sort((a, b) => a.startedAt - b.startedAt).slice(0, MAX_RUNNING),
      jobNames: names === null || names.length > MAX_JOB_NAMES ? null : names,
      memoryBytes: process.memoryUsage.rss(),
      eventLoopDelayMs: Math.round(delayMs),
      storeDelayMs: Math.min(...this.#storeDelays),
      startedAt: this.#startedAt,
      longestLeaseMs: deliveries.reduce(
        (ms, { lease }) => Math.max(ms, (lease?.endsAt ?? 0) - performance.now()),
        0,
      ),
      unmerged: this.recorder.report(),
    };
  }
}

function reportedJobOf(delivery: HeldDelivery): WorkerRecord['jobs'][number] {
  const { job, durationMs, definition, isStarting, isEnding } = delivery;
  return {
    id: job.id,
    name: storable(job.class, 200),
    queue: job.queue,
    group: shownGroup(delivery),
    attempts: job.attempts,
    startedAt: Math.round(Date.now() - durationMs),
    timeoutSeconds: definition?.timeoutSeconds ?? undefined,
    progressAt: PROGRESS_AT.get(delivery),
    isOutsideHandler: isStarting || isEnding || undefined,
  };
}
