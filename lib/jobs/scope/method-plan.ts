import type { ChunkHandler } from '../delivery-scope.js';
import type { JobDefinition, JobInstance } from '../job-definition.js';
import type { JobDelivery } from '../job-delivery.js';
import type { MethodName } from './handler-parameters.js';
import { isStatic, type NestModule, prototypeOf, type ProviderWrapper } from './nest-container.js';

/** What a parameter gets: a provider, the delivery, its steps, or undefined for an optional provider that is missing. */
type Source = ProviderWrapper | 'delivery' | 'steps' | undefined;

/** The method that a plan calls. It belongs to the job, or to a provider among the arguments. */
export interface Callee {
  /** `error` is given only to an `@OnJobFailed()` method. */
  call(job: object, args: readonly unknown[], error?: unknown): unknown;
  readonly chunk?: ChunkHandler;
}

const OWN_METHODS: Record<MethodName, Callee> = {
  handle: { call: (job, args) => (job as JobInstance).handle(...args) },
  failed: {
    call: (job, args, error) => (job as { failed(...args: unknown[]): unknown }).failed(error, ...args),
  },
};

/** Says where the arguments of one method of a job come from. It is created at boot, when all providers are known. */
export class MethodPlan {
  readonly host: NestModule;
  /** Every argument is a singleton or the delivery, so no context is needed. */
  readonly isStatic: boolean;
  readonly #sources: readonly Source[];
  #singletons: readonly unknown[] | null = null;

  /** `wrapper` is resolved for each delivery. It is the only source that is not a singleton, or provides all arguments. */
  constructor(
    readonly definition: JobDefinition,
    readonly method: MethodName,
    sources: readonly Source[],
    readonly wrapper: ProviderWrapper,
    host: NestModule,
    readonly callee: Callee = OWN_METHODS[method],
  ) {
    this.host = wrapper.host ?? host;
    this.#sources = sources;
    this.isStatic = sources.filter(isProvider).every(isStatic);
  }

  /** The arguments of a static plan. It returns a promise only while an async provider is still one. */
  staticArguments(delivery: JobDelivery): unknown[] | Promise<unknown[]> {
    if (this.#singletons !== null) return this.#withDelivery(this.#singletons, delivery);
    const values = this.#sources.map(instanceOf);
    const keep = (settled: unknown[]): unknown[] =>
      this.#withDelivery((this.#singletons = settled), delivery);
    const isPending = this.#sources
      .filter(isProvider)
      .some((each) => each.async && each.instance instanceof Promise);
    return isPending ? Promise.all(values).then(keep) : keep(values);
  }

  /** The arguments, given the instance of `wrapper`. */
  argumentsFrom(resolved: unknown, delivery: JobDelivery): unknown[] {
    const values = this.#sources.includes(this.wrapper)
      ? this.#sources.map((source) => (source === this.wrapper ? resolved : instanceOf(source)))
      : (resolved as unknown[]);
    return this.#withDelivery(values, delivery);
  }

  #withDelivery(values: readonly unknown[], delivery: JobDelivery): unknown[] {
    return this.#sources.map((source, index) =>
      source === 'delivery' ? delivery : source === 'steps' ? delivery.steps : values[index],
    );
  }
}

function isProvider(source: Source): source is ProviderWrapper {
  return typeof source === 'object';
}

function instanceOf(source: Source): unknown {
  return isProvider(source) ? source.instance : undefined;
}

/**
 * Returns the only source that is not a singleton, if it can be resolved directly. That is twice as fast as resolving the
 * provider that collects all arguments.
 */
export function onlyScopedSource(sources: readonly Source[]): ProviderWrapper | undefined {
  const providers = sources.filter(isProvider);
  const [only, ...others] = providers.filter((source) => !isStatic(source));
  if (only === undefined || others.length > 0 || providers.some((source) => source.async)) return undefined;
  // Unlike injection, `ModuleRef.resolve()` rejects a factory's null or 0, creates guards and pipes too, and unwraps a
  // thenable. And a transient or durable instance depends on its consumer.
  const resolvesAsInjected =
    !only.isNotMetatype &&
    !only.isTransient &&
    !only.isDependencyTreeDurable() &&
    (only.getEnhancersMetadata() ?? []).length === 0 &&
    !('then' in prototypeOf(only));
  return resolvesAsInjected ? only : undefined;
}
