import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { waitFor } from '../../support/eventually.js';
import type { Random } from '../../support/random.js';
import { PLAN_FILE, pushesAllowed, type PushPlan } from '../app/job-plan.js';
import type { FaultEntry, FaultName, HandleEntry } from '../history/entries.js';
import { HistoryReader } from '../history/history-reader.js';
import { HistoryWriter } from '../history/history-writer.js';
import type { FaultTarget, Role } from '../target.js';
import { deliveriesInFlight } from './in-flight.js';
import { RunProcess } from './run-process.js';

/** What one worker process is started with, beside what all have. */
export interface StartWorkerOptions {
  readonly args?: readonly string[];
  readonly environment?: Readonly<Record<string, string>>;
  /** Modules that Node loads before the worker, by path. */
  readonly preload?: readonly string[];
}

export interface RunOptions {
  readonly target: FaultTarget;
  readonly random: Random;
  readonly jobs: number;
  readonly folder: string;
  /** What every worker of this scenario is started with. */
  readonly workers: StartWorkerOptions;
  readonly pusherEnvironment: Readonly<Record<string, string>>;
  /** Modules that every process loads first, by path: a broken library, for instance. */
  readonly preload: readonly string[];
}

/** A delivery that is under way, and who has it. */
export interface Busy {
  readonly worker: RunProcess;
  readonly start: HandleEntry;
}

/** A worker that cannot live is not started for ever. */
const MOST_WORKERS = 30;
/** Jobs at a time in each worker. */
const CONCURRENCY = 4;

/** A run as a scenario sees it: processes to start and to hurt, and the histories to see by when. */
export class FaultRun {
  readonly target: FaultTarget;
  readonly random: Random;
  readonly jobs: number;
  readonly folder: string;
  readonly history: HistoryReader;
  readonly writer: HistoryWriter;
  readonly processes: RunProcess[] = [];
  pusher: RunProcess | null = null;
  /** Its folder is left for whoever looks into it. */
  isKept = false;
  /** Jobs that run for long enough to be hit for sure. */
  slowJobs: ReadonlySet<number> = new Set();
  /** No process is started any more. */
  isStopping = false;
  #pushes: PushPlan | null = null;
  #faults = 0;
  #workers = 0;

  constructor(private readonly options: RunOptions) {
    const { target, random, jobs, folder } = options;
    this.target = target;
    this.random = random;
    this.jobs = jobs;
    this.folder = folder;
    this.history = new HistoryReader(folder);
    this.writer = new HistoryWriter(folder, 'run');
  }

  /** Workers that run, and that no fault has taken away. */
  get workers(): readonly RunProcess[] {
    return this.processes.filter(
      (process) => process !== this.pusher && !process.isRetired && !process.hasEnded,
    );
  }

  startWorker(more: StartWorkerOptions = {}): RunProcess {
    const { workers: common, preload } = this.options;
    this.#workers += 1;
    return this.#start('workers', `worker-${this.#workers}`, 'worker', {
      args: [
        `--concurrency=${CONCURRENCY}`,
        '--poll-timeout=1',
        ...(common.args ?? []),
        ...(more.args ?? []),
      ],
      environment: { ...common.environment, ...more.environment },
      preload: [...preload, ...(common.preload ?? []), ...(more.preload ?? [])],
    });
  }

  /** The pusher has pushed all that it may before the next fault. */
  get pusherWaits(): boolean {
    return (
      this.#pushes !== null && this.history.of('push-ok').length >= pushesAllowed(this.#pushes, this.#faults)
    );
  }

  startPusher(pushes: PushPlan): RunProcess {
    this.#pushes = pushes;
    writeFileSync(join(this.folder, PLAN_FILE), JSON.stringify(pushes));
    const { pusherEnvironment: environment, preload } = this.options;
    this.pusher = this.#start('pusher', 'pusher', 'pusher', { args: [], environment, preload });
    return this.pusher;
  }

  #start(
    role: Role,
    name: string,
    script: 'worker' | 'pusher',
    more: Required<StartWorkerOptions>,
  ): RunProcess {
    const environment = {
      ...this.target.environment(role),
      FAULT_FOLDER: this.folder,
      FAULT_PROCESS: name,
      FAULT_SEED: String(this.random.seed),
      FAULT_BLOCK_MS: String(1_300 * this.target.leaseSeconds),
      QUEUE_SCHEMA_GRACE: '0',
      ...more.environment,
    };
    const process = new RunProcess({ name, script, args: more.args, preload: more.preload, environment });
    this.processes.push(process);
    void process.exited().then((how) => {
      this.writer.write({ kind: 'exit', of: name, ...how });
      if (script === 'worker' && !process.isRetired) this.#replace(process);
    });
    return process;
  }

  /** As whoever looks after processes would: one that ends by itself is started again, up to a number. */
  #replace(process: RunProcess): void {
    process.isRetired = true;
    if (!this.isStopping && this.#workers < MOST_WORKERS) this.startWorker();
  }

  /** Writes that a fault begins, before it is done. Answers its number, for `healed()`. */
  fault(
    fault: FaultName,
    of: string,
    more: Partial<Pick<FaultEntry, 'id' | 'attempt' | 'detail'>> = {},
  ): number {
    this.#faults += 1;
    this.writer.write({ kind: 'fault', fault, of, number: this.#faults, ...more });
    return this.#faults;
  }

  healed(number: number): void {
    this.writer.write({ kind: 'healed', number });
  }

  /** Waits until so many deliveries have begun, in all. */
  async started(count: number): Promise<void> {
    await this.history.seen('start', count);
  }

  /** Deliveries that workers have under way, at this very moment. */
  busyNow(): readonly Busy[] {
    return deliveriesInFlight(this.history.entries()).flatMap((start) => {
      const worker = this.workers.find(({ name }) => name === start.process);
      return worker === undefined ? [] : [{ worker, start }];
    });
  }

  /** Waits until one of a slow job is. Which of several the seed decides. */
  async busy(): Promise<Busy> {
    return waitFor(
      'a delivery of a slow job under way',
      () => {
        const busy = this.busyNow().filter(({ start }) => this.slowJobs.has(start.job));
        return busy.length > 0 && this.random.pick(busy);
      },
      30_000,
    );
  }

  /** SIGKILL, and its end. */
  async kill(process: RunProcess): Promise<void> {
    process.isRetired = true;
    this.fault('killed', process.name);
    process.signal('SIGKILL');
    await process.exited();
  }

  /** The first signal of an orderly stop. */
  requestStop(process: RunProcess): void {
    process.isRetired = true;
    this.fault('sigterm', process.name);
    process.signal('SIGTERM');
  }

  /** The second signal, which does not wait. */
  forceStop(process: RunProcess): void {
    this.fault('second-sigterm', process.name);
    process.signal('SIGTERM');
  }
}
