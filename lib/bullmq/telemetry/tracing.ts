// The spans of the option `telemetry`. Dashboards select them by their names and attributes, so those are BullMQ's.
import { errorText } from '../../queue/index.js';
import type { JobsOptions } from '../jobs/job-options.js';
import { SpanKind, TelemetryAttributes as Attribute } from '../names/constants.js';
import { warnOnce } from '../names/errors.js';
import type { Untyped } from '../names/untyped.js';
import type { Attributes, ContextManager, Span, Telemetry } from './telemetry-types.js';

interface SpanStart {
  readonly operation: string;
  /** Defaults to `INTERNAL`. */
  readonly kind?: SpanKind;
  /** Defaults to the queue of the traced object. */
  readonly queue?: string;
  /** It becomes a part of the span's name. */
  readonly jobName?: string;
  readonly attributes?: Attributes;
}

/** What spans and metrics show of a job. */
export interface TracedJob {
  readonly id?: string | undefined;
  readonly name: string;
  readonly queueName: string;
  readonly data: unknown;
  readonly opts: JobsOptions;
  readonly attemptsMade: number;
  readonly processedOn?: number | undefined;
  readonly returnvalue: unknown;
  readonly failedReason: string;
}

interface NamedWorker {
  readonly id: string;
  readonly opts: { readonly name?: string };
}

/** A span that has not ended, with the context in which it is active. */
export class OpenSpan {
  #metadata: string | undefined;

  constructor(
    private readonly span: Span,
    private readonly contexts: ContextManager,
    private readonly context: unknown,
  ) {}

  within<T>(work: () => T): T {
    return this.contexts.with(this.context, work);
  }

  /** Ends the span after `work`. It starts `work` synchronously, so that calls without `await` keep their order. */
  async around<T>(work: () => Promise<T>, attributesOf?: (result: T) => Attributes): Promise<T> {
    try {
      const result = await this.within(work);
      if (attributesOf) this.span.setAttributes(attributesOf(result));
      return result;
    } catch (error) {
      this.span.recordException(error);
      throw error;
    } finally {
      this.span.end();
    }
  }

  aroundSync<T>(work: () => T): T {
    try {
      return this.within(work);
    } finally {
      this.span.end();
    }
  }

  /** Makes this span the parent of a job, unless its options omit the context or have their own. */
  propagate(opts: JobsOptions | undefined): JobsOptions {
    if (opts?.telemetry?.omitContext || opts?.telemetry?.metadata) return opts;
    this.#metadata ??= this.contexts.getMetadata(this.context);
    return { ...opts, telemetry: { ...opts?.telemetry, metadata: this.#metadata } };
  }

  /** `result` is JSON. */
  recordOutcome(job: TracedJob, result: string, failure: { readonly error: unknown } | undefined): void {
    this.span.setAttributes({ [Attribute.JobAttemptsMade]: job.attemptsMade });
    if (failure === undefined) {
      const attributes = job.returnvalue === undefined ? {} : { [Attribute.JobResult]: result };
      return this.span.addEvent('job completed', attributes);
    }
    this.span.recordException(failure.error ?? errorText(failure.error));
    this.span.addEvent('job failed', { [Attribute.JobFailedReason]: job.failedReason });
  }

  endAttempt(): void {
    this.span.setAttributes({ [Attribute.JobAttemptFinishedTimestamp]: Date.now() });
    this.span.end();
  }
}

/** Starts the spans of one `Queue`, `Worker` or `FlowProducer`. */
export class Tracing {
  /** Attempts start from this context. The active one may belong to an unrelated call that woke the worker. */
  readonly #initialContext: unknown;

  constructor(
    private readonly telemetry: Telemetry,
    private readonly queue: string,
  ) {
    this.#initialContext = telemetry.contextManager.active();
  }

  start(
    { operation, kind = SpanKind.INTERNAL, queue = this.queue, jobName, attributes }: SpanStart,
    parent: unknown = this.telemetry.contextManager.active(),
  ): OpenSpan {
    const { tracer, contextManager } = this.telemetry;
    const target = jobName === undefined ? queue : `${queue}.${jobName}`;
    const span = tracer.startSpan(target ? `${operation} ${target}` : operation, { kind }, parent);
    span.setAttributes({
      [Attribute.QueueName]: queue,
      [Attribute.QueueOperation]: operation,
      ...attributes,
    });
    return new OpenSpan(span, contextManager, span.setSpanOnContext(parent));
  }

  add<Added>(
    name: string,
    opts: JobsOptions | undefined,
    add: (opts: JobsOptions) => Promise<Added>,
  ): Promise<Added> {
    const attributes = { [Attribute.JobName]: name };
    const span = this.start({ operation: 'add', kind: SpanKind.PRODUCER, jobName: name, attributes });
    // As in BullMQ, `add()` replaces a given context. Programs pass it the options of an earlier job.
    const own = opts?.telemetry?.omitContext ? opts : { ...opts, telemetry: {} };
    return span.around(() => add(span.propagate(own)), attributesOfAdded);
  }

  addBulk<Given extends { name: string; opts?: JobsOptions }, Added>(
    jobs: Given[],
    add: (jobs: Given[]) => Promise<Added>,
  ): Promise<Added> {
    const attributes = {
      [Attribute.BulkNames]: jobs.map(({ name }) => name),
      [Attribute.BulkCount]: jobs.length,
    };
    const span = this.start({ operation: 'addBulk', kind: SpanKind.PRODUCER, attributes });
    return span.around(() => add(jobs.map((job) => ({ ...job, opts: span.propagate(job.opts) }))));
  }

  upsertScheduler<Added>(
    id: string,
    jobName: string,
    opts: JobsOptions,
    upsert: (telemetry: JobsOptions['telemetry']) => Promise<Added>,
  ): Promise<Added> {
    const attributes = { [Attribute.JobSchedulerId]: id };
    const span = this.start({ operation: 'add', kind: SpanKind.PRODUCER, jobName, attributes });
    return span.around(() => upsert(span.propagate(opts).telemetry), attributesOfAdded);
  }

  startFlow(queue: string, name: string): OpenSpan {
    const attributes = { [Attribute.FlowName]: name };
    return this.start({ operation: 'addFlow', kind: SpanKind.PRODUCER, queue, attributes });
  }

  startFlows(names: string[]): OpenSpan {
    const attributes = { [Attribute.BulkNames]: names.join(), [Attribute.BulkCount]: names.length };
    return this.start({ operation: 'addBulkFlows', kind: SpanKind.PRODUCER, queue: '', attributes });
  }

  startNode(queue: string, name: string, id: string): OpenSpan {
    const attributes = { [Attribute.JobName]: name, [Attribute.JobId]: id };
    return this.start({ operation: 'addNode', kind: SpanKind.PRODUCER, queue, attributes });
  }

  startAttempt(worker: NamedWorker, job: TracedJob): OpenSpan {
    const attributes = {
      ...attributesOfWorker(worker),
      [Attribute.JobId]: job.id,
      [Attribute.JobName]: job.name,
      [Attribute.JobProcessedTimestamp]: job.processedOn,
    };
    return this.start({ operation: 'process', kind: SpanKind.CONSUMER, attributes }, this.#contextOf(job));
  }

  #contextOf({ opts }: TracedJob): unknown {
    if (!opts.telemetry?.metadata) return this.#initialContext;
    try {
      return this.telemetry.contextManager.fromMetadata(this.#initialContext, opts.telemetry.metadata);
    } catch {
      warnOnce(
        `The telemetry.metadata of a job of the queue "${this.queue}" cannot be read, so the job starts a new ` +
          'trace. Give the producer and the worker the same kind of telemetry.',
      );
      return this.#initialContext;
    }
  }
}

/** A scheduler that has ended adds no job. */
function attributesOfAdded(job: unknown): Attributes {
  return { [Attribute.JobId]: (job as TracedJob | undefined)?.id };
}

function attributesOfWorker({ id, opts }: NamedWorker): Attributes {
  return { [Attribute.WorkerId]: id, [Attribute.WorkerName]: opts.name };
}

/** Describes the span of a method, given its arguments and its object. */
type TracedCall = (
  args: Untyped[],
  target: Untyped,
) => Omit<SpanStart, 'operation'> & { readonly ofResult?: (result: Untyped) => Attributes };

export const QUEUE_CALLS: Record<string, TracedCall> = {
  pause: () => ({}),
  resume: () => ({}),
  close: () => ({}),
  obliterate: () => ({}),
  rateLimit: ([ms]) => ({ attributes: { [Attribute.QueueRateLimit]: ms } }),
  drain: ([delayed = false]) => ({ attributes: { [Attribute.QueueDrainDelay]: delayed } }),
  clean: ([grace, limit, type = 'completed']) => ({
    attributes: {
      [Attribute.QueueGrace]: grace,
      [Attribute.QueueCleanLimit]: limit || Infinity,
      [Attribute.JobType]: type,
    },
    ofResult: (ids) => ({ [Attribute.QueueCleanCount]: ids.length }),
  }),
  remove: ([id, options]) => ({
    attributes: {
      [Attribute.JobId]: id,
      [Attribute.JobOptions]: JSON.stringify({ removeChildren: true, ...options }),
    },
  }),
  updateJobProgress: ([id, progress]) => ({
    attributes: { [Attribute.JobId]: id, [Attribute.JobProgress]: JSON.stringify(progress) },
  }),
  retryJobs: ([options = {}]) => ({
    kind: SpanKind.PRODUCER,
    attributes: { [Attribute.QueueOptions]: JSON.stringify(options) },
  }),
  promoteJobs: ([options = {}]) => ({ attributes: { [Attribute.QueueOptions]: JSON.stringify(options) } }),
  removeDeduplicationKey: ([id]) => ({ attributes: { [Attribute.DeduplicationKey]: id } }),
  removeRepeatable: ([jobName, , id]) => ({
    jobName,
    attributes: { [Attribute.JobName]: jobName, [Attribute.JobId]: id },
  }),
  removeRepeatableByKey: ([key]) => ({ attributes: { [Attribute.JobKey]: key } }),
};

export const WORKER_CALLS: Record<string, TracedCall> = {
  pause: ([doNotWait], worker) => ({
    attributes: { ...attributesOfWorker(worker), [Attribute.WorkerDoNotWaitActive]: doNotWait },
  }),
  resume: (_, worker) => ({ attributes: attributesOfWorker(worker) }),
  close: ([force = false], worker) => ({
    attributes: { ...attributesOfWorker(worker), [Attribute.WorkerForceClose]: force },
  }),
  rateLimit: ([ms], { id }) => ({
    attributes: { [Attribute.WorkerId]: id, [Attribute.WorkerRateLimit]: ms },
  }),
};

interface Traced {
  readonly tracing: Tracing | undefined;
  readonly closing: unknown;
}

/** Gives each of these methods a span, on the objects that have the option `telemetry` and are still open. */
export function traceCalls(
  { prototype }: { readonly prototype: Traced },
  calls: Record<string, TracedCall>,
): void {
  for (const [operation, describe] of Object.entries(calls)) {
    const method: (...args: unknown[]) => Promise<unknown> = Reflect.get(prototype, operation);
    const value = function (this: Traced, ...args: unknown[]): Promise<unknown> {
      if (this.tracing === undefined || this.closing) return method.apply(this, args);
      const { ofResult, ...start } = describe(args, this);
      return this.tracing.start({ operation, ...start }).around(() => method.apply(this, args), ofResult);
    };
    Object.defineProperty(prototype, operation, { value, writable: true, configurable: true });
  }
}
