import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import type { HostMessage, HostRequest } from './app/host.js';
import type { Version } from './versions.js';

const hosts = new Set<Host>();

/** A process of app/host.ts. It runs one program at a time, and is reused if that exits with code 0. */
export class Host {
  readonly #child: ChildProcess;
  readonly #closed: Promise<unknown>;
  /** Null while the process is idle. */
  #listener: ((message: HostMessage) => void) | null = null;

  private constructor(readonly version: Version) {
    this.#child = fork('host.js', {
      cwd: version.folder,
      env: {},
      execArgv: [],
      silent: true,
      serialization: 'advanced',
    });
    this.#child.on('message', (message: HostMessage) => this.#receive(message));
    // Node itself prints an uncaught error here.
    this.#child.stderr?.on('data', (text) => this.#receive({ output: String(text) }));
    this.#closed = once(this.#child, 'close').then(() => this.#receive({ exitCode: 1 }));
    hosts.add(this);
  }

  /** Returns an idle or a new process, which sends its messages to `listener` until the next exit code. */
  static take(version: Version, listener: (message: HostMessage) => void): Host {
    const host =
      [...hosts].find((each) => each.version === version && each.#listener === null) ?? new Host(version);
    host.#listener = listener;
    return host;
  }

  send(request: HostRequest): void {
    // A process that has died reports that with its exit code.
    this.#child.send(request, () => undefined);
  }

  async kill(): Promise<void> {
    hosts.delete(this);
    this.#child.kill('SIGKILL');
    await this.#closed;
  }

  #receive(message: HostMessage): void {
    this.#listener?.(message);
    if (!('exitCode' in message)) return;
    this.#listener = null;
    if (message.exitCode !== 0) void this.kill();
  }
}

export async function killHosts(): Promise<void> {
  await Promise.all([...hosts].map((host) => host.kill()));
}
