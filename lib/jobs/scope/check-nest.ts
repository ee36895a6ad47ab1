import { Inject, Optional, type FactoryProvider, Scope } from '@nestjs/common';
import { ContextIdFactory, type ModuleRef, type ModulesContainer } from '@nestjs/core';
import { QueueConfigurationException } from '../../contract/index.js';
import { installedVersion } from '../../internal/peer.js';
import {
  INJECTED_PARAMETERS,
  type InjectedParameter,
  OPTIONAL_PARAMETERS,
  ownMetadataList,
} from '../metadata.js';
import { DeliveryContext, disposeInstances } from './delivery-context.js';
import { ProviderIndex, requestContextKey } from './nest-container.js';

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
  const [injected] = ownMetadataList<InjectedParameter>(INJECTED_PARAMETERS, prototype);
  const [optional] = ownMetadataList(OPTIONAL_PARAMETERS, prototype);
  return injected?.index === 0 && injected.param === OUTER && optional === 0;
}

async function disposesProbes(index: ProviderIndex, moduleRef: ModuleRef): Promise<boolean> {
  const context = new DeliveryContext(ContextIdFactory.create(), index);
  const { disposed } = await moduleRef.resolve<Probe>(OUTER, context.id);
  const created = await context.close();
  // Reversed, so that only the dependency between them can put them in the right order.
  await disposeInstances(created.toReversed(), index);
  // Disposal waits for providers that are still being created through these two fields.
  const isAwaitable = created.every(({ host }) => 'isPending' in host && host.donePromise !== undefined);
  return isAwaitable && disposed[0] === OUTER && disposed[1] === INNER;
}

/** The error for a version of Nest whose private parts have changed. */
export function unsupportedNest(ability: string, options?: ErrorOptions): QueueConfigurationException {
  const version = installedVersion('@nestjs/core') ?? '(unknown version)';
  return new QueueConfigurationException(
    `Kinetis Queue cannot ${ability} with @nestjs/core ${version}, because the internals of Nest have changed. ` +
      'Upgrade @kinetis/nestjs-queue, or go back to the previous version of Nest.',
    options,
  );
}
