import {
  InvalidQueueArgumentException,
  JOB_ID,
  parseArgument,
  QUEUE_OPTION,
  type QueueCounts,
  UNIQUE_KEY,
} from '../contract/index.js';
import {
  Batch,
  type BatchEntry,
  Batches,
  type BatchOptions,
  type BatchRequest,
  createBatch,
  type FlowEntry,
  type FlowOptions,
  parseBatch,
  parseFlow,
} from '../features/batches/index.js';
import { Debouncer } from '../features/debounce/index.js';
import { type FoundJob, Keys } from '../features/keys/index.js';
import { onlyClass, TrackedJob, Tracker } from '../features/tracking/index.js';
import { describeType } from '../internal/describe.js';
import {
  type AnyJobClass,
  type ByUsage,
  type DefinedJob,
  type IfStrict,
  type InCall,
  isJobClass,
  type JobClass,
  jobDefinition,
  type JobDefinition,
  JobDelivery,
  type JobInstance,
  type JobResult,
  type PushableJob,
  type Usage,
} from '../jobs/index.js';
import {
  assertChainLength,
  assertJobCount,
  type ConnectionDirectory,
  DEFAULT_CONNECTION,
  definitionOfPushed,
  NO_OPTIONS,
  parseDefaults,
  parsePushOptions,
  pushChain,
  type PushEntry,
  type PushManyOptions,
  type PushOptions,
  type PushRequest,
  type PushResult,
  type QueueConnection,
  requestOf,
  requestsOfChain,
} from '../queue/index.js';

/** The jobs whose type `push()` infers. If it inferred every type, an object literal with plain data would compile. */
type InferredJob = IfStrict<PushableJob, JobInstance | DefinedJob | { uniqueKey(): unknown }>;

/** The options of `queue.find()`. */
export interface FindOptions {
  /** Defaults to the queue of the job's class, or else to `default`. */
  readonly queue?: string;
}

/**
 * Pushes jobs. Inject the class for the connection `default`, or use `@InjectQueue(name)` for another connection.
 *
 * A push joins the current transaction of MikroORM or nestjs-cls on the queue's database, unless it has `transaction: null`.
 *
 * If a push throws `InvalidQueueArgumentException` or `UnserializableJobException`, nothing was stored. After any other
 * error the job may have been stored, unless the message says that it was not.
 *
 * @publicApi
 */
export class Queue {
  /** @internal */
  readonly connection: QueueConnection;
  readonly #directory: ConnectionDirectory;

  /** @internal */
  constructor(connection: QueueConnection, directory: ConnectionDirectory) {
    this.connection = connection;
    this.#directory = directory;
  }

  /** The name of the connection. */
  get name(): string {
    return this.connection.name;
  }

  /** Stores a job and returns its id. If another job in the queue has its unique key, `onDuplicate` decides. It throws if that job has another class. */
  push<J extends InferredJob, const O extends PushOptions = Record<never, never>, Use extends Usage = 'call'>(
    job: J | ByUsage<Use, PushableJob>,
    options?: O,
  ): Promise<PushResult<J, O>>;
  push(job: PushableJob, options: PushOptions = NO_OPTIONS): Promise<string | null> {
    const call = 'push()';
    // Not `async`, because a second async function would add a tenth to the cost of a push.
    try {
      const definition = definitionOfPushed(job, call);
      const request = { job, definition, options: parsePushOptions(call, options), call };
      const connection = this.#route(request);
      const { debounce } = request.options;
      if (joinsOrReplaces(request)) return connection.feature(Keys).push(joining(connection, request));
      return debounce === undefined
        ? connection.pusher.push(joining(connection, request))
        : connection.feature(Debouncer).push(request, debounce);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /**
   * Stores many jobs and returns their ids in order, with null for each dropped duplicate. `options` are defaults for the entries.
   *
   * On a backend with `atomicPushMany`, all jobs are stored or none (for each queue, if it is `same-queue`), and a call
   * is limited to 10,000 entries and 8 MiB. If any job is not stored, `PushManyException` has the outcome of each entry.
   */
  async pushMany<Use extends Usage = 'call'>(
    entries: readonly InCall<Use, PushEntry>[],
    options: PushManyOptions = NO_OPTIONS,
  ): Promise<(string | null)[]> {
    const requests = requestsOf('pushMany()', entries, options);
    const connection = this.#routeAll('pushMany()', requests);
    const pusher = requests.some(joinsOrReplaces) ? connection.feature(Keys) : connection.pusher;
    return pusher.pushMany(allJoining(connection, requests));
  }

  /**
   * Stores jobs that run one after another, and returns all their ids. `options` are defaults for every job.
   *
   * Each job is stored when the previous one has succeeded, and its `delaySeconds` counts from then. A permanent failure
   * stops the chain until that job is retried. The jobs cannot have a unique key.
   */
  async chain<Use extends Usage = 'call'>(
    entries: readonly InCall<Use, PushEntry>[],
    options: PushManyOptions = NO_OPTIONS,
  ): Promise<string[]> {
    const requests = requestsOf('chain()', entries, options);
    const connection = this.#routeAll('chain()', requests);
    return pushChain(connection.pusher, allJoining(connection, requests));
  }

  /**
   * Returns the handle of a tracked job, without contacting a server. The job's class gives the result its type, and selects
   * the connection as it does for a push. The handle then treats a job of another class as unknown. Aliases and subclasses match.
   *
   * @throws QueueConfigurationException if the connection has no state store
   */
  job<J extends PushableJob = PushableJob, Use extends Usage = 'call'>(
    id: string,
    jobClass?: JobClass<J & ByUsage<Use, unknown>>,
  ): TrackedJob<JobResult<J>>;
  job(id: string, jobClass?: AnyJobClass): TrackedJob {
    const call = 'job()';
    parseArgument(`${call}: id`, JOB_ID, id);
    if (jobClass === undefined) return new TrackedJob(this.connection.feature(Tracker), id);
    const definition = definitionOfClass(call, jobClass);
    const connection = this.#route({ definition, call });
    return new TrackedJob(connection.feature(Tracker), id, onlyClass(connection, definition));
  }

  /**
   * Returns the job that has a unique key, or else the last tracked job that had it, or null. The job's class selects its
   * queue and connection, and gives the result its type. Pass `{ queue }` for a job that was pushed to another queue.
   * With a class, it returns null if that job has another class. Aliases and subclasses match.
   */
  find<J extends PushableJob>(
    uniqueKey: string,
    jobClass: JobClass<J>,
    options?: FindOptions,
  ): Promise<FoundJob<JobResult<J>> | null>;
  find(uniqueKey: string, options?: FindOptions): Promise<FoundJob | null>;
  async find(
    uniqueKey: string,
    second: AnyJobClass | FindOptions = {},
    third: FindOptions = {},
  ): Promise<FoundJob | null> {
    const call = 'find()';
    parseArgument(`${call}: uniqueKey`, UNIQUE_KEY, uniqueKey);
    const definition = typeof second === 'function' ? definitionOfClass(call, second) : null;
    const options = parseArgument(call, QUEUE_OPTION, definition === null ? second : third);
    const connection = definition === null ? this.connection : this.#route({ definition, call });
    const found = await connection
      .feature(Keys)
      .find(options.queue ?? definition?.queue ?? 'default', uniqueKey);
    if (found === null || definition === null) return found;
    return onlyClass(connection, definition)(found.name) ? found : null;
  }

  /**
   * Stores up to 100,000 jobs as a batch, whose callbacks are pushed when they have ended. `ids` has the members' ids in
   * order, with null for each duplicate. The connection needs a state store.
   */
  batch(
    entries: readonly BatchEntry[],
    options?: BatchOptions,
  ): Promise<Batch & { readonly ids: readonly (string | null)[] }>;
  /**
   * Returns the handle of a batch or flow, without contacting a server. In a member or a callback, pass the delivery. That
   * handle can also add members to a sealed batch.
   *
   * @throws QueueConfigurationException if the connection has no state store
   */
  batch(id: string | JobDelivery): Batch;
  batch(
    first: readonly BatchEntry[] | string | JobDelivery,
    options: BatchOptions = {},
  ): Promise<Batch> | Batch {
    if (typeof first === 'string') return new Batch(this.connection, first);
    if (!(first instanceof JobDelivery))
      return this.#createBatch(
        () => parseBatch(first, options),
        (ids) => ids,
      );
    if (first.batchId !== null) return new Batch(this.#directory.get(first.connection), first.batchId, true);
    throw new InvalidQueueArgumentException(
      `batch(): job ${first.name} does not belong to a batch or flow. Check delivery.batchId first.`,
    );
  }

  /**
   * Stores up to 20,000 named jobs. Each runs when the jobs in its `after` have succeeded, and can read their results with
   * `delivery.results()`. `ids` has the jobs' ids by name. The connection needs a state store.
   */
  flow<Name extends string, Use extends Usage = 'call'>(
    jobs: Readonly<Record<Name, InCall<Use, FlowEntry<NoInfer<Name>>>>>,
    options: FlowOptions<InCall<Use, PushableJob>> = {},
  ): Promise<Batch & { readonly ids: Readonly<Record<Name, string>> }> {
    return this.#createBatch(
      () => parseFlow(jobs, options),
      (ids, { flow }) => Object.fromEntries(ids.map((id, index) => [flow?.names[index], id])),
    );
  }

  /** Returns the number of ready and delayed jobs. */
  size(queue = 'default'): Promise<number> {
    return this.connection.size(queue);
  }

  /** Returns the number of jobs in each state. */
  counts(queue = 'default'): Promise<QueueCounts> {
    return this.connection.counts(queue);
  }

  /** Returns the names of the queues that have jobs. Throws `QueueNotAdministrableException` if the backend cannot. */
  queues(): Promise<readonly string[]> {
    return this.connection.queues();
  }

  async #createBatch<Ids>(
    parse: () => BatchRequest,
    idsOf: (ids: (string | null)[], request: BatchRequest) => Ids,
  ) {
    const request = parse();
    const requests = [...request.members, ...request.callbacks.map(([, links]) => links)].flat();
    const connection = this.#routeAll(request.call, requests);
    const { id, ids } = await connection.feature(Batches).calls.track(createBatch(connection, request));
    return Object.assign(new Batch(connection, id), { ids: idsOf(ids, request) });
  }

  #routeAll(call: string, requests: readonly PushRequest[]): QueueConnection {
    const targets = new Set(requests.map((request) => this.#route(request)));
    const [target = this.connection] = targets;
    if (targets.size <= 1) return target;
    const names = [...targets].map(({ name }) => `"${name}"`).join(' and ');
    throw new InvalidQueueArgumentException(
      `${call}: all jobs must belong to one connection, but got jobs of ${names}. Make one call for each connection.`,
    );
  }

  /** Only the default `Queue` forwards a job to the connection that the job declares. */
  #route({ definition, call }: Pick<PushRequest, 'definition' | 'call'>): QueueConnection {
    const declared = definition.connection;
    if (declared === null || declared === this.name) return this.connection;
    if (this.name === DEFAULT_CONNECTION) return this.#directory.get(declared);
    throw new InvalidQueueArgumentException(
      `${call}: job ${definition.name} belongs to the connection "${declared}", but was pushed to "${this.name}". ` +
        `Push it with @InjectQueue('${declared}'), or with the default Queue, which routes it there.`,
    );
  }
}

function definitionOfClass(call: string, jobClass: unknown): JobDefinition {
  if (isJobClass(jobClass)) return jobDefinition(jobClass);
  throw new InvalidQueueArgumentException(
    `${call}: the second argument must be a class that has @Job(), but got ${describeType(jobClass)}.`,
  );
}

/** Only the application's own calls come through here, so no push of the library ever joins a transaction by itself. */
function joining({ transactions }: QueueConnection, request: PushRequest): PushRequest {
  const join = request.options.transaction === undefined ? transactions?.find(request.job) : undefined;
  return join === undefined ? request : { ...request, join };
}

function allJoining({ transactions }: QueueConnection, requests: PushRequest[]): PushRequest[] {
  const join = transactions?.find();
  if (join === undefined) return requests;
  return requests.map((each) => (each.options.transaction === undefined ? { ...each, join } : each));
}

function joinsOrReplaces({ options: { onDuplicate = 'drop' } }: PushRequest): boolean {
  return onDuplicate !== 'drop';
}

function requestsOf(method: string, entries: readonly PushEntry[], given: PushManyOptions): PushRequest[] {
  if (!Array.isArray(entries)) {
    throw new InvalidQueueArgumentException(
      `${method}: the first argument must be an array of jobs, but got ${describeType(entries)}.`,
    );
  }
  if (method === 'chain()') assertChainLength(method, entries.length);
  else assertJobCount(method, entries.length);
  const defaults = parseDefaults(method, given);
  if (method === 'chain()') return requestsOfChain(method, entries, defaults);
  return Array.from(entries, (entry: PushEntry, index) => requestOf(`${method}[${index}]`, entry, defaults));
}
