import { setImmediate as turn } from 'node:timers/promises';
import type { InjectionToken } from '@nestjs/common';
import { type ContextId, type HostComponentInfo, REQUEST } from '@nestjs/core';
import {
  dependenciesOf,
  hostsByContext,
  type InstanceHost,
  isStatic,
  type ProviderWrapper,
  transientHostsByContext,
} from './nest-container.js';
import type { ProviderIndex } from './provider-index.js';

/**
 * A context that remembers which providers the injector asked it for: all that it makes for a context, it asks
 * `getParent` for first.
 */
export class RecordedContext {
  readonly id: ContextId;
  readonly #index: ProviderIndex;
  readonly #strategy: ((component: HostComponentInfo) => ContextId) | undefined;
  readonly #durable = new Map<InjectionToken, ContextId>();
  readonly #others = new Map<InjectionToken, ContextId>();
  #own: readonly ProviderWrapper[] = [];
  /** How many providers had been asked for when `#own` was made. */
  #ownOf = 0;
  #failure: { readonly error: unknown } | null = null;

  constructor(id: ContextId, index: ProviderIndex) {
    this.id = id;
    this.#index = index;
    this.#strategy = id.getParent;
    id.getParent = (component) => this.#contextOf(component);
  }

  /** Throws what the application's strategy threw in this context, if it did. */
  assertUsable(): void {
    if (this.#failure !== null) throw this.#failure.error;
  }

  /** Providers whose instances live in this context, in the order in which they were asked for. */
  ownProviders(): readonly ProviderWrapper[] {
    const asked = this.#others.size + this.#durable.size;
    if (this.#ownOf !== asked) {
      this.#own = this.#findOwn();
      this.#ownOf = asked;
    }
    return this.#own;
  }

  #findOwn(): readonly ProviderWrapper[] {
    const own: ProviderWrapper[] = [];
    for (const [token, context] of this.#others) {
      if (context === this.id) own.push(...this.#index.find(token).filter((each) => !isDurable(each)));
    }
    for (const [token, context] of this.#durable) {
      if (context === this.id) own.push(...this.#index.find(token).filter(isDurable));
    }
    return own;
  }

  /** The other context that holds this provider's instance, null where that is this one. */
  parentOf(wrapper: ProviderWrapper): ContextId | null {
    const context = (isDurable(wrapper) ? this.#durable : this.#others).get(wrapper.token);
    return context === undefined || context === this.id ? null : context;
  }

  /**
   * One answer for each provider, kept: when the strategy throws half-way, the injector's own clearing up asks again,
   * and must meet the same contexts or it leaves a tenant with an instance that is pending for ever.
   */
  #contextOf({ token, isTreeDurable: saidDurable }: HostComponentInfo): ContextId {
    // Nest 11 counts a transient provider over a durable one as durable, and would share it between deliveries.
    const isTreeDurable = saidDurable && !this.#index.isTransient(token);
    const answers = isTreeDurable ? this.#durable : this.#others;
    const known = answers.get(token);
    if (known !== undefined) return known;
    const context = this.#ask({ token, isTreeDurable });
    answers.set(token, context);
    return context;
  }

  #ask(component: HostComponentInfo): ContextId {
    if (this.#strategy === undefined || this.#failure !== null) return this.id;
    try {
      return this.#strategy.call(this.id, component) ?? this.id;
    } catch (error) {
      this.#failure = { error };
      throw error;
    }
  }
}

function isDurable(wrapper: ProviderWrapper): boolean {
  return !wrapper.isTransient && wrapper.isDependencyTreeDurable();
}

export interface MadeInstance {
  readonly wrapper: ProviderWrapper;
  readonly instance: unknown;
}

/** What was made for this context and no other, in the order in which it was asked for. */
export function madeInstances(context: RecordedContext, hosts: readonly HostIn[]): readonly MadeInstance[] {
  return hosts
    .filter(({ wrapper, host }) => host.isResolved === true && !isBorrowed(host.instance, wrapper, context))
    .map(({ wrapper, host }) => ({ wrapper, instance: host.instance }));
}

/**
 * Resolves with what the context holds, when nothing is being made in it any more. A resolution fails at the first error, while what
 * stands beside the failing provider is still on its way; and Nest before 11.2 finishes a cycle (`forwardRef`) after it
 * handed out what asked for it.
 */
export async function settledHosts(context: RecordedContext): Promise<readonly HostIn[]> {
  const awaited = new Set<Promise<unknown>>();
  let idle = false;
  for (;;) {
    const hosts = hostsIn(context);
    const unfinished = hosts.filter(({ host }) => host.isResolved !== true);
    if (unfinished.length === 0) return hosts;
    const pending = unfinished
      .map(({ host }) => (host.isPending === true ? host.donePromise : undefined))
      .filter((done) => done !== undefined && !awaited.has(done));
    if (pending.length === 0) {
      // A placeholder whose making has yet to begin: it begins in this turn of the event loop, or never.
      if (idle) return hosts;
      await turn();
    }
    idle = pending.length === 0;
    for (const done of pending) if (done !== undefined) awaited.add(done);
    await Promise.all(pending);
  }
}

/**
 * Takes the context out of the container. Its maps hold contexts weakly, but a weak map only shrinks when entries are
 * deleted: left to the collector, its tables stay as large as a burst of deliveries made them.
 */
export function forgetContext(context: RecordedContext, index: ProviderIndex): void {
  // It is there though nobody may have asked for it.
  for (const request of index.find(REQUEST)) hostsByContext(request)?.delete(context.id);
  const own = context.ownProviders();
  for (const wrapper of own) {
    hostsByContext(wrapper)?.delete(context.id);
    if (!wrapper.isTransient) continue;
    for (const consumer of own) transientHostsByContext(wrapper, consumer)?.delete(context.id);
  }
}

export interface HostIn {
  readonly wrapper: ProviderWrapper;
  readonly host: InstanceHost;
}

function hostsIn(context: RecordedContext): readonly HostIn[] {
  const own = context.ownProviders().filter((wrapper) => !isStatic(wrapper));
  const found: HostIn[] = [];
  const add = (wrapper: ProviderWrapper, hosts: WeakMap<ContextId, InstanceHost> | undefined): void => {
    const host = hosts?.get(context.id);
    if (host !== undefined) found.push({ wrapper, host });
  };
  for (const wrapper of own) {
    add(wrapper, hostsByContext(wrapper));
    if (!wrapper.isTransient) continue;
    // Only consumers in this context count: a transient instance made for a durable one lives as long as that.
    for (const consumer of own) add(wrapper, transientHostsByContext(wrapper, consumer));
  }
  return found;
}

/** A factory may hand on what it was given: the application's or a tenant's instance under another token. */
function isBorrowed(instance: unknown, wrapper: ProviderWrapper, context: RecordedContext): boolean {
  if (!wrapper.isFactory) return false;
  return dependenciesOf(wrapper).some((dependency) => {
    if (isStatic(dependency)) return dependency.instance === instance;
    const parent = context.parentOf(dependency);
    return parent !== null && hostsByContext(dependency)?.get(parent)?.instance === instance;
  });
}

/**
 * Disposes instances through `Symbol.asyncDispose`, else `Symbol.dispose`: dependants first, one after another, each
 * once. Every one is tried. Rejects with the only error, or with an AggregateError.
 */
export async function disposeInstances(made: readonly MadeInstance[], index: ProviderIndex): Promise<void> {
  const disposable = made.filter(({ instance }) => isDisposable(instance));
  if (disposable.length === 0) return;
  const ordered =
    disposable.length < 2
      ? disposable
      : disposable.toSorted((a, b) => index.rank(b.wrapper) - index.rank(a.wrapper));
  const errors: unknown[] = [];
  // One instance may stand under several tokens (an alias, a factory that hands it on).
  for (const instance of new Set(ordered.map((each) => each.instance))) {
    try {
      await dispose(instance);
    } catch (error) {
      errors.push(error);
    }
  }
  if (errors.length === 1) throw errors[0];
  if (errors.length > 1) {
    throw new AggregateError(errors, `${errors.length} providers of the delivery failed to be disposed.`);
  }
}

function isDisposable(instance: unknown): instance is object {
  const holdsMembers = (typeof instance === 'object' && instance !== null) || typeof instance === 'function';
  return holdsMembers && (Symbol.asyncDispose in instance || Symbol.dispose in instance);
}

async function dispose(instance: unknown): Promise<void> {
  const { [Symbol.asyncDispose]: asyncDispose, [Symbol.dispose]: syncDispose } = instance as Partial<
    AsyncDisposable & Disposable
  >;
  if (asyncDispose !== undefined) await asyncDispose.call(instance as AsyncDisposable);
  else syncDispose?.call(instance as Disposable);
}
