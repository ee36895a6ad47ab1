// Runs in a child, and ties its life to its worker alone.
import { Worker } from 'node:worker_threads';
import { MEMORY_NOTICE, PARENT_VARIABLE } from './protocol.js';

/** systemd and `nest start --watch` signal every process. The worker gets the signal too, and decides what follows. */
const STOP_SIGNALS = ['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGUSR2'];
/** `enableShutdownHooks()` listens for these too. With a listener, native code that crashes would hang instead. */
const CRASH_SIGNALS = ['SIGSEGV', 'SIGBUS', 'SIGILL', 'SIGFPE', 'SIGABRT', 'SIGTRAP'];

export const BYTES_IN_MB = 1_024 * 1_024;

/** A blocked child sees no event, so a thread watches its worker and its memory. It is a string, which survives bundlers. */
const THREAD = `
const { parentPid, limitMb, notice } = require('node:worker_threads').workerData;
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
  let bytes = 0;
  if (limit > 0) succeeds(() => (bytes = process.memoryUsage.rss()));
  if (bytes > limit * ${BYTES_IN_MB}) {
    succeeds(() => writeSync(2, notice));
    break;
  }
  Atomics.wait(limitMb, 0, limit, limit > 0 ? 20 : 200);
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

/** Starts the guard. The returned function sets the limit of resident memory, or removes it. */
export function guardChild(): (maxMemoryMb: number | undefined) => void {
  takeOverSignals();
  const limitMb = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
  const workerData = { parentPid, limitMb, notice: `${MEMORY_NOTICE}\n` };
  // The thread keeps the process alive until it has killed the whole group. It must not load the application's preloads.
  // oxlint-disable-next-line no-new -- Nothing talks to the thread.
  new Worker(THREAD, { eval: true, workerData, execArgv: [], env: {} });
  return (maxMemoryMb = 0) => {
    if (Atomics.exchange(limitMb, 0, maxMemoryMb) < maxMemoryMb) Atomics.notify(limitMb, 0);
  };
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
