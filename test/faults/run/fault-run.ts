import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { waitFor } from '../../support/eventually.js';
import type { Random } from '../../support/random.js';
import { PLAN_FILE, pushesAllowed, type PushPlan } from '../app/job-plan.js';
import { runsOf } from '../checker/feature-runs.js';
import type { FaultEntry, FaultName, HandleEntry } from '../history/entries.js';
import { HistoryReader, PROGRESS_MS } from '../history/history-reader.js';
import { HistoryWriter } from '../history/history-writer.js';
import type { FaultTarget, Role } from '../target.js';
import { endOrphans } from './children.js';
import type { FeatureServers } from './feature-servers.js';
import { deliveriesInFlight } from './in-flight.js';
import { RunProcess } from './run-process.js';

/** Extra settings for a worker process. */
export interface StartWorkerOptions {
  readonly args?: readonly string[];
  readonly environment?: Readonly<Record<string, string>>;
  /** Modules that Node loads before the worker, by path. */
  readonly preload?: readonly string[];
}

export interface RunOptions {
  readonly target: FaultTarget;
  /** Null if the features are off. */
  readonly features: FeatureServers | null;
  readonly random: Random;
  readonly jobs: number;
  readonly folder: string;
  /** The settings of every worker in this scenario. */
  readonly workers: StartWorkerOptions;
  readonly pusherEnvironment: Readonly<Record<string, string>>;
  /** Paths of modules that every process loads first. */
  readonly preload: readonly string[];
}

/** A delivery in flight, and its worker. */
export interface Busy {
  readonly worker: RunProcess;
  readonly start: HandleEntry;
}

/** Limits the restarts of a worker that keeps crashing. */
const MAX_WORKERS = 30;
/** Concurrent jobs per worker. */
const CONCURRENCY = 4;

/** What a scenario controls: the processes, the faults, and the history that it uses to time them. */
export class FaultRun {
  readonly target: FaultTarget;
  readonly features: FeatureServers | null;
  readonly random: Random;
  readonly jobs: number;
  readonly folder: string;
  readonly history: HistoryReader;
  readonly writer: HistoryWriter;
  readonly processes: RunProcess[] = [];
  /** One for each process that has exited. It resolves when the children of that process have ended too. */
  readonly orphanChecks: Promise<void>[] = [];
  pusher: RunProcess | null = null;
  /** Whether the folder is kept for debugging. */
  isKept = false;
  /** Jobs that run long enough for a fault to hit them reliably. */
  slowJobs: ReadonlySet<number> = new Set();
  /** Whether workers that exit are no longer replaced. */
  isStopping = false;
  #pushes: PushPlan | null = null;
  #faults = 0;
  #workers = 0;

  constructor(private readonly options: RunOptions) {
    const { target, features, random, jobs, folder } = options;
    this.target = target;
    this.features = features;
    this.random = random;
    this.jobs = jobs;
    this.folder = folder;
    this.history = new HistoryReader(folder);
    this.writer = new HistoryWriter(folder, 'run');
  }

  /** The workers that are running and have not been killed or asked to stop. */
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

  /** Whether the pusher is holding its remaining jobs until the next fault. */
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
      FAULT_LEASE_SECONDS: String(this.target.leaseSeconds),
      FAULT_FEATURES: JSON.stringify(this.features?.setup ?? null),
      QUEUE_SCHEMA_GRACE: '0',
      ...more.environment,
    };
    const process = new RunProcess({ name, script, args: more.args, preload: more.preload, environment });
    this.processes.push(process);
    void process.exited().then((how) => {
      this.writer.write({ kind: 'exit', of: name, ...how });
      this.orphanChecks.push(endOrphans(this, name));
      if (script === 'worker' && !process.isRetired) this.#replace(process);
    });
    return process;
  }

  /** Restarts a worker that exited by itself, as a process supervisor would. */
  #replace(process: RunProcess): void {
    process.isRetired = true;
    if (!this.isStopping && this.#workers < MAX_WORKERS) this.startWorker();
  }

  /** Records a fault before it is injected. Returns its number, for `healed()`. */
  fault(
    fault: FaultName,
    of: string,
    more: Partial<Pick<FaultEntry, 'id' | 'attempt' | 'child' | 'detail'>> = {},
  ): number {
    this.#faults += 1;
    this.writer.write({ kind: 'fault', fault, of, number: this.#faults, ...more });
    return this.#faults;
  }

  healed(number: number): void {
    this.writer.write({ kind: 'healed', number });
  }

  /** Waits until `count` deliveries have started in total. */
  async started(count: number): Promise<void> {
    await this.history.seen('start', count);
  }

  /** The deliveries in flight right now. */
  busyNow(): readonly Busy[] {
    return deliveriesInFlight(this.history.entries()).flatMap((start) => {
      const worker = this.workers.find(({ name }) => name === start.process);
      return worker === undefined ? [] : [{ worker, start }];
    });
  }

  /** Waits until a slow job is in flight. The seed picks one, if it can from a worker that also runs a feature's job. */
  async busy(): Promise<Busy> {
    return waitFor(
      'a delivery of a slow job in flight',
      () => {
        const busy = this.busyNow().filter(({ start }) => this.slowJobs.has(start.job));
        const running = runsOf(this.history.entries()).filter(({ end }) => end === null);
        const best = busy.filter(({ worker }) => running.some(({ process }) => process === worker.name));
        return busy.length > 0 && this.random.pick(best.length > 0 ? best : busy);
      },
      PROGRESS_MS,
    );
  }

  /** Sends SIGKILL and waits for the exit. */
  async kill(process: RunProcess): Promise<void> {
    process.isRetired = true;
    this.fault('killed', process.name);
    process.signal('SIGKILL');
    await process.exited();
  }

  /** Sends the first SIGTERM, which starts a graceful shutdown. */
  requestStop(process: RunProcess): void {
    process.isRetired = true;
    this.fault('sigterm', process.name);
    process.signal('SIGTERM');
  }

  /** Sends a second signal, which stops the worker without waiting for its jobs. Another SIGTERM could count as a repeat. */
  forceStop(process: RunProcess): void {
    this.fault('second-signal', process.name);
    process.signal('SIGINT');
  }
}
