// The part of the application that uses the BullMQ classes, which exist since version 0.3.0.
import { setTimeout as sleep } from 'node:timers/promises';
import { Injectable, type OnApplicationBootstrap, type OnModuleDestroy } from '@nestjs/common';
import type { BackendFactory } from '@kinetis/nestjs-queue';
import {
  type FlowJob,
  type Job,
  type JobsOptions,
  Queue,
  QueueEvents,
  type RepeatOptions,
  Worker,
} from '@kinetis/nestjs-queue/bullmq';
import { report } from './channel.js';
import { connectionsOfEnvironment } from './connections.js';
import { PAYLOAD } from './payload.js';

/** `throw` and `hang` succeed in a worker that is fixed. The name of a job is its label. */
export interface BullData {
  readonly behaviour?: 'throw' | 'hang';
  readonly extra?: unknown;
}

async function processJob(job: Job): Promise<unknown> {
  const { id, name: label, attemptsMade, stalledCounter, repeatJobKey } = job;
  const { behaviour, date, ...payload } = job.data;
  if (behaviour !== undefined) {
    await job.log(`after ${attemptsMade} attempts`);
    await job.updateProgress({ attemptsMade });
  }
  const children = label.startsWith('bull flow') ? await job.getChildrenValues() : null;
  const facts = { id, label, attemptsMade, stalledCounter, repeatJobKey, children };
  await report({ event: 'run', ...payload, date: new Date(date), ...facts });
  if (behaviour === undefined || process.env['APP_IS_FIXED'] !== undefined) return { label };
  if (behaviour === 'throw') throw new Error('Not fixed yet.');
  return new Promise(() => undefined);
}

/** Runs a `Worker` for each queue in APP_BULLMQ_QUEUES, and opens a `Queue` when it is first used. */
@Injectable()
export class BullMq implements OnApplicationBootstrap, OnModuleDestroy {
  slowAdd = Promise.resolve();
  readonly #watched = process.env['APP_BULLMQ_QUEUES']?.split(',') ?? [];
  /** The prefix keeps these queues apart from the native ones of the same names. */
  readonly #options = {
    prefix: 'shop',
    connection: connectionsOfEnvironment(),
  };
  readonly #queues = new Map<string, Queue>();
  readonly #workers: Worker[] = [];

  async onApplicationBootstrap(): Promise<void> {
    for (const name of this.#watched) {
      const limiter = name === 'limited' ? { limiter: { max: 1, duration: 3_600_000 } } : {};
      const metrics = name === 'early' ? { metrics: { maxDataPoints: 60 } } : {};
      const options = { ...this.#options, ...limiter, ...metrics, concurrency: 5, maxStalledCount: 100 };
      this.#workers.push(new Worker(name, processJob, options).on('error', console.error));
    }
    await Promise.all(this.#workers.map((worker) => worker.waitUntilReady()));
  }

  async onModuleDestroy(): Promise<void> {
    await Promise.all([...this.#workers, ...this.#queues.values()].map((each) => each.close()));
  }

  queue(name: string): Queue {
    if (!this.#queues.has(name)) this.#queues.set(name, new Queue(name, this.#options));
    return this.#queues.get(name)!;
  }

  /** Calls a method of `FlowProducer`, which exists since version 0.4.0. */
  async flows(method: 'add' | 'getFlow', argument: object): Promise<unknown> {
    const { FlowProducer } = await import('@kinetis/nestjs-queue/bullmq');
    const producer = new FlowProducer(this.#options);
    return invoke(producer, method, [argument]).finally(() => producer.close());
  }

  /** Resolves when the job's id was found to be free. The job is stored a second later, and then `slowAdd` resolves. */
  beginSlowAdd(name: string, label: string, options: JobsOptions): Promise<void> {
    return new Promise((resolve, reject) => {
      const slow: BackendFactory = async (context) => {
        const backend = await this.#options.connection.default(context);
        const store = backend.store.bind(backend);
        backend.store = (...args) => (resolve(), sleep(1_000).then(() => store(...args)));
        return backend;
      };
      const queue = new Queue(name, {
        ...this.#options,
        connection: { ...this.#options.connection, default: slow },
      });
      this.slowAdd = queue.add(label, PAYLOAD, options).then(() => queue.close());
      this.slowAdd.catch(reject);
    });
  }

  /** Adds a job while a `QueueEvents` listens, and returns the result that its event has. */
  async addAndListen(name: string, label: string, options: JobsOptions): Promise<unknown> {
    const events = new QueueEvents(name, this.#options);
    try {
      await events.waitUntilReady();
      return await (await this.queue(name).add(label, PAYLOAD, options)).waitUntilFinished(events, 90_000);
    } finally {
      await events.close();
    }
  }
}

/** Calls a method, and turns the jobs in its result into data. */
async function invoke(target: object, method: string, args: unknown[]): Promise<unknown> {
  return JSON.parse(JSON.stringify((await Reflect.get(target, method).apply(target, args)) ?? null));
}

export function bullOperations(bull: BullMq) {
  return {
    bullAdd: async (queue: string, label: string, options: JobsOptions = {}, data: BullData = {}) =>
      (await bull.queue(queue).add(label, { ...PAYLOAD, ...data }, options)).id as string,
    bullBeginSlowAdd: (queue: string, label: string, options: JobsOptions) =>
      bull.beginSlowAdd(queue, label, options),
    bullEndSlowAdd: () => bull.slowAdd,
    bullAddAndListen: (queue: string, label: string, options: JobsOptions) =>
      bull.addAndListen(queue, label, options),
    async bullSchedule(queue: string, label: string, repeat: RepeatOptions) {
      await bull.queue(queue).upsertJobScheduler(label, repeat, { data: PAYLOAD, opts: { attempts: 2 } });
    },
    bullAddFlow: (flow: FlowJob) => bull.flows('add', flow),
    bullGetFlow: (queueName: string, id: string) => bull.flows('getFlow', { queueName, id, prefix: 'shop' }),
    bullNativeName: async (queue: string) => bull.queue(queue).nativeName,
    bullQueue: (queue: string, method: keyof Queue & string, ...args: unknown[]) =>
      invoke(bull.queue(queue), method, args),
    bullJob: async (queue: string, id: string, method: keyof Job & string, ...args: unknown[]) =>
      invoke((await bull.queue(queue).getJob(id))!, method, args),
  };
}
