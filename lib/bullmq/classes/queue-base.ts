import { EventEmitter } from 'node:events';
import {
  ConnectionFailed,
  InvalidQueueArgumentException,
  QueueServerException,
} from '../../contract/index.js';
import { allowProxies, markTarget } from '../../internal/bind-members.js';
import { endsWithin } from '../../internal/deadline.js';
import { InFlight } from '../../internal/in-flight.js';
import { backoffMs, sleep } from '../../internal/time.js';
import { type Place, READING, type Scope, WHOLE_QUEUE } from '../connection/calls.js';
import { type QueueBaseOptions, type RedisOptions, shareBinding } from '../connection/connection.js';
import type { QueueBinding } from '../connection/queue-binding.js';
import { openRedisClient } from '../connection/redis-client.js';
import { unsupported } from '../jobs/job-options.js';
import { queueNameOf } from '../jobs/stored-job.js';
import { checkClassOptionNames } from '../names/option-names.js';
import { rejectMembers } from '../names/unsupported.js';
import type { Untyped } from '../names/untyped.js';
import { guardedTelemetry } from '../telemetry/guarded-telemetry.js';
import { JobMeter } from '../telemetry/job-meter.js';
import { Tracing } from '../telemetry/tracing.js';

/** The last three ask for what these classes do anyway. */
export const BASE_OPTIONS = [
  'connection',
  'prefix',
  'telemetry',
  'sharedConnection',
  'skipVersionCheck',
  'skipWaitingForReady',
];

/** How long `close()` waits for calls in an outage. */
const CLOSE_WAIT_MS = 10_000;
const RECONNECT = { firstMs: 200, longestMs: 5_000 };

/** The event that all classes share. */
export interface IoredisListener {
  /** A call or a worker has found the server unreachable. It is emitted on every backend. */
  'ioredis:close'?: () => void;
}

/** The object that has opened each `client`. */
export const clientOwners = new WeakMap<object, QueueBase>();

type Listener = (...args: Untyped[]) => void;

/** The name, the connection and the events of a `Queue`, a `Worker` or a `QueueEvents`. */
export abstract class QueueBase<
  Events extends Record<keyof Events, Listener> = Untyped,
> extends EventEmitter {
  readonly name: string;
  readonly qualifiedName: string;
  /** The name of the queue in the CLI, the dashboard and `defineJob()`. */
  readonly nativeName: string;
  closing: Promise<void> | undefined;
  /** @internal */
  readonly closeController = new AbortController();
  /** @internal */
  readonly tracing: Tracing | undefined;
  /** @internal */
  readonly jobMeter: JobMeter | undefined;
  readonly #shared: ReturnType<typeof shareBinding>;
  readonly #connection: RedisOptions;
  readonly #calls = new InFlight();
  readonly #released = new AbortController();
  #client: Promise<unknown> | undefined;
  #isClosed = false;

  constructor(name: string, opts: QueueBaseOptions, lockMs?: number) {
    super();
    markTarget(this);
    if (typeof name !== 'string' || name === '')
      throw new InvalidQueueArgumentException('Queue name must be provided');
    if (name.includes(':')) throw new InvalidQueueArgumentException('Queue name cannot contain :');
    checkClassOptionNames(new.target.name, opts);
    const { telemetry } = opts;
    if (telemetry && !(telemetry.tracer && telemetry.contextManager))
      throw new InvalidQueueArgumentException(
        'The option telemetry needs a tracer and a contextManager. Pass new BullMQOtel() of the package bullmq-otel.',
      );
    if (Reflect.get(opts, 'settings')?.repeatStrategy)
      throw unsupported('repeatStrategy', 'Use a cron pattern or every.');
    if (typeof opts.connection === 'string') throw unsupported('A string as connection', 'Pass { url }.');
    const prefix = opts.prefix ?? 'bull';
    this.name = name;
    this.qualifiedName = `${prefix}:${name}`;
    this.nativeName = queueNameOf(name, prefix);
    this.tracing = telemetry ? new Tracing(guardedTelemetry(telemetry, this.emitAsError), name) : undefined;
    this.jobMeter = telemetry?.meter ? new JobMeter(telemetry.meter, this.emitAsError) : undefined;
    this.#connection = opts.connection ?? {};
    this.#shared = shareBinding(this.#connection, this.nativeName, lockMs);
    // Every call rejects with an error of the opening.
    this.useBinding(({ calls }) => calls.errorListeners.add(this.#onCallError)).catch(() => undefined);
  }

  /** On Redis, an ioredis client that is closed with this object. The jobs are not under BullMQ's keys. */
  get client(): Promise<Untyped> {
    const { signal } = this.#released;
    this.#client ??= this.#shared.opening.then((binding) =>
      openRedisClient(binding, `${this.qualifiedName}:`, signal),
    );
    this.#client.then(
      (client) => clientOwners.set(client as object, this),
      () => undefined,
    );
    return this.#client;
  }

  /** Returns BullMQ's key for a job id, as `getChildrenValues()` and `parentKey` show it. Nothing is stored under it. */
  toKey(id: string): string {
    return `${this.qualifiedName}:${id}`;
  }

  override on<Name extends keyof Events>(event: Name, listener: Events[Name]): this;
  override on(event: never, listener: Listener): this;
  override on(event: string, listener: Listener): this {
    return super.on(event, listener);
  }

  override once<Name extends keyof Events>(event: Name, listener: Events[Name]): this;
  override once(event: never, listener: Listener): this;
  override once(event: string, listener: Listener): this {
    return super.once(event, listener);
  }

  /** The error of a listener becomes an `error` event, which is printed if nothing listens. */
  override emit(event: string | symbol, ...args: unknown[]): boolean {
    try {
      return super.emit(event, ...args);
    } catch (error) {
      if (event === 'newListener') throw error;
      if (event !== 'error') return this.emit('error', error);
      // oxlint-disable-next-line no-console -- BullMQ's classes have no logger
      console.error(error);
      return false;
    }
  }

  /** Waits for the server, and emits `error` for each failed try. */
  waitUntilReady(): Promise<void> {
    return this.useBinding(async ({ connection, statuses }) => {
      for (let failures = 1; ; failures += 1) {
        try {
          await connection.backend.connect();
          return await statuses.client.store.connect();
        } catch (error) {
          if (!(error instanceof QueueServerException)) throw error;
          this.emit('error', error);
          if (!(await sleep(backoffMs(failures, RECONNECT), this.closeController.signal))) throw error;
        }
      }
    });
  }

  /** Waits for the calls in flight, and closes the connection unless another object shares it. */
  close(): Promise<void> {
    return (this.closing ??= this.releaseStore());
  }

  disconnect(): Promise<void> {
    return this.close();
  }

  /** @internal Runs a call in its turn, and again after an outage. It must not wait for a job or for another call. */
  withStore<T>(
    work: (binding: QueueBinding, place: Place) => T | Promise<T>,
    scope: Scope = WHOLE_QUEUE,
  ): Promise<T> {
    return this.useBinding((binding) => binding.calls.run(scope, (place) => work(binding, place)));
  }

  /** @internal Like `withStore()`, for a call that changes nothing. */
  readBinding<T>(work: (binding: QueueBinding, place: Place) => T | Promise<T>): Promise<T> {
    return this.withStore(work, READING);
  }

  /** @internal Runs `work` once, outside the order of the calls. */
  useBinding<T>(work: (binding: QueueBinding) => T | Promise<T>): Promise<T> {
    if (!this.#isClosed) return this.#calls.track(this.#shared.opening.then(work));
    if (this.#connection['status'] !== 'ready') return Promise.reject(new Error('Connection is closed.'));
    // BullMQ leaves an application's ioredis client open, so a listener can still use the job of a closed worker.
    const borrowed = shareBinding(this.#connection, this.nativeName);
    const working = borrowed.opening.then(work);
    void releaseAfter(borrowed, working).catch(this.emitAsError);
    return working;
  }

  /** @internal */
  readonly emitAsError = (error: unknown): void => void this.emit('error', error);

  readonly #onCallError = (error: unknown): void => {
    if (error instanceof ConnectionFailed) this.emit('ioredis:close');
    this.emitAsError(error);
  };

  protected async releaseStore(): Promise<void> {
    this.#isClosed = true;
    this.closeController.abort();
    const binding = await releaseAfter(this.#shared, this.#calls.ended()).finally(() =>
      this.#released.abort(),
    );
    binding?.calls.errorListeners.delete(this.#onCallError);
  }

  /** Makes it an error to listen for an event that would never come. */
  protected rejectEvents(names: readonly string[], alternative: string): void {
    super.on('newListener', (event: string) => {
      if (names.includes(event))
        throw unsupported(`The event "${event}" of ${this.constructor.name}`, alternative);
    });
  }
}

/** The last release also ends the calls that still wait out an outage. */
async function releaseAfter(
  shared: ReturnType<typeof shareBinding>,
  calls: Promise<unknown>,
): Promise<QueueBinding | undefined> {
  const binding = await shared.opening.catch(() => undefined);
  while (!(await endsWithin(CLOSE_WAIT_MS, calls)) && !binding?.calls.isInOutage);
  await binding?.events.flush();
  await shared.release();
  return binding;
}

allowProxies(QueueBase);
rejectMembers(QueueBase, {
  'backend getBackend keys scripts redisVersion databaseType':
    'Use client for Redis, and read jobs through the Queue.',
  'jobScheduler repeat': 'Use queue.upsertJobScheduler() and its related methods.',
});
