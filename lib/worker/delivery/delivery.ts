import {
  InvalidQueueArgumentException,
  type JobSpan,
  LeaseLostException,
  nowOn,
  QueuedJob,
  QueueServerException,
  StaleJobHandleException,
} from '../../contract/index.js';
import type { ObservedCalls } from '../../internal/observed-promise.js';
import {
  type CompleteOptions,
  type Correction,
  type DeliveryScope,
  type DeliveryWarning,
  type JobDefinition,
  JobDelivery,
  NOTHING_TO_DISPOSE,
  Secrets,
} from '../../jobs/index.js';
import type {
  byHook,
  Feature,
  HeldDelivery,
  RunningStep,
  TelemetryGuard,
  Verdict,
} from '../../queue/index.js';
import { EarlierResult } from '../../queue/reported-value.js';
import { AckCommit } from '../../state/index.js';
import type { Chunk } from '../chunks/chunk.js';
import { type IsolatedRun, KILL_SECONDS } from '../isolation/isolated-run.js';
import type { WorkerDependencies, WorkerOptions } from '../options.js';
import { errorFields, type WorkerLog } from '../report/log.js';
import { endSpan, type Reporter } from '../report/reporter.js';
import { AbortState, TimeLimit } from './abort.js';
import { cannotWriteAndComplete, Completion } from './completion.js';
import { expiryOf, verdictOnExpiry } from './expiry.js';
import { Lease } from './lease.js';
import { throughMiddleware } from './middleware.js';
import type { Postponements } from './postponements.js';
import type { SettlementResult, SettlementSender } from './settlement.js';
import {
  fail,
  readable,
  rebuild,
  requeue,
  type RequeueOptions,
  SUCCEED,
  threw,
  type Thrown,
  verdictOnError,
} from './verdict.js';

/**
 * A delivery only moves down this list, and may skip states. It is settled by whichever comes first of its handler, its
 * timeout and a forced stop. The others then find it `settling` or later, and do nothing.
 */
type State =
  | 'reserved' // The `beforeRun` hooks decide whether the job runs.
  | 'running' // The middleware and the handler run.
  | 'settling' // The verdict is recorded and sent.
  | 'settled' // Listeners and hooks run, and the scope is disposed.
  | 'abandoned'; // It is settled, but its handler ignores the timeout and keeps the slot.

/** What the deliveries of one worker share. */
export interface DeliveryContext extends Omit<WorkerDependencies, 'telemetry'> {
  readonly options: WorkerOptions;
  readonly features: readonly Feature[];
  readonly having: ReturnType<typeof byHook>;
  readonly telemetry: TelemetryGuard;
  readonly log: WorkerLog;
  readonly reporter: Reporter;
  readonly postponements: Postponements;
  readonly sender: SettlementSender;
  readonly redeliveries: {
    handOver(job: QueuedJob, reservedAt: number): boolean;
    remember(delivery: Delivery, verdict: Verdict, result: SettlementResult): void;
  };
  readonly watchdog: { watch(delivery: Delivery): void; checkLag(delivery: Delivery): void };
  readonly slots: {
    settlementSent(delivery: Delivery, verdict: Verdict): void;
    settlementFailed(delivery: Delivery): void;
  };
  readonly onAbandoned: () => void;
  /** For an abandoned delivery, whose `run()` cannot reject until its handler ends. */
  readonly onInternalError: (error: unknown) => void;
}

/** The life of one delivery, from its reservation to the disposal of its scope. The methods are in that order. */
export class Delivery implements HeldDelivery {
  job: QueuedJob;
  /** The job as it came with the current receipt. Its counters were not corrected. */
  delivered: QueuedJob;
  /** This worker's own fetch has reclaimed the job, which the backend has counted as an attempt. */
  isTakenBack = false;
  /** The handler has ended by itself, and not because it was asked to. */
  hasOwnOutcome = false;
  readonly definition: JobDefinition | null;
  /** A chunk replaces them with those of all its jobs, before any of them starts. */
  secrets: Secrets;
  readonly maxAttempts: number;
  /** Null unless the job can expire. It is in milliseconds since 1970. */
  expiresAt: number | null;
  /** When the delivery got its slot, or until then when it arrived. A wait for its chunk's call moves it on. */
  startedAt = performance.now();
  /** Null on a backend without leases. */
  readonly lease: Lease | null = null;
  scope: DeliveryScope | null = null;
  instance: object | null = null;
  handling: Promise<unknown> | null = null;
  resolved: HeldDelivery['resolved'];
  isCompleted: boolean;
  isSkipped = false;
  hasStarted = false;
  isRepeating = false;
  excusedAttempts = 0;
  data: unknown[] | undefined;
  ack: AckCommit | undefined;
  steps: HeldDelivery['steps'];
  aroundHandler: HeldDelivery['aroundHandler'];
  runningStep: HeldDelivery['runningStep'];
  agedPushTime: number | undefined;
  interruption: Verdict | undefined;
  /** Releases the permits with which the job was fetched. `Slots` calls it once. */
  onFree: (() => void) | undefined;
  /** The place of the delivery in `Slots`, or -1 while it has none. */
  slot = -1;
  hasFreedSlot = false;
  /** The deliveries with which it shares its slot and its handler's call. */
  chunk: Chunk | null = null;
  /** How long it has waited in its slot for its chunk's call. */
  chunkWaitMs = 0;
  /** Set from when an isolated job gets its slot. */
  isolated: IsolatedRun | null = null;
  timeLimit: TimeLimit | null = null;
  #pausedAt: number | null = null;
  /** The open calls of `withoutTimeout()`. */
  #waits = 0;
  #hasWritten = false;
  readonly #context: DeliveryContext;
  readonly #abort: AbortState;
  readonly #reservedAt: number;
  #state: State = 'reserved';
  #isSent = false;
  #span: JobSpan | null = null;
  #completion: Completion | null = null;

  /** `reservedAt` is the earliest `performance.now()` time at which the lease may have begun. */
  constructor(context: DeliveryContext, job: QueuedJob, reservedAt: number) {
    const { connection, registry, options } = context;
    this.#context = context;
    this.#reservedAt = reservedAt;
    this.job = job;
    this.delivered = job;
    this.definition = registry.find(job.class);
    this.secrets = Secrets.of(this.definition, job.args);
    this.maxAttempts = job.maxAttempts ?? options.maxAttempts;
    this.expiresAt = expiryOf(job, connection.backend.capabilities);
    this.#abort = new AbortState(job);
    this.isCompleted = job.body.completed !== undefined;
    if (job.body.completed !== undefined)
      this.handling = Promise.resolve(new EarlierResult(job.body.completed));
    if (!connection.backend.capabilities.extend || job.leaseSeconds === null) return;
    this.lease = new Lease(this, job.leaseSeconds * 1_000, reservedAt, context);
  }

  /** Call before `run()` if the delivery had to wait. A handler may have blocked the event loop, and the watchdog with it. */
  takeSlot(now: number): void {
    if (now >= this.dueAt) this.check(now);
    this.startedAt = now;
    this.lease?.keep(false);
  }

  /** Resolves when the handler has ended, whatever it did. Rejects only with an internal error. */
  async run(): Promise<void> {
    const { job } = this;
    const { connection, having, log } = this.#context;
    if (job.lost?.aborted === true) {
      // The server redelivers the job, so there is nothing to run or to settle.
      const error = new StaleJobHandleException('release', job.queue, job.id);
      return this.#report(requeue(null), { status: 'stale', error });
    }
    try {
      while (this.lease?.recovery !== undefined) await this.lease.recovery;
      let verdict: Verdict | undefined;
      // Hooks use index loops, because `for…of` around an `await` allocates for every job.
      for (let index = 0; index < having.beforeRun.length && verdict === undefined; index += 1) {
        const returned = having.beforeRun[index]?.beforeRun?.(this);
        verdict = returned instanceof Promise ? await returned : returned;
        // While the hook waited, the lease may have been lost or the worker forced to stop.
        if (this.#abort.interruption !== null) verdict ??= requeue(this.signal.reason);
      }
      if (this.expiresAt !== null) verdict ??= verdictOnExpiry(this, nowOn(connection.backend));
      this.isSkipped = verdict !== undefined;
      // A job that does not run needs a scope too, for its listeners.
      const view = new JobDelivery(this);
      const scopeFailure = this.#openScope(view);
      if (verdict !== undefined) return await this.#settle(verdict);
      this.#state = 'running';
      this.hasStarted = true;
      const timeLimit = this.#startTimeLimit();
      const attempt = this.#attempt(view, scopeFailure);
      if (timeLimit !== null && (await timeLimit.endsBefore(attempt))) await this.#abandon(attempt);
      else await this.#conclude(await attempt);
    } finally {
      this.#abort.stopListening();
      try {
        const disposal = this.scope?.dispose();
        if (disposal !== NOTHING_TO_DISPOSE) await disposal;
      } catch (error) {
        log.job('error', 'job.disposal-failed', job, null, errorFields(error, this.secrets.forDisplay));
      }
    }
  }

  /** A scope that cannot be opened fails the attempt, as a handler that throws would. */
  #openScope(view: JobDelivery): Thrown {
    try {
      this.scope = this.#context.scopes.open(this.definition, view);
      return null;
    } catch (error) {
      return { error };
    }
  }

  #startTimeLimit(): TimeLimit | null {
    const seconds = this.definition?.timeoutSeconds ?? null;
    if (seconds === null) return null;
    const graceSeconds =
      this.#context.options.timeoutGraceSeconds + (this.isolated === null ? 0 : KILL_SECONDS);
    this.timeLimit = new TimeLimit(this.job, seconds, graceSeconds);
    this.reschedule();
    return this.timeLimit;
  }

  /** Runs the middleware, and the handler inside it. The child of an isolated job does both. Never rejects. */
  #attempt(view: JobDelivery, scopeFailure: Thrown): Promise<Thrown> {
    const { scope } = this;
    const middleware = this.isolated === null ? this.#context.middleware : undefined;
    try {
      if (scope === null) return Promise.resolve(this.#reportStart()).then(() => scopeFailure, threw);
      const running = middleware?.length
        ? throughMiddleware(middleware, scope, view, () => this.#start(scope, view))
        : this.#start(scope, view);
      return running.then((value) => {
        this.resolved = { promise: running, value };
        return null;
      }, threw);
    } catch (error) {
      return Promise.resolve({ error });
    }
  }

  #start(scope: DeliveryScope, view: JobDelivery): Promise<unknown> {
    return this.#reportStart()?.then(() => this.#handle(scope, view)) ?? this.#handle(scope, view);
  }

  #reportStart(): Promise<void> | undefined {
    this.#assertMayStart();
    this.#span = this.#context.telemetry.startJob(this.job);
    return this.#context.reporter.started(this);
  }

  #handle(scope: DeliveryScope, view: JobDelivery): Promise<unknown> {
    const recovery = this.lease?.recovery;
    if (recovery !== undefined) return recovery.then(() => this.#handle(scope, view));
    this.#assertMayStart();
    const instance = rebuild(this.definition, this.job);
    this.instance = instance;
    this.secrets.readAgain(this.definition, this.job.args);
    this.#context.postponements.rebuilt();
    if (this.chunk !== null) return (this.handling = this.chunk.join(this, instance, view));
    const around = this.aroundHandler;
    if (around !== undefined)
      return this.withinSpan(() => (this.handling = around(() => this.#call(scope, instance))));
    return this.withinSpan(() => (this.handling = this.#call(scope, instance)));
  }

  #call(scope: DeliveryScope, instance: object): Promise<unknown> {
    if (this.isolated === null) return scope.handle(instance);
    this.#abort.observe(this.isolated.onAbort);
    return this.isolated.handle(this.#context.telemetry.carrierOfJob(this.#span, this.job));
  }

  /** Middleware and listeners may continue after a timeout, a lost lease or a forced stop. The job may run elsewhere by then. */
  #assertMayStart(): void {
    const reason = this.timeout ?? (this.#state === 'running' ? this.#abort.loss : this.#abort.stopReason);
    if (reason !== null) throw reason;
  }

  /** Fails the attempt now. The handler keeps its slot and scope until it ends, so that the concurrency is not exceeded. */
  async #abandon(attempt: Promise<Thrown>): Promise<void> {
    const { log, options } = this.#context;
    log.job('error', 'job.abandoned', this.job, this.durationMs, {
      timeoutGraceSeconds: options.timeoutGraceSeconds,
      advice:
        'The attempt has failed, but the handler keeps its slot until it ends. Pass delivery.signal to the calls that ' +
        'it awaits.',
    });
    await this.#conclude(null)?.catch(this.#context.onInternalError);
    this.#state = 'abandoned';
    this.#context.onAbandoned();
    await attempt;
    log.job('warn', 'job.abandoned-ended', this.job, this.durationMs);
  }

  /** Turns the end of the attempt into a verdict. A timeout is the failure, whatever the handler made of it. */
  #conclude(thrown: Thrown): Promise<void> | undefined {
    this.#context.watchdog.checkLag(this);
    if (this.#state !== 'running') return undefined;
    const { timeout } = this;
    this.hasOwnOutcome =
      thrown === null ? !this.#hasSeenLoss : this.#interruptionFor(readable(thrown.error)) === null;
    if (timeout === null && thrown === null) return this.#settle(SUCCEED);
    if (timeout === null && this.interruption) return this.#settle(this.interruption);
    const verdict = this.verdictOn(timeout ?? readable(thrown?.error));
    if (!(verdict instanceof Promise)) return this.#settle(verdict);
    // The attempt has failed, so a forced stop must not requeue the job. The lease is still renewed.
    this.#state = 'settling';
    return verdict.then((awaited) => this.#decideAndSend(awaited));
  }

  verdictOn(error: unknown): Verdict | Promise<Verdict> {
    return verdictOnError(this, error, {
      ...this.#context,
      interruption: this.#interruptionFor(error),
      capabilities: this.#context.connection.backend.capabilities,
      hasWorkerFor: (job) => this.#feature('hasWorkerFor')?.hasWorkerFor?.(job),
      onForcedStop: (listener) => (this.isForcedToStop ? listener() : (this.#abort.onStop = listener)),
    });
  }

  #interruptionFor(error: unknown): AbortState['interruption'] {
    const { interruption } = this.#abort;
    // A lost channel cannot make a handler throw that uses neither its signal nor the broker.
    const isUnaffected =
      interruption === 'lease-lost' &&
      this.job.lost?.aborted === true &&
      this.instance !== null &&
      !this.#hasSeenLoss &&
      !(error instanceof QueueServerException);
    return this.timeout !== null || isUnaffected ? null : interruption;
  }

  get #hasSeenLoss(): boolean {
    return this.#abort.loss !== null && this.hasSeenAbort;
  }

  /** Returns the job to its queue without waiting for its handler. Does nothing if it is already being settled. */
  async requeue(reason: Error, how?: RequeueOptions): Promise<void> {
    this.stop(reason);
    await this.#settle(requeue(this.#abort.stopReason, how));
  }

  #settle(verdict: Verdict): Promise<void> | undefined {
    if (this.#state !== 'reserved' && this.#state !== 'running') return undefined;
    this.#state = 'settling';
    return this.#decideAndSend(verdict);
  }

  #decideAndSend(verdict: Verdict): Promise<void> {
    this.chunk?.stopWaitingFor(this);
    return this.#completion?.decide(verdict).then((decided) => this.#send(decided)) ?? this.#send(verdict);
  }

  async #send(verdict: Verdict): Promise<void> {
    const { having, postponements, reporter, sender, slots } = this.#context;
    for (let index = 0; index < having.afterRun.length; index += 1) {
      const returned = having.afterRun[index]?.afterRun?.(this, verdict);
      verdict = (returned instanceof Promise ? await returned : returned) ?? verdict;
    }
    if (verdict.action !== 'succeed') this.ack = undefined;
    reporter.decided(this, verdict);
    // After a stall, this finds out whether the receipt is still valid. A forced stop has no time for that.
    const recovery = this.isForcedToStop ? undefined : this.lease?.recover();
    if (recovery !== undefined) await recovery;
    this.#isSent = true;
    // A renewal must not overtake the settlement.
    const renewal = this.lease?.end();
    if (renewal !== undefined) await renewal;
    const sending = sender.send(this, verdict, () => slots.settlementFailed(this));
    slots.settlementSent(this, verdict);
    const result = await sending;
    postponements.settled(this.job, verdict, this.#reservedAt);
    // The follow-ups can never be stored. Failing this job keeps them for an operator.
    if (result.status === 'rejected') return this.#send(fail(result.error, 'fatal'));
    if (this.ack?.isApplied === false) {
      this.ack = undefined;
      this.isRepeating = true;
      slots.settlementFailed(this);
      return this.#send(SUCCEED);
    }
    const listeners = this.#report(verdict, result);
    if (listeners !== undefined) await listeners;
    if (result.status !== 'applied') return;
    for (let index = 0; index < having.afterSettle.length; index += 1) {
      const returned = having.afterSettle[index]?.afterSettle?.(this, verdict);
      if (returned instanceof Promise) await returned;
    }
  }

  #report(verdict: Verdict, result: SettlementResult): Promise<void> | undefined {
    const { telemetry, reporter, redeliveries, connection } = this.#context;
    this.#state = 'settled';
    if (result.status !== 'applied' || !connection.backend.capabilities.fencedSettlement)
      redeliveries.remember(this, verdict, result);
    // A delivery whose handler never started gets a span too.
    this.#span ??= telemetry.startJob(this.job);
    endSpan(telemetry, this.#span, this, verdict, result);
    if (result.status === 'internal-error') throw result.error;
    return this.withinSpan(() => reporter.settled(this, verdict, result));
  }

  // The handler, the features and the worker use the members below at any point of the life above.

  get state(): State {
    return this.#state;
  }

  get connection(): string {
    return this.#context.connection.name;
  }

  get signal(): AbortSignal {
    return this.#abort.signal;
  }

  get hasSeenAbort(): boolean {
    return this.#abort.isSignalAborted;
  }

  get abortReason(): Error | null {
    return this.#abort.reason;
  }

  /** Whether the error reports that this job was cancelled, has lost its lease or was interrupted. */
  isInterruptedBy(error: Error): boolean {
    const reasons = [this.abortReason, this.#completion?.refusal, Object(this.interruption).error];
    return this.timeout === null && reasons.includes(error);
  }

  get isStarting(): boolean {
    if (this.#state !== 'running') return this.#state === 'reserved';
    return this.instance === null || this.chunk?.isWaiting(this) === true;
  }

  /** Whether the backend may have redelivered the job. */
  get hasLapsed(): boolean {
    return this.lease?.hasLapsed() === true || this.job.lost?.aborted === true;
  }

  get isEnding(): boolean {
    return this.#state === 'settling' || this.#state === 'settled';
  }

  get isForcedToStop(): boolean {
    return this.#abort.stopReason !== null;
  }

  /** How long after a rate has counted the job it may start. It is `Infinity` without a rate. */
  get startMarginMs(): number {
    return Math.min(...this.#context.features.map((each) => each.startMarginMs?.(this) ?? Infinity));
  }

  get durationMs(): number {
    return (this.#pausedAt ?? performance.now()) - this.startedAt;
  }

  /** Null unless the job has timed out. */
  get timeout(): Error | null {
    return this.timeLimit?.error ?? null;
  }

  /** When `check()` next has something to do. */
  get dueAt(): number {
    const limitAt = this.#pausedAt === null && !this.timeLimit?.isHeld ? this.timeLimit?.dueAt : undefined;
    return Math.min(this.lease?.dueAt ?? Infinity, limitAt ?? Infinity);
  }

  reschedule(): void {
    this.#context.watchdog.watch(this);
  }

  /** Renews the lease, aborts the signal or abandons the handler, if that is due. */
  check(now: number): void {
    this.lease?.check(now);
    if (this.#pausedAt === null) this.timeLimit?.check(now);
    if (this.timeout !== null) this.abort(this.timeout);
  }

  /** Renews the lease until the delivery gets its slot, or its clocks resume. */
  keepLease(): void {
    this.lease?.keep(true);
    this.reschedule();
  }

  /** Stops the timeout and the duration while the job waits for its chunk's call. */
  pauseClocks(): void {
    this.#pausedAt = performance.now();
    this.keepLease();
  }

  resumeClocks(now: number): void {
    const waitMs = now - (this.#pausedAt ?? now);
    this.#pausedAt = null;
    this.chunkWaitMs += waitMs;
    this.startedAt += waitMs;
    // An aborted job skips the call, and needs its lease to be requeued.
    this.lease?.keep(this.abortReason !== null);
    this.postponeTimeout(waitMs);
  }

  postponeTimeout(ms: number): void {
    if (this.#state !== 'running' || this.timeLimit?.error !== null) return;
    this.timeLimit.dueAt += ms;
    this.reschedule();
  }

  /** The jobs of a chunk share their handler's call, so each of them waits. */
  async withoutTimeout(wait: () => Promise<void>): Promise<void> {
    const waiting = (this.chunk?.members ?? [this]) as readonly Delivery[];
    for (const each of waiting) each.#countWaits(1);
    try {
      await wait();
    } finally {
      for (const each of waiting) each.#countWaits(-1);
    }
    await Promise.all(waiting.map(async ({ lease }) => lease?.restore()));
  }

  #countWaits(change: 1 | -1): void {
    this.#waits += change;
    const isWaiting = this.#waits > 0;
    this.timeLimit?.hold(isWaiting);
    this.lease?.keep(isWaiting);
    this.reschedule();
  }

  assertRunning(call: string, step: RunningStep | undefined): void {
    if (this.abortReason !== null) throw this.signal.reason;
    if (this.#state !== 'running' || step?.hasEnded)
      throw new InvalidQueueArgumentException(`${call}: the job or its step has ended. Await this call.`);
  }

  endWithAck(): void {
    const client = this.#context.connection.state('A tracked job');
    const { backend } = client.commits;
    if (backend !== null && !this.isRepeating) this.ack = new AckCommit(client, backend);
  }

  setAttempts(attempts: number): void {
    const { job } = this;
    if (attempts === job.attempts) return;
    const header = { ...job.header, attempts: attempts - 1 };
    this.job = new QueuedJob({ ...job, header, lost: job.lost ?? undefined, crashes: undefined });
  }

  /** Takes over the receipt of a redelivery, and keeps its own attempt. Returns false if it is too late for that. */
  continueWith(next: QueuedJob, reservedAt: number): boolean {
    const isCutShort =
      this.#state === 'settling' && this.hasStarted ? !this.hasOwnOutcome : this.#hasSeenLoss;
    if (this.#isSent || isCutShort) return false;
    const { job } = this;
    const header = { ...next.header, attempts: job.header.attempts };
    const fields = { header, handle: next.handle, lost: next.lost ?? undefined };
    this.job = Object.assign(new QueuedJob({ ...job, ...fields }), { claim: job.claim });
    this.delivered = next;
    this.isTakenBack = true;
    this.#abort.forgetLoss(next);
    this.lease?.restart(reservedAt);
    return true;
  }

  abort(reason: Error): void {
    this.#abort.abort(reason);
    if (reason instanceof LeaseLostException) this.chunk?.stopWaitingFor(this);
  }

  /** Aborts the signal for a forced stop. If the handler then throws, the job is requeued. */
  stop(reason: Error): void {
    this.#abort.stop(reason);
  }

  async extend(seconds: number): Promise<void> {
    await this.lease?.extend(seconds);
  }

  complete(options: CompleteOptions): Promise<void> {
    if (this.#hasWritten) return Promise.reject(cannotWriteAndComplete());
    this.#completion ??= new Completion(this, this.#context);
    return this.#completion.complete(options);
  }

  async pauseFor(call: string, group: string | null, seconds: number): Promise<void> {
    return this.#feature('pauseFor')?.pauseFor?.(call, this.job.queue, group, seconds);
  }

  async spend(amount: number): Promise<Correction> {
    return (await this.#feature('spend')?.spend?.(this, amount)) as Correction;
  }

  async write(data: unknown, calls?: ObservedCalls): Promise<void> {
    if (this.#completion !== null) throw cannotWriteAndComplete();
    this.#hasWritten = true;
    return this.#feature('write')?.write?.(this, data, calls);
  }

  onProgress(value: unknown): Promise<void> | undefined {
    return this.#feature('onProgress')?.onProgress?.(this, value);
  }

  onLog(line: string, dropped?: number): void {
    this.#feature('onLog')?.onLog?.(this, line, dropped);
  }

  async readResults(): Promise<object> {
    return this.#feature('readResults')?.readResults?.(this) ?? {};
  }

  #feature(hook: keyof Feature): Feature | undefined {
    return this.#context.features.find((feature) => feature[hook] !== undefined);
  }

  warn(event: DeliveryWarning, call: string, error: unknown): void {
    const fields = { call, ...errorFields(error, this.secrets.forDisplay) };
    this.#context.log.job('warn', event, this.job, null, fields);
  }

  warnOfObservable(warning: string): void {
    this.#context.log.observableIgnored(warning);
  }

  withinSpan<T>(work: () => T): T {
    return this.#context.telemetry.within(this.#span, this.job, work);
  }
}
