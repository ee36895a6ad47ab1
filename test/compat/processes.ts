import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, expect } from 'vitest';
import type { Operations, Response } from './app/channel.js';
import type { PlainOperations } from './app/client.js';
import { PAYLOAD } from './app/payload.js';
import { Host, killHosts } from './hosts.js';
import { onScenarioEnd } from './scenario.js';
import type { Environment, Version } from './versions.js';

afterAll(killHosts);

/** The last pattern is a warning without an event name. */
const UNREADABLE_JOB = /"job\.(malformed|not-rebuilt|deferred)"|needs a newer version/;

/** A program that has not stopped by then is killed. */
const STOP_MS = 10_000;

/** A program that runs until the test ends. */
export class Program<Message> {
  readonly messages: Message[] = [];
  output = '';
  readonly #host: Host;
  readonly #exited: Promise<void>;
  #exitCode: number | null = null;
  #hasUnreadableJob = false;

  constructor(
    readonly version: Version,
    run: readonly [file: string, ...args: string[]],
    env: Environment,
  ) {
    let onExit: () => void;
    this.#exited = new Promise((resolve) => (onExit = resolve));
    this.#host = Host.take(version, (received) => {
      if ('output' in received) {
        this.output += received.output;
        this.#hasUnreadableJob ||= UNREADABLE_JOB.test(received.output);
      } else if ('message' in received) this.messages.push(received.message as Message);
      else {
        this.#exitCode = received.exitCode;
        onExit();
      }
    });
    this.#host.send({ run, env });
    onScenarioEnd(() => this.stop());
  }

  /** Emits an event on the program's `process`. */
  emit(...emit: [event: string, ...args: unknown[]]): void {
    if (this.#exitCode === null) this.#host.send({ emit });
  }

  /** Throws if the program has exited, or has reported a job that it cannot read. */
  assertHealthy(): void {
    if (this.#exitCode !== null || this.#hasUnreadableJob) throw this.#failure();
  }

  /** Waits for a condition, for as long as the program is healthy. */
  async until(holds: () => boolean): Promise<void> {
    while (!holds()) {
      this.assertHealthy();
      await sleep(10);
    }
  }

  /** Waits until the program has exited with code 0, after sending it `signal` if there is one. */
  async exit(signal?: NodeJS.Signals): Promise<void> {
    if (signal !== undefined) this.emit(signal, signal);
    await this.until(() => this.#exitCode !== null);
    if (this.#exitCode !== 0) throw this.#failure();
  }

  /** Waits until the program has exited with code 0, whatever it has logged. */
  async untilExit(): Promise<void> {
    await this.#exited;
    if (this.#exitCode !== 0) throw this.#failure();
  }

  /** Ends the program, gracefully if it can, so that its process is reused. */
  async stop(): Promise<void> {
    this.emit('SIGTERM', 'SIGTERM');
    await Promise.race([this.#exited, sleep(STOP_MS, null, { ref: false })]);
    await this.kill();
  }

  async kill(): Promise<void> {
    if (this.#exitCode === null) await this.#host.kill();
  }

  #failure(): Error {
    return new Error(`A process of version "${this.version.name}" failed:\n${this.output}`);
  }
}

/** Runs a program to its end, and returns its output. Rejects unless the exit code is 0. */
export async function outputOf(
  version: Version,
  run: readonly [file: string, ...args: string[]],
  env: Environment = {},
): Promise<string> {
  const program = new Program(version, run, env);
  await program.untilExit();
  return program.output;
}

/** Runs the `kinetis-queue` command. */
export function cli(version: Version, args: readonly string[], env: Environment = {}): Promise<string> {
  const bin = join(version.packageFolder, String(version.manifest.bin['kinetis-queue']));
  return outputOf(version, [bin, ...args], env);
}

/** A program that calls `serve()` of app/channel.ts. */
export class Client<Served extends Operations> extends Program<Response> {
  #calls = 0;

  static async start<Served extends Operations>(version: Version, file: string, env: Environment) {
    const client = new Client<Served>(version, [file], env);
    await client.#response(0);
    return client;
  }

  call<Name extends keyof Served>(name: Name, ...args: Parameters<Served[Name]>) {
    this.#calls += 1;
    this.emit('call', this.#calls, name, args);
    return this.#response(this.#calls) as ReturnType<Served[Name]>;
  }

  async #response(id: number): Promise<unknown> {
    const index = () => this.messages.findIndex((response) => response.id === id);
    await this.until(() => index() >= 0);
    const { result, error } = this.messages.splice(index(), 1)[0]!;
    if (error !== undefined) throw error;
    return result;
  }
}

export type PlainClient = Client<PlainOperations>;

export function startClient(version: Version, env: Environment): Promise<PlainClient> {
  return Client.start(version, 'client.js', env);
}

function expectIntact(delivery: object): void {
  expect(delivery).toMatchObject({ ...PAYLOAD, maxAttempts: 3 });
}

/** A worker of plain jobs. Its messages are the deliveries that its handler has received. */
export class Worker extends Program<{ id: string; label: string; attempts: number }> {
  constructor(version: Version, env: Environment, ...flags: string[]) {
    super(version, ['worker.js', ...flags], env);
  }

  /** Lets the held job finish. */
  release(): void {
    this.emit('release');
  }

  /** The ids of the jobs that ran, in order. Fails if the payload of a job has changed. */
  ids(): string[] {
    this.messages.forEach(expectIntact);
    return this.messages.map(({ id }) => id);
  }
}
