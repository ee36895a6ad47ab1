// A drill is a program that uses one part of the public API, and compares each reply with what it has done before. It has the
// virtual time, the processes and the slow network of every run, but no plan of jobs, so the rules in checks/ do not see it.
import { isDeepStrictEqual } from 'node:util';
import { connectQueue, defineJob, FailJobException, type JobDelivery } from '../../../lib/index.js';
import { Random } from '../../support/random.js';
import { show } from '../actions.js';
import { clock, moveTo, Process, sleep } from '../clock.js';
import { broken, type Ledger } from '../ledger.js';
import { Servers } from '../servers.js';

/** The first `failures` runs of a task fail permanently. */
export interface TaskData {
  label: string;
  ms?: number;
  failures?: number;
}

export const Task = defineJob<TaskData>('task');

export interface TaskRun {
  label: string;
  id?: string;
  queue?: string;
  /** In milliseconds since 1970, like the two others. */
  scheduledAt?: number;
  at: number;
  endedAt: number;
}

/** The first wrong reply ends a drill, because its later steps depend on it. */
class Mismatch extends Error {}

export class Drill extends Random {
  readonly runs: TaskRun[] = [];
  /** The warnings and errors of all processes. */
  readonly warnings: any[] = [];
  readonly logger = {
    log: () => undefined,
    warn: (entry) => void this.warnings.push(entry),
    error: (entry) => void this.warnings.push(entry),
  };
  /** They are called when the drill has ended. */
  readonly cleanUps: (() => unknown)[] = [];
  /** The drill itself runs in this process. */
  readonly #ops = new Process('ops');
  #servers?: Servers;
  #started = 0;

  constructor(
    readonly ledger: Ledger,
    seed: number,
    private readonly showsCalls: boolean,
  ) {
    super(Math.imul(seed, 0x85ebca6b));
  }

  async perform(program: (drill: Drill) => Promise<void>) {
    const { ledger } = this;
    ledger.tag([ledger.settings.scene]);
    await moveTo(this.#ops);
    try {
      await program(this);
    } catch (error) {
      if (!(error instanceof Mismatch)) ledger.report(broken`internal-error: The drill threw ${error.stack}`);
    }
  }

  /** The servers start with the first connection, and have the ledger's settings of that moment. */
  get servers() {
    return (this.#servers ??= new Servers(this.ledger, this.seed, this.showsCalls));
  }

  connections(process = this.#ops) {
    return this.servers.connectionsOf(process);
  }

  connect(connections = this.connections()) {
    return connectQueue(connections, { logger: this.logger });
  }

  /** Starts a process. `boot` returns what `stop()` closes. */
  async start(boot: (process: Process) => Promise<{ close(): Promise<unknown> }>) {
    const process = new Process(`worker${(this.#started += 1)}`);
    const within = async <T>(work: () => Promise<T>) => {
      await moveTo(process);
      return work().finally(() => moveTo(this.#ops));
    };
    const opened = await within(() => boot(process));
    this.ledger.note('has started', process);
    const stop = async () => {
      await within(() => opened.close());
      process.kill();
      this.ledger.note('has stopped', process);
    };
    return { process, stop };
  }

  /** Starts a worker for tasks, and for any further classes in `handlers`. */
  worker({ connections = (process) => this.connections(process), handlers = [], ...options } = {}) {
    return this.start(async (process) => {
      const client = await this.connect(connections(process));
      client.handle(Task, ({ data }, delivery) => this.work(data, delivery));
      for (const [Class, handler] of handlers) client.handle(Class, handler);
      await client.workers.start({ name: process.name, queues: ['default'], concurrency: 10, ...options });
      return client;
    });
  }

  async work({ label, ms = 30, failures = 0 }: TaskData, delivery?: JobDelivery) {
    const { id, queue, scheduledAt, signal } = delivery ?? {};
    const run = { label, id, queue, scheduledAt: scheduledAt?.getTime(), at: Date.now(), endedAt: Infinity };
    const count = this.runsOf(label).length + 1;
    this.runs.push(run);
    this.ledger.note(`starts ${label}`);
    delivery?.log(`run ${count} of ${label}`);
    try {
      await sleep(ms, signal);
    } finally {
      run.endedAt = Date.now();
    }
    if (count <= failures) throw new FailJobException('Planned.');
    return `result of ${label}`;
  }

  runsOf(label: string) {
    return this.runs.filter((run) => run.label === label);
  }

  /** The labels of all runs, sorted. */
  get labels() {
    return this.runs.map(({ label }) => label).sort();
  }

  expect(subject: string, actual: unknown, expected: unknown) {
    this.ledger.note(`${subject}: ${show(actual)}`);
    if (isDeepStrictEqual(actual, expected)) return;
    this.ledger.report(
      broken`drill-failed: ${subject}: got ${show(actual)}, but expected ${show(expected)}.`,
    );
    throw new Mismatch();
  }

  async expectSoon(subject: string, read: () => unknown, expected: unknown, withinMs = 5_000) {
    const deadline = clock.now + withinMs;
    let actual = await read();
    for (; !isDeepStrictEqual(actual, expected) && clock.now < deadline; actual = await read())
      await sleep(withinMs / 25);
    this.expect(subject, actual, expected);
  }

  async expectError(subject: string, call: () => unknown, name = 'InvalidQueueArgumentException') {
    const attempt = async () => void (await call());
    this.expect(subject, await attempt().catch((error) => error.name), name);
  }

  some<T>(min: number, max: number, create: (index: number) => T) {
    return Array.from({ length: this.integer(min, max) }, (_, index) => create(index));
  }
}

export async function collect<T>(items: AsyncIterable<T>) {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}
