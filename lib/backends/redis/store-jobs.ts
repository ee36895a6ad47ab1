import {
  ConnectionFailed,
  type NewJob,
  OutcomeUnknown,
  QueueServerException,
  type StoreOutcome,
} from '../../contract/index.js';
import { failedStore } from '../../contract/failed-outcomes.js';
import { MAX_STORE_WEIGHT, storeWeightOf } from '../../contract/store-weight.js';
import { byQueue } from './by-queue.js';
import { argumentsOf, plainArgumentsOf, soonQueuesOf } from './job-arguments.js';
import type { RedisBackendParts, RedisSteps } from './redis-backend-parts.js';
import { translateError } from './server-errors.js';
import { TurnBatch } from './turn-batch.js';

const APPLIED: StoreOutcome = { status: 'applied' };
const DUPLICATE: StoreOutcome = { status: 'duplicate' };

export type StoreBatch = TurnBatch<NewJob, StoreOutcome>;

/**
 * Pushes that come together become one step for each queue. `pauseMs`: a job that is due before is told of, since a
 * worker that pauses would come later.
 */
export function storeBatch(parts: RedisSteps, pauseMs: number): StoreBatch {
  return new TurnBatch({
    maxWeight: MAX_STORE_WEIGHT,
    weightOf: storeWeightOf,
    mayBeTaken: () => false,
    run: (queue, jobs) => storeOnQueue(parts, queue, jobs, pauseMs),
  });
}

/** Stores jobs: those of one queue in one step, all or none. */
export async function storeJobs(
  parts: RedisBackendParts,
  jobs: readonly NewJob[],
): Promise<readonly StoreOutcome[]> {
  const groups = byQueue(jobs, ({ queue }) => queue);
  try {
    await parts.registry.add(groups.map(({ queue }) => queue));
  } catch (error) {
    return jobs.map(() => nothingStored(translateError(error, 'push()')));
  }
  const [only] = groups;
  if (groups.length === 1 && only !== undefined) return parts.storing.add(only.queue, jobs);
  const outcomes: StoreOutcome[] = [];
  await Promise.all(
    groups.map(async ({ queue, entries, places }) => {
      const answers = await parts.storing.add(queue, entries);
      for (const [index, place] of places.entries()) outcomes[place] = answers[index] as StoreOutcome;
    }),
  );
  return outcomes;
}

async function storeOnQueue(
  { scripts, hints }: RedisSteps,
  queue: string,
  jobs: readonly NewJob[],
  pauseMs: number,
): Promise<readonly StoreOutcome[]> {
  const isSoon = soonQueuesOf(jobs, pauseMs).has(queue);
  const isTold = isSoon && hints.claim(queue);
  try {
    const hint = [isTold ? hints.channel : '', queue];
    let outcomes: readonly StoreOutcome[];
    const plain = plainArgumentsOf(jobs);
    if (plain !== null) {
      await scripts.run('storePlain', queue, [...hint, ...plain]);
      outcomes = jobs.map(() => APPLIED);
    } else {
      const stored = await scripts.run('store', queue, [...hint, ...jobs.flatMap(argumentsOf)]);
      outcomes = (stored as number[]).map((answer) => (answer === 1 ? APPLIED : DUPLICATE));
    }
    if (isSoon && !isTold) hints.tell(queue);
    return outcomes;
  } catch (error) {
    const translated = translateError(error, 'push()');
    return jobs.map(() => failedStore(translated));
  }
}

/** The name of the queue could not be written, or nobody knows, so that no job was sent. */
function nothingStored(error: unknown): StoreOutcome {
  if (!(error instanceof QueueServerException)) throw error;
  return { status: 'refused', error: error instanceof OutcomeUnknown ? notSent(error) : error };
}

function notSent(cause: OutcomeUnknown): ConnectionFailed {
  return new ConnectionFailed(
    'push(): expected an answer of Redis to the name of the queue, came none. The job was not sent: try again.',
    { cause },
  );
}
