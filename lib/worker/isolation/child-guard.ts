// Runs in a child, and ties its life to its worker alone.
import { createHook } from 'node:async_hooks';
import { Worker } from 'node:worker_threads';
import { MEMORY_NOTICE, PARENT_VARIABLE } from './protocol.js';

/** systemd and `nest start --watch` signal every process. The worker gets the signal too, and decides what follows. */
const STOP_SIGNALS = ['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGUSR2'];
/** `enableShutdownHooks()` listens for these too. With a listener, native code that crashes would hang instead. */
const CRASH_SIGNALS = ['SIGSEGV', 'SIGBUS', 'SIGILL', 'SIGFPE', 'SIGABRT', 'SIGTRAP'];

/** How long the code of an earlier job may block the process. */
const LONGEST_LATE_MS = 5_000;
export const BYTES_IN_MB = 1_024 * 1_024;

/** A blocked child sees no event, so a thread watches over it. The code is a string, which survives bundlers. */
const THREAD = `
const { parentPid, notice, limitMb, longestLateMs, runsLateCode } = require('node:worker_threads').workerData;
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
let lateSince = performance.now();
while (hasParent()) {
  if (Atomics.load(runsLateCode, 0) === 0) lateSince = performance.now();
  else if (performance.now() - lateSince > Atomics.load(longestLateMs, 0)) break;
  const limit = Atomics.load(limitMb, 0);
  let bytes = 0;
  if (limit > 0) succeeds(() => (bytes = process.memoryUsage.rss()));
  if (bytes > limit * ${BYTES_IN_MB}) {
    succeeds(() => writeSync(2, notice));
    break;
  }
  Atomics.wait(limitMb, 0, limit, limit > 0 ? 20 : 100);
}
succeeds(() => process.kill(-process.pid, 'SIGKILL'));
process.kill(process.pid, 'SIGKILL');
`;

let parentPid: number | null | undefined;

/**
 * Whether this process is a child that runs isolated jobs. The application boots there too, so use it to skip work that
 * must not be repeated, such as a migration or listening on a port.
 *
 * @publicApi
 */
export function isIsolatedProcess(): boolean {
  if (parentPid === undefined) {
    const given = process.env[PARENT_VARIABLE];
    parentPid = given !== undefined && process.send !== undefined ? Number(given) : null;
    // A program that a job starts must not take itself for a child.
    delete process.env[PARENT_VARIABLE];
  }
  return parentPid !== null;
}

const sharedNumber = (): Int32Array => new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));

/** Kills the process if its worker is gone, if it exceeds its memory, or if code that an earlier job has left blocks it. */
export class ChildGuard {
  readonly #shared = { limitMb: sharedNumber(), longestLateMs: sharedNumber(), runsLateCode: sharedNumber() };

  constructor() {
    takeOverSignals();
    const workerData = { ...this.#shared, parentPid, notice: `${MEMORY_NOTICE}\n` };
    // The thread keeps the process alive until it has killed the whole group. It must not load the application's preloads.
    new Worker(THREAD, { eval: true, workerData, execArgv: [], env: {} }).ref();
  }

  /** Late code is stopped well before the job's timeout, so that the job can run again in a new process. */
  startJob(maxMemoryMb = 0, timeoutSeconds = Infinity): void {
    const { limitMb, longestLateMs } = this.#shared;
    Atomics.store(longestLateMs, 0, Math.min(LONGEST_LATE_MS, (timeoutSeconds * 1_000) / 2));
    Atomics.store(limitMb, 0, maxMemoryMb);
    if (maxMemoryMb > 0) Atomics.notify(limitMb, 0);
  }

  endJob(): void {
    Atomics.store(this.#shared.limitMb, 0, 0);
    Atomics.store(this.#shared.longestLateMs, 0, LONGEST_LATE_MS);
  }

  /** `isLate` is called before each callback, and says whether that belongs to an earlier job. */
  watchCallbacks(isLate: () => boolean): void {
    const { runsLateCode } = this.#shared;
    createHook({
      before: () => void (runsLateCode[0] = Number(isLate())),
      after: () => void (runsLateCode[0] = 0),
    }).enable();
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
