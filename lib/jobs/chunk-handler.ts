import * as v from 'valibot';
import { JobDeclarationException } from '../contract/index.js';
import { type EntriesOf, finite, integer } from '../internal/options.js';
import { jobOptions } from './bullmq-advice.js';
import type { ChunkHandler } from './delivery-scope.js';
import { isGenerator } from './generators.js';
import type { JobResult, ObservableLike } from './job-definition.js';
import type { JobDelivery } from './job-delivery.js';
import { handlerResult, isObservable, lastValueOf, originIn } from './observables.js';

/**
 * How many jobs one call of a handler gets.
 *
 * @publicApi
 */
export interface ChunkOptions {
  /** The most jobs in one call, from 1 to 10,000. */
  readonly size: number;
  /** How long a chunk that is not full waits for more jobs, from 0 to 60 seconds. Defaults to 1. */
  readonly waitSeconds?: number;
}

/** One entry for each job, in order: an Error that fails it, or its result. If the jobs need no result, it can be nothing. */
export type ChunkResults<J> =
  | readonly (
      | JobResult<J>
      | ObservableLike<JobResult<J> | Error>
      | Error
      | PromiseSettledResult<JobResult<J>>
    )[]
  | (undefined extends JobResult<J> ? void : never);

export const CHUNK_OPTIONS = jobOptions({
  size: integer(1, 10_000),
  waitSeconds: v.optional(finite('a number of seconds from 0 to 60', 0, 60), 1),
} satisfies EntriesOf<ChunkOptions>);

/** `ChunkOptions` with their defaults. */
export type ChunkSettings = v.InferOutput<typeof CHUNK_OPTIONS>;

/** Wraps a function that handles chunks. `subject` names it in error messages, such as "Indexer.index()". */
export function chunkHandler<J extends object>(
  subject: string,
  settings: ChunkSettings,
  handle: (jobs: J[], deliveries: JobDelivery[]) => unknown,
): ChunkHandler {
  return {
    ...settings,
    async call(jobs, deliveries) {
      try {
        const given = [...jobs] as J[];
        let returned: unknown = await handle(given, [...deliveries]);
        if (isObservable(returned))
          returned = await lastValueOf(
            returned,
            originIn(deliveries[0] as JobDelivery, 'handler', allAborted(deliveries)),
          );
        if (returned === undefined) return jobs.map(() => ({ status: 'fulfilled', value: undefined }));
        if (!Array.isArray(returned)) throw wrongReturn(subject, 'returned a value that is not an array');
        const outcomes = await Promise.allSettled(
          Array.from(returned, (entry, index) => resultOf(entry, deliveries[index])),
        );
        if (outcomes.length !== jobs.length)
          throw wrongReturn(
            subject,
            `returned an array of length ${outcomes.length} for a chunk of ${jobs.length}`,
          );
        // After `jobs.sort()`, an error could fail the wrong job, and the job that failed would be lost.
        if (given.some((job, index) => job !== jobs[index]))
          throw wrongReturn(subject, 'reordered its array of jobs instead of a copy');
        return outcomes;
      } catch (reason) {
        return jobs.map(() => ({ status: 'rejected', reason }));
      }
    },
  };
}

/** Runs a chunk of one job. */
export async function callAlone(handler: ChunkHandler, job: object, delivery: JobDelivery): Promise<unknown> {
  const [outcome] = await handler.call([job], [delivery]);
  if (outcome?.status === 'rejected') throw outcome.reason;
  return outcome?.value;
}

/** The work of a chunk goes on while one of its jobs still needs it. */
function allAborted(deliveries: readonly JobDelivery[]): AbortSignal {
  const all = new AbortController();
  let left = deliveries.length;
  for (const { signal } of deliveries) {
    const onAbort = (): void => ((left -= 1) === 0 ? all.abort(signal.reason) : undefined);
    if (signal.aborted) onAbort();
    else signal.addEventListener('abort', onAbort);
  }
  return all.signal;
}

/** The entry is awaited, so that returning `jobs.map(async …)` does not ack jobs that are still running. */
async function resultOf(entry: unknown, delivery: JobDelivery | undefined): Promise<unknown> {
  let result: unknown = await entry;
  if (isSettled(result)) {
    if (result.status === 'rejected') throw result.reason;
    result = result.value;
  }
  if (delivery !== undefined && (isObservable(result) || isGenerator(result)))
    result = await handlerResult(result, delivery);
  // `instanceof` misses an error from another realm, as in Jest.
  if (result instanceof Error || Error.isError(result)) throw result;
  return result;
}

/** An entry of `Promise.allSettled()`. If it counted as a result, a job that failed would be lost. */
function isSettled(entry: unknown): entry is PromiseSettledResult<unknown> {
  const status = (entry as { readonly status?: unknown } | null | undefined)?.status;
  if (status !== 'rejected' && status !== 'fulfilled') return false;
  return Object.keys(entry as object).join() === (status === 'rejected' ? 'status,reason' : 'status,value');
}

function wrongReturn(subject: string, problem: string): Error {
  return new JobDeclarationException(
    `${subject} ${problem}. Return nothing, or an array with an Error or a result for each job, in the original order.`,
  );
}
