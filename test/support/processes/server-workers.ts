import { join } from 'node:path';
import type { SqlServerConnectionOptions } from '../../../lib/sql.js';
import type { RedisConnection, SqsConnection } from '../apps/fixture-environment.js';
import { HistoryReader } from './history-reader.js';
import { temporaryFolder } from '../sql/sqlite-queue.js';
import { type LoggedLine, WorkerProcess } from './worker-process.js';

/** Worker processes on one server, and the history that they write. */
export class ServerWorkers {
  readonly #folder = temporaryFolder();
  readonly #historyFile = join(this.#folder.path, 'history');
  readonly history = new HistoryReader(this.#historyFile);
  readonly workers: WorkerProcess[] = [];

  constructor(
    private readonly connection: SqlServerConnectionOptions | RedisConnection | SqsConnection,
    private readonly leaseSeconds: number,
  ) {}

  startWorker(...args: readonly string[]): WorkerProcess {
    const worker = new WorkerProcess('work-worker', {
      env: {
        DATABASE_CONNECTION: JSON.stringify(this.connection),
        HISTORY_FILE: this.#historyFile,
        LEASE_SECONDS: String(this.leaseSeconds),
      },
      args: ['--queue=work', '--poll-timeout=1', ...args],
    });
    this.workers.push(worker);
    return worker;
  }

  /** Sends SIGTERM to every worker and returns the exit codes. */
  stop(): Promise<readonly (number | null)[]> {
    for (const worker of this.workers) worker.signal('SIGTERM');
    return Promise.all(this.workers.map((worker) => worker.exit()));
  }

  /** What the workers logged at these levels. */
  logged(...levels: readonly string[]): readonly LoggedLine[] {
    return this.workers.flatMap((worker) => worker.logged()).filter(({ level }) => levels.includes(level));
  }

  /** The workers' output other than log lines. */
  printed(): readonly string[] {
    return this.workers.flatMap(({ output }) =>
      output.split('\n').filter((line) => line !== '' && !line.startsWith('{')),
    );
  }

  async close(): Promise<void> {
    await Promise.all(this.workers.map((worker) => worker.kill()));
    this.#folder.remove();
  }
}
