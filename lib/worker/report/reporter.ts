import type {
  DeliveryOutcome,
  FailureCause,
  JobSpan,
  MalformedJobSettledException,
} from '../../contract/index.js';
import type { Keyring } from '../../encryption/index.js';
import {
  type AnyJobEvent,
  JobDeferred,
  type JobEventData,
  type JobEventFields,
  JobFailedPermanently,
  JobMalformed,
  JobReleased,
  JobSettlementLost,
  JobSettlementUnknown,
  JobStarted,
  JobSucceeded,
} from '../../events/index.js';
import {
  type DeliveryScopes,
  generatorError,
  hasObservable,
  isGenerator,
  notSubscribed,
  redactArguments,
} from '../../jobs/index.js';
import {
  EarlierResult,
  exactResultOf,
  type HeldDelivery,
  type TelemetryGuard,
  UnstorableResult,
  type Verdict,
} from '../../queue/index.js';
import type { SettlementResult } from '../delivery/settlement.js';
import type { JobEventListener, UndeliveredJob, WorkerDependencies } from '../options.js';
import { errorFields, type WorkerLog } from './log.js';

/**
 * The public names of each verdict: its `operation` in events and logs, and what it `became` for telemetry. Its log events
 * and event classes follow below. No other file maps a verdict to a public name.
 */
const PUBLIC_NAMES = {
  succeed: { operation: 'ack', became: 'succeeded', jobFailed: false },
  retry: { operation: 'release', became: 'released', jobFailed: true },
  defer: { operation: 'defer', became: 'deferred', jobFailed: false },
  postpone: { operation: 'release', became: 'deferred', jobFailed: true },
  requeue: { operation: 'release', became: 'given-back', jobFailed: false },
  park: { operation: 'ack', became: 'deferred', jobFailed: false },
  discard: { operation: 'ack', became: 'failed', jobFailed: false },
  fail: { operation: 'fail', became: 'failed', jobFailed: true },
} as const satisfies Record<Verdict['action'], { operation: string } & Partial<DeliveryOutcome>>;

type Settled = Exclude<SettlementResult, { status: 'internal-error' }>;

/**
 * Writes the log entries of deliveries and emits their events. A method returns a promise only if it has a listener
 * to call. That promise never rejects.
 */
export class Reporter {
  readonly #listeners = new Map<unknown, JobEventListener[]>();
  readonly #scopes: DeliveryScopes;
  readonly #connection: string;
  readonly #keyring: Keyring;
  readonly #worker: string;
  readonly #log: WorkerLog;

  constructor({ listeners, scopes, connection }: WorkerDependencies, worker: string, log: WorkerLog) {
    this.#scopes = scopes;
    this.#connection = connection.name;
    this.#keyring = connection.keyring;
    this.#worker = worker;
    this.#log = log;
    for (const event of listeners.flatMap(({ events }) => events)) {
      const subscribed = listeners.filter(({ events }) => events.includes(event));
      this.#listeners.set(event, subscribed);
    }
  }

  /** If a job crashes the process, this is its last log entry. */
  started(delivery: HeldDelivery): Promise<void> | undefined {
    this.#log.job('debug', 'job.started', delivery.job, null);
    if (!this.#listeners.has(JobStarted)) return undefined;
    return delivery.withinSpan(() => this.#emit(new JobStarted(this.#fieldsOf(delivery)), delivery));
  }

  /** Logs a failure before its settlement. Only a permanent failure shows arguments, because the backend may drop them. */
  decided(delivery: HeldDelivery, verdict: Verdict): void {
    if (verdict.action === 'succeed' || verdict.action === 'discard') return;
    const { job, definition, secrets, durationMs } = delivery;
    if ('warning' in verdict && verdict.warning != null) {
      this.#log.job('warn', 'job.backoff-refused', job, null, { warning: verdict.warning });
    }
    if (verdict.action === 'defer' || verdict.action === 'requeue' || verdict.action === 'park') return;
    const { error, stack } = errorFields(verdict.error, secrets.forDisplay);
    if (verdict.action === 'fail' && verdict.isRepeated) {
      this.#log.job('warn', 'job.already-failed', job, null, { cause: verdict.cause, error });
    } else if (verdict.action === 'fail') {
      const args = redactArguments(definition, job.args);
      this.#log.job('error', 'job.failed', job, durationMs, { cause: verdict.cause, error, stack, args });
    } else if (verdict.action === 'postpone') {
      const { delaySeconds, postponedRounds: graceRounds, isRoutine } = verdict;
      const level = isRoutine ? 'debug' : 'warn';
      this.#log.job(level, 'job.not-rebuilt', job, durationMs, { delaySeconds, graceRounds, error });
    } else {
      const { delaySeconds } = verdict;
      this.#log.job('warn', 'job.threw', job, durationMs, { delaySeconds, error, stack });
    }
  }

  settled(delivery: HeldDelivery, verdict: Verdict, result: Settled): Promise<void> | undefined {
    if (result.status === 'applied') {
      if (verdict.action === 'succeed') return this.#succeeded(delivery);
      const event = this.#applied(delivery, verdict);
      return event && this.#emit(event, delivery);
    }
    const { job, durationMs } = delivery;
    const { operation } = PUBLIC_NAMES[verdict.action];
    const fields = this.#fieldsOf(delivery);
    const jobError = verdict.action === 'succeed' ? null : verdict.error;
    const { error, status } = result;
    if (status === 'stale') {
      this.#log.job('warn', 'job.settlement-lost', job, durationMs, { operation, error: error.message });
      return this.#emit(new JobSettlementLost(fields, operation, error, jobError), delivery);
    }
    this.#log.job('error', 'job.settlement-unknown', job, durationMs, { operation, ...errorFields(error) });
    return this.#emit(new JobSettlementUnknown(fields, operation, error, jobError), delivery);
  }

  async malformed(error: MalformedJobSettledException): Promise<void> {
    const { queue, disposition, message } = error;
    const level = disposition === 'unsettled' ? 'error' : 'warn';
    this.#log.worker(level, 'job.malformed', { queue, disposition, error: message });
    await this.#emit(new JobMalformed(queue, this.#connection, this.#worker, error), null);
  }

  /** Reports a job that has failed permanently before it reached its queue. */
  async failedUndelivered(given: UndeliveredJob, error: Error, cause: FailureCause): Promise<void> {
    const job = { ...given, attempts: 1 };
    this.#log.job('error', 'job.failed', job, null, {
      connection: job.connection,
      cause,
      error: errorFields(error).error,
      args: {},
    });
    await this.#emit(new JobFailedPermanently({ ...job, worker: this.#worker }, error, cause, {}, 0), null);
  }

  #succeeded(delivery: HeldDelivery): Promise<void> | undefined {
    const { job, durationMs, handling, resolved } = delivery;
    this.#log.job('log', 'job.succeeded', job, durationMs);
    if (!this.#listeners.has(JobSucceeded)) return undefined;
    const emit = (returned?: unknown): Promise<void> | undefined =>
      this.#emit(
        new JobSucceeded(
          this.#fieldsOf(delivery),
          durationMs,
          new EventData(delivery, this.#keyring, returned),
        ),
        delivery,
      );
    if (resolved !== undefined && resolved.promise === handling) return emit(resolved.value);
    // The handler has ended by now. A middleware may have swallowed its error.
    return handling === null ? emit() : handling.then(emit, () => emit());
  }

  /** Logs any other applied settlement, and returns its event. No event describes a cancellation. */
  #applied(
    delivery: HeldDelivery,
    verdict: Exclude<Verdict, { action: 'succeed' }>,
  ): AnyJobEvent | undefined {
    const { job, definition, secrets, durationMs } = delivery;
    const fields = this.#fieldsOf(delivery);
    switch (verdict.action) {
      case 'discard':
        this.#log.job('log', 'job.cancelled', job, durationMs);
        return undefined;
      case 'retry':
        this.#log.job('debug', 'job.released', job, durationMs, { delaySeconds: verdict.delaySeconds });
        if (!this.#listeners.has(JobReleased)) return undefined;
        return new JobReleased(
          fields,
          verdict.error,
          verdict.delaySeconds,
          durationMs,
          new EventData(delivery, this.#keyring),
        );
      case 'park': {
        const { error: reason } = errorFields(verdict.error, secrets.forDisplay);
        this.#log.job('log', 'job.parked', job, durationMs, { reason: reason.replace(/^Error: /, '') });
        return new JobDeferred(fields, verdict.error, verdict.delaySeconds);
      }
      case 'defer':
      case 'postpone':
      case 'requeue': {
        const event = verdict.action === 'requeue' ? 'job.given-back' : 'job.deferred';
        const { error } = errorFields(verdict.error, secrets.forDisplay);
        const level = verdict.isRoutine ? 'debug' : 'log';
        this.#log.job(level, event, job, durationMs, { delaySeconds: verdict.delaySeconds, error });
        return new JobDeferred(fields, verdict.error, verdict.delaySeconds);
      }
      case 'fail': {
        const args = redactArguments(definition, job.args);
        return new JobFailedPermanently(fields, verdict.error, verdict.cause, args, durationMs);
      }
    }
  }

  #fieldsOf({ job }: HeldDelivery): JobEventFields {
    const { id, queue, attempts } = job;
    return { id, class: job.class, queue, connection: this.#connection, attempts, worker: this.#worker };
  }

  /** Calls the listeners one after another, from the index `from` on. Most only count or log, and those cost no promise. */
  #emit(event: AnyJobEvent, delivery: HeldDelivery | null, from = 0): Promise<void> | undefined {
    const listener = this.#listeners.get(event.constructor)?.[from];
    if (listener === undefined) return undefined;
    try {
      const returned = this.#call(listener, event, delivery);
      if (returned !== undefined) {
        return Promise.resolve(returned)
          .then(
            (value) => this.#listenerReturned(listener, value, delivery),
            (error: unknown) => this.#listenerFailed(listener, error, delivery),
          )
          .then(() => this.#emit(event, delivery, from + 1));
      }
    } catch (error) {
      this.#listenerFailed(listener, error, delivery);
    }
    return this.#emit(event, delivery, from + 1);
  }

  #call({ provider, method }: JobEventListener, event: AnyJobEvent, delivery: HeldDelivery | null): unknown {
    const instance = this.#scopes.staticInstance?.(provider);
    if (instance !== undefined) return callMethod(instance, method, event);
    if (delivery?.scope == null) {
      throw new TypeError(
        `${provider.name} is created for each delivery, but this event has no delivery scope. Listen for the event ` +
          'in a provider of the default scope.',
      );
    }
    return delivery.scope.resolve(provider).then((resolved) => callMethod(resolved, method, event));
  }

  #listenerReturned(listener: JobEventListener, value: unknown, delivery: HeldDelivery | null): void {
    if (isGenerator(value)) this.#listenerFailed(listener, generatorError('The listener'), delivery);
    else if (hasObservable(value))
      this.#log.observableIgnored(
        notSubscribed(`Listener ${listener.provider.name}.${String(listener.method)}`),
      );
  }

  #listenerFailed(
    { provider, method }: JobEventListener,
    error: unknown,
    delivery: HeldDelivery | null,
  ): void {
    this.#log.observerFailed(
      `${provider.name}.${String(method)}`,
      error,
      delivery?.job ?? null,
      delivery?.secrets,
    );
  }
}

/** Copies the arguments on first use, because most listeners only count or log. */
class EventData implements JobEventData {
  readonly #job: HeldDelivery['job'];
  readonly #definition: HeldDelivery['definition'];
  readonly #keyring: Keyring;
  #args: Record<string, unknown> | undefined;
  #result: unknown;

  constructor({ job, definition }: HeldDelivery, keyring: Keyring, returned?: unknown) {
    this.#keyring = keyring;
    this.#job = job;
    this.#definition = definition;
    this.#result = returned;
  }

  get args(): Record<string, unknown> {
    return (this.#args ??= redactArguments(this.#definition, this.#job.args));
  }

  get result(): unknown {
    if (this.#result instanceof EarlierResult)
      this.#result = exactResultOf(this.#job.class, this.#result.stored, this.#keyring);
    return UnstorableResult.is(this.#result) ? this.#result.copy : this.#result;
  }
}

function callMethod(instance: object, method: JobEventListener['method'], event: AnyJobEvent): unknown {
  return Reflect.apply(Reflect.get(instance, method), instance, [event]);
}

/** Ends the span of a delivery with the job's error if the job failed, and otherwise with the settlement's. */
export function endSpan(
  telemetry: TelemetryGuard,
  span: JobSpan | null,
  {
    job,
    secrets,
    chunkWaitMs = 0,
  }: Pick<HeldDelivery, 'job' | 'secrets'> & { readonly chunkWaitMs?: number },
  verdict: Verdict,
  result: SettlementResult,
): void {
  if (span === null) return;
  const { became, jobFailed } = PUBLIC_NAMES[verdict.action];
  telemetry.endJob(span, job, jobFailed && 'error' in verdict ? verdict.error : result.error, {
    became,
    settlement: result.status === 'internal-error' ? 'unknown' : result.status,
    cause: verdict.action === 'fail' ? verdict.cause : null,
    jobFailed,
    ...(verdict.action === 'discard' && { cancelled: true }),
    ...(chunkWaitMs > 0 && { chunkWaitMs }),
    redact: secrets.forDisplay,
  });
}
