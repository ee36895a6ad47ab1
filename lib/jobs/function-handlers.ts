import * as v from 'valibot';
import { JobDeclarationException } from '../contract/index.js';
import { must, parseOptions, strictOptions } from '../internal/options.js';
import {
  callAlone,
  CHUNK_OPTIONS,
  chunkHandler,
  type ChunkOptions,
  type ChunkResults,
} from './chunk-handler.js';
import type { ChunkHandler, DeliveryScope, DeliveryScopes } from './delivery-scope.js';
import { generatorError, isGenerator } from './generators.js';
import {
  assertChunkable,
  type Eventually,
  type JobClass,
  type JobDefinition,
  type JobResult,
  type PushableJob,
} from './job-definition.js';
import type { JobDelivery } from './job-delivery.js';
import { JobRegistry } from './job-registry.js';
import { failureHandled, handlerResult } from './observables.js';

interface FailureOption<J> {
  /** Called after the job has failed permanently, like an `@OnJobFailed()` method. */
  readonly onFailed?: (job: J, error: unknown, delivery: JobDelivery) => unknown;
}

export interface RegisterHandler {
  <J extends PushableJob>(
    jobClass: JobClass<J>,
    handler: (jobs: NoInfer<J>[], deliveries: JobDelivery[]) => Eventually<ChunkResults<NoInfer<J>>>,
    options: FailureOption<J> & { readonly chunk: ChunkOptions },
  ): void;
  <J extends PushableJob>(
    jobClass: JobClass<J>,
    handler: (job: NoInfer<J>, delivery: JobDelivery) => Eventually<JobResult<NoInfer<J>>>,
    options?: FailureOption<J> & { readonly chunk?: undefined },
  ): void;
}

type AnyFunction = (...given: unknown[]) => unknown;

const FUNCTION = must('a function', v.function());
const OPTIONS = strictOptions({ chunk: v.optional(CHUNK_OPTIONS), onFailed: v.optional(FUNCTION) });

/** The handlers of a process without a Nest container. */
export class FunctionHandlers implements DeliveryScopes {
  readonly registry = new JobRegistry();
  readonly chunkHandlers = new Map<JobDefinition, ChunkHandler>();
  readonly #functions = new Map<
    JobDefinition | null,
    { handle: AnyFunction; onFailed: AnyFunction | undefined }
  >();

  add(definition: JobDefinition, handler: unknown, options: unknown): void {
    const subject = `The handler of ${definition.name}`;
    const handle = parseOptions(subject, FUNCTION, handler, JobDeclarationException);
    const { chunk, onFailed } = parseOptions(subject, OPTIONS, options, JobDeclarationException);
    if (isGenerator(handle)) throw generatorError(subject);
    if (isGenerator(onFailed)) throw generatorError(`${subject}: onFailed`);
    if (this.#functions.has(definition))
      throw new JobDeclarationException(`${subject} is already registered. Call handle() once for each job.`);
    if (definition.failedMethod !== null && onFailed === undefined) {
      throw new JobDeclarationException(
        `${subject} needs the option onFailed, because only a Nest application calls the job's @OnJobFailed() method.`,
      );
    }
    if (definition.isolated !== undefined) {
      throw new JobDeclarationException(
        `${subject} cannot be a function, because the job is isolated. Run it in a Nest application with runWorker(), or ` +
          'remove the option isolated.',
      );
    }
    if (chunk !== undefined) assertChunkable(subject, definition);
    this.registry.add(definition);
    this.#functions.set(definition, { handle, onFailed });
    if (chunk !== undefined) this.chunkHandlers.set(definition, chunkHandler(subject, chunk, handle));
  }

  open(definition: JobDefinition | null, delivery: JobDelivery): DeliveryScope {
    const functions = this.#functions.get(definition);
    const onFailed = functions?.onFailed;
    return {
      handle: async (job) => {
        if (functions === undefined)
          throw new TypeError(`Internal error: the job ${delivery.name} has no handler.`);
        const chunk = this.chunkHandlers.get(definition as JobDefinition);
        return chunk === undefined
          ? handlerResult(functions.handle(job, delivery), delivery)
          : callAlone(chunk, job, delivery);
      },
      failed: onFailed && (async (job, error) => failureHandled(onFailed(job, error, delivery), delivery)),
      resolve: ({ name }) => Promise.reject(new TypeError(`Internal error: there is no provider ${name}.`)),
      dispose: async () => undefined,
    };
  }
}
