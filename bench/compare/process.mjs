// The parent's side of a library's process.
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';

const script = fileURLToPath(new URL('child.mjs', import.meta.url));
const CLOSE_MS = 10_000;

export class LibraryProcess {
  static #running = new Set();
  static #stopped = false;

  #child;
  #calls = new Map();
  #next = 0;
  #ended = null;
  /** Called when a listening process starts a job. */
  onStarted = () => {};
  /** Called with the size of each batch that a filling process pushes. */
  onPushed = () => {};
  /** Called when the process ends by itself. */
  onFailed = () => {};

  /** Starts a process; `library.how` then says how its driver is set. */
  static async start(library, where) {
    if (LibraryProcess.#stopped) throw new Error('the run is being stopped');
    const { name, driver, options = {}, node } = library;
    const started = new LibraryProcess();
    const child = fork(script, [JSON.stringify({ driver, where, options })], {
      execPath: node ?? process.execPath,
      env: { ...process.env, KINETIS_BENCH_LIBRARY: name },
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
    library.how = await started.#answer('ready');
    return started;
  }

  /** Ends all processes, and starts no more. */
  static async stopAll() {
    LibraryProcess.#stopped = true;
    await Promise.all([...LibraryProcess.#running].map((running) => running.end({ kill: true })));
  }

  ask(command, args = {}) {
    if (this.#ended !== null) return Promise.reject(this.#ended);
    const call = (this.#next += 1);
    const answer = this.#answer(call);
    this.#child.send({ call, command, args });
    return answer;
  }

  /** Ends the process. `kill` skips the rest of a backlog. */
  async end({ kill = false } = {}) {
    if (!kill) await Promise.race([this.ask('close').catch(() => {}), pause(CLOSE_MS, null, { ref: false })]);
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
    if (message.pushed !== undefined) return this.onPushed(message.pushed);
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
