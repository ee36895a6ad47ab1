import {
  type NewJob,
  type StoreOutcome,
  TransactionRequiredException,
  UnserializableJobException,
} from '../../contract/index.js';
import { failedStore } from '../../contract/failed-outcomes.js';
import { MAX_STORE_WEIGHT, storeWeightOf } from '../../contract/store.js';
import { InFlightBatch, withoutWaiting } from './sql-batcher.js';
import { AcquireFailed, waitedInVain } from './executor/sql-executor.js';
import type { Hints } from './notifications.js';
import { readyQueuesOf } from './job-row.js';
import { isDefect, translateError } from './server-errors.js';
import type { SqlBackendParts } from './sql-client.js';

type Jobs = readonly NewJob[];
type Outcomes = readonly StoreOutcome[];

function weightOf(jobs: Jobs): number {
  return jobs.reduce((weight, job) => weight + storeWeightOf(job), 0);
}

export interface StoreBatches {
  store(jobs: Jobs): Promise<Outcomes>;
  close(): void;
}

/** Stores that come while another is in flight become one transaction; each is all or nothing. */
export function storeBatches({ gate, settings }: SqlBackendParts, hints: Hints): StoreBatches {
  const batch = new InFlightBatch<Jobs, Outcomes>({
    maxSize: MAX_STORE_WEIGHT,
    acquireTimeoutMs: settings.acquireTimeoutMs,
    keysOf: () => [],
    sizeOf: weightOf,
    mayBeTaken: () => false,
    neverRan: waitedInVain,
    mayBeOnesFault: isDefect,
    longestLockWaitMs: () => settings.commandTimeoutMs,
    isSuspect: (jobs) => jobs.some(({ header }) => header.uniqueKey !== null),
    async run(requests, acquireTimeoutMs, wasBlocked) {
      const jobs = requests.flat();
      const queues = readyQueuesOf(jobs);
      const told = hints.claim(queues);
      // Many requests may be blocked, and each wait would delay the search for those that are not.
      const options = wasBlocked ? { tell: told, lockWaitMs: 1 } : { tell: told };
      const stored = await withoutWaiting(
        gate,
        (session, dialect) => dialect.insert(session, jobs, options),
        acquireTimeoutMs,
      );
      for (const queue of queues) if (!told.has(queue)) hints.tell(queue);
      let next = 0;
      return requests.map((request) => {
        const own = stored.slice(next, (next += request.length));
        return own.map((applied) => ({ status: applied ? 'applied' : 'duplicate' }));
      });
    },
  });
  return {
    close: () => batch.close(),
    async store(jobs) {
      if (jobs.length === 0) return [];
      try {
        const [outcomes = []] = await Promise.all(batch.add([jobs]));
        return outcomes;
      } catch (error) {
        return jobs.map(() => notStored(error, settings.acquireTimeoutMs));
      }
    },
  };
}

function notStored(error: unknown, acquireTimeoutMs: number): StoreOutcome {
  if (error instanceof UnserializableJobException) return { status: 'refused', error };
  if (error instanceof AcquireFailed && error.reason === 'held') {
    return { status: 'refused', error: transactionRequired(acquireTimeoutMs, error) };
  }
  return failedStore(translateError(error, 'push()'));
}

function transactionRequired(acquireTimeoutMs: number, cause: Error): TransactionRequiredException {
  return new TransactionRequiredException(
    `push(): expected the database connection, which the application and the queue share, came none for ` +
      `${Math.ceil(acquireTimeoutMs)} ms: a transaction of this application holds it. Nothing was stored. ` +
      'Pass the transaction, ' +
      'push(job, { transaction: entityManager }), or push when it has ended.',
    { cause },
  );
}
