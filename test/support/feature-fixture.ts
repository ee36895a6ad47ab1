import { QueueAdmin } from '../../lib/api/index.js';
import { memory, type MemoryOptions } from '../../lib/backends/memory/memory.js';
import { CLOCK, type FeatureOptions, hasStateStore, type QueueBackend } from '../../lib/contract/index.js';
import type { JobClass } from '../../lib/jobs/index.js';
import { createConnection } from '../../lib/module/features.js';
import type { QueueConnection } from '../../lib/queue/index.js';
import { testBackendContext } from '../../lib/testing.js';
import { fireTimers } from '../../lib/testing/running/timers.js';
import type { WorkerOptions } from '../../lib/worker/index.js';
import { WorkerFixture } from './worker/worker-fixture.js';

/** A backend for the jobs, and the one that is their state store. They may be the same. */
export interface Servers {
  readonly jobs: QueueBackend;
  readonly state: QueueBackend;
}

/** Runs in place of a call to a server. `name` is the method, such as "settle" or "state.write". */
export type Interceptor = (name: string, call: () => Promise<unknown>, args: unknown[]) => Promise<unknown>;

/** These contact no server, except that `evictionPolicy()` does so once for each connect. */
const SYNCHRONOUS = new Set<PropertyKey>(['checkJobs', 'limitControls', 'evictionPolicy', CLOCK]);

/** Hides what makes a backend or a state store a built-in one. It then gets every job and record through its public methods. */
export const PLAIN = { commit: undefined, lookUp: undefined };

/** Returns a plain wrapper of a backend or a state store. See `intercepted()`. */
export function wrap<T extends object>(target: T, members: object, intercept?: Interceptor, prefix = ''): T {
  return intercepted(target, { ...PLAIN, ...members }, intercept, prefix);
}

/** Returns `target` with other values for some members, and with its methods passed through `intercept`. */
export function intercepted<T extends object>(
  target: T,
  members: object,
  intercept?: Interceptor,
  prefix = '',
): T {
  return new Proxy(target, {
    get(_, name) {
      if (Object.hasOwn(members, name)) return Reflect.get(members, name);
      const value: unknown = Reflect.get(target, name, target);
      if (typeof value !== 'function') return value;
      if (intercept === undefined || SYNCHRONOUS.has(name)) return value.bind(target);
      // It is synchronous too, but the lookups that it returns contact the server.
      if (name === 'lookupsDuring')
        return (transaction: unknown) => wrap(value.call(target, transaction), {}, intercept, prefix);
      return (...args: unknown[]) => intercept(prefix + String(name), () => value.apply(target, args), args);
    },
  });
}

export interface FeatureFixtureOptions extends Omit<FeatureOptions, 'stateStore'> {
  readonly jobs?: readonly JobClass[];
  readonly intercept?: Interceptor;
  /** Intercepts only the calls of the backend, and not those of the state store. */
  readonly keepsStore?: boolean;
}

/** Stands for one process with a state store. Fixtures over the same servers share nothing else. */
export class FeatureFixture extends WorkerFixture<QueueBackend> {
  readonly #stops: (() => Promise<unknown>)[] = [];

  constructor(
    { jobs, state }: Servers,
    { intercept, keepsStore, jobs: classes, ...options }: FeatureFixtureOptions = {},
  ) {
    if (!hasStateStore(state)) throw new Error(`The backend "${state.driver}" cannot hold state.`);
    const featureOptions = { ...options, stateStore: jobs === state ? true : 'state' };
    super(intercepted(jobs, { featureOptions }, intercept), classes);
    // A wrapped store is not part of commits, so a test that intercepts sees every step.
    const backend =
      intercept === undefined || keepsStore
        ? state
        : wrap(state, { stateStore: () => wrap(state.stateStore(), {}, intercept, 'state.') });
    const reporter = { warn: () => undefined, error: () => undefined };
    this.connection.useStateStore(createConnection({ name: 'state', backend, reporter }));
  }

  get admin(): QueueAdmin {
    return new QueueAdmin(this.queue);
  }

  /** Starts a worker that runs until `stop()`. */
  start(options: Partial<WorkerOptions> = {}): void {
    const worker = this.worker(options);
    const result = worker.run();
    this.#stops.push(() => worker.forceStop().then(() => result));
  }

  async stop(): Promise<void> {
    // The calls of a crashed process never end.
    void this.connection.closeFeatures();
    await Promise.all(this.#stops.splice(0).map((stop) => stop()));
  }
}

/** One memory backend that holds both the jobs and their state. */
export async function memoryServers(options: MemoryOptions = {}): Promise<Servers> {
  const backend = await memory(options)(testBackendContext());
  return { jobs: backend, state: backend };
}

/** Fires the timers that are due, and returns the ids of the jobs that they pushed. */
export async function firedBy(connection: QueueConnection): Promise<string[]> {
  return (await fireTimers(connection)).ids;
}
