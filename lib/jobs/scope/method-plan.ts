import type { JobDefinition } from '../job-definition.js';
import type { JobDelivery } from '../job-delivery.js';
import type { JobListing } from './discover-jobs.js';
import { HANDLE, type JobMethod } from './handler-parameters.js';
import { isStatic, type NestModule, prototypeOf, type ProviderWrapper } from './nest-container.js';

/** Where the arguments of one method of a job come from. Made once, when every provider is known. */
export interface MethodPlan {
  readonly definition: JobDefinition;
  /** The method that is called with the arguments. */
  readonly method: JobMethod;
  readonly host: NestModule;
  /** What the container resolves in the context of a delivery, in the host module. */
  readonly wrapper: ProviderWrapper;
  /** Every argument is static or the delivery: no context is needed. */
  readonly isStatic: boolean;
  /** The arguments of a static plan. A promise only where a static provider is still one. */
  staticArguments(delivery: JobDelivery): unknown[] | Promise<unknown[]>;
  /** The arguments from what the container resolved. */
  argumentsFrom(resolved: unknown, delivery: JobDelivery): unknown[];
}

/** For a method of a listed job class. */
export class HandlerPlan implements MethodPlan {
  readonly definition: JobDefinition;
  readonly method: JobMethod;
  readonly host: NestModule;
  /** The provider that asks for the arguments, whose token is private to the host module; or the only one to be made. */
  readonly wrapper: ProviderWrapper;
  readonly isStatic: boolean;
  /** What the parameters resolve to: null is the delivery, undefined an optional provider that is missing. */
  readonly #sources: readonly (ProviderWrapper | null | undefined)[];
  readonly #takesDelivery: boolean;
  readonly #only: ProviderWrapper | undefined;
  #fixed: unknown[] | null = null;

  constructor(listing: JobListing, wrapper: ProviderWrapper, host: NestModule) {
    this.definition = listing.definition;
    this.method = listing.method;
    const providers = wrapper.getCtorMetadata() ?? [];
    this.#sources = listing.parameters.map((parameter, index) =>
      parameter.kind === 'delivery' ? null : providers[index],
    );
    this.#takesDelivery = this.#sources.includes(null);
    this.isStatic = this.#sources.every((source) => source == null || isStatic(source));
    this.#only = onlyToMake(this.#sources);
    this.host = this.#only?.host ?? host;
    this.wrapper = this.#only ?? wrapper;
  }

  staticArguments(delivery: JobDelivery): unknown[] | Promise<unknown[]> {
    if (this.#fixed !== null) return this.#withDelivery(this.#fixed, delivery);
    const values = this.#sources.map((source): unknown => source?.instance);
    if (values.some((value, index) => value instanceof Promise && this.#sources[index]?.async === true)) {
      return Promise.all(values).then((settled) => this.#withDelivery((this.#fixed = settled), delivery));
    }
    this.#fixed = values;
    return this.#withDelivery(values, delivery);
  }

  argumentsFrom(resolved: unknown, delivery: JobDelivery): unknown[] {
    if (this.#only !== undefined) {
      return this.#sources.map((source): unknown => {
        if (source === null) return delivery;
        return source === this.#only ? resolved : source?.instance;
      });
    }
    const values = Array.isArray(resolved) ? resolved.slice(0, this.#sources.length) : [];
    return this.#withDelivery(values, delivery);
  }

  #withDelivery(values: unknown[], delivery: JobDelivery): unknown[] {
    if (!this.#takesDelivery) return values;
    return values.map((value, index) => (this.#sources[index] === null ? delivery : value));
  }
}

/**
 * The one parameter that is made for a delivery, where the container can be asked for it alone: the provider that collects
 * the arguments costs it twice as much as a class does.
 */
function onlyToMake(sources: readonly (ProviderWrapper | null | undefined)[]): ProviderWrapper | undefined {
  const providers = sources.filter((source) => source != null);
  const [only, ...others] = providers.filter((source) => !isStatic(source));
  if (only === undefined || others.length > 0 || providers.some((source) => source.async === true))
    return undefined;
  return resolvesAsInjected(only) ? only : undefined;
}

/**
 * Whether `ModuleRef.resolve()` gives what an injection does. It refuses what a factory may answer (null, 0), makes guards
 * and pipes along, and unwraps what has a `then`; a transient or durable instance depends on who asks for it.
 */
function resolvesAsInjected(wrapper: ProviderWrapper): boolean {
  return (
    !wrapper.isNotMetatype &&
    !wrapper.isTransient &&
    !wrapper.isDependencyTreeDurable() &&
    (wrapper.getEnhancersMetadata() ?? []).length === 0 &&
    !('then' in prototypeOf(wrapper))
  );
}

/** For a job whose `handle()` gets one provider of the application, and the delivery. */
export class ProviderPlan implements MethodPlan {
  readonly method = HANDLE;
  readonly isStatic: boolean;

  constructor(
    readonly definition: JobDefinition,
    readonly wrapper: ProviderWrapper,
    readonly host: NestModule,
  ) {
    this.isStatic = isStatic(wrapper);
  }

  staticArguments(delivery: JobDelivery): unknown[] | Promise<unknown[]> {
    const instance: unknown = this.wrapper.instance;
    return instance instanceof Promise && this.wrapper.async === true
      ? instance.then((made: unknown) => [made, delivery])
      : [instance, delivery];
  }

  argumentsFrom(resolved: unknown, delivery: JobDelivery): unknown[] {
    return [resolved, delivery];
  }
}
