import {
  ConnectionFailed,
  type NewJob,
  OutcomeUnknown,
  QueueServerException,
  type StoreOutcome,
} from '../../contract/index.js';
import { failedStore } from '../../contract/failed-outcomes.js';
import { MAX_STORE_WEIGHT, storeWeightOf } from '../../contract/store.js';
import { byQueue } from './by-queue.js';
import { argumentsOf, plainArgumentsOf, soonQueuesOf } from './job-arguments.js';
import type { RedisBackendParts, RedisSteps } from './redis-backend-parts.js';
import { replyCodeOf } from './reply-errors.js';
import { translateError } from './server-errors.js';
import { TurnBatch } from './turn-batch.js';

const APPLIED: StoreOutcome = { status: 'applied' };
const DUPLICATE: StoreOutcome = { status: 'duplicate' };

export type StoreBatch = TurnBatch<NewJob, StoreOutcome>;

/** How long an idle worker waits between two fetches. Workers are notified of a job that is due sooner. */
export const PAUSE_MS = 1_000;

/** Pushes that come together become one step for each queue. */
export function storeBatch(parts: RedisSteps): StoreBatch {
  return new TurnBatch({
    maxWeight: MAX_STORE_WEIGHT,
    weightOf: storeWeightOf,
    mayBeTaken: () => false,
    run: (queue, jobs) => storeOnQueue(parts, queue, jobs, false),
  });
}

/** Stores jobs: those of one queue in one step, all or none. */
export async function storeJobs(
  parts: RedisBackendParts,
  jobs: readonly NewJob[],
  areFollowUps: boolean,
): Promise<readonly StoreOutcome[]> {
  const groups = byQueue(jobs, ({ queue }) => queue);
  try {
    await parts.registry.add(groups.map(({ queue }) => queue));
  } catch (error) {
    return jobs.map(() => nothingStored(error));
  }
  const [only] = groups;
  if (groups.length === 1 && only !== undefined) return storeGroup(parts, only.queue, jobs, areFollowUps);
  const outcomes: StoreOutcome[] = [];
  await Promise.all(
    groups.map(async ({ queue, entries, places }) => {
      const answers = await storeGroup(parts, queue, entries, areFollowUps);
      for (const [index, place] of places.entries()) outcomes[place] = answers[index] as StoreOutcome;
    }),
  );
  return outcomes;
}

async function storeGroup(
  parts: RedisBackendParts,
  queue: string,
  jobs: readonly NewJob[],
  areFollowUps: boolean,
): Promise<readonly StoreOutcome[]> {
  if (jobs.some(parts.sizeLimit.needsCheck)) {
    try {
      const error = await parts.sizeLimit.check(jobs, 'push()');
      if (error !== null) return jobs.map(() => ({ status: 'refused', error }));
    } catch (error) {
      return jobs.map(() => nothingStored(error));
    }
  }
  const outcomes = await parts.storing.add(queue, jobs);
  // A full server rejects new work, but a chain that has begun must be able to end.
  return areFollowUps && outcomes.some(isOutOfMemory) ? storeOnQueue(parts, queue, jobs, true) : outcomes;
}

function isOutOfMemory(outcome: StoreOutcome): boolean {
  return outcome.status === 'refused' && replyCodeOf(outcome.error.cause) === 'OOM';
}

async function storeOnQueue(
  { scripts, hints }: RedisSteps,
  queue: string,
  jobs: readonly NewJob[],
  whenFull: boolean,
): Promise<readonly StoreOutcome[]> {
  const isSoon = soonQueuesOf(jobs, PAUSE_MS).has(queue);
  const isTold = isSoon && hints.claim(queue);
  try {
    const hint = [isTold ? hints.channel : '', queue];
    let outcomes: readonly StoreOutcome[];
    const plain = whenFull ? null : plainArgumentsOf(jobs);
    if (plain !== null) {
      await scripts.run('storePlain', queue, [...hint, ...plain]);
      outcomes = jobs.map(() => APPLIED);
    } else {
      const stored = await scripts.run('store', queue, [
        ...hint,
        Number(whenFull),
        ...jobs.flatMap(argumentsOf),
      ]);
      outcomes = (stored as number[]).map((answer) => (answer === 1 ? APPLIED : DUPLICATE));
    }
    if (isSoon && !isTold) hints.tell(queue);
    return outcomes;
  } catch (error) {
    const translated = translateError(error, 'push()');
    return jobs.map(() => failedStore(translated));
  }
}

/** A command that has to come before the jobs failed, so no job was sent. */
function nothingStored(cause: unknown): StoreOutcome {
  const error = translateError(cause, 'push()');
  if (!(error instanceof QueueServerException)) throw error;
  return { status: 'refused', error: error instanceof OutcomeUnknown ? notSent(error) : error };
}

function notSent(cause: OutcomeUnknown): ConnectionFailed {
  return new ConnectionFailed(
    'push(): Redis did not respond to a command that precedes the job. The job was not sent: try again.',
    { cause },
  );
}
