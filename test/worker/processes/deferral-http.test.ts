import { type INestApplicationContext, Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterEach, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import {
  type BackendFactory,
  DeferJobException,
  Handle,
  Job,
  JobDeferred,
  JobDelivery,
  JobReleased,
  KinetisQueueModule,
  memory,
  OnJobEvent,
  provideJobs,
} from '../../../lib/index.js';
import { Queue } from '../../../lib/api/index.js';
import { sql } from '../../../lib/sql.js';
import { deferred, eventually } from '../../support/eventually.js';
import { migrated } from '../../support/sql/files.js';

const RETRY_AFTER_SECONDS = 600;
/** Outlasts the time that the test skips. */
const LEASE_SECONDS = 3_600;
const BACKLOG = 100;

/** Answers 429 first, then 500, then 200. */
class LimitedApi {
  #requests = 0;
  readonly #server: Server = createServer((_request, response) => {
    this.#requests += 1;
    const status = [429, 500][this.#requests - 1] ?? 200;
    if (status === 429) response.setHeader('Retry-After', String(RETRY_AFTER_SECONDS));
    response.writeHead(status).end();
  });

  async listen(): Promise<string> {
    this.#server.listen(0, '127.0.0.1');
    await once(this.#server, 'listening');
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}/`;
  }

  async close(): Promise<void> {
    this.#server.closeAllConnections();
    this.#server.close();
    await once(this.#server, 'close');
  }
}

/** What was begun, in order. */
@Injectable()
class Journal {
  readonly begun: (
    | { readonly job: 'call' | 'gate'; readonly attempts: number; readonly deferrals: number }
    | { readonly job: 'backlog'; readonly priority: number }
  )[] = [];
  readonly deferrals: JobDeferred[] = [];
  readonly releases: JobReleased[] = [];
  readonly gate = deferred();

  @OnJobEvent(JobDeferred)
  onDeferred(event: JobDeferred): void {
    this.deferrals.push(event);
  }

  @OnJobEvent(JobReleased)
  onReleased(event: JobReleased): void {
    this.releases.push(event);
  }
}

@Job({ queue: 'api', maxAttempts: 3 })
class Call {
  constructor(readonly url: string) {}

  @Handle()
  async handle(journal: Journal, delivery: JobDelivery): Promise<void> {
    journal.begun.push({ job: 'call', attempts: delivery.attempts, deferrals: delivery.deferrals });
    const response = await fetch(this.url, { signal: delivery.signal });
    if (response.status === 429) {
      throw new DeferJobException(Number(response.headers.get('retry-after')), 'the limit is reached');
    }
    if (!response.ok) throw new Error(`The server answered ${response.status}.`);
  }
}

/** Keeps the only slot of the worker until the test opens the gate. */
@Job({ queue: 'api' })
class Gate {
  @Handle()
  async handle(journal: Journal, { attempts, deferrals }: JobDelivery): Promise<void> {
    journal.begun.push({ job: 'gate', attempts, deferrals });
    await journal.gate.promise;
  }
}

@Job({ queue: 'api' })
class Backlog {
  constructor(readonly priority: number) {}

  @Handle()
  handle(journal: Journal): void {
    journal.begun.push({ job: 'backlog', priority: this.priority });
  }
}

async function application(backend: BackendFactory): Promise<INestApplicationContext> {
  @Module({
    imports: [
      KinetisQueueModule.forRoot({
        connections: { default: backend },
        worker: { queues: ['api'], concurrency: 1 },
      }),
    ],
    providers: [Journal, ...provideJobs(Call, Gate, Backlog)],
  })
  class ApiModule {}
  const app = await NestFactory.createApplicationContext(ApiModule, { logger: false, abortOnError: false });
  onTestFinished(() => app.close());
  return app;
}

interface Store {
  readonly backend: BackendFactory;
  /** Lets that much time pass for the stored jobs. */
  skip(seconds: number): Promise<unknown>;
}

async function inMemory(): Promise<Store> {
  let skippedMs = 0;
  return {
    backend: memory({ leaseSeconds: LEASE_SECONDS, clock: { now: () => Date.now() + skippedMs } }),
    skip: async (seconds) => (skippedMs += seconds * 1_000),
  };
}

async function sqliteFile(): Promise<Store> {
  const { orm } = await migrated();
  return {
    backend: sql({ orm, leaseSeconds: LEASE_SECONDS }),
    skip: (seconds) =>
      orm.em.getConnection().execute('update kinetis_queue_jobs set due_at = due_at - ?', [seconds * 1_000]),
  };
}

let api: LimitedApi;
let url: string;

beforeEach(async () => {
  api = new LimitedApi();
  url = await api.listen();
});

afterEach(() => api.close());

/** Priorities on both sides of the call's own, which is 0. */
const priorityOf = (index: number): number => (index % 2 === 0 ? 1 + (index % 100) : -(index % 50));

describe.each([
  ['memory', inMemory],
  ['SQLite', sqliteFile],
] as const)('on %s, a handler that is answered 429 with Retry-After', (_, openStore) => {
  it('comes back after that time, before a backlog of any priority, for one round, and spends no attempt', async () => {
    const store = await openStore();
    const app = await application(store.backend);
    const [queue, journal] = [app.get(Queue), app.get(Journal)];
    await queue.push(new Call(url));
    await eventually('the call to be deferred', () => journal.deferrals.length === 1);
    expect(journal.deferrals[0]).toMatchObject({ attempts: 1, delaySeconds: RETRY_AFTER_SECONDS });
    await queue.push(new Gate());
    await eventually('the gate to hold the only slot', () => journal.begun.length === 2);
    await queue.pushMany(
      Array.from({ length: BACKLOG }, (_entry, index) => {
        const priority = priorityOf(index);
        return { job: new Backlog(priority), priority };
      }),
    );
    await store.skip(RETRY_AFTER_SECONDS - 60);
    expect(await queue.counts('api')).toMatchObject({ delayed: 1 });
    await store.skip(60);
    expect(await queue.counts('api')).toMatchObject({ delayed: 0 });
    expect(journal.begun).toHaveLength(2);
    journal.gate.resolve();
    await eventually('everything to be begun', () => journal.begun.length === BACKLOG + 4);

    const [first, , second, ...rest] = journal.begun;
    expect(first).toEqual({ job: 'call', attempts: 1, deferrals: 0 });
    expect(second).toEqual({ job: 'call', attempts: 1, deferrals: 1 });
    // An ordinary error spends an attempt and leaves the job its own priority: behind what is above it, before the rest.
    expect(journal.releases).toMatchObject([{ attempts: 1 }]);
    const third = rest.findIndex(({ job }) => job === 'call');
    expect(rest[third]).toEqual({ job: 'call', attempts: 2, deferrals: 1 });
    const prioritiesOf = (begun: typeof rest): readonly number[] =>
      begun.flatMap((line) => (line.job === 'backlog' ? [line.priority] : []));
    const [before, after] = [prioritiesOf(rest.slice(0, third)), prioritiesOf(rest.slice(third))];
    expect(before).toHaveLength(BACKLOG / 2);
    expect(before.every((priority) => priority > 0)).toBe(true);
    expect(after).toHaveLength(BACKLOG / 2);
    expect(after.every((priority) => priority <= 0)).toBe(true);
    expect(await queue.size('api')).toBe(0);
  });
});
