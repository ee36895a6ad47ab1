import { spawn } from 'node:child_process';
import { once } from 'node:events';

// Colours of a log line.
// eslint-disable-next-line no-control-regex
const ESCAPES = /\u001b\[[\d;]*m/g;

/** Runs a command as if in its own terminal, with its output and Ctrl-C. */
export class Terminal {
  #child;
  #closed;
  #printed = '';
  #waiting = new Set();

  constructor(command, { cwd, env }) {
    // It gets its own process group, because Ctrl-C reaches a command and all its children.
    this.#child = spawn('sh', ['-c', command], {
      cwd,
      env,
      detached: true,
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    for (const stream of [this.#child.stdout, this.#child.stderr]) {
      stream.setEncoding('utf8').on('data', (text) => {
        this.#printed += text;
        for (const check of this.#waiting) check();
      });
    }
    this.#closed = once(this.#child, 'close').then(([code, signal]) => code ?? signal);
  }

  get pid() {
    return this.#child.pid;
  }

  get hasExited() {
    return this.#child.exitCode !== null || this.#child.signalCode !== null;
  }

  get output() {
    return this.#printed.replace(ESCAPES, '');
  }

  /** The exit code, or the name of the signal that ended it. */
  end() {
    return this.#closed;
  }

  /** Throws unless the command exits with this code. A command that takes longer than `seconds` is killed. */
  async expectExit(expected, seconds = 180) {
    const timer = setTimeout(() => this.#signal('SIGKILL'), seconds * 1_000);
    const code = await this.#closed;
    clearTimeout(timer);
    if (code !== expected)
      throw new Error(
        `Expected exit code ${expected}, but got ${code}. It printed:\n${this.output.slice(-4_000)}`,
      );
  }

  /** Waits until `accept` returns true for the output. Throws if the command exits or three minutes pass. */
  async until(what, accept) {
    let check;
    let timer;
    const seen = new Promise((resolve, reject) => {
      check = () => accept(this.output) && resolve();
      timer = setTimeout(() => reject(new Error('three minutes passed')), 180_000);
      check();
      this.#waiting.add(check);
      void this.#closed.then((code) => reject(new Error(`it exited with ${code}`)));
    });
    try {
      await seen;
    } catch (error) {
      throw new Error(`Expected ${what}, but ${error.message}. It printed:\n${this.output}`, {
        cause: error,
      });
    } finally {
      clearTimeout(timer);
      this.#waiting.delete(check);
    }
  }

  /** Sends Ctrl-C, and returns the exit code or signal. */
  async interrupt() {
    const timer = setTimeout(() => this.#signal('SIGKILL'), 20_000);
    this.#signal('SIGINT');
    const code = await this.#closed;
    clearTimeout(timer);
    return code;
  }

  /** Sends SIGTERM to the command, but not to its children. */
  terminate() {
    this.#child.kill('SIGTERM');
  }

  async kill() {
    if (!this.hasExited) this.#signal('SIGKILL');
    await this.#closed;
  }

  #signal(signal) {
    try {
      process.kill(-this.#child.pid, signal);
    } catch (error) {
      if (error.code !== 'ESRCH') throw error; // ESRCH means that it has exited.
    }
  }
}
