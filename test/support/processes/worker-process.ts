import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';

const APPS = join(process.cwd(), 'build/apps');

export interface WorkerProcessOptions {
  readonly env: Readonly<Record<string, string>>;
  readonly args?: readonly string[];
}

/** A line that a worker logged. */
export interface LoggedLine {
  readonly level: string;
  readonly message: { readonly event?: string; readonly [field: string]: unknown };
}

/** A worker process and its output. */
export class WorkerProcess {
  readonly child: ChildProcess;
  output = '';
  readonly #exited: Promise<number | null>;

  constructor(app: string, options: WorkerProcessOptions) {
    this.child = spawn(process.execPath, [join(APPS, `${app}.js`), ...(options.args ?? [])], {
      env: { ...process.env, ...options.env },
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    for (const stream of [this.child.stdout, this.child.stderr]) {
      stream?.setEncoding('utf8').on('data', (text: string) => (this.output += text));
    }
    this.#exited = once(this.child, 'exit').then(([code]) => code as number | null);
  }

  get pid(): number {
    return this.child.pid as number;
  }

  /** The complete log lines so far. */
  logged(): readonly LoggedLine[] {
    const lines = this.output.split('\n').slice(0, -1);
    return lines.filter((line) => line.startsWith('{')).map((line) => JSON.parse(line) as LoggedLine);
  }

  hasLogged(event: string): boolean {
    return this.logged().some(({ message }) => message.event === event);
  }

  signal(signal: NodeJS.Signals): void {
    this.child.kill(signal);
  }

  /** Resolves with the exit code, null when a signal ended it. */
  exit(): Promise<number | null> {
    return this.#exited;
  }

  /** Kills the process at the end of a test. */
  async kill(): Promise<void> {
    if (this.child.exitCode === null && this.child.signalCode === null) this.child.kill('SIGKILL');
    await this.#exited;
  }
}
