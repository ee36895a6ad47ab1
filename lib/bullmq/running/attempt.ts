import { DeferJobException, FailJobException, type QueuedJob } from '../../contract/index.js';
import { Batcher } from '../../internal/batcher.js';
import { isProcessStopping } from '../../module/worker/unmanaged-workers.js';
import {
  generatorError,
  hasObservable,
  isGenerator,
  type JobDelivery,
  notSubscribed,
} from '../../jobs/index.js';
import { errorText, failureOf } from '../../queue/index.js';
import { assertNoChildFailed, obstacleOf } from '../classes/flow-children.js';
import { type Job, jobOf } from '../classes/job.js';
import type { JobInstance } from '../classes/public-job.js';
import type { QueueBase } from '../classes/queue-base.js';
import type { Processor, WorkerOptions } from '../classes/worker-options.js';
import { CALL_BYTES, UNORDERED } from '../connection/calls.js';
import type { FinishedStatus, Notes, QueueBinding } from '../connection/queue-binding.js';
import { type JobEntry, entryOfBody } from '../jobs/find-jobs.js';
import { type Keep, keepOf, lastFitting, processors } from '../jobs/job-options.js';
import { isNamed, UnrecoverableError, warnOnce } from '../names/errors.js';
import { advanceScheduler } from '../schedulers/schedulers.js';
import type { AttemptEnd } from '../telemetry/job-meter.js';
import type { OpenSpan } from '../telemetry/tracing.js';
import type { Activity } from './activity.js';

/** What an attempt needs of its `Worker`. */
export type Owner = QueueBase & {
  readonly id: string;
  readonly opts: WorkerOptions;
  readonly concurrency: number;
  isPaused(): boolean;
};

const MAX_TRACE_BYTES = 128 * 1_024;
const MAX_REASON_LENGTH = 16_384;
const FROM_WAITING = { prev: 'waiting' };
let tokens = 0;

/** One delivery to a processor. It counts attempts as BullMQ does, and throws what makes the native worker agree. */
export class Attempt implements Activity {
  readonly entry: JobEntry;
  view: JobDelivery | undefined;
  /** Undefined until the processor is called, and so for a native handler. */
  job: Job | undefined;
  notes: Notes = {};
  hasNotes = false;
  isDiscarded = false;
  /** For a job that has failed before: when its notes were last written, which every retry does. */
  retriedAt: number | undefined;
  #changes: Batcher<(notes: Notes) => Notes, undefined> | undefined;
  /** The last write of the job's methods. The attempt waits for it, even if the processor does not. */
  #written: Promise<unknown> | undefined;
  dueAt: number | undefined;
  /** The result as JSON. */
  result = 'null';
  /** `retryMs` is null if the job fails permanently. */
  failure: { readonly error: unknown; readonly retryMs: number | null } | undefined;
  controller: AbortController | undefined;
  #reject: ((error: Error) => void) | undefined;
  isAbandoned = false;
  /** It lasts from the start of the processor until the delivery is settled. */
  span: OpenSpan | undefined;

  constructor(
    private readonly owner: Owner,
    private readonly binding: QueueBinding,
    private readonly delivered: QueuedJob,
  ) {
    this.entry = entryOfBody(delivered.body, 'active');
  }

  keep(state: FinishedStatus): Keep {
    const option = state === 'failed' ? 'removeOnFail' : 'removeOnComplete';
    return keepOf(this.entry.label.opts[option] ?? this.owner.opts[option]);
  }

  run(processor: Processor, data: unknown): Promise<unknown> {
    return new Promise((resolve, reject) => {
      this.#reject = reject;
      this.#run(processor, data).then(resolve, reject);
    });
  }

  /** Applies the changes of the job's methods in order. Those that are made during a write share the next one. */
  async annotate(...[change, bytes, after]: Parameters<Activity['annotate']>): Promise<void> {
    const { binding, entry } = this;
    if (this.isAbandoned) throw new Error('Connection is closed.');
    const { leave } = binding.calls.enter(UNORDERED, CALL_BYTES + bytes);
    this.hasNotes = true;
    this.#changes ??= new Batcher({
      overlap: 'never',
      // Each line measures the whole log, so a larger batch would block the event loop.
      maxCount: 100,
      send: async (all) => {
        await binding.annotate(entry.nativeId, (first) =>
          all.reduce((notes, each) => ({ ...notes, ...each(notes), end: undefined }), first),
        );
        return all.map(() => undefined);
      },
    });
    const writing = this.#changes.add(change).then(() => after?.(binding, entry));
    this.#written = writing.then(leave, leave);
    await writing;
  }

  /** Ends the attempt without waiting for its processor. */
  abandon(): void {
    this.isAbandoned = this.#reject !== undefined;
    this.#reject?.(new DeferJobException(0));
  }

  /** Emits the outcome on the worker. Its listeners run in the attempt's span. */
  emitOutcome(event: FinishedStatus): void {
    const { owner, job, failure } = this;
    if (job === undefined) return;
    owner.jobMeter?.countAttempt(job, this.#endOf(event));
    this.span?.recordOutcome(job, this.result, failure);
    const detail: unknown = event === 'completed' ? job.returnvalue : failure?.error;
    this.#inSpan(() => owner.emit(event, job, detail, 'active'));
  }

  #endOf(event: FinishedStatus): AttemptEnd {
    const retryMs = this.failure?.retryMs ?? null;
    if (retryMs === null) return event;
    return retryMs > 0 ? 'delayed' : 'retried';
  }

  #inSpan<T>(work: () => T): T {
    return this.span ? this.span.within(work) : work();
  }

  async #run(processor: Processor, data: unknown): Promise<unknown> {
    const { owner, entry } = this;
    const stalls = this.delivered.attempts - 1 - (this.notes.spent ?? 0);
    if (stalls > 0) await this.#recordStalls(stalls);
    const job = (this.job = jobOf(owner, entry, this.notes, entry.label.isText ? undefined : data));
    this.#announceStart(job, stalls);
    if (entry.label.scheduler)
      await advanceScheduler(owner, this.binding, entry, job).catch(owner.emitAsError);
    if (this.isAbandoned) return undefined;
    job.processedOn = Date.now();
    job.processedBy = owner.opts.name;
    job.token = `${owner.id}:${(tokens += 1)}`;
    job.setActivity(this);
    const signal = processor.length > 2 ? this.#signal() : undefined;
    owner.emit('active', job, 'waiting');
    this.span = owner.tracing?.startAttempt(owner, job);
    processors.running += 1;
    try {
      this.#assertMayStart(job, stalls);
      if (entry.label.flow?.failsWithChild) await assertNoChildFailed(this.binding, entry, this.retriedAt);
      const returned: unknown = await this.#inSpan(() => processor(job as JobInstance, job.token, signal));
      if (isGenerator(returned)) throw generatorError(`The processor of the queue "${owner.name}"`);
      if (hasObservable(returned)) warnOnce(notSubscribed(`The processor of the queue "${owner.name}"`));
      if (this.dueAt === undefined) {
        if (entry.label.flow?.isParent) await this.#assertMayComplete();
        this.result = JSON.stringify(returned) ?? 'null';
        job.returnvalue = returned;
        return entry.isTracked ? JSON.parse(this.result) : undefined;
      }
    } catch (error) {
      // After the shutdown timeout of the process, the job is requeued without using an attempt.
      if (this.isAbandoned || (isProcessStopping() && this.view?.signal.aborted)) throw error;
      await this.#written;
      if (isNamed(error, 'RateLimitError')) {
        this.dueAt ??= 0;
        // This worker may not have seen a new global rate yet.
        await this.binding.rate.readGlobal().catch(owner.emitAsError);
      } else if (error instanceof DeferJobException) this.dueAt = Date.now() + error.seconds * 1_000;
      else if (this.dueAt === undefined) throw await this.#fail(job, error);
      else if (!isNamed(error, 'DelayedError') && !isNamed(error, 'WaitingError')) owner.emitAsError(error);
    } finally {
      processors.running -= 1;
      job.setActivity(undefined);
      if (this.#written !== undefined) await this.#written;
    }
    const delay = Math.max(this.dueAt - Date.now(), 0);
    await this.#note(job, { delay, spent: this.#spentByDeferral });
    owner.jobMeter?.countAttempt(job, this.dueAt > 0 ? 'delayed' : 'waiting');
    throw new DeferJobException(delay / 1_000);
  }

  #announceStart({ timestamp, opts }: Job, stalls: number): void {
    const { events } = this.binding;
    const { id, pushedAt } = this.entry;
    const { delay = opts.delay, processedOn = timestamp } = this.notes;
    // The producer's clock may be ahead.
    const order = events.nextOrder(pushedAt + 1);
    // A job that starts early was promoted, which has its own event.
    if (delay && stalls <= 0 && processedOn + delay <= Date.now() + 1)
      events.publish('waiting', id, { prev: 'delayed' }, order);
    events.publish('active', id, FROM_WAITING, order);
  }

  /** Without this note, the failed attempt of a native handler would count as a stall if a processor gets the job next. */
  noteNativeFailure(): Promise<void> {
    return this.#write({ spent: this.delivered.attempts });
  }

  #signal(): AbortSignal {
    const controller = (this.controller = new AbortController());
    const native = this.view?.signal;
    native?.addEventListener('abort', () => controller.abort(native.reason));
    return controller.signal;
  }

  async #recordStalls(stalls: number): Promise<void> {
    const { attemptsStarted = this.entry.label.attemptsMade ?? 0, stalledCounter = 0 } = this.notes;
    const counters = { attemptsStarted: attemptsStarted + stalls, stalledCounter: stalledCounter + stalls };
    this.notes = { ...this.notes, ...counters, spent: this.delivered.attempts - 1 };
    await this.#write(this.notes);
    this.binding.events.publish('waiting', this.entry.id, { prev: 'active' });
    this.binding.events.publish('stalled', this.entry.id);
    this.owner.emit('stalled', this.entry.id, 'active');
  }

  #assertMayStart(job: Job, stalls: number): void {
    const { maxStalledCount = 1, maxStartedAttempts } = this.owner.opts;
    // BullMQ exempts the jobs of schedulers. The native crash limit still applies to them.
    if (stalls > 0 && job.stalledCounter > maxStalledCount && !job.repeatJobKey)
      throw new UnrecoverableError('job stalled more than allowable limit');
    if (maxStartedAttempts && job.attemptsStarted > maxStartedAttempts)
      throw new UnrecoverableError('job started more than allowable limit');
  }

  /** As in BullMQ, the attempt fails, and the worker also emits the error. An outage does not undo the processor's work. */
  async #assertMayComplete(): Promise<void> {
    const { binding, entry, owner } = this;
    const obstacle = await binding.calls.outlast(() => obstacleOf(binding, entry)).catch(owner.emitAsError);
    if (!obstacle) return;
    owner.emitAsError(obstacle);
    throw obstacle;
  }

  /** Returns what to throw to the native worker. */
  async #fail(job: Job, error: unknown): Promise<unknown> {
    const { attempts, maxAttempts } = this.delivered;
    const { message, stack } = Object(error) as Partial<Error>;
    const { stackTraceLimit = Infinity } = job.opts;
    const traces = [...(job.stacktrace ?? []), ...(typeof stack === 'string' ? [stack] : [])];
    job.failedReason =
      typeof message === 'string' ? message.slice(0, MAX_REASON_LENGTH) : errorText(error).message;
    const retryMs = await this.#retryMs(job, error).catch(
      (thrown: unknown) => (this.owner.emitAsError(thrown), null),
    );
    this.failure = { error, retryMs };
    job.stacktrace =
      stackTraceLimit === 0 ? [] : lastFitting(traces.slice(-stackTraceLimit), MAX_TRACE_BYTES);
    job.attemptsMade += 1;
    job.delay = retryMs ?? 0;
    const notes = { failedReason: job.failedReason, stacktrace: job.stacktrace, delay: job.delay };
    const isNativeLast = attempts >= (maxAttempts ?? 1);
    if (retryMs !== null) {
      // A crash spends a native attempt, but none of BullMQ's.
      await this.#note(job, { ...notes, spent: isNativeLast ? this.#spentByDeferral : attempts });
      return isNativeLast ? new DeferJobException(retryMs / 1_000) : error;
    }
    if (this.keep('failed').count !== 0)
      await this.#note(job, { ...notes, spent: 0, end: { state: 'failed', at: Date.now() } });
    if (isNativeLast) return error;
    return Object.assign(new FailJobException(job.failedReason), {
      name: failureOf(error, 'fatal').error,
      stack,
    });
  }

  async #retryMs(job: Job, error: unknown): Promise<number | null> {
    const { attempts, backoff } = job.opts;
    const isFatal = isNamed(error, 'UnrecoverableError') || error instanceof FailJobException;
    if (isFatal || this.isDiscarded || job.attemptsMade + 1 >= (attempts ?? 0)) return null;
    if (!backoff || typeof backoff === 'number') return 0;
    const { type, delay = 0, jitter = 0 } = backoff;
    const factor = type === 'fixed' ? 1 : 2 ** Math.min(job.attemptsMade, 64);
    if (type === 'fixed' || type === 'exponential')
      return Math.round(delay * factor * (1 - jitter * Math.random()));
    const strategy = this.owner.opts.settings?.backoffStrategy;
    if (strategy === undefined)
      throw new Error(`Unknown backoff strategy ${type}. Give the Worker a settings.backoffStrategy.`);
    const ms = await strategy(job.attemptsMade + 1, type, error as Error, job);
    return ms === -1 ? null : Math.max(Number(ms) || 0, 0);
  }

  get #spentByDeferral(): number {
    return this.delivered.attempts - Number(this.binding.connection.backend.capabilities.freeDeferral);
  }

  #note({ attemptsMade, attemptsStarted, processedOn }: Job, notes: Notes): Promise<unknown> {
    return this.#write({ attemptsMade, attemptsStarted, processedOn, end: undefined, ...notes });
  }

  /** If the write fails, the next delivery counts this attempt as a stall. */
  async #write(notes: Notes): Promise<void> {
    if (this.isAbandoned) return;
    this.hasNotes = true;
    const write = () => this.binding.annotate(this.entry.nativeId, () => notes);
    await this.binding.calls.insist(write).catch(this.owner.emitAsError);
  }
}
