// Runs in a child, and ties its life to its worker alone.
import type { ChildProcess } from 'node:child_process';
import { subscribe } from 'node:diagnostics_channel';
import { Worker } from 'node:worker_threads';
import { killProcessTrees } from '../../internal/process-tree.js';
import { MEMORY_NOTICE, PARENT_VARIABLE, parentChannel } from './protocol.js';

/** PM2, Heroku and `nest start --watch` signal every process. The worker gets the signal too, and decides what follows. */
const STOP_SIGNALS = ['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGUSR2'];
/** `enableShutdownHooks()` listens for these too. With a listener, native code that crashes would hang instead. */
const CRASH_SIGNALS = ['SIGSEGV', 'SIGBUS', 'SIGILL', 'SIGFPE', 'SIGABRT', 'SIGTRAP'];
const PROGRAMS_POLL_MS = 500;

export const BYTES_IN_MB = 1_024 * 1_024;

/** A blocked child sees no event, so a thread watches over it. The code is a string, which survives bundlers. */
const THREAD = `
const { parentPid, notice, limitMb, peakMb } = require('node:worker_threads').workerData;
const { writeSync } = require('node:fs');
const succeeds = (work) => {
  try {
    work();
    return true;
  } catch {
    return false;
  }
};
// Windows keeps the id of a dead parent.
const hasParent = () =>
  process.platform === 'win32' ? succeeds(() => process.kill(parentPid, 0)) : process.ppid === parentPid;
while (hasParent()) {
  const limit = Atomics.load(limitMb, 0);
  let usedMb = 0;
  if (limit > 0) succeeds(() => (usedMb = Math.ceil(process.memoryUsage.rss() / ${BYTES_IN_MB})));
  if (usedMb > limit) {
    succeeds(() => writeSync(2, notice));
    break;
  }
  if (usedMb > Atomics.load(peakMb, 0)) Atomics.store(peakMb, 0, usedMb);
  Atomics.wait(limitMb, 0, limit, limit > 0 ? 20 : 100);
}
succeeds(() => (${String(killProcessTrees)})([process.pid]));
process.kill(process.pid, 'SIGKILL');
`;

/** A preload and a bundle may each have a copy of this package, and only the first to ask finds the variable. */
const PARENT_PID = Symbol.for('kinetis-queue:isolation-parent');
const shared = globalThis as { [PARENT_PID]?: number | null };

/**
 * Whether this process is a child that runs isolated jobs. The application boots there too, so use it to skip work that
 * must not be repeated, such as a migration or listening on a port.
 *
 * @publicApi
 */
export function isIsolatedProcess(): boolean {
  if (shared[PARENT_PID] === undefined) {
    const given = process.env[PARENT_VARIABLE];
    shared[PARENT_PID] = given !== undefined && process.send !== undefined ? Number(given) : null;
    // A program that a job starts must not take itself for a child.
    delete process.env[PARENT_VARIABLE];
  }
  return shared[PARENT_PID] !== null;
}

const sharedNumber = (): Int32Array => new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));

/** Kills the process and its programs if its worker is gone, or if it exceeds its memory. */
export class ChildGuard {
  readonly #limitMb = sharedNumber();
  readonly #peakMb = sharedNumber();

  constructor() {
    takeOverSignals();
    reportPrograms();
    const numbers = { parentPid: shared[PARENT_PID], limitMb: this.#limitMb, peakMb: this.#peakMb };
    const workerData = { ...numbers, notice: `${MEMORY_NOTICE}\n` };
    // The thread keeps the process alive until it has killed the programs. It must not load the application's preloads.
    new Worker(THREAD, { eval: true, workerData, execArgv: [], env: {} }).ref();
  }

  /** The most resident memory that the last job has used, or 0 if it had no limit. */
  get peakMb(): number {
    return Atomics.load(this.#peakMb, 0);
  }

  startJob(maxMemoryMb = 0): void {
    Atomics.store(this.#peakMb, 0, 0);
    Atomics.store(this.#limitMb, 0, maxMemoryMb);
    if (maxMemoryMb > 0) Atomics.notify(this.#limitMb, 0);
  }

  endJob(): void {
    Atomics.store(this.#limitMb, 0, 0);
  }
}

/** The application's listeners would close it in the middle of a job. */
function takeOverSignals(): void {
  const signals: readonly (string | symbol)[] = [...STOP_SIGNALS, ...CRASH_SIGNALS];
  const emitter: NodeJS.EventEmitter = process;
  for (const signal of signals) emitter.removeAllListeners(signal);
  for (const signal of STOP_SIGNALS) emitter.on(signal, () => undefined);
  emitter.on('newListener', (event: string | symbol, listener: () => void) => {
    if (signals.includes(event)) queueMicrotask(() => emitter.off(event, listener));
  });
}

/** A job may remove the listeners of its program, and the worker must never keep an id that the system could reuse. So this polls. */
function reportPrograms(): void {
  let programs: ChildProcess[] = [];
  const report = (): void => {
    programs = programs.filter(({ exitCode, signalCode }) => exitCode === null && signalCode === null);
    parentChannel().notify(
      'programs',
      programs.flatMap(({ pid }) => pid ?? []),
    );
  };
  subscribe('child_process', (message) => {
    programs.push((message as { process: ChildProcess }).process);
    queueMicrotask(report);
  });
  setInterval(() => programs.length > 0 && report(), PROGRAMS_POLL_MS);
}
