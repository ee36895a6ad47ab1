// An application in the recommended set-up, on a server that holds `size` of everything that can pile up.
import { setTimeout as sleep } from 'node:timers/promises';
import { Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { MeterProvider, MetricReader } from '@opentelemetry/sdk-metrics';
import { vi } from 'vitest';
import type { InAppWorkerOptions, JobDelivery, PushOptions } from '../../lib/index.js';
import { waitFor } from '../support/eventually.js';
import { kinetis, openTelemetry, QueueHealthIndicator, redis, sql } from './library.js';
import type { Defer, Meter } from './meters.js';

/** Only a hang takes this long, even on a loaded machine. */
export const PATIENCE_MS = 240_000;
export const DAY = 86_400;

/** The data of these jobs is the name of their handler in `Site.handlers`. */
export class Task extends kinetis.defineJob<string>('task') {}
export class Story extends kinetis.defineJob<string>('story', { steps: true }) {}
export class Renewed extends kinetis.defineJob<string>('renewed', { leaseSeconds: 6 }) {}
export class Chunked extends kinetis.defineJob('chunked', { queue: 'chunks' }) {}

export type Handler = (delivery: JobDelivery) => unknown;

export const times = <T>(count: number, make: (n: number) => T): T[] =>
  Array.from({ length: count }, (_, n) => make(n));

/** The queues with ready jobs, and the options of each job. They are paused until a scenario runs some of the jobs. */
export const BACKLOGS: Record<string, (n: number) => PushOptions> = {
  plain: () => ({ track: false }),
  tracked: (n) => ({ priority: (n % 3) - 1, uniqueKey: `key-${n}` }),
  limited: () => ({ track: false }),
  tenants: (n) => ({ track: false, ...(n % 10 > 0 && { group: `tenant-${n}` }) }),
  ordered: (n) => ({ track: false, group: `tenant-${n % 5}` }),
};

const LIMITS = {
  limited: { concurrency: 5, rate: { max: 1_000, perSeconds: 1 } },
  tenants: { perGroup: { concurrency: 1, rate: { max: 100, perSeconds: 1 } } },
  ordered: { perGroup: { concurrency: 1, ordered: true } },
  'in-order': { perGroup: { concurrency: 1, ordered: true } },
  later: { perGroup: { concurrency: 1 } },
  'fleet-rate': { rate: { max: 20, perSeconds: 1, burst: 1 } },
  'fleet-groups': { perGroup: { concurrency: 1 } },
};

class Scraper extends MetricReader {
  protected async onForceFlush(): Promise<void> {}
  protected async onShutdown(): Promise<void> {}
}

export type Application = Awaited<ReturnType<Site['boot']>>;

export class Site {
  readonly handlers = new Map<string, Handler>([
    ['succeed', () => 'done'],
    ['fail', () => Promise.reject(new Error('The partner is down.'))],
    ['park', ({ steps }) => steps.waitFor('go', { timeoutSeconds: DAY })],
  ]);
  /** How many attempts have started. */
  attempts = 0;
  /** The id of a batch with `size` unfinished members. */
  batchId = '';

  constructor(
    readonly meter: Meter,
    readonly size: number,
    private readonly defer: Defer,
  ) {}

  /** Starts an application, which has its own connections, like a process. */
  async boot(worker: InAppWorkerOptions[], { hasOutbox = false, isPlain = false, hasInbox = false } = {}) {
    const handle = (name: string, delivery: JobDelivery): unknown => {
      this.attempts += 1;
      return this.handlers.get(name)?.(delivery);
    };

    @Injectable()
    class Handlers {
      @kinetis.JobHandler(Task)
      task(job: Task, delivery: JobDelivery) {
        return handle(job.data, delivery);
      }
      @kinetis.OnJobFailed(Task)
      failed(_job: Task): void {}
    }

    @Injectable()
    class FeatureHandlers {
      @kinetis.JobHandler(Story)
      story(job: Story, delivery: JobDelivery) {
        return handle(job.data, delivery);
      }
      @kinetis.JobHandler(Renewed)
      renewed(job: Renewed, delivery: JobDelivery) {
        return handle(job.data, delivery);
      }
      @kinetis.JobHandler(Chunked, { chunk: { size: 5, waitSeconds: 0.1 } })
      chunk(_jobs: Chunked[]): void {}
    }

    const scraper = new Scraper();
    const meterProvider = new MeterProvider({ readers: [scraper] });
    const queues = kinetis.KinetisQueueModule.forRoot({
      connections: {
        default: this.#backend(isPlain, hasInbox),
        ...(hasOutbox && { broker: kinetis.memory({ outbox: 'default' }) }),
      },
      telemetry: openTelemetry({ meterProvider, measureWatchedQueues: true }),
      ...(worker.length > 0 && { worker }),
    });

    @Module({
      imports: [queues],
      providers: [Handlers, ...(isPlain ? [] : [FeatureHandlers]), QueueHealthIndicator],
    })
    class Root {}

    const app = await NestFactory.createApplicationContext(Root, { logger: false, abortOnError: false });
    this.defer(() => app.close());
    const queue = app.get(kinetis.Queue);
    const admin = new kinetis.QueueAdmin(queue);
    return { app, queue, admin, scraper, health: app.get(QueueHealthIndicator), site: this };
  }

  #backend(isPlain: boolean, hasInbox: boolean) {
    const options = {
      url: this.meter.url,
      ...(isPlain ? { stateStore: false } : { track: true, monitoring: true, limits: LIMITS }),
      // Both are full, so each job that ends displaces an older one.
      history: { maxCount: this.size, queues: { brief: { maxAgeSeconds: 1 } } },
      failedJobs: { maxCount: this.size, queues: { limited: { maxAgeSeconds: 1 } } },
      commandTimeoutMs: 60_000,
    };
    return this.meter.client
      ? sql({ ...options, acquireTimeoutMs: 60_000, idlePollSeconds: 1, ...(hasInbox && { inbox: true }) })
      : redis(options);
  }

  /** The queue `default` gets everything but ready jobs, which its worker would use up. */
  async fill(): Promise<void> {
    const { app, queue, admin } = await this.boot([{ concurrency: 500 }]);
    const push = async (job: Task, optionsOf: (n: number) => PushOptions = () => ({})): Promise<void> => {
      const entries = times(this.size, (n) => ({ job, ...optionsOf(n) }));
      while (entries.length > 0) await queue.pushMany(entries.splice(0, 500));
    };
    const job = new Task('succeed');
    // Half of the successes are outcomes, and half are records.
    await push(job, (n) => (n % 2 === 0 ? {} : { uniqueKey: `done-${n}` }));
    for (const each of [new Task('fail'), new Story('park')]) await push(each);
    await this.until('the first jobs', () => this.attempts >= 3 * this.size);
    await this.until(
      'the jobs to park',
      async () => (await sleep(200).then(() => queue.counts())).parked === this.size,
    );
    const batch = await queue.batch([], { open: true, deadlineSeconds: 2 * DAY });
    this.batchId = batch.id;
    for (let first = 0; first < this.size; first += 100) {
      await batch.add(
        times(100, () => job),
        { delaySeconds: DAY },
      );
    }
    for (const [name, optionsOf] of Object.entries(BACKLOGS)) {
      await admin.pause(name);
      await push(new Task(name), (n) => ({ queue: name, ...optionsOf(n) }));
    }
    await push(job, (n) => ({ queue: 'later', group: `later-${n >> 1}`, track: false, delaySeconds: DAY }));
    await push(job, () => ({ queue: 'limited', track: false, delaySeconds: DAY }));
    // A worker that stops has the jobs replayed that it has parked in the last minute.
    const now = performance.now.bind(performance);
    const clock = vi.spyOn(performance, 'now').mockImplementation(() => now() + 61_000);
    await app.close().finally(() => clock.mockRestore());
  }

  async addSchedules(): Promise<void> {
    const { app, admin } = await this.boot([]);
    const schedule = { everySeconds: 3_650 * DAY, job: new Task('succeed') };
    for (let first = 0; first < this.size; first += 100)
      await Promise.all(times(100, (n) => admin.schedules.upsert(`rare-${first + n}`, schedule)));
    await app.close();
  }

  /** Inserts equal rows, as another program would. */
  async addToInbox(count: number, row: Record<string, string | number>): Promise<void> {
    const values = `('${Object.values(row).join("', '")}')`;
    await this.meter.client.query(
      `insert into kinetis_queue_inbox (${Object.keys(row).join()}) values ${times(count, () => values).join()}`,
    );
  }

  /** Adds the rows that stay in the inbox: another service's, unknown ones in their grace, and postponed ones. */
  async fillInbox(): Promise<void> {
    const now = Date.now();
    await this.addToInbox(this.size, { name: 'foreign', queue: 'foreign' });
    await this.addToInbox(this.size, { name: 'foreign', grace_from: now });
    await this.addToInbox(this.size, { name: 'task', grace_from: now, retry_at: now + 1_000 * DAY });
  }

  until(what: string, holds: () => boolean | Promise<boolean>): Promise<boolean> {
    return waitFor(what, holds, PATIENCE_MS);
  }

  /** Registers a handler. `ran()` waits for its attempts without sending a request. */
  handler(handle: Handler = () => {}) {
    const name = `handler-${this.handlers.size}`;
    let ended = 0;
    this.handlers.set(name, async (delivery) => {
      try {
        return await handle(delivery);
      } finally {
        ended += 1;
      }
    });
    return {
      name,
      job: new Task(name),
      ran: (count: number) => this.until(`${count} attempts`, () => ended >= count),
    };
  }

  async inTransaction(work: (transaction: unknown) => Promise<unknown>): Promise<void> {
    const { client } = this.meter;
    await client.query('begin');
    await work(client).finally(() => client.query('commit'));
  }
}
