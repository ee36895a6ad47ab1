import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { promisify } from 'node:util';

/**
 * PostgreSQL refuses to run as root: there it runs as the user `user`. The command dies with this process, because Vitest
 * calls no `afterAll()` of a file whose tests are all filtered out.
 */
export function asUser(user: string, command: readonly string[]): readonly [string, ...string[]] {
  const identity = process.getuid?.() === 0 ? [`--reuid=${user}`, `--regid=${user}`, '--clear-groups'] : [];
  return ['setpriv', ...identity, '--pdeathsig=KILL', '--', ...command];
}

/** Runs a command asynchronously, so that other fault runs continue. An error includes the command's output. */
export async function runToEnd([command, ...args]: readonly [string, ...string[]]): Promise<void> {
  await promisify(execFile)(command, args, { cwd: '/' });
}

/** A server process and its descendants. */
export class ServerChild {
  readonly child: ChildProcess;
  output = '';
  readonly #exited: Promise<unknown>;

  constructor([command, ...args]: readonly [string, ...string[]]) {
    this.child = spawn(command, args, { cwd: '/', stdio: ['ignore', 'pipe', 'pipe'] });
    for (const stream of [this.child.stdout, this.child.stderr]) {
      stream
        ?.setEncoding('utf8')
        .on('data', (text: string) => (this.output = (this.output + text).slice(-8_000)));
    }
    this.#exited = once(this.child, 'exit');
  }

  get ended(): boolean {
    return this.child.exitCode !== null || this.child.signalCode !== null;
  }

  /** Kills the process, and those that it started, which may have process groups of their own. */
  async kill(): Promise<void> {
    if (this.ended || this.child.pid === undefined) return;
    // Freeze it first, so that it starts no more children. A leftover child would block the next server.
    this.child.kill('SIGSTOP');
    const started = childrenOf(this.child.pid);
    this.child.kill('SIGKILL');
    for (const pid of started) signalIfThere(pid, 'SIGKILL');
    await this.#exited;
  }

  /** Stops the process, and then those that it started, until `resume()`. */
  freeze(): void {
    this.#signalAll('SIGSTOP');
  }

  /** Lets everything go on that `freeze()` stopped. */
  resume(): void {
    this.#signalAll('SIGCONT');
  }

  #signalAll(signal: NodeJS.Signals): void {
    if (this.ended || this.child.pid === undefined) return;
    this.child.kill(signal);
    for (const pid of childrenOf(this.child.pid)) signalIfThere(pid, signal);
  }
}

function signalIfThere(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal);
  } catch {
    // It has already exited.
  }
}

/** From /proc: the process ids whose parent is that process. */
function childrenOf(parent: number): readonly number[] {
  const pids = readdirSync('/proc').filter((name) => /^\d+$/.test(name));
  return pids.map(Number).filter((pid) => parentOf(pid) === parent);
}

function parentOf(pid: number): number | null {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
    return Number(stat.slice(stat.lastIndexOf(')') + 2).split(' ')[1]);
  } catch {
    return null;
  }
}
