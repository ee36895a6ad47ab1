import { randomBytes } from 'node:crypto';
import { afterAll, beforeAll, describe, type TestContext } from 'vitest';
import { ClearableQueue, QueueAdmin } from '../../lib/api/index.js';
import {
  type BrowsingBackend,
  type BuiltInBackend,
  type BuiltInStateStore,
  type ClaimedItem,
  type FeatureOptions,
  type OutcomeStore,
  type QueueBackend,
} from '../../lib/contract/index.js';
import { Job, type JobClass, type JobDelivery } from '../../lib/jobs/index.js';
import type { PushOptions } from '../../lib/queue/index.js';
import { testBackendContext } from '../../lib/testing.js';
import type { WorkerOptions } from '../../lib/worker/index.js';
import { idOf } from './backends/jobs.js';
import { deferred, waitFor } from './eventually.js';
import type { Interceptor } from './feature-fixture.js';
import { BACKENDS } from './feature-sites.js';
import { isTested } from './servers.js';
import { type Handler, LabelledJob, WorkerFixture } from './worker/worker-fixture.js';

export type LazyBackend = BuiltInBackend &
  BrowsingBackend & { readonly outcomes: OutcomeStore; stateStore(): BuiltInStateStore };

/** Unlike `LabelledJob`, it has no sensitive argument, so it is lazy even with a group or metadata. */
@Job({ track: true, backoff: 0 })
export class PlainJob {
  constructor(readonly label: string) {}

  handle(): void {}
}

/** A job with these options has a record from its push on. */
export const WITH_RECORD = { track: { retentionSeconds: 3_600 } } as const;

export type OpenQueue = (context: TestContext, options?: FeatureOptions) => LazyQueue;

/** Describes a suite for each backend that has lazy jobs. Its tests share one server. */
export function describeWithLazyJobs(title: string, suite: (open: OpenQueue, backend: string) => void): void {
  for (const name of ['memory', 'sqlite', 'postgres', 'mariadb', 'mysql', 'redis'] as const) {
    describe.runIf(isTested(name))(`${title} (${name})`, () => {
      const undos: (() => unknown)[] = [];
      let backend: QueueBackend;
      beforeAll(async () => {
        const options = name === 'memory' ? {} : { idlePollSeconds: 0.1 };
        backend = await (await BACKENDS[name]((undo) => undos.unshift(undo), options))(testBackendContext());
        undos.unshift(() => backend.close());
      });
      afterAll(async () => {
        for (const undo of undos) await undo();
      });
      suite((context, options) => new LazyQueue(backend, context, options), name);
    });
  }
}

/** Returns `target` with other values for some members, and with the named methods passed through `intercept`. */
function spied<T extends object>(target: T, members: object, names: string[], intercept: Interceptor): T {
  return new Proxy(target, {
    get(_, name) {
      if (Object.hasOwn(members, name)) return Reflect.get(members, name);
      const value: unknown = Reflect.get(target, name, target);
      if (typeof value !== 'function') return value;
      if (!names.includes(String(name))) return value.bind(target);
      return (...args: unknown[]) => intercept(String(name), () => value.apply(target, args), args);
    },
  });
}

/** One process. Its backend stays a built-in one, although its requests pass through `intercept`. */
export class LazyProcess extends WorkerFixture<QueueBackend> {
  intercept: Interceptor = (_, call) => call();
  readonly reserved: ClaimedItem[] = [];
  /** A job whose reserve was slow gets a record. Without this, no reserve counts as slow, even on a busy machine. */
  timesReserves = false;
  readonly admin = new QueueAdmin(this.queue);

  constructor(backend: LazyBackend, options: FeatureOptions, jobs: readonly JobClass[]) {
    const through: Interceptor = async (name, call, args) => {
      const reply = await this.intercept(name, call, args);
      if (name === 'reserve') this.reserved.push(...(reply as ClaimedItem[]));
      return reply;
    };
    const members = {
      featureOptions: { ...backend.featureOptions, stateStore: true, ...options },
      outcomes: spied(backend.outcomes, {}, ['find', 'stillWait', 'count', 'remove'], through),
      stateStore: () => spied(backend.stateStore(), {}, ['lookUp', 'write', 'listPlaces'], through),
    };
    super(spied(backend, members, ['reserve', 'settle', 'commit', 'findJob'], through), jobs);
    this.connection.useStateStore(this.connection);
    const { receiver } = this.connection;
    const accept = receiver.accept.bind(receiver);
    receiver.accept = (items, wanted, at) => accept(items, wanted, this.timesReserves ? at : Infinity);
  }

  get clearable(): ClearableQueue {
    return new ClearableQueue(this.queue);
  }

  /** Holds the next request of that name until `resume()`. With `after`, the server has already answered it. */
  stall(method: string, when: 'before' | 'after' = 'before') {
    const [reached, resumed, earlier] = [deferred(), deferred(), this.intercept];
    let isUsed = false;
    this.intercept = async (name, call, args) => {
      if (name !== method || isUsed) return earlier(name, call, args);
      isUsed = true;
      const reply = when === 'after' && (await earlier(name, call, args));
      reached.resolve();
      await resumed.promise;
      return when === 'after' ? reply : earlier(name, call, args);
    };
    return { reached: reached.promise, resume: () => resumed.resolve() };
  }
}

/** A queue of the test's own, with a producer. */
export class LazyQueue {
  readonly name = `q${randomBytes(6).toString('hex')}`;
  readonly backend: LazyBackend;
  readonly producer: LazyProcess;
  readonly #context: Pick<TestContext, 'onTestFinished'>;
  readonly #options: FeatureOptions;

  constructor(backend: QueueBackend, context: Pick<TestContext, 'onTestFinished'>, options = {}) {
    this.backend = backend as LazyBackend;
    this.#context = context;
    this.#options = options;
    this.producer = this.process();
  }

  get admin(): QueueAdmin {
    return this.producer.admin;
  }

  /** The producer's backend for an application, which cannot close it. */
  get borrowedBackend(): QueueBackend {
    return spied(this.producer.backend, { close: async () => undefined }, [], (_, call) => call());
  }

  process(options: FeatureOptions = {}, jobs: readonly JobClass[] = [PlainJob, LabelledJob]): LazyProcess {
    const process = new LazyProcess(this.backend, { ...this.#options, ...options }, jobs);
    this.#context.onTestFinished(() => void process.connection.closeFeatures());
    return process;
  }

  /** It throws if the job has a record, unless the options ask for one. */
  async push(job: string | object = 'job', options: PushOptions = {}) {
    const { queue } = this.producer;
    const pushed = typeof job === 'string' ? new PlainJob(job) : job;
    const id = (await queue.push(pushed, { queue: this.name, ...options })) as string;
    if (options.track !== WITH_RECORD.track && (await this.hasRecord(id)))
      throw new Error('Expected a lazy job, but it has a record.');
    return queue.job(id);
  }

  async pushMany(count: number, options: PushOptions = {}): Promise<string[]> {
    const jobs = Array.from({ length: count }, (_, index) => new PlainJob(String(index)));
    return (await this.producer.queue.pushMany(jobs, { queue: this.name, ...options })) as string[];
  }

  /** Starts a worker that runs until the end of the test. `stop()` ends it earlier. */
  start(handler: Handler = () => undefined, options: Partial<WorkerOptions> = {}, process = this.process()) {
    process.handler = handler;
    const worker = process.worker({ queues: [this.name], ...options });
    const result = worker.run();
    this.#context.onTestFinished(() => worker.forceStop().then(() => void result));
    return Object.assign(process, { stop: () => (worker.stop(), result) });
  }

  /** Runs one job, and returns its worker's process. */
  async runNext(handler: Handler = () => undefined, process = this.process()): Promise<LazyProcess> {
    process.handler = handler;
    await process.worker({ queues: [this.name], maxJobs: 1, renewLeases: false }).run();
    return process;
  }

  /** Starts one job, whose handler waits for `finish()`. Until then, its worker neither renews the lease nor polls the status. */
  async begin(process = this.process()) {
    const [started, finished] = [deferred<JobDelivery>(), deferred<unknown>()];
    const running = this.runNext((delivery) => (started.resolve(delivery), finished.promise), process);
    const finish = (result?: unknown) => (finished.resolve(result), running);
    this.#context.onTestFinished(() => void finished.resolve(undefined));
    const delivery = await started.promise;
    const earlier = process.intercept;
    process.intercept = (name, call, args) =>
      name === 'lookUp' ? finished.promise.then(call) : earlier(name, call, args);
    return { process, delivery, finish };
  }

  /** Ends the lease of the last job that a process has reserved. */
  async expireLease({ reserved }: LazyProcess): Promise<void> {
    const item = reserved.at(-1) as ClaimedItem;
    await this.backend.settle([{ operation: 'extend', receipt: item.receipt, seconds: 0.001 }]);
    const stateOf = async () => (await this.backend.findJob(this.name, idOf(item)))?.state;
    await waitFor('the end of the lease', async () => (await stateOf()) !== 'reserved');
  }

  async hasRecord(id: string): Promise<boolean> {
    return (await this.backend.stateStore().read('job', [id])).records[0] !== null;
  }

  /** Returns what is stored for each id, apart from its message. */
  async homesOf(ids: readonly string[]): Promise<string[]> {
    const { records } = await this.backend.stateStore().read('job', ids);
    const { records: found } = await this.backend.outcomes.find(ids);
    return found.map((each, index) =>
      [records[index] ? 'record' : [], each && 'value' in each ? 'outcome' : []].flat().join(' and '),
    );
  }

  async homeOf(id: string): Promise<string | undefined> {
    return (await this.homesOf([id]))[0];
  }

  /** Waits until no job is ready, delayed or reserved. */
  async drained(): Promise<void> {
    await waitFor('an empty queue', async () => {
      const { ready, delayed, reserved } = await this.backend.count(this.name);
      return ready + (delayed ?? 0) + (reserved ?? 0) === 0;
    });
  }
}
