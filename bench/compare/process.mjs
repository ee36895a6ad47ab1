// The parent's side of a library's process.
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { interruption } from '../support/command-line.mjs';

const script = fileURLToPath(new URL('child.mjs', import.meta.url));

/** Rejects if the promise has not settled in time. */
export function within(ms, promise) {
  let timer;
  const late = new Promise((_, reject) => {
    timer = setTimeout(() => reject(new Error(`It did not finish within ${ms / 1_000} s.`)), ms);
  });
  return Promise.race([promise, late]).finally(() => clearTimeout(timer));
}

export class LibraryProcess {
  static #running = new Set();
  static isStopped = false;

  #child;
  #calls = new Map();
  #next = 0;
  #ended = null;
  /** Called when a listening process starts a job. */
  onStarted = () => {};
  /** Called when the process ends by itself. */
  onFailed = () => {};

  /** Starts a process, and opens the library in it if `where` is given. */
  static async start(library, where) {
    if (LibraryProcess.isStopped) throw new Error('The run is being stopped.');
    const { name, driver, checkout } = library;
    const started = new LibraryProcess();
    const child = fork(script, checkout === undefined ? [driver] : [driver, checkout], {
      stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
    });
    started.#child = child;
    LibraryProcess.#running.add(started);
    child.on('message', (message) => started.#receive(message));
    child.on('error', (error) => started.#failAll(error));
    child.on('exit', (code, signal) => {
      LibraryProcess.#running.delete(started);
      started.#failAll(new Error(`the process of ${name} ended with ${code ?? signal}`));
    });
    await started.#answer('ready');
    if (where !== undefined) await started.open(library, where);
    return started;
  }

  /** On SIGINT or SIGTERM, ends all processes and starts no more. That fails the measurement, which closes its testbed. */
  static stopAllOnSignal() {
    interruption().addEventListener('abort', () => {
      LibraryProcess.isStopped = true;
      for (const running of LibraryProcess.#running) void running.kill();
    });
  }

  open({ options = {} }, where) {
    return this.ask('open', { options, where });
  }

  ask(command, args = {}) {
    if (this.#ended !== null) return Promise.reject(this.#ended);
    const call = (this.#next += 1);
    const answer = this.#answer(call);
    this.#child.send({ call, command, args });
    return answer;
  }

  async kill() {
    const { pid, exitCode, signalCode } = this.#child;
    if (pid === undefined || exitCode !== null || signalCode !== null) return;
    const exit = once(this.#child, 'exit');
    this.#child.kill('SIGKILL');
    await exit;
  }

  #answer(call) {
    return new Promise((resolve, reject) => this.#calls.set(call, { resolve, reject }));
  }

  #receive(message) {
    if (message.started !== undefined) return this.onStarted(message);
    const waiting = this.#calls.get(message.call);
    this.#calls.delete(message.call);
    if (message.error === undefined) waiting?.resolve(message.answer);
    else waiting?.reject(new Error(message.error));
  }

  #failAll(error) {
    this.#ended ??= error;
    for (const { reject } of this.#calls.values()) reject(error);
    this.#calls.clear();
    this.onFailed(error);
  }
}
