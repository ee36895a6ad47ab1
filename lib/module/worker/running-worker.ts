import { InvalidQueueArgumentException, LIMIT, NAME, parseArgument } from '../../contract/index.js';
import { errorText } from '../../queue/index.js';
import { type QueueWorker, WorkerLog, type WorkerLogger, type WorkerResult } from '../../worker/index.js';
import { matching } from '../configuration/option.js';
import { QUEUE_ENTRY } from '../configuration/worker-options.js';
import { quoted } from '../connections.js';
import {
  assertCanWatch,
  entryOf,
  liveOptionsOf,
  type SlotPlan,
  type WorkerHost,
  type WorkerPlan,
} from './build-worker.js';
import { checkDeadLetters } from './dead-letter-check.js';

/**
 * A worker in this process. A change interrupts no job, and holds from when its promise resolves.
 *
 * @publicApi
 */
export interface RunningWorker {
  readonly name: string;
  readonly connection: string;
  readonly queues: readonly string[];
  /** How many jobs or chunks it runs at a time, across all its queues. */
  readonly concurrency: number;
  readonly isPaused: boolean;
  /** Resolves when the worker has ended, after a stop or a failure. It never rejects. */
  readonly ended: Promise<WorkerResult>;
  /** Sets the total of all queues. */
  setConcurrency(total: number): Promise<void>;
  /** Gives a watched queue its own concurrency. A lower total is raised to it. */
  setConcurrency(queue: string, concurrency: number): Promise<void>;
  /** Adds a queue after the others, such as `mail` or `mail:10`. A queue that is already watched keeps its place. */
  watch(queue: string): Promise<void>;
  /** Stops fetching from a queue. Its running jobs finish. */
  unwatch(queue: string): Promise<void>;
  /** Stops this worker from starting jobs. It does not wait for the running ones, and other workers continue. */
  pause(): Promise<void>;
  /** Lets this worker start jobs again after `pause()`. */
  resume(): Promise<void>;
  /** Ends the worker as a graceful shutdown does. It waits for the running jobs, so a handler must not await it. */
  stop(): Promise<void>;
}

interface Owner {
  readonly host: WorkerHost;
  readonly logger: WorkerLogger;
  ended(result: WorkerResult): void;
  dismissed(): void;
}

const ENTRY = matching(
  QUEUE_ENTRY,
  'a queue as in mail or mail:10, with a name of 1 to 80 letters, digits, "_" or "-"',
).schema;

export class ManagedWorker implements RunningWorker {
  readonly name: string;
  readonly connection: string;
  readonly worker: QueueWorker;
  isPaused = false;
  isStarted = false;
  /** The application has called `stop()`. */
  isDismissed = false;
  readonly #plan: WorkerPlan;
  readonly #owner: Owner;
  #slots: SlotPlan;
  readonly #ending = Promise.withResolvers<WorkerResult>();
  readonly ended = this.#ending.promise;

  constructor(worker: QueueWorker, plan: WorkerPlan, owner: Owner) {
    this.name = plan.options.name;
    this.connection = plan.connection.name;
    this.worker = worker;
    this.#plan = plan;
    this.#slots = plan.slots;
    this.#owner = owner;
  }

  get queues(): readonly string[] {
    return [...this.#slots.queues.keys()];
  }

  /** It was started without a list of queues, so it has those of the registered jobs. */
  get followsJobs(): boolean {
    const { queuesTakeTurns = false, queues } = this.#plan.options;
    return queuesTakeTurns && queues.length > 0 && !this.worker.stopping;
  }

  /** The connection on which it expects the jobs that name none. */
  get defaultConnection(): string | undefined {
    return this.#plan.options.defaultConnection;
  }

  get shutdownTimeoutSeconds(): number {
    return this.#plan.options.shutdownTimeoutSeconds;
  }

  get concurrency(): number {
    return liveOptionsOf(this.#slots).concurrency;
  }

  async setConcurrency(queueOrTotal: string | number, concurrency?: number): Promise<void> {
    const call = 'setConcurrency()';
    if (concurrency === undefined)
      return this.#setTotal(call, parseArgument(`${call}: total`, LIMIT, queueOrTotal));
    const queue = parseArgument(`${call}: queue`, NAME, queueOrTotal);
    if (this.#slots.queues.has(queue))
      return this.#setQueue(call, queue, parseArgument(`${call}: concurrency`, LIMIT, concurrency));
    throw new InvalidQueueArgumentException(
      `${call}: the worker does not watch the queue "${queue}". It watches ${quoted(this.queues)}. Call watch() to add one.`,
    );
  }

  async watch(entry: string): Promise<void> {
    const { connection, queue, concurrency } = entryOf(
      parseArgument('watch(): queue', ENTRY, entry),
      this.connection,
    );
    if (connection !== this.connection) {
      throw new InvalidQueueArgumentException(
        `watch(): this worker serves the connection "${this.connection}". Start another worker for "${connection}".`,
      );
    }
    assertCanWatch(this.#owner.host, this.#plan, [queue]);
    // Without a check, the change applies in this tick, before that of any later call.
    const checking = this.isStarted && checkDeadLetters(this.#plan.connection.backend, [queue]);
    if (checking) await checking;
    return this.#setQueue('watch()', queue, concurrency ?? this.#slots.queues.get(queue));
  }

  async unwatch(queue: string): Promise<void> {
    const queues = new Map(this.#slots.queues);
    queues.delete(parseArgument('unwatch(): queue', NAME, queue));
    return this.#change({ ...this.#slots, queues });
  }

  pause(): Promise<void> {
    this.isPaused = true;
    return this.#change(this.#slots);
  }

  async resume(): Promise<void> {
    this.#assertNotStopped('resume()');
    this.isPaused = false;
    return this.#change(this.#slots);
  }

  async stop(): Promise<void> {
    this.isDismissed = true;
    this.#owner.dismissed();
    await this.drain();
  }

  drain(): Promise<WorkerResult> {
    this.worker.stop();
    if (!this.isStarted) this.#end({ exitCode: 0, reason: 'it was asked to stop' });
    return this.ended;
  }

  /** Never rejects. */
  async run(): Promise<void> {
    this.isStarted = true;
    try {
      this.#end(await this.worker.run());
    } catch (error) {
      // The options were validated, so this is an internal error. It must not end the application.
      const reason = errorText(error).message;
      new WorkerLog(this.#owner.logger, this.connection, this.name).worker('error', 'worker.not-started', {
        exitCode: 70,
        error: reason,
      });
      this.#end({ exitCode: 70, reason, error });
    }
  }

  #end(result: WorkerResult): void {
    this.#owner.ended(result);
    this.#ending.resolve(result);
  }

  #setTotal(call: string, total: number): Promise<void> {
    this.#assertNotStopped(call);
    const { queues } = this;
    const slots = { ...this.#slots, total };
    if (queues.length === 0 || liveOptionsOf(slots).concurrency === total) return this.#change(slots);
    if (queues.length === 1) return this.#setQueue(call, queues[0] as string, total);
    throw new InvalidQueueArgumentException(
      `${call}: the concurrencies of the worker's queues add up to less than ${total}. Raise them with ` +
        'setConcurrency(queue, concurrency).',
    );
  }

  #setQueue(call: string, queue: string, concurrency: number | undefined): Promise<void> {
    this.#assertNotStopped(call);
    const { queues, total, perQueue } = this.#slots;
    return this.#change({
      queues: new Map(queues).set(queue, concurrency),
      total: total && Math.max(total, concurrency ?? 0),
      perQueue,
    });
  }

  #change(slots: SlotPlan): Promise<void> {
    this.#slots = slots;
    return this.worker.change({ ...liveOptionsOf(slots), isPaused: this.isPaused });
  }

  #assertNotStopped(call: string): void {
    if (!this.worker.stopping) return;
    throw new InvalidQueueArgumentException(
      `${call}: the worker has stopped. Start a new one with QueueWorkers.start().`,
    );
  }
}
