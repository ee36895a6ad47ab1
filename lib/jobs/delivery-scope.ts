import type { JobDefinition } from './job-definition.js';
import type { JobDelivery } from './job-delivery.js';

/** A provider that was found at boot, such as an event listener or a middleware. */
export interface ProviderRef {
  /** For error messages. */
  readonly name: string;
  /** Nest's records of the provider and of its module. Only the scopes read them. */
  readonly wrapper: unknown;
  readonly host: unknown;
}

/** Resolves providers for one delivery. It opens a Nest context only when a provider is not a singleton. */
export interface DeliveryScope {
  /**
   * Resolves the handler's providers and calls it. It rejects with the error of the handler, of a provider's
   * constructor or of the application's ContextIdStrategy. It never throws synchronously.
   */
  handle(job: object): Promise<unknown>;
  /** Like `handle()`, for the job's `@OnJobFailed()` method. It is undefined if the job has none. */
  readonly failed?: ((job: object, error: unknown) => Promise<void>) | undefined;
  /** Returns the singleton, the tenant's instance or this delivery's instance. It rejects after `dispose()`. */
  resolve(provider: ProviderRef): Promise<object>;
  /**
   * Disposes of every instance that was created for this delivery, dependants first. Then it rejects with the only error
   * or with an AggregateError. A second call waits for the first and never rejects.
   */
  dispose(): Promise<void>;
}

/** A handler that takes several jobs in one call. */
export interface ChunkHandler {
  readonly size: number;
  readonly waitSeconds: number;
  /** Returns the outcome of each job, in order. It never rejects. */
  call(jobs: readonly object[], deliveries: readonly JobDelivery[]): Promise<PromiseSettledResult<unknown>[]>;
}

/** The worker's view of the Nest container. */
export interface DeliveryScopes {
  /** The jobs whose handlers take chunks. For such a job, `DeliveryScope.handle()` runs a chunk of one. */
  readonly chunkHandlers?: ReadonlyMap<JobDefinition, ChunkHandler>;
  /** Throws if one of the jobs has no handler. */
  assertHandlers?(definitions: readonly JobDefinition[]): void;
  /** `definition` is null for an unknown job, whose `handle()` then rejects. Never throws. */
  open(definition: JobDefinition | null, delivery: JobDelivery): DeliveryScope;
  /** Returns a singleton, or undefined for any other provider. It serves events that belong to no delivery. */
  staticInstance?(provider: ProviderRef): object | undefined;
}

/** What `dispose()` returns if the scope has created nothing. Awaiting it would add a promise to most deliveries. */
export const NOTHING_TO_DISPOSE = Promise.resolve();
