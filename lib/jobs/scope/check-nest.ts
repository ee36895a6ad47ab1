import { setImmediate } from 'node:timers/promises';
import { types } from 'node:util';
import {
  type ClassProvider,
  Dependencies,
  type FactoryProvider,
  Inject,
  type LoggerService,
  Optional,
  Scope,
} from '@nestjs/common';
import { ContextIdFactory, type ModuleRef, type ModulesContainer, REQUEST } from '@nestjs/core';
import { QueueConfigurationException } from '../../contract/index.js';
import { installedVersion } from '../../internal/peer.js';
import {
  INJECTED_PARAMETERS,
  type InjectedParameter,
  OPTIONAL_PARAMETERS,
  ownMetadataList,
} from '../metadata.js';
import { DeliveryContext, disposeInstances } from './delivery-context.js';
import { ProviderIndex, type ProviderWrapper, requestContextKey } from './nest-container.js';
import { PlainProviders } from './plain-providers.js';

const OUTER = Symbol('KinetisQueueScopeProbe');
const INNER = Symbol('KinetisQueueScopeProbeDependency');

interface Probe extends Disposable {
  /** The probes of this context that were disposed of, in order. */
  readonly disposed: symbol[];
}

function probe(token: symbol, disposed: symbol[]): Probe {
  return { disposed, [Symbol.dispose]: () => void disposed.push(token) };
}

/** The REQUEST of the plain probes. */
interface ProbeRequest {
  readonly events: string[];
}

@Dependencies(REQUEST)
class PlainProbeDependency implements Disposable {
  constructor(readonly request: ProbeRequest) {
    request.events.push('dependency created');
  }

  [Symbol.dispose](): void {
    this.request.events.push('dependency disposed');
  }
}

@Dependencies(PlainProbeDependency)
class PlainProbe implements Disposable {
  constructor(readonly dependency: PlainProbeDependency) {
    dependency.request.events.push('created');
  }

  [Symbol.dispose](): void {
    this.dependency.request.events.push('disposed');
  }
}

/** The providers that the checks create and dispose of. */
export const scopeProbeProviders: readonly (FactoryProvider | ClassProvider)[] = [
  ...[PlainProbeDependency, PlainProbe].map((type) => ({
    provide: type,
    useClass: type,
    scope: Scope.REQUEST,
  })),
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

/** Returns null if this version of Nest does not treat their instances like its own. The injector then creates them all. */
export async function checkPlainProviders(
  modules: ModulesContainer,
  moduleRef: ModuleRef,
  logger: LoggerService,
): Promise<PlainProviders | null> {
  const plain = new PlainProviders(moduleRef);
  const matches = matchesInjector(plain, new ProviderIndex(modules), moduleRef).catch(() => false);
  // The probes wait for no I/O, but an injector that misreads a record could wait forever.
  if (await Promise.race([matches, setImmediate(false)])) return plain;
  logger.warn(
    `Jobs with request-scoped providers are correct but slower with @nestjs/core ${nestVersion()}, because the ` +
      'internals of Nest have changed. Upgrade @kinetis/nestjs-queue.',
  );
  return null;
}

/** Compares each way to share the two probes between `plain` and the injector with what the injector does alone. */
async function matchesInjector(
  plain: PlainProviders,
  index: ProviderIndex,
  moduleRef: ModuleRef,
): Promise<boolean> {
  const observe = async (...madePlainly: Function[]): Promise<string> => {
    const context = new DeliveryContext(ContextIdFactory.create(), index);
    const events: string[] = [];
    moduleRef.registerRequestByContextId({ events }, context.id);
    for (const type of [PlainProbeDependency, PlainProbe]) {
      const instance: unknown = madePlainly.includes(type)
        ? plain.instanceOf(index.find(type)[0] as ProviderWrapper, context.id)
        : await moduleRef.resolve(type, context.id);
      if (instance === (await moduleRef.resolve(type, context.id))) events.push('found again');
      if (types.isProxy(instance)) events.push('instrumented');
    }
    await disposeInstances(await context.close(), index);
    return events.join();
  };
  const expected = await observe();
  for (const madePlainly of [[PlainProbeDependency], [PlainProbe], [PlainProbeDependency, PlainProbe]])
    if ((await observe(...madePlainly)) !== expected) return false;
  return true;
}

function nestVersion(): string {
  return installedVersion('@nestjs/core') ?? '(unknown version)';
}

/** The error for a version of Nest whose private parts have changed. */
export function unsupportedNest(ability: string, options?: ErrorOptions): QueueConfigurationException {
  return new QueueConfigurationException(
    `Kinetis Queue cannot ${ability} with @nestjs/core ${nestVersion()}, because the internals of Nest have changed. ` +
      'Upgrade @kinetis/nestjs-queue, or go back to the previous version of Nest.',
    options,
  );
}
