import {
  failedWrite,
  MAX_STORE_WEIGHT,
  type NewJob,
  type StoreOutcome,
  storeWeightOf,
  TransactionRequiredException,
  UnserializableJobException,
} from '../../contract/index.js';
import { AcquireFailed } from './executor/sql-executor.js';
import { readyQueuesOf } from './job-row.js';
import type { Notifications } from './notifications.js';
import { translateError } from './server-errors.js';
import { SqlBatcher } from './sql-batcher.js';
import type { SqlClient } from './sql-client.js';
import type { SqlSettings } from './sql.options.js';

/** Batches pushes into transactions. The jobs of one push are stored together or not at all. */
export class StoreBatches {
  readonly #usage: SqlClient['usage'];
  readonly #batcher: SqlBatcher<readonly NewJob[], boolean[]>;
  readonly #acquireTimeoutMs: number;

  constructor(client: SqlClient, notifications: Notifications, settings: SqlSettings) {
    this.#usage = client.usage;
    this.#acquireTimeoutMs = settings.acquireTimeoutMs;
    this.#batcher = new SqlBatcher({
      schedule: client.scheduleBatch,
      maxSize: MAX_STORE_WEIGHT,
      sizeOf: storeWeightOf,
      acquireTimeoutMs: settings.acquireTimeoutMs,
      longestLockWaitMs: () => settings.commandTimeoutMs,
      maxLockWaitMsOf: ([job]) => job?.maxLockWaitMs,
      isSuspect: (jobs) => jobs.some(({ header }) => header.uniqueKey !== null),
      async run(pushes, timeoutMs, wasBlocked) {
        // flat() is many times slower.
        const jobs = ([] as NewJob[]).concat(...pushes);
        const stored = await notifications.duringPush(readyQueuesOf(jobs), (notifying) => {
          // Many pushes may be blocked, and each wait would delay the search for those that are not.
          const options = wasBlocked ? { ...notifying, lockWaitMs: 1 } : notifying;
          return client.sessionUnlessBlocked((session, dialect) => dialect.insert(session, jobs, options), {
            acquireTimeoutMs: timeoutMs,
            purpose: 'push',
          });
        });
        let next = 0;
        return pushes.map((push) => stored.slice(next, (next += push.length)));
      },
    });
  }

  async store(jobs: readonly NewJob[]): Promise<readonly StoreOutcome[]> {
    this.#usage.pushedAt = Date.now();
    if (jobs.length === 0) return [];
    try {
      const stored = await this.#batcher.add(jobs);
      return stored.map((applied) => ({ status: applied ? 'applied' : 'duplicate' }));
    } catch (error) {
      return jobs.map(() => notStored(error, this.#acquireTimeoutMs));
    }
  }

  close(): void {
    this.#batcher.close();
  }
}

export function notStored(cause: unknown, acquireTimeoutMs: number): ReturnType<typeof failedWrite> {
  if (cause instanceof UnserializableJobException) return { status: 'refused', error: cause };
  if (!(cause instanceof AcquireFailed && cause.reason === 'held')) {
    return failedWrite(translateError(cause, 'push()'));
  }
  const error = new TransactionRequiredException(
    `push(): a transaction of this application held the database connection for ${Math.ceil(acquireTimeoutMs)} ms, ` +
      'and the queue shares that connection. Nothing was stored. If this push is inside that transaction, pass it, as in ' +
      'push(job, { transaction: entityManager }). A job that must survive a rollback has to be pushed after it has ended.',
    { cause },
  );
  return { status: 'refused', error };
}
