import { hasGroups } from '../../contract/index.js';
import { claimOf, hasMovedBefore } from '../../features/tracking/index.js';
import { BusyMap } from '../../internal/busy-map.js';
import { sleep } from '../../internal/time.js';
import {
  type DefinedJob,
  type DeliveryScope,
  type DeliveryScopes,
  type JobDefinition,
  jobDefinition,
  type JobDelivery,
  JobRegistry,
  NOTHING_TO_DISPOSE,
} from '../../jobs/index.js';
import type { HostDependencies } from '../../module/worker/build-worker.js';
import {
  DeliveryData,
  errorText,
  type Feature,
  type HeldDelivery,
  ignoreOutage,
  type Verdict,
} from '../../queue/index.js';
import type { Awaitable } from '../../state/index.js';
import { checkedDelay, requeue } from '../../worker/delivery/verdict.js';
import { jobOf } from '../classes/job.js';
import type { Processor } from '../classes/worker-options.js';
import type { FinishedStatus, QueueBinding } from '../connection/queue-binding.js';
import { addSuccessor } from '../jobs/add-jobs.js';
import { deleteRecords, Retention } from '../jobs/remove-jobs.js';
import { classOf, digestOf } from '../jobs/stored-job.js';
import { Attempt, type Owner } from './attempt.js';

const ATTEMPT = new DeliveryData<Attempt>();
const GLOBAL_RATE_MS = 2_000;
const SUCCESSORS_MS = 30_000;
const OUTAGE_WAIT_MS = 1_000;

export interface AttemptsOptions {
  readonly processor: Processor;
  /** The handlers, middleware and listeners of the application, if it has `NativeHandlers`. */
  readonly native: HostDependencies | undefined;
  /** Stops the worker from fetching for this long. */
  hold(ms: number): void;
  onEnd(): void;
}

/** Gives every name a definition, because a processor takes jobs of any name. */
class AnyName extends JobRegistry {
  readonly fallback = jobDefinition(classOf('unnamed'));

  constructor(
    private readonly queue: string,
    private readonly native: JobRegistry | undefined,
  ) {
    super();
  }

  override names(): null {
    return null;
  }

  override find(name: string): JobDefinition {
    const own = this.native?.find(name);
    return own?.queue === this.queue ? own : this.fallback;
  }
}

/** Connects a native worker to a processor, and emits BullMQ's events. */
export class ProcessorRunner implements Feature, DeliveryScopes {
  readonly registry: AnyName;
  /** The deliveries that are not settled yet, also those that do not run. */
  #unsettled = 0;
  /** The attempts whose last event is still to come. */
  readonly running = new BusyMap<Attempt, true>();
  /** The native worker frees a slot before the outcome is confirmed. The next job waits here, so that events stay in order. */
  readonly #waiting = new Map<Attempt, () => void>();
  /** From `beforeRun()` until `open()`, by id. A job whose lease was lost can be there twice. */
  readonly #opening = new BusyMap<string, Attempt[]>();
  readonly #retention: Retention;
  #finishedAt = 0;
  #successorsAt = 0;

  constructor(
    private readonly owner: Owner,
    private readonly binding: QueueBinding,
    private readonly options: AttemptsOptions,
  ) {
    this.registry = new AnyName(binding.queue, options.native?.registry);
    this.#retention = new Retention(binding);
  }

  get isBusy(): boolean {
    return this.#unsettled + this.running.size > 0;
  }

  async beforeStart(): Promise<void> {
    await this.binding.rate.readGlobal().catch(ignoreOutage);
  }

  /** Notices a new global rate, and adds the successors that a crashed worker has left. */
  async periodicTask(): Promise<number> {
    const { rate, successors, queue } = this.binding;
    const { backend } = this.binding.connection;
    // The reserves of an idle worker show whether there is a rate to read.
    const isIdle = !this.isBusy && !this.owner.isPaused();
    const hasNoRate =
      isIdle && hasGroups(backend) && backend.limitControls?.().lastOverride?.(queue) === null;
    if (!hasNoRate || rate.global) await rate.readGlobal().catch(ignoreOutage);
    if (performance.now() >= this.#successorsAt) {
      this.#successorsAt = performance.now() + SUCCESSORS_MS;
      await successors.forEach(queue, (key) => addSuccessor(this.binding, key)).catch(ignoreOutage);
    }
    return GLOBAL_RATE_MS;
  }

  beforeRun(delivery: HeldDelivery): Awaitable<Verdict | undefined> {
    // A job may have been on its way when the worker was paused.
    if (this.owner.isPaused()) return requeue(new Error('The worker is paused.'));
    const { job } = delivery;
    const attempt = new Attempt(this.owner, this.binding, job);
    ATTEMPT.set(delivery, attempt);
    if (!this.#opening.get(job.id)?.push(attempt)) this.#opening.set(job.id, [attempt]);
    const isFull = this.running.size >= this.owner.concurrency;
    const room = isFull
      ? new Promise<undefined>((resolve) => this.#waiting.set(attempt, resolve as () => void))
      : undefined;
    if (!isFull) this.running.set(attempt, true);
    const { opts, hasNotes, flow } = attempt.entry.label;
    const isNew =
      !hasMovedBefore(job.header) &&
      this.binding.browser?.rescheduleJob !== undefined &&
      !(opts.delay || hasNotes || flow?.isParent);
    return isNew && !this.owner.opts.limiter && !this.binding.rate.global
      ? room
      : this.#prepare(attempt, isNew, room);
  }

  async #prepare(
    attempt: Attempt,
    isNew: boolean,
    room: Promise<void> | undefined,
  ): Promise<Verdict | undefined> {
    await room;
    try {
      const [notes, waitMs] = await Promise.all([
        isNew ? null : this.binding.notes.read(attempt.entry.nativeId),
        this.binding.rate.takeStart(this.owner.opts.limiter),
      ]);
      attempt.notes = notes?.value ?? {};
      attempt.hasNotes = Boolean(notes?.record);
      if (attempt.notes.stacktrace) attempt.retriedAt = notes?.record?.updatedAt;
      if (waitMs === 0) return undefined;
      this.options.hold(waitMs);
      return requeue(new Error('The rate limit has been reached.'));
    } catch (error) {
      this.owner.emitAsError(error);
      this.options.hold(OUTAGE_WAIT_MS);
      return requeue(error);
    }
  }

  startMarginMs(): number {
    const { limiter } = this.owner.opts;
    return limiter ? this.binding.rate.startMarginMs(limiter) : Infinity;
  }

  open(definition: JobDefinition | null, view: JobDelivery): DeliveryScope {
    const candidates = this.#opening.get(view.id);
    const attempt = candidates?.shift();
    if (candidates?.length === 0) this.#opening.delete(view.id);
    if (attempt !== undefined) attempt.view = view;
    const isNative = definition !== this.registry.fallback;
    const scope = this.options.native?.scopes.open(isNative ? definition : null, view);
    this.#unsettled += 1;
    return {
      handle: (job) =>
        isNative
          ? this.#runNative(attempt as Attempt, scope as DeliveryScope, job)
          : (attempt as Attempt).run(this.options.processor, (job as DefinedJob).data),
      failed: scope?.failed,
      resolve: (provider) => (scope as DeliveryScope).resolve(provider),
      dispose: () => {
        this.#unsettled -= 1;
        this.running.delete(attempt as Attempt);
        this.admit();
        this.options.onEnd();
        attempt?.span?.endAttempt();
        return scope?.dispose() ?? NOTHING_TO_DISPOSE;
      },
    };
  }

  async #runNative(attempt: Attempt, scope: DeliveryScope, job: object): Promise<unknown> {
    if (attempt.notes.data !== undefined)
      Object.assign(job, { data: JSON.parse(attempt.notes.data) as unknown });
    const returned = await scope.handle(job);
    try {
      attempt.result =
        JSON.stringify(returned, (_, each) => (typeof each === 'bigint' ? String(each) : each)) ?? 'null';
    } catch (error) {
      this.owner.emitAsError(error);
    }
    return returned;
  }

  staticInstance: NonNullable<DeliveryScopes['staticInstance']> = (provider) =>
    this.options.native?.scopes.staticInstance?.(provider);

  /** Lets waiting attempts start, as far as the concurrency allows. */
  admit(): void {
    if (this.#waiting.size === 0) return;
    for (const [attempt, start] of this.#waiting) {
      if (this.running.size >= this.owner.concurrency) return;
      this.#waiting.delete(attempt);
      this.running.set(attempt, true);
      start();
    }
  }

  afterRun(delivery: HeldDelivery, verdict: Verdict): Awaitable<Verdict | undefined> {
    this.#finishedAt = Date.now();
    const attempt = ATTEMPT.get(delivery);
    if (attempt === undefined || (verdict.action !== 'retry' && verdict.action !== 'defer')) return undefined;
    const { job, failure, dueAt } = attempt;
    if (job === undefined)
      return verdict.action === 'retry' ? attempt.noteNativeFailure().then(() => undefined) : undefined;
    // A spent attempt without a note is a stall, as after a crash.
    if (attempt.isAbandoned && !failure && dueAt === undefined) return { ...verdict, action: 'retry' };
    const delayMs = failure?.retryMs ?? (dueAt ?? 0) - Date.now();
    if (delayMs > 0 || dueAt)
      this.binding.events.publish('delayed', attempt.entry.id, { delay: Date.now() + delayMs });
    else this.binding.events.publish('waiting', attempt.entry.id, { prev: 'active' });
    // BullMQ puts a retried or delayed job behind the others, and a native deferral would go ahead of every priority.
    if (verdict.action === 'defer')
      return { ...verdict, action: 'requeue', ...(dueAt !== 0 && { losesPlace: true }) };
    const longest = this.binding.connection.backend.capabilities.maxReleaseDelaySeconds;
    return {
      ...verdict,
      ...checkedDelay((failure?.retryMs ?? 0) / 1_000, longest, 'The backoff'),
      losesPlace: true,
    };
  }

  afterSettle(delivery: HeldDelivery, verdict: Verdict): Promise<void> | undefined {
    // Tracking skips a job that has its outcome already, or that was removed.
    const attempt = ATTEMPT.get(delivery) ?? new Attempt(this.owner, this.binding, delivery.job);
    if (verdict.action === 'discard')
      return deleteRecords(this.binding, attempt.entry, 'cancelled').then(
        () => undefined,
        this.owner.emitAsError,
      );
    if (verdict.action !== 'succeed' && verdict.action !== 'fail') {
      if (attempt.failure) attempt.emitOutcome('failed');
      return undefined;
    }
    const state = verdict.action === 'fail' ? 'failed' : 'completed';
    if (verdict.action === 'fail' && attempt.failure === undefined) {
      attempt.failure = { error: verdict.error, retryMs: null };
      if (delivery.definition === this.registry.fallback)
        attempt.job ??= jobOf(this.owner, attempt.entry, attempt.notes);
    }
    // A worker whose lease had ended has recorded the success, but has not emitted it. A first delivery is only a second message.
    if (
      delivery.isSkipped &&
      state === 'completed' &&
      hasMovedBefore(delivery.job.header) &&
      delivery.definition === this.registry.fallback
    ) {
      attempt.job = jobOf(this.owner, attempt.entry, attempt.notes);
      attempt.job.returnvalue = claimOf(delivery)?.view.value?.result ?? null;
      attempt.result = JSON.stringify(attempt.job.returnvalue);
    }
    const announce = (): undefined => {
      if (!delivery.isSkipped || state === 'failed' || attempt.job) this.#announce(attempt, state);
    };
    const keep = attempt.keep(state);
    const removing = this.#retention.after(
      attempt.entry,
      state,
      keep,
      attempt.hasNotes || delivery.isSkipped,
    );
    if (removing === undefined) return announce();
    return removing.catch(this.owner.emitAsError).then(async () => {
      const { id, keepLastIfActive } = attempt.entry.label.opts.deduplication ?? {};
      if (keepLastIfActive)
        await addSuccessor(this.binding, digestOf(String(id))).catch(this.owner.emitAsError);
      announce();
      // The history orders jobs by milliseconds, so a tie could make it drop the newer one.
      if (keep.count && this.owner.concurrency === 1 && Date.now() === this.#finishedAt) await sleep(1);
    });
  }

  #announce(attempt: Attempt, state: FinishedStatus): void {
    const { job, entry, result, failure } = attempt;
    const text = state === 'completed' ? result : (job?.failedReason ?? errorText(failure?.error).message);
    const { events } = this.binding;
    events.publish('outcome', null, [
      state,
      entry.id,
      text,
      entry.isTracked ? entry.nativeId : null,
      Date.now(),
    ]);
    if (job === undefined) return;
    job.finishedOn = Date.now();
    if (state === 'completed') job.attemptsMade += 1;
    else job.failedReason = text;
    if (state === 'failed' && job.attemptsMade >= (job.opts.attempts ?? 0))
      events.publish('retries-exhausted', entry.id, { attemptsMade: String(job.attemptsMade) });
    attempt.emitOutcome(state);
  }
}
