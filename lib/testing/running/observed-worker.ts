import { Logger } from '@nestjs/common';
import { type FailureCause, QueueConfigurationException } from '../../contract/index.js';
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
import type { DeliveryScope, DeliveryScopes, ProviderRef } from '../../jobs/index.js';
import { QueueApplication } from '../../module/queue-application.js';
import { planWorker } from '../../module/worker/build-worker.js';
import type { QueueConnection } from '../../queue/index.js';
import { type JobEventListener, QueueWorker } from '../../worker/index.js';

/** An application or a testing module of Nest, in as far as it is asked for a provider. */
export interface ApplicationUnderTest {
  get(token: unknown, options: { readonly strict: false }): unknown;
}

/** The queues of an application. `what` begins the message where it has none. */
export function applicationOf(app: ApplicationUnderTest, what: string): QueueApplication {
  try {
    return app.get(QueueApplication, { strict: false }) as QueueApplication;
  } catch (cause) {
    throw new QueueConfigurationException(
      `${what}: expected an application that imports KinetisQueueModule, came one without it. Pass what compile() or ` +
        'NestFactory gave, of a module that registers the queues.',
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
}

/**
 * What became of one delivery: the handler returned (`acked`); it threw, and the job comes back (`released`) or is given
 * up on (`failed`); or it asked to come back without spending an attempt (`deferred`). `error` is what was thrown.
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
    });

/** Never waited for: only queues that hold ready jobs are looked at. */
const LOOK_SECONDS = 1;

/** A worker of the application that takes one delivery at a time and says what became of it. */
export class ObservedWorker {
  readonly #worker: QueueWorker;
  readonly #watch = new OutcomeWatch();

  /** `maxAttempts`: the cap of jobs that name none, undefined for a worker's own default. */
  constructor(application: QueueApplication, connection: QueueConnection, maxAttempts?: number) {
    const { registry, scopes, listeners, middleware } = application.jobs;
    const { options } = planWorker(application, {
      connection: connection.name,
      queues: ['default'],
      name: 'test',
      // There is no other code that could know a job which this code cannot rebuild.
      schemaGraceSeconds: 0,
      ...(maxAttempts === undefined ? {} : { maxAttempts }),
    });
    this.#worker = new QueueWorker(
      {
        connection,
        registry,
        scopes: this.#watch.within(scopes),
        listeners: [this.#watch.listener, ...listeners],
        middleware,
        telemetry: application.settings.telemetry ?? null,
        logger: new Logger('QueueWorker'),
        // A test may keep a transaction open on the global EntityManager, to roll it back afterwards.
        ...application.deliveryContext({ joinsTransaction: true }),
      },
      options,
    );
  }

  /** Runs the next job of a queue; null where there is none. */
  async next(queue: string): Promise<JobOutcome | null> {
    return (await this.#worker.processNext(LOOK_SECONDS, [queue])) ? this.#watch.outcome() : null;
  }
}

/** Hears from a worker what becomes of its deliveries, like a provider's `@OnJobEvent` method, without being one. */
export class OutcomeWatch {
  readonly #ref: ProviderRef = { name: 'OutcomeWatch', wrapper: null, host: null };
  #told: AnyJobEvent | null = null;

  readonly listener: JobEventListener = {
    provider: this.#ref,
    method: 'hear',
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

  hear(event: AnyJobEvent): void {
    this.#told = event;
  }

  /** The scopes of the application, in which this is a provider too. */
  within(scopes: DeliveryScopes): DeliveryScopes {
    return {
      open: (definition, delivery) => this.#withinScope(scopes.open(definition, delivery)),
      staticInstance: (provider) => (provider === this.#ref ? this : scopes.staticInstance?.(provider)),
    };
  }

  /** What became of the last delivery. Throws what kept it from being settled. */
  outcome(): JobOutcome {
    const event = this.#told;
    this.#told = null;
    if (event instanceof JobSucceeded) return { ...delivered(event), outcome: 'acked' };
    if (event instanceof JobReleased) return { ...delivered(event), outcome: 'released', ...returned(event) };
    if (event instanceof JobDeferred) return { ...delivered(event), outcome: 'deferred', ...returned(event) };
    if (event instanceof JobFailedPermanently) {
      const { cause, error } = event;
      return { ...delivered(event), outcome: 'failed', cause, error };
    }
    if (event instanceof JobSettlementLost) throw event.stale;
    if (event instanceof JobSettlementUnknown) throw event.failure;
    if (event instanceof JobMalformed) throw event.error;
    throw new TypeError('A delivery ended, and its worker told nobody how.');
  }

  #withinScope(scope: DeliveryScope): DeliveryScope {
    return {
      handle: (job) => scope.handle(job),
      failed: async (job, error) => scope.failed?.(job, error),
      resolve: async (provider) => (provider === this.#ref ? this : scope.resolve(provider)),
      dispose: () => scope.dispose(),
    };
  }
}

function delivered(event: JobEvent) {
  const { id, queue, connection, attempts } = event;
  return { job: event.class, id, queue, connection, attempts };
}

function returned({ delaySeconds, error }: JobReleased | JobDeferred) {
  return { delaySeconds, error };
}
