import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { fstatSync } from 'node:fs';
import { InvalidQueueArgumentException, type JobCrashReason } from '../../contract/index.js';
import { endsWithin, setDeadline } from '../../internal/deadline.js';
import { killProcessTrees } from '../../internal/process-tree.js';
import { relayLines } from '../../internal/relay-lines.js';
import { isStopSignal } from '../../internal/signals.js';
import type { Correction, Secrets } from '../../jobs/index.js';
import { errorText } from '../../queue/index.js';
import {
  Channel,
  type ChildMethods,
  type FlowResult,
  MEMORY_NOTICE,
  PARENT_VARIABLE,
  type ParentMethods,
  type RunOutcome,
  type RunRequest,
} from './protocol.js';
import { pack } from './transfer.js';

const BOOT_SECONDS = 120;
/** How long a child gets for its shutdown hooks. */
const CLOSE_MS = 3_000;
/** How long the last output of a dead child may take to arrive, and how much of it is searched for the cause. */
const STDERR = { waitMs: 200, keptLength: 16_384 };
/** A child leads its own process group, so Ctrl-C misses it and its programs. */
const HAS_GROUPS = process.platform !== 'win32';
/** With these options, a child would compete for the debugger's port or wait for a debugger. */
const INSPECTOR_OPTION = /^--(inspect|debug)/;
const INSPECTOR_OPTION_BEFORE_VALUE = /^--(inspect-port|debug-port|inspect-publish-uid)$/;
const PORT_ADVICE = ' Its port is in use. Open ports only in the worker, as docs/guides/isolation.md shows.';

/** How a child has ended. `description` continues the sentence "The process …". */
export interface Exit {
  readonly type: 'exit';
  readonly reason: JobCrashReason;
  readonly description: string;
}

/** The delivery for which a child runs a job. */
export interface RunListener {
  onStarted(): void;
  readonly delivery: {
    readonly secrets: Secrets;
    readonly timeLimit: { pause(): void; restart(): void } | null;
    onProgress(value: unknown): Promise<void> | undefined;
    onLog(line: string, dropped: number): void;
    extend(seconds: number): Promise<void>;
    pauseFor(call: string, group: string | null, seconds: number): Promise<void>;
    spend(amount: number): Promise<Correction>;
    write(data: unknown): Promise<void>;
    readResults(): Promise<object>;
  };
}

export type Boot = { readonly isReady: true } | { readonly error: string; readonly isStopSignal?: boolean };

export interface ChildOwner extends Pick<ParentMethods, 'backend' | 'retire'> {
  /** Returns the file that a child runs, or throws with advice. */
  entry(): string;
  readonly args: readonly string[];
  readonly maxJobsPerProcess: number;
}

/** One child, as its worker sees it. It runs one job at a time. */
export class Child {
  readonly booted: Promise<Boot>;
  readonly exited: Promise<void>;
  /** It has ended, is ending, or has asked for no further job. */
  isRetired = false;
  wasEndedByWorker = false;
  /** The `performance.now()` time at which its last job has ended. */
  idleSince = -Infinity;
  readonly #maxRuns: number;
  /** The programs that it runs. After a crash, nothing else links those of other process groups to it. */
  #programs: readonly number[] = [];
  #process: ChildProcess | null = null;
  #channel: Channel<ChildMethods, ParentMethods> | null = null;
  #runs = 0;
  #current: {
    readonly listener: RunListener;
    readonly corrections: Correction[];
    end(exit: Exit): void;
  } | null = null;
  #exit: Exit | null = null;
  #stderr = '';
  readonly #boot = Promise.withResolvers<Boot>();

  constructor(owner: ChildOwner) {
    this.#maxRuns = owner.maxJobsPerProcess;
    const cancelDeadline = setDeadline(BOOT_SECONDS * 1_000, () =>
      this.#boot.resolve({
        error: `The process was not ready after ${BOOT_SECONDS} s. Check that its entry file calls runWorker().`,
      }),
    );
    this.booted = this.#boot.promise.finally(cancelDeadline);
    this.exited = this.#live(owner).then((exit) => {
      this.#exit = exit;
      const advice = this.#stderr.includes('EADDRINUSE') ? PORT_ADVICE : '';
      this.#boot.resolve({
        error: `The process ${exit.description} before runWorker() had started the application.${advice}`,
        isStopSignal: isStopSignal(this.#process?.signalCode),
      });
      this.#current?.end(exit);
    });
  }

  get pid(): number | undefined {
    return this.#process?.pid;
  }

  get isFresh(): boolean {
    return this.#runs === 0;
  }

  async run(request: RunRequest, listener: RunListener): Promise<RunOutcome | Exit> {
    const run = (this.#runs += 1);
    this.isRetired ||= run >= this.#maxRuns;
    if (this.#exit !== null) return this.#exit;
    try {
      return await new Promise((resolve, reject) => {
        this.#current = { listener, corrections: [], end: resolve };
        this.#channel?.call('run', run, request).then(resolve, reject);
      });
    } finally {
      this.#current = null;
      this.idleSince = performance.now();
    }
  }

  abort(reason: unknown): void {
    this.#channel?.notify('abort', pack(reason));
  }

  /** Lets the application close. Resolves when the process has ended. */
  async close(): Promise<void> {
    this.isRetired = true;
    this.#channel?.notify('close');
    if (!(await endsWithin(CLOSE_MS, this.exited))) await this.kill();
  }

  /** Resolves when the process has ended. */
  kill(): Promise<void> {
    this.isRetired = true;
    this.wasEndedByWorker = true;
    if (this.pid !== undefined && this.#process?.exitCode === null && this.#process.signalCode === null)
      killProcessTrees([this.pid]);
    this.#process?.kill('SIGKILL');
    return this.exited;
  }

  /** Starts the process, and resolves when it has ended. Never rejects. */
  async #live(owner: ChildOwner): Promise<Exit> {
    try {
      const child = (this.#process = start(owner.entry(), owner.args));
      this.#channel = new Channel(child);
      this.#channel.methods = this.#methods(owner);
      relayLines(child.stdout, process.stdout);
      relayLines(child.stderr, process.stderr);
      // The cause of a lack of memory is only ever written here.
      child.stderr?.on('data', (chunk: Buffer) => {
        this.#stderr = (this.#stderr + chunk.toString('latin1')).slice(-STDERR.keptLength);
      });
      const closed = new Promise((resolve) => child.once('close', resolve));
      await once(child, 'exit');
      this.isRetired = true;
      killProcessTrees([child.pid as number, ...this.#programs]);
      await endsWithin(STDERR.waitMs, closed);
      return { type: 'exit', ...causeOfExit(child, this.#stderr) };
    } catch (error) {
      this.isRetired = true;
      return {
        type: 'exit',
        reason: 'exit',
        description: `could not be created (${errorText(error).message})`,
      };
    }
  }

  #methods(owner: ChildOwner): ParentMethods {
    const find = (run: number) => (run === this.#runs ? this.#current?.listener.delivery : undefined);
    const get = (run: number): RunListener['delivery'] => {
      const delivery = find(run);
      if (delivery !== undefined) return delivery;
      throw new InvalidQueueArgumentException(
        'The isolated job has already ended. Await this call in its handler.',
      );
    };
    return {
      booted: () => this.#boot.resolve({ isReady: true }),
      bootFailed: (error) => this.#boot.resolve({ error }),
      started: () => this.#current?.listener.onStarted(),
      ended: () => this.#current?.listener.delivery.timeLimit?.pause(),
      retire: () => {
        this.isRetired = true;
        owner.retire();
      },
      programs: (pids) => void (this.#programs = pids),
      report: async (run, { progress, lines, dropped }) => {
        for (const [index, line] of lines.entries()) find(run)?.onLog(line, index === 0 ? dropped : 0);
        if (progress !== undefined) await find(run)?.onProgress(progress);
      },
      extend: (run, seconds) => get(run).extend(seconds),
      pauseFor: (run, ...args) => get(run).pauseFor(...args),
      spend: async (run, amount) => {
        const corrections = this.#current?.corrections ?? [];
        return corrections.push(await get(run).spend(amount)) - 1;
      },
      correct: async (run, spent, actual) => get(run) && this.#current?.corrections[spent]?.(actual),
      write: (run, json) => get(run).write(JSON.parse(json)),
      results: async (run) => {
        const delivery = get(run);
        return { results: flowResultsOf(await delivery.readResults()), secrets: delivery.secrets.received };
      },
      secrets: (run, received) => find(run)?.secrets.receive(received),
      backend: owner.backend,
    };
  }
}

function start(entry: string, args: readonly string[]): ChildProcess {
  const nodeOptions = process.env['NODE_OPTIONS'];
  // A process manager collects output from a socket, or by replacing `write()`, and needs whole lines. A pipe is inherited,
  // because a program could not open a relay's socket as /dev/stdout.
  const isCollected = Object.hasOwn(process.stdout, 'write') || fstatSync(1).isSocket();
  // PM2 turns source maps on without an option.
  const sourceMaps = process.sourceMapsEnabled ? ['--enable-source-maps'] : [];
  return fork(entry, args, {
    execArgv: [...withoutInspector(process.execArgv), ...sourceMaps],
    env: {
      ...process.env,
      ...(nodeOptions && { NODE_OPTIONS: withoutInspector(nodeOptions.split(' ')).join(' ') }),
      [PARENT_VARIABLE]: String(process.pid),
    },
    stdio: ['ignore', isCollected ? 'pipe' : 'inherit', 'pipe', 'ipc'],
    detached: HAS_GROUPS,
  });
}

function withoutInspector(options: readonly string[]): string[] {
  return options.filter(
    (option, index) =>
      !INSPECTOR_OPTION.test(option) && !INSPECTOR_OPTION_BEFORE_VALUE.test(options[index - 1] ?? ''),
  );
}

function causeOfExit({ exitCode, signalCode }: ChildProcess, stderr: string): Omit<Exit, 'type'> {
  if (stderr.includes(MEMORY_NOTICE)) return { reason: 'memory', description: 'exceeded its memory limit' };
  if (stderr.includes('JavaScript heap out of memory'))
    return { reason: 'heap', description: 'ran out of heap memory' };
  if (signalCode === null) return { reason: 'exit', description: `exited with code ${exitCode}` };
  return { reason: 'signal', description: `was ended by the signal ${signalCode}` };
}

function flowResultsOf(results: object): FlowResult[] {
  return Object.getOwnPropertyNames(results).map((name) => {
    try {
      return { name, value: pack(Reflect.get(results, name)), throws: false };
    } catch (error) {
      return { name, value: pack(error), throws: true };
    }
  });
}
