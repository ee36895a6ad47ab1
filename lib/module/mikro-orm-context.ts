import { AsyncLocalStorage } from 'node:async_hooks';
import { types } from 'node:util';
import type { ModulesContainer } from '@nestjs/core';
import { isStatic } from '../jobs/scope/index.js';
import type { WorkerDependencies } from '../worker/index.js';

/** MikroORM's `context` option, which a global EntityManager calls to find the EntityManager that does its work. */
type FindContext = (name: string) => EntityManager | undefined;

/** The parts of an EntityManager that are used here. They are the same in MikroORM 6 and 7. */
interface EntityManager {
  readonly name: string;
  readonly config: {
    get(option: 'context'): FindContext;
    set(option: 'context', value: FindContext): void;
  };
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

/** Holds the contexts of the current delivery, by global EntityManager. */
const deliveries = new AsyncLocalStorage<ReadonlyMap<EntityManager, OrmContext>>();

/** The `context` option of each instance, as it was before it was extended. */
const configured = new WeakMap<EntityManager, FindContext>();

/**
 * Gives each delivery a fresh context for every MikroORM instance among the providers. Without any, the result is empty.
 * With `joinsTransaction`, a job that starts inside an open transaction stays in it. Outside it, the job would not see
 * its caller's writes, and on SQLite it would wait forever for the only connection.
 */
export function mikroOrmContext(
  modules: ModulesContainer,
  { joinsTransaction }: { readonly joinsTransaction: boolean },
): Pick<WorkerDependencies, 'inContext'> {
  const managers = [...globalManagersOf(modules)];
  if (managers.length === 0) return {};
  for (const em of managers) extendContextOption(em);
  const open = () => new Map(managers.map((em) => [em, openContext(em, joinsTransaction)]));
  return { inContext: (run) => deliveries.run(open(), run) };
}

function openContext(root: EntityManager, joinsTransaction: boolean): OrmContext {
  try {
    const inherited = configured.get(root)?.(root.name);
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
function extendContextOption(root: EntityManager): void {
  if (configured.has(root)) return;
  const own = root.config.get('context');
  configured.set(root, own);
  root.config.set('context', (name) => {
    const found = own(name) ?? undefined;
    const context = deliveries.getStore()?.get(root);
    // A context that the application opened inside the delivery takes precedence.
    if (context === undefined || (found !== undefined && found !== context.inherited)) return found;
    if (context.needsFork) {
      // This comes first, because fork() asks for the context again.
      context.needsFork = false;
      context.em = context.em.fork({ useContext: true, disableContextResolution: true });
    }
    return context.em;
  });
}

/** A provider may be the global EntityManager, hold it as a MikroORM or a repository does, or hold a MikroORM. */
function globalManagersOf(modules: ModulesContainer): ReadonlySet<EntityManager> {
  const instances = [...modules.values()].flatMap(({ providers }) =>
    [...providers.values()].filter(isStatic).map(({ instance }): unknown => instance),
  );
  const candidates = instances.flatMap((each) => [each, field(each, 'em'), field(field(each, 'orm'), 'em')]);
  return new Set(candidates.filter(isGlobalManager));
}

function isGlobalManager(value: unknown): value is EntityManager {
  if (field(value, 'global') !== true) return false;
  const { fork, config } = value as Partial<EntityManager>;
  return typeof fork === 'function' && typeof config?.set === 'function';
}

/** Reads a field without running a getter or a proxy of the application, which may throw outside a request. */
function field(value: unknown, key: string): unknown {
  if (typeof value !== 'object' || value === null || types.isProxy(value)) return undefined;
  return Object.getOwnPropertyDescriptor(value, key)?.value;
}
