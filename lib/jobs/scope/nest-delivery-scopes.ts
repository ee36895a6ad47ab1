import { type FactoryProvider, Scope } from '@nestjs/common';
import { ContextIdFactory, type ModuleRef, type ModulesContainer, REQUEST } from '@nestjs/core';
import { UnresolvableJobParameterException } from '../../contract/index.js';
import type { DeliveryScope, DeliveryScopes, ProviderRef } from '../delivery-scope.js';
import type { JobDefinition, JobInstance } from '../job-definition.js';
import { JobDelivery } from '../job-delivery.js';
import {
  disposeInstances,
  forgetContext,
  madeInstances,
  RecordedContext,
  settledHosts,
} from './delivery-context.js';
import { FAILED, HANDLE, type JobMethod } from './handler-parameters.js';
import type { MethodPlan } from './method-plan.js';
import { isStatic, moduleRefOf, type NestModule, type ProviderWrapper } from './nest-container.js';
import { handsOutPayloads, PayloadFirst } from './payload-first.js';
import { ProviderIndex } from './provider-index.js';

/** Makes `JobDelivery` injectable into request-scoped providers. The queue's module provides and exports it. */
export const jobDeliveryProvider: FactoryProvider = {
  provide: JobDelivery,
  scope: Scope.REQUEST,
  inject: [REQUEST],
  useFactory: (delivery: unknown) => delivery,
};

/** What a scope needs of its application. */
export interface ScopeHost {
  readonly index: ProviderIndex;
  /** Opens the context of a delivery; throws what the application's strategy throws. */
  openContext(delivery: JobDelivery): RecordedContext;
  /** Makes what takes the strategy's payload as its REQUEST, before `wrapper` is resolved. */
  preparePayload(
    context: RecordedContext,
    wrapper: ProviderWrapper,
    delivery: JobDelivery,
  ): Promise<void> | undefined;
}

/** Shared by all scopes that have nothing to dispose. */
const NOTHING: Promise<void> = Promise.resolve();

/** The scope of one delivery. Its context is opened at the first need, so that most deliveries never have one. */
export class NestDeliveryScope implements DeliveryScope {
  readonly #host: ScopeHost;
  readonly #plan: MethodPlan | Error;
  readonly #failedPlan: MethodPlan | undefined;
  readonly #delivery: JobDelivery;
  #context: RecordedContext | null = null;
  #openFailure: { readonly error: unknown } | null = null;
  #disposal: Promise<void> | null = null;

  constructor(
    host: ScopeHost,
    plan: MethodPlan | Error,
    delivery: JobDelivery,
    failedPlan: MethodPlan | undefined,
  ) {
    this.#host = host;
    this.#plan = plan;
    this.#failedPlan = failedPlan;
    this.#delivery = delivery;
  }

  handle(job: object): Promise<unknown> {
    const plan = this.#plan;
    if (plan instanceof Error) return Promise.reject(plan);
    if (!plan.isStatic) return this.#handleInContext(job, plan);
    const resolved = plan.staticArguments(this.#delivery);
    return resolved instanceof Promise ? resolved.then((args) => call(job, args)) : call(job, resolved);
  }

  async failed(job: object, error: unknown): Promise<void> {
    const plan = this.#failedPlan;
    if (plan === undefined) return;
    const args = plan.isStatic
      ? await plan.staticArguments(this.#delivery)
      : plan.argumentsFrom(await this.#load(moduleRefOf(plan.host), plan.wrapper), this.#delivery);
    await (job as { failed(error: unknown, ...dependencies: unknown[]): unknown }).failed(error, ...args);
  }

  async resolve(provider: ProviderRef): Promise<object> {
    const wrapper = provider.wrapper as ProviderWrapper;
    if (isStatic(wrapper)) return (await wrapper.instance) as object;
    return (await this.#load(moduleRefOf(provider.host as NestModule), wrapper)) as object;
  }

  dispose(): Promise<void> {
    // The first call answers for errors; a later one only waits.
    if (this.#disposal !== null) return this.#disposal.catch(() => undefined);
    const context = this.#context;
    this.#context = null;
    this.#disposal = context === null ? NOTHING : this.#disposeContext(context);
    return this.#disposal;
  }

  async #handleInContext(job: object, plan: MethodPlan): Promise<unknown> {
    const resolved = await this.#load(moduleRefOf(plan.host), plan.wrapper);
    return call(job, plan.argumentsFrom(resolved, this.#delivery));
  }

  async #load(moduleRef: ModuleRef, wrapper: ProviderWrapper): Promise<unknown> {
    const context = this.#openContext();
    const preparing = this.#host.preparePayload(context, wrapper, this.#delivery);
    if (preparing !== undefined) await preparing;
    return moduleRef.resolve<unknown>(wrapper.token, context.id, { strict: true });
  }

  #openContext(): RecordedContext {
    if (this.#disposal !== null) {
      throw new Error(
        'The delivery is over and its scope was disposed: nothing can be resolved in it any more.',
      );
    }
    if (this.#openFailure !== null) throw this.#openFailure.error;
    if (this.#context === null) {
      try {
        this.#context = this.#host.openContext(this.#delivery);
      } catch (error) {
        this.#openFailure = { error };
        throw error;
      }
    }
    this.#context.assertUsable();
    return this.#context;
  }

  async #disposeContext(context: RecordedContext): Promise<void> {
    const hosts = await settledHosts(context);
    const { payload } = context.id;
    // REQUEST is in the context, but nobody made it there.
    const made = madeInstances(context, hosts).filter(
      ({ instance }) => instance !== this.#delivery && (instance !== payload || payload === undefined),
    );
    forgetContext(context, this.#host.index);
    await disposeInstances(made, this.#host.index);
  }
}

function call(job: object, args: readonly unknown[]): Promise<unknown> {
  try {
    const returned = (job as JobInstance).handle(...args);
    return returned instanceof Promise ? returned : Promise.resolve(returned);
  } catch (error) {
    return Promise.reject(error);
  }
}

/** Scopes of deliveries over one Nest application. */
export class NestDeliveryScopes implements DeliveryScopes {
  readonly #plans: ReadonlyMap<JobDefinition['target'], MethodPlan>;
  readonly #failedPlans: ReadonlyMap<JobDefinition['target'], MethodPlan>;
  readonly #host: ScopeHost;

  /** `moduleRef` is of any module of the application; `plans` are those of its jobs and of its queued listeners. */
  constructor(modules: ModulesContainer, moduleRef: ModuleRef, plans: Iterable<MethodPlan>) {
    const all = [...plans];
    this.#plans = plansOf(all, HANDLE);
    this.#failedPlans = plansOf(all, FAILED);
    this.#host = new ApplicationHost(modules, moduleRef);
  }

  open(definition: JobDefinition | null, delivery: JobDelivery): DeliveryScope {
    const plan = definition === null ? null : this.#plans.get(definition.target);
    const failedPlan = definition === null ? undefined : this.#failedPlans.get(definition.target);
    return new NestDeliveryScope(this.#host, plan ?? notListed(delivery.name), delivery, failedPlan);
  }

  staticInstance(provider: ProviderRef): object | undefined {
    const wrapper = provider.wrapper as ProviderWrapper;
    return isStatic(wrapper) ? (wrapper.instance as object) : undefined;
  }
}

function plansOf(
  plans: readonly MethodPlan[],
  method: JobMethod,
): ReadonlyMap<JobDefinition['target'], MethodPlan> {
  return new Map(
    plans.filter((plan) => plan.method === method).map((plan) => [plan.definition.target, plan]),
  );
}

class ApplicationHost implements ScopeHost {
  readonly index: ProviderIndex;
  readonly #moduleRef: ModuleRef;
  readonly #payloads: PayloadFirst | null;
  readonly #contextKey = requestContextKey();

  constructor(modules: ModulesContainer, moduleRef: ModuleRef) {
    this.index = new ProviderIndex(modules);
    this.#moduleRef = moduleRef;
    this.#payloads = handsOutPayloads(moduleRef) ? null : new PayloadFirst(moduleRef);
  }

  openContext(delivery: JobDelivery): RecordedContext {
    const context = new RecordedContext(ContextIdFactory.getByRequest(delivery), this.index);
    this.#moduleRef.registerRequestByContextId(delivery, context.id);
    // As Nest does for HTTP: `getByRequest(delivery)` in a handler finds this context again.
    if (this.#contextKey !== null) Object.defineProperty(delivery, this.#contextKey, { value: context.id });
    return context;
  }

  preparePayload(
    context: RecordedContext,
    wrapper: ProviderWrapper,
    delivery: JobDelivery,
  ): Promise<void> | undefined {
    return this.#payloads?.prepare(context, wrapper, delivery);
  }
}

function notListed(name: string): Error {
  return new UnresolvableJobParameterException(
    `Expected job "${name}" to be listed in this application; its handle() has no module to take providers from. ` +
      'List its class with provideJobs(...) among the providers of the module that has them.',
  );
}

/**
 * The key under which Nest looks for a request's context. It is not exported, but the first that a look-up reads. Null
 * if a test has replaced the look-up with a stub that reads nothing.
 */
export function requestContextKey(): string | symbol | null {
  let asked: string | symbol | null = null;
  const probe = new Proxy(
    {},
    {
      get(_, key) {
        asked ??= key;
        return { id: 0 };
      },
    },
  );
  ContextIdFactory.getByRequest(probe);
  return asked;
}
