import { type FactoryProvider, Scope } from '@nestjs/common';
import { ContextIdFactory, type ModuleRef, type ModulesContainer, REQUEST } from '@nestjs/core';
import { JobDeclarationException, UnresolvableJobParameterException } from '../../contract/index.js';
import {
  NOTHING_TO_DISPOSE,
  type ChunkHandler,
  type DeliveryScope,
  type DeliveryScopes,
  type ProviderRef,
} from '../delivery-scope.js';
import type { JobDefinition } from '../job-definition.js';
import { JobDelivery } from '../job-delivery.js';
import { failureHandled, handlerResult } from '../observables.js';
import { DeliveryContext, disposeInstances } from './delivery-context.js';
import type { MethodPlan } from './method-plan.js';
import {
  dependenciesOf,
  isDurable,
  isStatic,
  moduleRefOf,
  type NestModule,
  ProviderIndex,
  type ProviderWrapper,
  reachable,
  requestContextKey,
} from './nest-container.js';
import { deliveryFactory, type PlainProviders } from './plain-providers.js';
import { isSameInstance } from './substitutes.js';

/** Makes `JobDelivery` injectable into request-scoped providers. */
export const jobDeliveryProvider: FactoryProvider = {
  provide: JobDelivery,
  scope: Scope.REQUEST,
  inject: [REQUEST],
  useFactory: deliveryFactory,
};

type JobPlans = Partial<Record<MethodPlan['method'], MethodPlan>>;

export class NestDeliveryScopes implements DeliveryScopes {
  readonly index: ProviderIndex;
  /** It is null until the boot has checked that it works with this version of Nest. */
  plainProviders: PlainProviders | null = null;
  readonly chunkHandlers = new Map<JobDefinition, ChunkHandler>();
  readonly #plans = new Map<JobDefinition['target'], JobPlans>();
  readonly #moduleRef: ModuleRef;
  readonly #contextKey = requestContextKey();
  /** Nest 12 and later versions of Nest 11 give durable providers the strategy's payload as their REQUEST. */
  readonly #injectsPayload: boolean;

  /** `moduleRef` can belong to any module of the application. */
  constructor(modules: ModulesContainer, moduleRef: ModuleRef, plans: Iterable<MethodPlan>) {
    this.index = new ProviderIndex(modules);
    this.#moduleRef = moduleRef;
    this.#injectsPayload = 'shouldInjectDurablePayload' in Object(Reflect.get(moduleRef, 'injector'));
    for (const plan of plans) {
      const { target } = plan.definition;
      this.#plans.set(target, { ...this.#plans.get(target), [plan.method]: plan });
      if (plan.callee.chunk !== undefined) this.chunkHandlers.set(plan.definition, plan.callee.chunk);
    }
  }

  /** Throws `JobDeclarationException` if any of these jobs has no handler. Only a worker needs handlers. */
  assertHandlers(definitions: readonly JobDefinition[]): void {
    const missing = definitions.filter(({ target }) => this.#plans.get(target)?.handle === undefined);
    if (missing.length === 0) return;
    throw new JobDeclarationException(
      `These jobs are registered, but have no handler: ${missing.map(({ name }) => name).join(', ')}. Give each a ` +
        'handle() method, or import the module of the provider that has its @JobHandler(). If this application only ' +
        'pushes a job, remove the job from provideJobs(…).',
    );
  }

  open(definition: JobDefinition | null, delivery: JobDelivery): DeliveryScope {
    const plans = definition === null ? undefined : this.#plans.get(definition.target);
    return new NestDeliveryScope(this, plans ?? {}, delivery);
  }

  staticInstance(provider: ProviderRef): object | undefined {
    const wrapper = provider.wrapper as ProviderWrapper;
    return isStatic(wrapper) ? (wrapper.instance as object) : undefined;
  }

  /** Throws the error of the application's ContextIdStrategy. */
  openContext(delivery: JobDelivery): DeliveryContext {
    const context = new DeliveryContext(ContextIdFactory.getByRequest(delivery), this.index);
    this.#moduleRef.registerRequestByContextId(delivery, context.id);
    // Nest does the same for HTTP, so that `getByRequest()` in a handler finds this context again.
    if (this.#contextKey !== null) Object.defineProperty(delivery, this.#contextKey, { value: context.id });
    return context;
  }

  needsPayloadFirst({ id }: DeliveryContext): boolean {
    return !this.#injectsPayload && id.payload !== undefined;
  }

  /**
   * Older versions of Nest have one REQUEST for each context, so a durable provider would keep its tenant's first
   * delivery forever. This creates the durable providers below `root` while REQUEST is the strategy's payload.
   */
  async createWithPayload(
    { id }: DeliveryContext,
    root: ProviderWrapper,
    delivery: JobDelivery,
  ): Promise<void> {
    const durables = [...reachable(root)].filter(
      (wrapper) => isDurable(wrapper) && dependenciesOf(wrapper).some(({ token }) => token === REQUEST),
    );
    if (durables.length === 0) return;
    // JobDelivery is a copy of REQUEST, so it must be created before REQUEST changes.
    await this.#moduleRef.resolve(JobDelivery, id, { strict: false });
    this.#moduleRef.registerRequestByContextId(id.payload, id);
    try {
      for (const { host, token } of durables) {
        if (host !== undefined) await moduleRefOf(host).resolve(token, id, { strict: true });
      }
    } finally {
      this.#moduleRef.registerRequestByContextId(delivery, id);
    }
  }
}

/** It opens its context only when one is needed. Most deliveries never need one. */
class NestDeliveryScope implements DeliveryScope {
  readonly #scopes: NestDeliveryScopes;
  readonly #plans: JobPlans;
  readonly #delivery: JobDelivery;
  #context: DeliveryContext | null = null;
  #openFailure: { readonly error: unknown } | null = null;
  #disposal: Promise<void> | null = null;

  constructor(scopes: NestDeliveryScopes, plans: JobPlans, delivery: JobDelivery) {
    this.#scopes = scopes;
    this.#plans = plans;
    this.#delivery = delivery;
  }

  handle(job: object): Promise<unknown> {
    const plan = this.#plans.handle;
    // It is not an async method, which would add promises to every delivery.
    try {
      if (plan === undefined) throw noHandler(this.#delivery.name);
      const args = this.#argumentsOf(plan);
      const returned =
        args instanceof Promise
          ? args.then((resolved) => plan.callee.call(job, resolved))
          : plan.callee.call(job, args);
      return handlerResult(returned, this.#delivery);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  get failed(): DeliveryScope['failed'] {
    const plan = this.#plans.failed;
    if (plan === undefined) return undefined;
    return async (job, error) => {
      const args = await this.#argumentsOf(plan);
      await failureHandled(plan.callee.call(job, args, error), this.#delivery);
    };
  }

  async resolve(provider: ProviderRef): Promise<object> {
    const wrapper = provider.wrapper as ProviderWrapper;
    return (await (isStatic(wrapper)
      ? wrapper.instance
      : this.#load(wrapper, provider.host as NestModule))) as object;
  }

  dispose(): Promise<void> {
    if (this.#disposal !== null) return this.#disposal.catch(() => undefined);
    this.#disposal = this.#context === null ? NOTHING_TO_DISPOSE : this.#disposeContext(this.#context);
    this.#context = null;
    return this.#disposal;
  }

  #argumentsOf(plan: MethodPlan): unknown[] | Promise<unknown[]> {
    if (plan.isStatic) return plan.staticArguments(this.#delivery);
    return this.#load(plan.wrapper, plan.host).then((resolved) =>
      plan.argumentsFrom(resolved, this.#delivery),
    );
  }

  async #load(wrapper: ProviderWrapper, host: NestModule): Promise<unknown> {
    const context = this.#openContext();
    const plain = context.hasStrategy
      ? undefined
      : this.#scopes.plainProviders?.instanceOf(wrapper, context.id);
    if (plain !== undefined) return plain;
    if (this.#scopes.needsPayloadFirst(context))
      await this.#scopes.createWithPayload(context, wrapper, this.#delivery);
    return moduleRefOf(host).resolve<unknown>(wrapper.token, context.id, { strict: true });
  }

  #openContext(): DeliveryContext {
    if (this.#disposal !== null) {
      throw new Error(
        'A provider cannot be resolved, because the delivery has ended and its scope was disposed of.',
      );
    }
    if (this.#openFailure !== null) throw this.#openFailure.error;
    try {
      this.#context ??= this.#scopes.openContext(this.#delivery);
    } catch (error) {
      this.#openFailure = { error };
      throw error;
    }
    this.#context.assertUsable();
    return this.#context;
  }

  async #disposeContext(context: DeliveryContext): Promise<void> {
    // REQUEST is in the context, but was not created there.
    const requests: unknown[] = [this.#delivery, context.id.payload];
    const { index } = this.#scopes;
    const created = (await context.close()).filter(
      ({ host }) => !requests.some((request) => isSameInstance(index.modules, host.instance, request)),
    );
    if (created.length > 0) await disposeInstances(created, index);
  }
}

function noHandler(name: string): Error {
  return new UnresolvableJobParameterException(
    `Job "${name}" has no handler in this application. Add a provider with a @JobHandler() for it, or give its ` +
      'class a handle() method and add it to provideJobs(…).',
  );
}
