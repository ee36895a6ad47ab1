import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { Queue } from '@kinetis/nestjs-queue';
import { migrateSqlQueue } from '@kinetis/nestjs-queue/sql';
import type { INestApplicationContext } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { test as base, onTestFinished } from 'vitest';
import { withServers } from '../../../scripts/package/servers.mjs';
import { waitFor } from '../../support/eventually.js';
import { chromiumPath } from '../../support/processes/chromium.js';
import { createAppModule } from '../app/app.module.mjs';
import { Processes } from './processes.js';

type Variables = Record<string, string>;

/** Returns the absolute path of a file in `test/programs/`. */
export const pathOf = (file: string): string => fileURLToPath(new URL(`../${file}`, import.meta.url));

export const WORKER = pathOf('app/worker.mjs');
export const SMALL_HEAP = '--max-old-space-size=256';

/** The application in `app/`, with its own queue and working directory. The test is its producer. */
export class App {
  readonly folder = realpathSync(mkdtempSync(join(tmpdir(), 'kinetis-programs-')));
  readonly processes = new Processes(this.folder);
  readonly #env: NodeJS.ProcessEnv;

  constructor(
    readonly producer: INestApplicationContext,
    connection: Variables,
  ) {
    this.write('notes.jsonl', '');
    // No other variable is passed on, so that none points a program at a proxy or at another server.
    this.#env = {
      ...connection,
      PATH: process.env['PATH'],
      HOME: this.folder,
      TMPDIR: this.folder,
      CHROMIUM: chromiumPath() ?? 'chromium',
      QUEUE_TIMEOUT_GRACE: '1',
    };
  }

  /** Starts a program. Its output is shown if the test fails. */
  start(command: string, args: string[], env: Variables = {}) {
    const child = spawn(command, args, { cwd: this.folder, env: { ...this.#env, ...env } });
    const output = { stdout: '', stderr: '' };
    for (const stream of ['stdout', 'stderr'] as const) {
      child[stream].setEncoding('utf8').on('data', (text: string) => {
        output[stream] += text;
        process.stderr.write(text.replaceAll(/^(.{1000}).+/gm, '$1 ...'));
      });
    }
    const exitCode = once(child, 'exit').then(([code]) => code);
    return { pid: child.pid!, output, exitCode, kill: (signal: NodeJS.Signals) => child.kill(signal) };
  }

  startWorker(nodeFlags: string[] = [], env: Variables = {}) {
    return this.start(process.execPath, [...nodeFlags, WORKER], env);
  }

  /** `tasks` names one or more functions of `app/tasks.mjs`. Returns the job's id. */
  push(Job: new (data: object) => object, tasks: string | string[], data = {}): Promise<string> {
    return this.producer.get(Queue).push(new Job({ tasks: [tasks].flat(), ...data }));
  }

  details(id: string) {
    return this.producer.get(Queue).job(id).details();
  }

  /** Waits until the job has succeeded or failed. Returns its details, and how often its handler has started. */
  async outcome(id: string) {
    const hasEnded = async () => (await this.details(id)).finishedAt !== null;
    await waitFor('the end of the job', hasEnded);
    return {
      ...(await this.details(id)),
      runs: this.notes('started').filter((note) => note.id === id).length,
    };
  }

  async run(...job: Parameters<App['push']>) {
    return this.outcome(await this.push(...job));
  }

  notes(event: string) {
    const lines = this.read('notes.jsonl').split('\n').slice(0, -1);
    return lines.map((line) => JSON.parse(line)).filter((note) => note.event === event);
  }

  waitForNotes(event: string, count = 1) {
    return waitFor(`${count} of "${event}"`, () => this.notes(event).length >= count && this.notes(event));
  }

  /** Lets the tasks that wait for the test continue. */
  proceed(): void {
    this.write('proceed', '');
  }

  read(file: string): string {
    return readFileSync(join(this.folder, file), 'utf8');
  }

  write(file: string, text: string): void {
    writeFileSync(join(this.folder, file), text);
  }

  async close(): Promise<void> {
    await waitFor('the end of every process', () => this.processes.signalAll('SIGKILL') === 0);
    await this.producer.close();
    rmSync(this.folder, { recursive: true, force: true });
  }
}

export const test = base.extend<{ backend: string; app: App }>({
  backend: 'postgres',
  app: ({ backend }, use) =>
    withServers([backend], async ([{ env }]) => {
      if (backend === 'postgres') await migrateSqlQueue({ url: env.DB_URL });
      const options = { logger: false, abortOnError: false } as const;
      const app = new App(await NestFactory.createApplicationContext(createAppModule(env), options), env);
      await use(app);
      await app.close();
    }),
});

/** Starts an HTTP server for the rest of the test. */
export async function serve(listener?: RequestListener) {
  const server = createServer(listener).listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => void server.close().closeAllConnections());
  const { port } = server.address() as AddressInfo;
  return { server, port, url: `http://127.0.0.1:${port}` };
}
