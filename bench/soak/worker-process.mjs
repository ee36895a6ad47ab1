import { fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';

/** The first errors show the problem. Keeping all of them would grow the heap. */
const MOST_ERRORS = 20;

/** The worker process and its messages. */
class WorkerProcess {
  events = {};
  errors = [];
  #child;
  #exited;
  /** The one caller that waits for the next message. Racing against the exit promise would leak every race. */
  #waiting = null;

  constructor(child, tally) {
    this.#child = child;
    this.#exited = once(child, 'exit').then(([code]) => {
      this.#waiting?.reject(new Error(`The worker ended with ${code} while it was to work.`));
      return code;
    });
    child.on('message', (message) => this.#hear(message, tally));
  }

  /** Resolves when the worker works. */
  started() {
    return this.#next();
  }

  /** Requests a sample from the process. */
  sample() {
    const sample = this.#next();
    if (this.#child.connected) this.#child.send('sample');
    else this.#waiting.reject(new Error('The worker ended while it was to work.'));
    return sample;
  }

  /** Stops it gracefully and returns its exit code. */
  stop() {
    this.#child.kill('SIGTERM');
    return this.#exited;
  }

  #next() {
    return new Promise((resolve, reject) => (this.#waiting = { resolve, reject }));
  }

  #hear({ numbers = [], error, ready, sample, events }, tally) {
    for (const n of numbers) tally.done(n);
    if (error !== undefined && this.errors.length < MOST_ERRORS) this.errors.push(error);
    if (events !== undefined) this.events = events;
    if (ready === true || sample !== undefined) this.#waiting?.resolve(sample);
  }
}

/** Starts the worker process, which reports completed jobs to `tally`. */
export async function startWorker({ backend, concurrency, tally }) {
  const program = fileURLToPath(new URL('./worker.mjs', import.meta.url));
  const child = fork(program, [JSON.stringify(backend), String(concurrency)], {
    // Keep Ctrl-C from reaching the worker, which must first finish the remaining jobs.
    detached: true,
  });
  const worker = new WorkerProcess(child, tally);
  await worker.started();
  return worker;
}
