import { Logger } from '@nestjs/common';
import { type FailureCause, QueueConfigurationException, type QueuedJob } from '../../contract/index.js';
import {
  type AnyJobEvent,
  JobDeferred,
  type JobEvent,
  JobFailedPermanently,
  JobMalformed,
  JobReleased,
  JobSettlementLost,
  JobSettlementUnknown,
  JobSucceeded,
} from '../../events/index.js';
import { Budgets } from '../../features/budgets/index.js';
import { Inbox } from '../../features/inbox/index.js';
import { detailsOf, type JobLog, type JobStatus, Tracker } from '../../features/tracking/index.js';
import { statusOf } from '../../features/tracking/job-record.js';
import type { DeliveryScope, DeliveryScopes, JobRegistry, ProviderRef } from '../../jobs/index.js';
import { QueueApplication } from '../../module/queue-application.js';
import { planWorkers, type WorkerPlan } from '../../module/worker/build-worker.js';
import type { Feature, HeldDelivery, QueueConnection, Verdict } from '../../queue/index.js';
import { exactResultOf } from '../../queue/reported-value.js';
import { type JobEventListener, QueueWorker, WorkerLog } from '../../worker/index.js';

/** A Nest application or testing module. */
export interface ApplicationUnderTest {
  get(token: unknown, options: { readonly strict: false }): unknown;
}

/** `what` begins the error message if the application has no queues. */
export function applicationOf(app: ApplicationUnderTest, what: string): QueueApplication {
  try {
    const application = app.get(QueueApplication, { strict: false }) as QueueApplication;
    application.isRunByTest = true;
    return application;
  } catch (cause) {
    throw new QueueConfigurationException(
      `${what}: the application has no queues. Pass an application or testing module that imports KinetisQueueModule.`,
      { cause },
    );
  }
}

interface DeliveredJob {
  /** The job's wire name. */
  readonly job: string;
  readonly id: string;
  readonly queue: string;
  readonly connection: string;
  /** Which attempt it was, from 1. */
  readonly attempts: number;
  /** The status after this delivery, with the progress and the exact result. Absent unless the job is tracked. */
  readonly status?: JobStatus;
  /** The lines of `delivery.log()`, as they are stored. Absent unless a tracked job has logged. */
  readonly log?: JobLog;
}

/**
 * The outcome of one delivery. `acked`: the job succeeded. `released`: it threw, and will be retried. `failed`: it failed
 * permanently. `deferred`: it asked to run later, or is parked between its steps. `error` gives the reason. A job that was
 * cancelled during its delivery is `failed` with `cancelled: true`, but is not kept as a failed job.
 *
 * @publicApi
 */
export type JobOutcome =
  | (DeliveredJob & { readonly outcome: 'acked' })
  | (DeliveredJob & {
      readonly outcome: 'released' | 'deferred';
      readonly delaySeconds: number;
      readonly error: unknown;
    })
  | (DeliveredJob & {
      readonly outcome: 'failed';
      readonly cause: FailureCause;
      readonly error: unknown;
      readonly cancelled?: true;
    });

/** A clock that only a test moves. */
export interface TestClock {
  advanceTo(time: number): void;
  msSincePush(id: string): number;
}

/** This never elapses, because only queues with ready jobs are polled. */
const POLL_SECONDS = 1;

/** A worker that runs one delivery at a time and returns its outcome. */
export class ObservedWorker {
  readonly connection: QueueConnection;
  readonly #worker: QueueWorker;
  readonly #registry: JobRegistry;
  readonly #watch = new OutcomeWatch();

  constructor(
    application: QueueApplication,
    connection: QueueConnection,
    clock?: TestClock,
    maxAttempts?: number,
  ) {
    connection.feature(Budgets).advanceTo = clock?.advanceTo.bind(clock);
    const ageing: Feature = {
      beforeRun(delivery) {
        const ageMs = clock?.msSincePush(delivery.job.id);
        if (ageMs) delivery.agedPushTime = Date.now() - ageMs;
      },
    };
    const [{ options }] = planWorkers(application, {
      connection: connection.name,
      queues: ['default'],
      name: 'test',
      // No deploy will come to a test, so a job that cannot be rebuilt fails at once.
      schemaGraceSeconds: 0,
      ...(maxAttempts === undefined ? {} : { maxAttempts }),
    }) as [WorkerPlan];
    this.connection = connection;
    this.#registry = application.jobs.registry;
    // A test may keep a transaction open on the global EntityManager, to roll it back afterwards.
    const dependencies = application.workerDependencies({ joinsTransaction: true });
    this.#worker = new QueueWorker(
      {
        ...dependencies,
        connection,
        scopes: this.#watch.within(dependencies.scopes),
        listeners: [this.#watch.listener, ...dependencies.listeners],
        features: [this.#watch, ageing],
        logger: new Logger('QueueWorker'),
      },
      options,
    );
  }

  /** Turns the waiting rows of the inbox into jobs, and throws the error of the first row that fails. */
  async convertInbox(): Promise<void> {
    const inbox = this.connection.feature(Inbox);
    const waiting = (await inbox.table?.count()) ?? [];
    if (waiting.length === 0) return;
    const errors: Error[] = [];
    const converter = inbox.converterFor({
      options: { queues: waiting.map(({ queue }) => queue ?? 'default'), schemaGraceSeconds: 0 },
      registry: this.#registry,
      log: new WorkerLog(new Logger('QueueWorker'), this.connection.name, 'test'),
      reporter: { failedUndelivered: async (_, error) => void errors.push(error) },
      stopping: new AbortController().signal,
    });
    await converter?.drain();
    if (errors.length > 0) throw errors[0];
  }

  /** Runs the next job of a queue, or returns null if there is none. */
  async next(queue: string): Promise<JobOutcome | null> {
    if (!(await this.#worker.processNext(POLL_SECONDS, [queue]))) return null;
    const { name, hasStateStore, keyring } = this.connection;
    const outcome = this.#watch.outcome(name);
    const view =
      this.#watch.wasTracked && hasStateStore
        ? await this.connection.feature(Tracker).records.read(outcome.id)
        : null;
    const status = view && statusOf(outcome.id, view);
    const log = view?.value?.log && detailsOf(outcome.id, view, keyring)?.log;
    return status
      ? {
          ...outcome,
          ...(log && { log }),
          status: { ...status, result: exactResultOf(status.name, view?.value ?? {}, keyring) },
        }
      : outcome;
  }
}

/** Listens to a worker's events like an `@OnJobEvent` method, without being a provider. */
class OutcomeWatch implements Feature {
  readonly #ref: ProviderRef = { name: 'OutcomeWatch', wrapper: null, host: null };
  #lastEvent: AnyJobEvent | null = null;
  #lastSettled: { readonly job: QueuedJob; readonly verdict: Verdict } | null = null;

  readonly listener: JobEventListener = {
    provider: this.#ref,
    method: 'onEvent',
    events: [
      JobSucceeded,
      JobReleased,
      JobDeferred,
      JobFailedPermanently,
      JobSettlementLost,
      JobSettlementUnknown,
      JobMalformed,
    ],
  };

  onEvent(event: AnyJobEvent): void {
    this.#lastEvent = event;
  }

  /** No event describes a cancellation, so only this hook sees one. */
  afterSettle({ job }: HeldDelivery, verdict: Verdict): void {
    this.#lastSettled = { job, verdict };
  }

  get wasTracked(): boolean {
    return this.#lastSettled?.job.body.track !== undefined;
  }

  /** Wraps the application's scopes so that they resolve this listener too. */
  within(scopes: DeliveryScopes): DeliveryScopes {
    return {
      open: (definition, delivery) => this.#withinScope(scopes.open(definition, delivery)),
      staticInstance: (provider) => (provider === this.#ref ? this : scopes.staticInstance?.(provider)),
    };
  }

  /** Returns the outcome of the last delivery, or throws the error that kept it from being settled. */
  outcome(connection: string): JobOutcome {
    const event = this.#lastEvent;
    this.#lastEvent = null;
    if (event instanceof JobSucceeded) return { ...delivered(event, connection), outcome: 'acked' };
    if (event instanceof JobReleased || event instanceof JobDeferred) {
      const { delaySeconds, error } = event;
      const outcome = event instanceof JobReleased ? 'released' : 'deferred';
      return { ...delivered(event, connection), outcome, delaySeconds, error };
    }
    if (event instanceof JobFailedPermanently) {
      const { cause, error } = event;
      return { ...delivered(event, connection), outcome: 'failed', cause, error };
    }
    if (event instanceof JobSettlementLost) throw event.stale;
    if (event instanceof JobSettlementUnknown) throw event.failure;
    if (event instanceof JobMalformed) throw event.error;
    if (this.#lastSettled?.verdict.action === 'discard') {
      const { job, verdict } = this.#lastSettled;
      const { error } = verdict;
      return { ...delivered(job, connection), outcome: 'failed', cause: 'fatal', error, cancelled: true };
    }
    throw new TypeError('Internal error: a delivery ended without an event.');
  }

  #withinScope(scope: DeliveryScope): DeliveryScope {
    return {
      handle: (job) => scope.handle(job),
      failed: scope.failed,
      resolve: async (provider) => (provider === this.#ref ? this : scope.resolve(provider)),
      dispose: () => scope.dispose(),
    };
  }
}

function delivered(
  { class: job, id, queue, attempts }: JobEvent | QueuedJob,
  connection: string,
): DeliveredJob {
  return { job, id, queue, connection, attempts };
}
