import { AsyncLocalStorage } from 'node:async_hooks';
import { types } from 'node:util';
import type { ModulesContainer } from '@nestjs/core';
import { inCleanContext } from '../internal/clean-context.js';
import { orUndefined } from '../internal/or-undefined.js';
import { isInstrumented } from '../jobs/scope/index.js';
import type { WorkerDependencies } from '../worker/index.js';
import type { TransactingManager } from './mikro-orm-transactions.js';

/** MikroORM's `context` option, which a global EntityManager calls to find the EntityManager that does its work. */
type FindContext = (name: string) => EntityManager | undefined;

/** It identifies a MikroORM instance. Its EntityManager does not, because Nest may wrap that in several proxies. */
interface Configuration {
  get(option: 'context'): FindContext;
  set(option: 'context', value: FindContext): void;
}

/** The parts of an EntityManager that are used here. They are the same in MikroORM 6 and 7. */
interface EntityManager extends TransactingManager {
  readonly name: string;
  readonly global: boolean;
  readonly config: Configuration;
  fork(options: { useContext: true; disableContextResolution: true }): EntityManager;
  isInTransaction(): boolean;
}

/** The context of one MikroORM instance in one delivery. */
interface OrmContext {
  /** What the application's own `context` option returned when the delivery began. */
  readonly inherited: EntityManager | undefined;
  /** The caller's EntityManager, until the first use replaces it with a fork. */
  em: EntityManager;
  needsFork: boolean;
}

/** Holds the contexts of the current delivery, by MikroORM instance. */
const deliveries = new AsyncLocalStorage<ReadonlyMap<Configuration, OrmContext>>();

/** The `context` option of each instance, as it was before it was extended. */
const configured = new WeakMap<Configuration, FindContext>();

/**
 * Gives each delivery a fresh context for every MikroORM instance among the providers. Without any, the result is empty.
 * With `joinsTransaction`, a job that starts inside an open transaction stays in it. Outside it, the job would not see
 * its caller's writes, and on SQLite it would wait forever for the only connection.
 */
export function mikroOrmContext(
  modules: ModulesContainer,
  { joinsTransaction }: { readonly joinsTransaction: boolean },
): Pick<WorkerDependencies, 'inContext'> {
  const managers = globalManagersOf(modules);
  if (managers.length === 0) return {};
  for (const em of managers) extendContextOption(em.config);
  const open = () => new Map(managers.map((em) => [em.config, openContext(em, joinsTransaction)]));
  return { inContext: (run) => deliveries.run(open(), run) };
}

function openContext(root: EntityManager, joinsTransaction: boolean): OrmContext {
  try {
    const inherited = configured.get(root.config)?.(root.name);
    const em = root.config.get('context')(root.name) ?? root;
    return { inherited, em, needsFork: !(joinsTransaction && em.isInTransaction()) };
  } catch {
    // A custom `context` option may throw outside a request. That must not fail the jobs that do not use this instance.
    return { inherited: undefined, em: root, needsFork: true };
  }
}

/**
 * MikroORM's `RequestContext` is not used, because it is keyed by context name. It would send the queries of every other
 * instance with the same name, such as a tenant's, to this instance's database.
 */
function extendContextOption(config: Configuration): void {
  if (configured.has(config)) return;
  const own = config.get('context');
  configured.set(config, own);
  config.set('context', (name) => {
    const found = own(name) ?? undefined;
    const context = deliveries.getStore()?.get(config);
    // A context that the application opened inside the delivery takes precedence.
    if (context === undefined || (found !== undefined && found !== context.inherited)) return found;
    if (context.needsFork) {
      // This comes first, because fork() asks for the context again.
      context.needsFork = false;
      context.em = context.em.fork({ useContext: true, disableContextResolution: true });
    }
    // The global one then uses itself. It could not read its private fields through a proxy.
    return context.em.global ? undefined : context.em;
  });
}

/** Returns the global EntityManager of each MikroORM instance among the providers. */
export function globalManagersOf(modules: ModulesContainer): readonly EntityManager[] {
  // Inside a request, a proxy of the application could stand for the EntityManager of that request's tenant.
  return isInstrumented(modules) ? inCleanContext(() => findManagers(modules)) : findManagers(modules);
}

/** A provider may be the global EntityManager, hold it as a MikroORM or a repository does, or hold a MikroORM. */
function findManagers(modules: ModulesContainer): readonly EntityManager[] {
  const readsProxies = isInstrumented(modules);
  const field = (value: unknown, key: string): unknown =>
    readsProxies || !types.isProxy(value) ? ownField(value, key) : undefined;
  // Only a singleton has an instance here. Asked for a scope during the boot, Nest would remember a wrong one.
  const managers = [...modules.values()]
    .flatMap(({ providers }) => [...providers.values()])
    .flatMap(({ instance }): unknown[] => [
      instance,
      field(instance, 'em'),
      field(field(instance, 'orm'), 'em'),
    ])
    .filter((each) => field(each, 'global') === true)
    .filter(isManager);
  return [...new Map(managers.map((em) => [em.config, em])).values()];
}

function isManager(value: unknown): value is EntityManager {
  const { fork, config } = value as Partial<EntityManager>;
  return typeof fork === 'function' && typeof config?.set === 'function';
}

/** Reads a field without running a getter. A getter or a proxy of the application may throw outside a request. */
function ownField(value: unknown, key: string): unknown {
  if (typeof value !== 'object' || value === null) return undefined;
  return orUndefined(() => Object.getOwnPropertyDescriptor(value, key)?.value);
}
