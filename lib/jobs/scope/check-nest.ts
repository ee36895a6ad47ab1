import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join, resolve } from 'node:path';
import { Inject, Optional, type FactoryProvider, Scope } from '@nestjs/common';
import { ContextIdFactory, type ModuleRef, type ModulesContainer } from '@nestjs/core';
import { QueueConfigurationException } from '../../contract/index.js';
import {
  disposeInstances,
  forgetContext,
  madeInstances,
  RecordedContext,
  settledHosts,
} from './delivery-context.js';
import { INJECTED_PARAMETERS, OPTIONAL_PARAMETERS } from './nest-container.js';
import { requestContextKey } from './nest-delivery-scopes.js';
import { ProviderIndex } from './provider-index.js';

const OUTER = Symbol('KinetisQueueScopeProbe');
const INNER = Symbol('KinetisQueueScopeProbeDependency');

interface Probe extends Disposable {
  /** The probes of this context that were disposed of, in order. */
  readonly disposed: symbol[];
}

function probe(token: symbol, disposed: symbol[]): Probe {
  return { disposed, [Symbol.dispose]: () => void disposed.push(token) };
}

/** A request-scoped provider with a transient dependency, for `checkNest` to create and dispose of. */
export const scopeProbeProviders: readonly FactoryProvider[] = [
  { provide: INNER, scope: Scope.TRANSIENT, useFactory: () => probe(INNER, []) },
  {
    provide: OUTER,
    scope: Scope.REQUEST,
    inject: [INNER],
    useFactory: ({ disposed }: Probe) => probe(OUTER, disposed),
  },
];

/**
 * Tries out the private parts of Nest that deliveries rely on, because a change to them would otherwise go unnoticed.
 * `moduleRef` belongs to the module that has the `scopeProbeProviders`.
 */
export async function checkNest(modules: ModulesContainer, moduleRef: ModuleRef): Promise<void> {
  if (!recordsParameters()) throw unsupportedNest('read @Inject() and @Optional() on a handler');
  if (typeof requestContextKey() === 'string') throw unsupportedNest('attach a context to a delivery');
  const ability = 'dispose of the request-scoped providers of a job';
  const disposes = await disposesProbes(new ProviderIndex(modules), moduleRef).catch((cause: unknown) => {
    throw unsupportedNest(ability, { cause });
  });
  if (!disposes) throw unsupportedNest(ability);
}

function recordsParameters(): boolean {
  const prototype = {};
  Inject(OUTER)(prototype, 'handle', 0);
  Optional()(prototype, 'handle', 0);
  const [injected] = Reflect.getOwnMetadata(INJECTED_PARAMETERS, prototype) ?? [];
  const [optional] = Reflect.getOwnMetadata(OPTIONAL_PARAMETERS, prototype) ?? [];
  return injected?.index === 0 && injected.param === OUTER && optional === 0;
}

async function disposesProbes(index: ProviderIndex, moduleRef: ModuleRef): Promise<boolean> {
  const context = new RecordedContext(ContextIdFactory.create(), index);
  const { disposed } = await moduleRef.resolve<Probe>(OUTER, context.id);
  const hosts = await settledHosts(context);
  const made = madeInstances(context, hosts);
  forgetContext(context, index);
  // Reversed, so that only the dependency between them can put them in the right order.
  await disposeInstances(made.toReversed(), index);
  // Disposal waits for providers that are still being created through these two fields.
  const isAwaitable = hosts.every(({ host }) => 'isPending' in host && host.donePromise !== undefined);
  return isAwaitable && disposed[0] === OUTER && disposed[1] === INNER;
}

/** The error for a version of Nest whose private parts have changed. */
export function unsupportedNest(ability: string, options?: ErrorOptions): QueueConfigurationException {
  return new QueueConfigurationException(
    `Kinetis Queue cannot ${ability} with @nestjs/core ${nestVersion()}, because the internals of Nest have changed. ` +
      'Upgrade @kinetis/nestjs-queue, or go back to the previous version of Nest.',
    options,
  );
}

/** Nest does not export its version. The search starts at the application, because Jest cannot load `import.meta`. */
function nestVersion(): string {
  for (const start of [process.argv[1], 'package.json']) {
    try {
      const entry = createRequire(resolve(start ?? '')).resolve('@nestjs/core');
      return JSON.parse(readFileSync(join(dirname(entry), 'package.json'), 'utf8')).version;
    } catch {
      // A bundled application has no such file.
    }
  }
  return '(unknown version)';
}
