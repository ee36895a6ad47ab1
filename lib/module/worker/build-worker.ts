import { hostname } from 'node:os';
import { firstRepeated, limitsOf, QueueConfigurationException } from '../../contract/index.js';
import { Scheduler } from '../../features/schedules/index.js';
import { type ConnectionDirectory, DEFAULT_CONNECTION, type QueueConnection } from '../../queue/index.js';
import {
  type ChildPool,
  jobsOn,
  type LiveOptions,
  QueueWorker,
  type StopSignal,
  watchedQueues,
  type WorkerDependencies,
  WorkerLog,
  type WorkerLogger,
  type WorkerOptions,
} from '../../worker/index.js';
import { withDefaults } from '../configuration/option.js';
import { type GivenWorkerOptions, QUEUE_ENTRY, WORKER_OPTIONS } from '../configuration/worker-options.js';
import { quoted } from '../connections.js';

export type HostDependencies = Omit<WorkerDependencies, 'connection' | 'logger'>;

/** What workers need of their application. */
export interface WorkerHost {
  readonly connections: ConnectionDirectory;
  readonly settings: { readonly connections: readonly string[] };
  readonly jobs: Pick<WorkerDependencies, 'registry' | 'scopes'>;
  readonly workers: { readonly runsJobs: boolean; readonly stopSignal: StopSignal };
  /** Only a Nest application runs isolated jobs. */
  readonly children?: ChildPool;
  workerDependencies(options: { readonly joinsTransaction: boolean }): HostDependencies;
  onWorkerStarted?(): void;
}

/** The queues of a worker in their order, and the concurrencies that the user gave. */
export interface SlotPlan {
  readonly queues: ReadonlyMap<string, number | undefined>;
  readonly total: number | undefined;
  readonly perQueue: number | undefined;
}

export interface WorkerPlan {
  readonly connection: QueueConnection;
  readonly options: WorkerOptions;
  readonly slots: SlotPlan;
  /** Queues that the connection's jobs name, but that this worker does not watch. */
  readonly unwatched: readonly string[];
}

export function connectionOf({ connection }: GivenWorkerOptions): string {
  return connection ?? DEFAULT_CONNECTION;
}

export function workerNameOf({ name }: GivenWorkerOptions): string {
  return name ?? `${hostname()}:${process.pid}`;
}

interface QueueEntry {
  readonly connection: string;
  /** The entry does not name its connection. */
  readonly isBare: boolean;
  readonly queue: string;
  readonly concurrency: number | undefined;
}

export function entryOf(text: string, defaultConnection: string): QueueEntry {
  const [, named, queue = text, concurrency] = QUEUE_ENTRY.exec(text) ?? [];
  return {
    connection: named ?? defaultConnection,
    isBare: named === undefined,
    queue,
    concurrency: concurrency === undefined ? undefined : Number(concurrency),
  };
}

/** A queue without a connection belongs to the first of `connection`. */
export function entriesOf(given: GivenWorkerOptions): QueueEntry[] {
  const [first] = connectionOf(given).split(',');
  return (given.queues ?? []).map((text) => entryOf(text, first as string));
}

/** The connections that the options name, in `connection` or in front of a queue. */
export function connectionsOf(given: GivenWorkerOptions): string[] {
  const ofQueues = entriesOf(given).map(({ connection }) => connection);
  const usesListed = given.connection !== undefined || ofQueues.length === 0;
  return [...new Set([...(usesListed ? connectionOf(given).split(/, */) : []), ...ofQueues])];
}

/** Plans a worker for each connection of the options. Throws `QueueConfigurationException` if one has nothing to watch. */
export function planWorkers(host: WorkerHost, given: GivenWorkerOptions): WorkerPlan[] {
  const names = connectionsOf(given);
  if (given.once === true && names.length > 1) {
    throw new QueueConfigurationException(
      `--once runs a single job, so it cannot serve the connections ${quoted(names)}. Run it for one at a time.`,
    );
  }
  if (given.prefetch && given.crashAllowance === 0) {
    throw new QueueConfigurationException(
      'With prefetch and a crash allowance of 0, one crash would fail jobs that never ran. Raise crashAllowance or ' +
        'QUEUE_CRASH_ALLOWANCE, or turn prefetch off.',
    );
  }
  return names.map((name) => planWorker(host, given, name));
}

function planWorker(host: WorkerHost, given: GivenWorkerOptions, name: string): WorkerPlan {
  const entries = entriesOf(given).filter(({ connection }) => connection === name);
  if (!host.settings.connections.includes(name)) {
    throw new QueueConfigurationException(
      `The worker's connection "${name}" does not exist. Use one of ${quoted(host.settings.connections)} in ` +
        '--connection, QUEUE_CONNECTION_NAME or worker.connection, and before the "/" of a queue.',
    );
  }
  const connection = host.connections.get(name);
  const { registry } = host.jobs;
  const scheduled = scheduledQueues(host, connection);
  const startsEmpty = given.queues?.length === 0;
  const followsJobs = entries.length === 0 && !startsEmpty;
  // If nothing names the connection, jobs reach it only through its own Queue, which takes those that name none.
  const isUnnamed = jobsOn(registry, name).length + scheduled.length === 0;
  const defaultConnection = followsJobs && isUnnamed ? name : DEFAULT_CONNECTION;
  const listed = [...new Set([...watchedQueues(registry, name, defaultConnection), ...scheduled])];
  const queues = followsJobs ? listed : entries.map(({ queue }) => queue);
  const repeated = firstRepeated(queues);
  if (repeated !== undefined) {
    throw new QueueConfigurationException(
      `The worker lists the queue "${repeated}" of the connection "${name}" twice. Remove one.`,
    );
  }
  if (queues.length === 0 && !startsEmpty) throw nothingToWatch(host, name);
  // Every poll begins with a reserve, so a shorter timeout would undo the backend's longer wait.
  const idlePollSeconds = given.once === true ? 0 : (connection.backend.idlePollSeconds ?? 0);
  const slots = {
    queues: new Map(queues.map((queue, index) => [queue, entries[index]?.concurrency])),
    total: given.concurrency,
    perQueue: given.concurrencyPerQueue,
  };
  return {
    connection,
    slots,
    unwatched: listed.filter((queue) => !queues.includes(queue)),
    options: {
      ...withDefaults(WORKER_OPTIONS, given),
      ...liveOptionsOf(slots),
      pollTimeoutSeconds:
        given.pollTimeoutSeconds ?? Math.max(WORKER_OPTIONS.pollTimeoutSeconds.default, idlePollSeconds),
      queuesTakeTurns: entries.length === 0,
      defaultConnection,
      name: workerNameOf(given),
    },
  };
}

/** A schedule may push a registered job to a queue that no job class names. */
function scheduledQueues({ jobs }: WorkerHost, connection: QueueConnection): string[] {
  return [...connection.feature(Scheduler).declared.values()]
    .filter(({ definition }) => jobs.registry.definitions().includes(definition))
    .map(({ queue }) => queue);
}

/** The connections that need a worker, because a registered job or its schedule names them. */
export function namedConnections(host: WorkerHost): QueueConnection[] {
  const named = new Set(host.jobs.registry.definitions().map(({ connection }) => connection));
  return host.connections
    .all()
    .filter(({ backend }) => backend.capabilities.delivers)
    .filter((connection) => named.has(connection.name) || scheduledQueues(host, connection).length > 0);
}

function nothingToWatch(host: WorkerHost, connection: string): QueueConfigurationException {
  const others = namedConnections(host).map(({ name }) => name);
  const advice =
    others.length > 0
      ? ` To run the registered jobs, pass --connection=${others.join()}, or set the worker's option connection.`
      : '';
  return new QueueConfigurationException(
    `The worker has no queue to watch, because no job of the connection "${connection}" is registered. Add ` +
      '@JobHandler(…) or provideJobs(…) to the module that has the dependencies of your jobs, or name queues with --queue. With ' +
      `connectQueue(), call handle() first.${advice}`,
  );
}

/** A queue without a number gets `perQueue`. Failing that, it may use the whole total, or gets the default concurrency. */
export function liveOptionsOf({ queues: given, total, perQueue }: SlotPlan): LiveOptions {
  const queues = [...given.keys()];
  const maxConcurrency = total ?? Infinity;
  const shared = total ?? WORKER_OPTIONS.concurrency.default;
  if ([...given.values()].every((own) => (own ?? perQueue) === undefined))
    return { queues, concurrency: shared, maxConcurrency, concurrencyByQueue: undefined };
  const concurrencyByQueue = new Map(queues.map((queue) => [queue, given.get(queue) ?? perQueue ?? shared]));
  const sum = [...concurrencyByQueue.values()].reduce((a, b) => a + b);
  return { queues, concurrency: Math.min(maxConcurrency, sum), maxConcurrency, concurrencyByQueue };
}

/** Throws if the worker could not run a job of one of the queues as its class asks. */
export function assertCanWatch(host: WorkerHost, plan: WorkerPlan, queues: readonly string[]): void {
  const { name, backend } = plan.connection;
  const hasIsolated = jobsOn(host.jobs.registry, name, plan.options.defaultConnection).some(
    (job) => job.isolated && queues.includes(job.queue),
  );
  if (hasIsolated && host.workers.runsJobs && backend.capabilities.delivers) host.children?.assertEntry();
  assertChunksAllowed(host, plan, queues);
}

/** Throws if a job on one of the queues has a chunk handler that could not keep its promises. */
function assertChunksAllowed(
  { jobs }: WorkerHost,
  { connection, options }: WorkerPlan,
  queues: readonly string[],
): void {
  for (const job of jobsOn(jobs.registry, connection.name, options.defaultConnection)) {
    if (!jobs.scopes.chunkHandlers?.has(job) || !queues.includes(job.queue)) continue;
    if (limitsOf(connection.settings.limits, job.queue)?.perGroup?.ordered) {
      throw new QueueConfigurationException(
        `The handler of ${job.name} takes chunks, but the groups of its queue "${job.queue}" are ordered, so their jobs ` +
          'run one at a time. Remove `chunk` or `ordered`, or move the job to another queue.',
      );
    }
    if (options.crashAllowance === 0) {
      throw new QueueConfigurationException(
        `The handler of ${job.name} takes chunks. With a crash allowance of 0, one job that crashes the worker would ` +
          'fail its whole chunk. Raise crashAllowance or QUEUE_CRASH_ALLOWANCE.',
      );
    }
  }
}

/** Workers that share `stopping` stop fetching together. */
export function buildWorker(
  host: WorkerHost,
  plan: WorkerPlan,
  logger: WorkerLogger,
  stopping?: AbortController,
): QueueWorker {
  const { connection, options, unwatched } = plan;
  host.jobs.scopes.assertHandlers?.(host.jobs.registry.definitions());
  assertCanWatch(host, plan, options.queues);
  if (unwatched.length > 0) {
    new WorkerLog(logger, connection.name, options.name).worker('warn', 'worker.unwatched-queues', {
      reason: 'Registered jobs use these queues, but this worker does not watch them.',
      queues: unwatched,
    });
  }
  const dependencies = host.workerDependencies({ joinsTransaction: false });
  const shared = { stopping, children: host.children, stopSignal: host.workers.stopSignal };
  return new QueueWorker({ ...dependencies, ...shared, connection, logger }, options);
}

/** `remedy` names the flag or the option, as in "pass --connection=default,ledger". */
export function warnOfUnserved(log: WorkerLog, { name, backend }: QueueConnection, remedy: string): void {
  log.worker('warn', 'worker.unserved-connection', {
    connection: name,
    reason: `to run the jobs of "${name}", ${remedy}`,
    advice: backend.capabilities.durable
      ? 'Registered jobs name this connection. They wait unless another process serves it.'
      : 'This connection keeps its jobs in memory, so no other process can run them. Serve it here, or use a durable backend.',
  });
}
