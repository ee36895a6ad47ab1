import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';

const BUILT = join(process.cwd(), 'build/faults/app');
const KEPT_CHARACTERS = 20_000;

export interface RunProcessOptions {
  readonly name: string;
  readonly script: 'worker' | 'pusher';
  readonly args: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
  readonly preload: readonly string[];
}

/** A worker process or the pusher process of a run. */
export class RunProcess {
  readonly name: string;
  readonly child: ChildProcess;
  /** The tail of its output. */
  output = '';
  /** Whether it was killed, asked to stop, or already replaced. */
  isRetired = false;
  readonly #exited: Promise<{ readonly code: number | null; readonly signal: NodeJS.Signals | null }>;

  constructor({ name, script, args, environment, preload }: RunProcessOptions) {
    this.name = name;
    const imports = preload.flatMap((path) => ['--import', path]);
    this.child = spawn(process.execPath, [...imports, join(BUILT, `${script}.js`), ...args], {
      env: { ...process.env, ...environment },
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    for (const stream of [this.child.stdout, this.child.stderr]) {
      stream
        ?.setEncoding('utf8')
        .on('data', (text: string) => (this.output = (this.output + text).slice(-KEPT_CHARACTERS)));
    }
    this.#exited = once(this.child, 'exit').then(([code, signal]) => ({ code, signal }));
  }

  get hasEnded(): boolean {
    return this.child.exitCode !== null || this.child.signalCode !== null;
  }

  signal(signal: NodeJS.Signals): void {
    this.child.kill(signal);
  }

  exited(): Promise<{ readonly code: number | null; readonly signal: NodeJS.Signals | null }> {
    return this.#exited;
  }
}
