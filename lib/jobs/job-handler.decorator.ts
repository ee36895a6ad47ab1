import * as v from 'valibot';
import { JobDeclarationException } from '../contract/index.js';
import { type EntriesOf, parseOptions } from '../internal/options.js';
import { jobOptions } from './bullmq-advice.js';
import { CHUNK_OPTIONS, type ChunkOptions, type ChunkResults } from './chunk-handler.js';
import type { JobResult } from './job-definition.js';
import type { JobDelivery } from './job-delivery.js';
import {
  type CheckedDecorator,
  type JobClasses,
  type JobOf,
  markProviderMethod,
  titleOf,
} from './provider-marks.js';

/**
 * The options of `@JobHandler()`.
 *
 * @publicApi
 */
export interface JobHandlerOptions {
  /** Passes several jobs to one call, as `(jobs, deliveries)`. The provider must be a singleton. */
  readonly chunk?: ChunkOptions;
}

const OPTIONS = jobOptions({ chunk: v.optional(CHUNK_OPTIONS) } satisfies EntriesOf<JobHandlerOptions>);

/**
 * Makes a provider's method `(job, delivery)` the handler of a job class, or of each class in a list, and registers
 * the class. The provider can be a singleton, request-scoped or durable.
 *
 * @throws JobDeclarationException if a class is not a job, or the method is static
 * @publicApi
 */
export function JobHandler<C extends JobClasses>(
  jobClass: C,
  options?: JobHandlerOptions & { readonly chunk?: undefined },
): CheckedDecorator<[job: JobOf<C>, delivery: JobDelivery], JobResult<JobOf<C>>>;
/**
 * Makes a singleton's method `(jobs, deliveries)` the handler of a job class, with up to `chunk.size` jobs in one call. It
 * returns nothing, or one entry for each job: an Error fails that job, and anything else is its result.
 *
 * @throws JobDeclarationException if a class is not a job, an option is invalid, or the method is static
 * @publicApi
 */
export function JobHandler<C extends JobClasses>(
  jobClass: C,
  options: JobHandlerOptions & { readonly chunk: ChunkOptions },
): CheckedDecorator<[jobs: JobOf<C>[], deliveries: JobDelivery[]], ChunkResults<JobOf<C>>>;
export function JobHandler(jobClass: JobClasses, options: JobHandlerOptions = {}) {
  return (prototype: object, key: string | symbol): void => {
    const subject = `@JobHandler() on ${titleOf(prototype, key)}`;
    if ('concurrency' in Object(options)) {
      throw new JobDeclarationException(
        `${subject} has no option "concurrency". Set it on the worker, as in queues: ['mail:5'] or --queue=mail:5.`,
      );
    }
    const { chunk } = parseOptions(subject, OPTIONS, options, JobDeclarationException);
    markProviderMethod(subject, prototype, jobClass, { key, role: 'handle', chunk });
  };
}
