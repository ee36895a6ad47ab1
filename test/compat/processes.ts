import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished } from 'vitest';
import type { Operations } from './app/client.js';
import { PAYLOAD } from './app/payload.js';
import type { Environment, Version } from './versions.js';

/** The last two patterns are a warning without an event name, in its released and its current wording. */
const UNREADABLE_JOB =
  /"job\.(malformed|not-rebuilt|deferred)"|newer than this code reads|needs a newer version/;

/** A program of app/ that runs until the test ends. */
class Program<Message> {
  readonly messages: Message[] = [];
  protected readonly child: ChildProcess;
  protected output = '';
  readonly #closed: Promise<unknown>;
  #isClosed = false;

  constructor(
    readonly version: Version,
    [file, ...args]: [string, ...string[]],
    env: Environment,
  ) {
    this.child = fork(file, args, {
      cwd: version.folder,
      env,
      execArgv: [],
      silent: true,
      serialization: 'advanced',
    });
    this.child.on('message', (message) => this.messages.push(message as Message));
    for (const stream of [this.child.stdout, this.child.stderr])
      stream?.on('data', (text) => (this.output += text));
    this.#closed = once(this.child, 'close').then(() => (this.#isClosed = true));
    onTestFinished(() => this.kill());
  }

  /** Waits for a condition. Rejects as soon as the program exits or reports a job that it cannot read. */
  async until(holds: () => boolean): Promise<void> {
    while (!holds()) {
      if (this.#isClosed || UNREADABLE_JOB.test(this.output)) throw this.#failure();
      await sleep(10);
    }
  }

  /** Waits until the released version has warned `count` times that it requeued a job of a newer format. */
  async untilRequeued(count: number): Promise<void> {
    while (this.output.split('newer than this code reads').length <= count) {
      if (this.#isClosed) throw this.#failure();
      await sleep(10);
    }
  }

  /** Waits until the program has exited with code 0, after sending it `signal` if there is one. */
  async exit(signal?: NodeJS.Signals): Promise<void> {
    if (signal !== undefined) this.child.kill(signal);
    await this.until(() => this.#isClosed);
    if (this.child.exitCode !== 0) throw this.#failure();
  }

  /** Waits until the program has exited, whatever it has logged. */
  async untilExit(): Promise<void> {
    await this.#closed;
  }

  async kill(): Promise<void> {
    this.child.kill('SIGKILL');
    await this.#closed;
  }

  #failure(): Error {
    return new Error(`A process of the ${this.version.name} version failed:\n${this.output}`);
  }
}

/** See app/client.ts. It takes one call at a time. */
export class Client extends Program<{ result?: unknown; error?: Error }> {
  static async start(version: Version, env: Environment): Promise<Client> {
    const client = new Client(version, ['client.js'], env);
    await client.#response();
    return client;
  }

  call<Name extends keyof Operations>(name: Name, ...args: Parameters<Operations[Name]>) {
    this.child.send([name, ...args]);
    return this.#response() as ReturnType<Operations[Name]>;
  }

  async #response(): Promise<unknown> {
    await this.until(() => this.messages.length > 0);
    const { result, error } = this.messages.shift()!;
    if (error !== undefined) throw error;
    return result;
  }
}

function expectIntact(delivery: object): void {
  expect(delivery).toMatchObject({ ...PAYLOAD, maxAttempts: 3 });
}

/** A worker process. Its messages are the deliveries that its handler has received. */
export class Worker extends Program<{ id: string; label: string; attempts: number }> {
  constructor(version: Version, env: Environment, ...flags: string[]) {
    super(version, ['worker.js', ...flags], env);
  }

  /** Lets the held job finish. */
  release(): void {
    this.child.send('release');
  }

  /** The ids of the jobs that ran, in order. Fails if the payload of a job has changed. */
  ids(): string[] {
    this.messages.forEach(expectIntact);
    return this.messages.map(({ id }) => id);
  }
}
