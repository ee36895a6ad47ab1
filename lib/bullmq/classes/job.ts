import { InvalidQueueArgumentException, OutcomeUnknown } from '../../contract/index.js';
import { allowProxies, markTarget } from '../../internal/bind-members.js';
import {
  deduplicationScope,
  movingJob,
  oneJob,
  removingJob,
  READING,
  UNORDERED,
} from '../connection/calls.js';
import type {
  FinishedStatus,
  JobProgress,
  JobState,
  Notes,
  QueueBinding,
} from '../connection/queue-binding.js';
import { delayJob, markNotes, removeById } from '../jobs/change-job.js';
import { type JobEntry, findJob, hasEnded } from '../jobs/find-jobs.js';
import {
  assertFits,
  type JobsOptions,
  lastFitting,
  MAX_NOTE_BYTES,
  unsupported,
  USE_FLOWS,
} from '../jobs/job-options.js';
import {
  assertNotMissing,
  rejectReadOfData,
  showMissingData,
  showMissingResult,
} from '../jobs/missing-data.js';
import { releaseOriginal } from '../jobs/remove-jobs.js';
import { resetsOf, retryJob, type RetryOptions } from '../jobs/retry-jobs.js';
import { withShownContext } from '../jobs/stored-context.js';
import { dataOf } from '../jobs/stored-job.js';
import { waitForJob } from '../jobs/wait-for-job.js';
import { missingJob, ownedByScheduler, wrongState } from '../names/errors.js';
import { rejectMembers, USE_PROCESSOR } from '../names/unsupported.js';
import type { Untyped } from '../names/untyped.js';
import type { Activity } from '../running/activity.js';
import { type Dependencies, dependenciesOf, JobWithChildren } from './flow-children.js';
import type { ShownOptions } from './installed-job.js';
import type { QueueBase } from './queue-base.js';
import type { QueueEvents } from './queue-events.js';

type Field =
  | 'id'
  | 'name'
  | 'data'
  | 'opts'
  | 'progress'
  | 'returnvalue'
  | 'stacktrace'
  | 'delay'
  | 'priority'
  | 'timestamp'
  | 'attemptsMade'
  | 'attemptsStarted'
  | 'processedOn'
  | 'finishedOn'
  | 'failedReason'
  | 'repeatJobKey'
  | 'deduplicationId';

/** Unlike `Pick`, it can be spelled out in the declaration files of an application, which cannot import this class. */
type Fields<Source, Key extends keyof Source> = { [Each in Key]: Source[Each] };

const MAX_STAMPED_LINES = 200;

/**
 * The fields describe a job when it was read, and the methods ask again.
 */
export class Job<
  Data = Untyped,
  Result = Untyped,
  Name extends string = string,
  Progress extends JobProgress = JobProgress,
> extends JobWithChildren {
  progress = 0 as Progress;
  returnvalue = null as Result;
  stacktrace: string[] | null = null;
  delay: number;
  priority: number;
  timestamp: number;
  attemptsStarted = 0;
  attemptsMade = 0;
  stalledCounter = 0;
  failedReason!: string;
  finishedOn?: number | undefined;
  processedOn?: number | undefined;
  processedBy?: string | undefined;
  deduplicationId?: string | undefined;
  repeatJobKey?: string | undefined;
  token?: string | undefined;
  readonly queueQualifiedName: string;
  readonly #queue: QueueBase;
  #activity: Activity | undefined;

  constructor(
    queue: QueueBase,
    public name: Name,
    public data: Data,
    public opts: ShownOptions = {},
    public id?: string,
  ) {
    super(opts);
    markTarget(this);
    this.#queue = queue;
    this.opts = withShownContext(opts);
    this.delay = opts.delay as number;
    this.priority = opts.priority ?? 0;
    this.timestamp = opts.timestamp || Date.now();
    this.deduplicationId = opts.deduplication?.id;
    this.queueQualifiedName = queue.qualifiedName;
  }

  static fromId<Data = Untyped, Result = Untyped, Name extends string = string>(
    queue: QueueBase,
    id: string,
  ): Promise<Job<Data, Result, Name> | undefined> {
    return queue.withStore(
      async (binding) => {
        const entry = await findJob(binding, id);
        if (entry === null) return undefined;
        return (await loadJob(queue, binding, entry)) as Job<Data, Result, Name>;
      },
      oneJob(id, 'read'),
    );
  }

  /** Rebuilds a job from the result of `asJSON()`. */
  static fromJSON(queue: QueueBase, json: ReturnType<Job['asJSON']>, jobId?: string): Job {
    return Object.assign(new Job(queue, json.name, null, json.opts), json, {
      id: json.id || jobId,
      data: JSON.parse(json.data ?? '{}'),
      returnvalue: JSON.parse(json.returnvalue ?? 'null'),
      stacktrace: JSON.parse(json.stacktrace ?? 'null') ?? [],
    });
  }

  static create<Data, Added>(
    queue: { add(name: string, data: Data, opts?: JobsOptions): Promise<Added> },
    name: string,
    data: Data,
    opts?: JobsOptions,
  ): Promise<Added> {
    return queue.add(name, data, opts);
  }

  static createBulk<Given, Added>(
    queue: { addBulk(jobs: Given[]): Promise<Added[]> },
    jobs: Given[],
  ): Promise<Added[]> {
    return queue.addBulk(jobs);
  }

  static addJobLog(queue: QueueBase, jobId: string, line: string, keepLogs = 0): Promise<number> {
    return new Job(queue, '', null, { keepLogs }, jobId).log(line);
  }

  get queueName(): string {
    return this.#queue.name;
  }

  get prefix(): string {
    return this.queueQualifiedName.slice(0, -this.queueName.length - 1);
  }

  /** BullMQ 5's name for `deduplicationId`. */
  get debounceId(): string | undefined {
    return this.deduplicationId;
  }

  /** It is protected, as in BullMQ. */
  protected toKey(id: string): string {
    return `${this.queueQualifiedName}:${id}`;
  }

  /** @internal */
  setActivity(activity: Activity | undefined): void {
    this.#activity = activity;
  }

  toJSON(): Fields<Job<Data, Result, Name, Progress>, Field> {
    return Object.assign({}, this) as never;
  }

  /** Like `toJSON()`, with the data, the result and the stack traces as strings of JSON. */
  asJSON(): Partial<Record<Field | 'stalledCounter' | 'parent' | 'parentKey', Untyped>> {
    const { id = '' } = this;
    return {
      id,
      name: this.name,
      opts: this.opts,
      repeatJobKey: this.repeatJobKey,
      deduplicationId: this.deduplicationId,
      progress: this.progress,
      attemptsMade: this.attemptsMade,
      attemptsStarted: this.attemptsStarted,
      stalledCounter: this.stalledCounter,
      timestamp: this.timestamp,
      processedOn: this.processedOn,
      finishedOn: this.finishedOn,
      ...(this.parent && { parent: this.parent, parentKey: this.parentKey }),
      data: JSON.stringify(this.data === undefined ? {} : this.data),
      failedReason: JSON.stringify(this.failedReason),
      stacktrace: JSON.stringify(this.stacktrace),
      returnvalue: JSON.stringify(this.returnvalue),
    };
  }

  async getState(): Promise<JobState | 'unknown'> {
    if (this.#activity?.dueAt !== undefined) return this.#activity.dueAt > 0 ? 'delayed' : 'waiting';
    const scope = oneJob(this.id, 'read');
    const entry = await this.#queue.withStore((binding) => findJob(binding, this.id), scope);
    // On a broker, the next job of a scheduler is stored only when it is due, and has no `jobId`.
    const isUpcoming = this.opts.repeat && !this.opts.jobId && this.timestamp + this.delay > Date.now();
    return entry?.state ?? (isUpcoming ? 'delayed' : 'unknown');
  }

  async isCompleted(): Promise<boolean> {
    return (await this.getState()) === 'completed';
  }

  async isFailed(): Promise<boolean> {
    return (await this.getState()) === 'failed';
  }

  async isDelayed(): Promise<boolean> {
    return (await this.getState()) === 'delayed';
  }

  async isActive(): Promise<boolean> {
    return (await this.getState()) === 'active';
  }

  async isWaiting(): Promise<boolean> {
    return (await this.getState()) === 'waiting';
  }

  async isWaitingChildren(): Promise<boolean> {
    return (await this.getState()) === 'waiting-children';
  }

  /** The earlier name of `getIgnoredChildrenFailures()`. */
  getFailedChildrenValues(): Promise<Record<string, string>> {
    return this.getIgnoredChildrenFailures();
  }

  protected readDependencies(): Promise<Dependencies> {
    return this.#queue.withStore(
      async (binding) => dependenciesOf(binding, this.#activity?.entry ?? (await findJob(binding, this.id))),
      this.#activity ? UNORDERED : READING,
    );
  }

  async updateProgress(progress: Progress): Promise<void> {
    await this.storeProgress(progress);
    this.#queue.emit('progress', this, progress);
  }

  /** @internal */
  async storeProgress(progress: Progress): Promise<void> {
    const text = JSON.stringify(progress) ?? '0';
    assertFits('updateProgress()', text);
    this.progress = progress;
    void this.#activity?.view?.progress(JSON.parse(text));
    const data = JSON.parse(text) as JobProgress;
    await this.#annotate(
      'updateProgress',
      text.length,
      () => ({ progress: data }),
      ({ events }, { id }) => events.publish('progress', id, { data }),
    );
  }

  /** Later attempts and reads get this data. */
  async updateData(data: Data): Promise<void> {
    assertNotMissing(data);
    const text = JSON.stringify(data) ?? '{}';
    assertFits('updateData()', JSON.stringify(text));
    Object.defineProperty(this, 'data', { value: data, enumerable: true, writable: true });
    await this.#annotate('updateData', text.length, () => ({ data: text }), markNotes);
  }

  /** Call it in the processor. If this attempt fails, the job is not retried. */
  discard(): void {
    if (this.#activity !== undefined) this.#activity.isDiscarded = true;
  }

  /** Returns the number of lines. The oldest are dropped beyond `keepLogs` or 256 KiB. */
  async log(line: string): Promise<number> {
    assertFits('log()', JSON.stringify([String(line)]));
    const stamp = [Date.now(), this.#activity?.view?.attempts ?? this.attemptsMade] as const;
    let count = 0;
    await this.#annotate('addLog', String(line).length, (notes) => {
      const logs = lastFitting(
        [...(notes.logs ?? []), String(line)].slice(-(this.opts.keepLogs ?? 0)),
        MAX_NOTE_BYTES,
      );
      count = logs.length;
      return { logs, logged: [...(notes.logged ?? []), stamp].slice(-MAX_STAMPED_LINES) };
    });
    return count;
  }

  async clearLogs(keepLogs = 0): Promise<void> {
    await this.#annotate('clearLogs', 0, ({ logs = [] }) => ({
      logs: keepLogs > 0 ? logs.slice(-keepLogs) : [],
    }));
  }

  async remove(options?: { removeChildren?: boolean }): Promise<void> {
    if (this.opts.repeat && !this.opts.jobId && this.attemptsStarted === 0 && (await this.isDelayed()))
      throw ownedByScheduler(this.id);
    const remove = (binding: QueueBinding) => removeById(binding, this.id, options?.removeChildren);
    if (!(await this.#queue.withStore(remove, removingJob(this.id))))
      throw new Error(`Job ${this.id} could not be removed because it is locked by another worker`);
    this.#queue.emit('removed', this);
  }

  removeDeduplicationKey(): Promise<boolean> {
    return this.#queue.withStore(
      (binding) => releaseOriginal(binding, { id: this.id ?? '', label: this }),
      deduplicationScope(this.deduplicationId),
    );
  }

  /** Runs a finished job again. Its attempts keep counting, unless you reset them. */
  async retry(state: FinishedStatus = 'failed', options: RetryOptions = {}): Promise<void> {
    await this.#change(state, 'reprocessJob', (binding, entry) =>
      retryJob(binding, entry, loadJob.bind(null, this.#queue), resetsOf(options)),
    );
    Object.assign(
      this,
      { failedReason: null, finishedOn: null, processedOn: null, returnvalue: null },
      resetsOf(options),
    );
  }

  async promote(): Promise<void> {
    await this.#change('delayed', 'promote', (binding, entry) => delayJob(binding, entry, 0));
    this.delay = 0;
  }

  /** The delay counts from now. */
  async changeDelay(delay: number): Promise<void> {
    const scope = oneJob(this.id);
    await this.#change('delayed', 'changeDelay', (binding, entry) => delayJob(binding, entry, delay), scope);
    this.delay = delay;
  }

  /** Call it in the processor, and then throw `DelayedError`. The job moves when the processor has ended. */
  async moveToDelayed(timestamp: number, _token?: string): Promise<void> {
    if (!Number.isFinite(timestamp))
      throw new InvalidQueueArgumentException(
        'moveToDelayed(): pass the due time in milliseconds since 1970.',
      );
    if (this.#activity === undefined) {
      return this.#change('active', 'moveToDelayed', () => {
        throw unsupported('Moving a job outside its processor', 'Call it on the job that the processor got.');
      });
    }
    this.#activity.dueAt = timestamp;
    this.delay = Math.max(timestamp - Date.now(), 0);
  }

  /** Like `moveToDelayed()` without a delay. Throw `WaitingError` afterwards. */
  async moveToWait(token?: string): Promise<number> {
    await this.moveToDelayed(0, token);
    return 0;
  }

  /** Returns the job's result, or rejects with the reason of its failure or after `ttl` milliseconds. */
  waitUntilFinished(queueEvents: Pick<QueueEvents, 'name' | 'run'>, ttl?: number): Promise<Result> {
    return waitForJob(this.#queue, this, queueEvents, ttl) as Promise<Result>;
  }

  #annotate(
    operation: string,
    bytes: number,
    change: (notes: Notes) => Notes,
    after?: (binding: QueueBinding, entry: JobEntry) => unknown,
  ): Promise<void> {
    const activity = this.#activity;
    if (activity !== undefined) return activity.annotate(change, bytes, after);
    return this.#queue.withStore(async (binding) => {
      const entry = await findJob(binding, this.id);
      if (entry === null && operation === 'clearLogs') return;
      if (entry === null) throw missingJob(this.id, operation);
      const end = hasEnded(entry.state) ? { state: entry.state, at: entry.at ?? Date.now() } : undefined;
      const delay = entry.state === 'delayed' && { delay: entry.label.opts.delay ?? 0 };
      await binding.annotate(entry.nativeId, (notes) => ({ ...delay, ...notes, ...change(notes), end }));
      await after?.(binding, entry);
    }, oneJob(this.id));
  }

  #change(
    state: JobState,
    operation: string,
    apply: (binding: QueueBinding, entry: JobEntry) => Promise<boolean>,
    scope = movingJob(this.id),
  ): Promise<void> {
    return this.#queue.withStore(async (binding) => {
      const entry = await findJob(binding, this.id);
      if (entry === null && operation !== 'promote') throw missingJob(this.id, operation);
      // BullMQ calls a due job delayed until a worker has seen it.
      const isReady = entry?.state === 'waiting' || entry?.state === 'prioritized';
      const isDue =
        state === 'delayed' && isReady && this.delay > 0 && this.timestamp + this.delay <= Date.now();
      if (!isDue && entry?.state !== state) throw wrongState(this.id, state, operation);
      let isReplyLost = false;
      const noteLoss = (error: unknown): never => {
        isReplyLost ||= error instanceof OutcomeUnknown;
        throw error;
      };
      if (await binding.calls.outlast(() => apply(binding, entry).catch(noteLoss))) return;
      // A job that has left its state after a lost reply was promoted or retried. But it has not been postponed.
      if (!isReplyLost || operation === 'changeDelay') throw wrongState(this.id, state, operation);
    }, scope);
  }
}

allowProxies(Job);
rejectMembers(Job, {
  'update()': 'Use updateData().',
  'changePriority()': 'Remove the job, and add it again.',
  'extendLock()': 'The worker renews its locks. Set lockDuration for longer ones.',
  'moveToCompleted() moveToFailed()': USE_PROCESSOR,
  'moveToWaitingChildren() removeChildDependency() removeUnprocessedChildren()': USE_FLOWS,
});

/** `data` saves decoding it again. */
export function jobOf(
  queue: QueueBase,
  entry: JobEntry,
  notes: Notes,
  data = dataOf(entry.args, entry.label),
): Job {
  const { label, state } = entry;
  const job = new Job<Untyped, Untyped, string>(queue, label.name ?? entry.name, data, label.opts, entry.id);
  if (notes.data !== undefined) job.data = JSON.parse(notes.data);
  const made = notes.attemptsMade ?? label.attemptsMade ?? 0;
  job.timestamp = label.opts.timestamp || label.timestamp || entry.pushedAt;
  job.repeatJobKey = label.scheduler?.id;
  job.delay =
    state === 'delayed' || state === 'waiting-children' ? (notes.delay ?? label.opts.delay ?? 0) : 0;
  job.progress = notes.progress ?? 0;
  job.stacktrace = notes.stacktrace?.slice() ?? [];
  job.failedReason = notes.failedReason as string;
  job.stalledCounter = notes.stalledCounter ?? 0;
  job.attemptsMade = made + Number(state === 'completed');
  job.attemptsStarted = (notes.attemptsStarted ?? made) + Number(state === 'completed' || state === 'active');
  return job;
}

export async function loadJob(queue: QueueBase, binding: QueueBinding, entry: JobEntry): Promise<Job> {
  const { nativeId, state, failure } = entry;
  const [{ value: notes }, status] = await Promise.all([
    binding.notes.read(nativeId),
    entry.status ?? (entry.isTracked ? binding.statuses.read(nativeId) : null),
  ]);
  const record = status?.value;
  const job = jobOf(queue, entry, notes ?? {});
  job.processedOn =
    (state === 'active' || hasEnded(state) ? record?.startedAt : undefined) ?? notes?.processedOn;
  if (hasEnded(state)) job.finishedOn = entry.at;
  if (state === 'completed') job.returnvalue = record?.result ?? null;
  // A native handler writes no notes.
  if (state === 'failed' && notes?.failedReason === undefined) {
    job.failedReason = (failure ?? record?.error)?.message ?? '';
    job.stacktrace = failure?.stack ? [failure.stack] : [];
    job.attemptsMade = job.attemptsStarted = notes?.attemptsMade ?? record?.attempts ?? 1;
  }
  if ((entry.args ?? notes?.data) === undefined) (hasEnded(state) ? showMissingData : rejectReadOfData)(job);
  if (state === 'completed' && record?.error) showMissingResult(job);
  return job;
}
