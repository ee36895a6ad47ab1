import { randomBytes } from 'node:crypto';
import * as real from 'bullmq';
import { afterAll, beforeAll } from 'vitest';
import * as ours from '../../../lib/bullmq.js';
import { waitFor } from '../../support/eventually.js';
import { BACKENDS } from '../../support/feature-sites.js';
import { deleteKeys, plainClient, redisTestUrl } from '../../support/redis/servers.js';

export const HOUR = 3_600_000;
export const newPrefix = (): string => `kinetis_test_${randomBytes(6).toString('hex')}`;
export type Scenario = (program: Program) => Promise<unknown>;
export type Site = keyof typeof BACKENDS;

const FIELDS =
  'name opts progress returnvalue attemptsMade attemptsStarted failedReason priority deduplicationId';
const AUTOMATIC_ID = /\b([0-9a-f]{32}|\d+)\b/g;

/** A program that is written for BullMQ, and all that it observes. */
export class Program {
  readonly seen: unknown[] = [];
  readonly queue: real.Queue;
  readonly options: real.QueueOptions;
  readonly #open: { close(force?: boolean): Promise<void> }[] = [];

  constructor(
    readonly lib: typeof real,
    connection: object,
  ) {
    this.options = { connection, prefix: newPrefix() };
    this.queue = this.closeLater(new lib.Queue('{mail}', this.options));
  }

  get isBullMq(): boolean {
    return this.lib === real;
  }

  closeLater<T extends { close(): Promise<void> }>(closable: T): T {
    this.#open.unshift(closable);
    return closable;
  }

  /** Records values. Times and automatic ids are left out, because they differ between any two runs. */
  see(...values: unknown[]): void {
    this.seen.push(JSON.parse(JSON.stringify(this.#shown(values))));
  }

  async attempt(call: () => unknown): Promise<void> {
    this.see(
      await Promise.resolve()
        .then(call)
        .catch((error) => error),
    );
  }

  worker(processor: real.Processor, options = {}, events = 'active progress completed failed'): real.Worker {
    const worker = this.closeLater(
      new this.lib.Worker(this.queue.name, processor, { ...this.options, ...options }),
    );
    for (const event of ['error', ...events.split(' ')])
      worker.addListener(event, (...args) => this.see(event, ...args));
    return worker;
  }

  async events(): Promise<real.QueueEvents> {
    const events = this.closeLater(new this.lib.QueueEvents(this.queue.name, this.options));
    await events.waitUntilReady();
    return events;
  }

  /** Runs a worker until this many attempts have ended. */
  async work(attempts: number, processor: real.Processor, options = {}, events?: string): Promise<void> {
    const worker = this.worker(processor, options, events);
    await ended(worker, attempts);
    await worker.close();
  }

  async run(scenario: Scenario): Promise<unknown[]> {
    try {
      await scenario(this);
      return [...this.seen];
    } finally {
      for (const each of this.#open) await each.close(true);
    }
  }

  #shown(value: any): unknown {
    if (Array.isArray(value)) return value.map((each) => this.#shown(each));
    if (value instanceof Error) return `error: ${value.message.replace(AUTOMATIC_ID, '#')}`;
    if (!(value instanceof this.lib.Job)) return value === undefined ? 'undefined' : value;
    return {
      ...Object.fromEntries(FIELDS.split(' ').map((field) => [field, Reflect.get(value, field)])),
      id: value.id?.replace(AUTOMATIC_ID, '#'),
      data: value.data,
      traces: value.stacktrace?.length,
      has: [value.timestamp, value.processedOn, value.finishedOn].map(Boolean),
    };
  }
}

export async function ended(worker: real.Worker, attempts: number): Promise<void> {
  let count = 0;
  for (const event of ['completed', 'failed']) worker.addListener(event, () => (count += 1));
  await waitFor(`${attempts} attempts`, () => count >= attempts);
}

export async function onBullMq(scenario: Scenario, lib = real): Promise<unknown[]> {
  const [program, client] = [new Program(lib, { url: redisTestUrl().href }), plainClient()];
  try {
    return await program.run(scenario);
  } finally {
    await deleteKeys(client, program.options.prefix as string).finally(() => client.disconnect());
  }
}

/** Prepares a server for a suite. A broker has its state on Redis. */
export function useSite(site: Site) {
  const undos: (() => unknown)[] = [];
  const prepare = (name: Site) => BACKENDS[name]((undo) => void undos.unshift(undo));
  const used = {
    connection: {} as any,
    run: (scenario: Scenario) => new Program(ours as never, used.connection).run(scenario),
  };
  beforeAll(async () => {
    const factory = await prepare(site);
    const broker = async (context: never) =>
      Object.assign(await factory(context), { featureOptions: { stateStore: 'state' } });
    used.connection =
      site === 'rabbitmq' || site === 'sqs' ? { default: broker, state: await prepare('redis') } : factory;
  });
  afterAll(async () => {
    for (const undo of undos) await undo();
  });
  return used;
}
