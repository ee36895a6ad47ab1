import {
  type Attributes,
  context,
  propagation,
  type Span,
  SpanKind,
  SpanStatusCode,
  trace,
  type Tracer,
} from '@opentelemetry/api';
import {
  type DeliveryOutcome,
  InvalidQueueArgumentException,
  type JobSpan,
  type PushDescription,
  type PushSpan,
  type QueuedJob,
  type StepDescription,
  type StepSpan,
  type StoreOutcome,
  UnserializableJobException,
} from '../contract/index.js';
import { failureOf } from '../queue/index.js';
import { errorTypeOf, operationAttributes } from './attributes.js';
import type { Instruments } from './instruments.js';
import type { TelemetrySettings } from './open-telemetry.options.js';

const MESSAGE_ID = 'messaging.message.id';
const ERROR_TYPE = 'error.type';
const JOB_NAME = 'kinetis_queue.job.name';
const OUTCOME = 'kinetis_queue.outcome';

/**
 * Starts a PRODUCER span, whose context is stored with each job. A batch has a single span, because one span per job
 * could turn one call into 10,000 spans.
 */
export function startPushSpan(
  tracer: Tracer,
  instruments: Instruments,
  pushes: readonly PushDescription[],
  isBatch: boolean,
): PushSpan {
  const [first] = pushes;
  const queue = sharedValue(pushes, 'queue');
  const jobName = sharedValue(pushes, 'class');
  const common = operationAttributes('push', first?.connection ?? '', queue);
  const span = tracer.startSpan(queue === null ? 'push' : `push ${queue}`, {
    kind: SpanKind.PRODUCER,
    attributes: {
      ...common,
      ...(jobName === null ? {} : { [JOB_NAME]: jobName }),
      ...(isBatch ? { 'messaging.batch.message_count': pushes.length } : { [MESSAGE_ID]: first?.id ?? '' }),
    },
  });
  const carrier: Record<string, string> = {};
  const pushContext = trace.setSpan(context.active(), span);
  propagation.inject(pushContext, carrier);
  const startedAt = performance.now();
  return {
    carrier,
    run: (work) => context.with(pushContext, work),
    end: (error, outcomes) => {
      if (!isBatch) span.setAttribute(OUTCOME, pushOutcome(outcomes?.[0], error));
      if (error !== undefined) failSpan(span, error);
      span.end();

      // A push that was rejected before anything was sent does not count as an attempt to send.
      if (first === undefined || (outcomes === null && isInvalidPush(error))) return;
      instruments.pushDuration.record((performance.now() - startedAt) / 1_000, {
        ...common,
        ...errorAttribute(error),
      });
      for (const [index, push] of pushes.entries()) {
        const outcome = outcomes?.[index];
        const jobError = outcome === undefined ? error : 'error' in outcome ? outcome.error : undefined;
        instruments.sent.add(1, {
          ...operationAttributes('push', push.connection, push.queue),
          [OUTCOME]: pushOutcome(outcome, error),
          ...errorAttribute(jobError),
        });
      }
    },
  };
}

/** Returns the value that all pushes have, or null if they differ. */
function sharedValue(pushes: readonly PushDescription[], key: 'queue' | 'class'): string | null {
  const value = pushes[0]?.[key] ?? null;
  return pushes.every((push) => push[key] === value) ? value : null;
}

function errorAttribute(error: unknown): Record<string, string> {
  return error === undefined ? {} : { [ERROR_TYPE]: errorTypeOf(error) };
}

function pushOutcome(outcome: StoreOutcome | undefined, error: unknown): string {
  if (outcome !== undefined) return outcome.status === 'applied' ? 'stored' : outcome.status;
  if (error === undefined) return 'stored';
  return isInvalidPush(error) ? 'refused' : 'unknown';
}

function isInvalidPush(error: unknown): boolean {
  return error instanceof UnserializableJobException || error instanceof InvalidQueueArgumentException;
}

/** Starts the CONSUMER span of one delivery. The attempts of a job are sibling spans. */
export function startJobSpan(
  tracer: Tracer,
  instruments: Instruments,
  job: QueuedJob,
  connection: string,
  { follows, recordExceptions }: TelemetrySettings,
): JobSpan {
  // The active span must not become the parent: it belongs to whichever request happened to open the connection. The rest
  // of the active context is kept, because a middleware may have set it.
  const pushContext = propagation.extract(trace.deleteSpan(context.active()), job.metadata);
  const withoutPush = trace.deleteSpan(pushContext);
  const pushSpan = trace.getSpanContext(pushContext);
  const common = { ...operationAttributes('process', connection, job.queue), [JOB_NAME]: job.class };
  const options = {
    kind: SpanKind.CONSUMER,
    attributes: {
      ...common,
      [MESSAGE_ID]: job.id,
      'kinetis_queue.job.attempt': job.attempts,
      ...scheduleAttributes(job),
      ...batchAttributes(job),
      ...(job.body.group !== undefined && { 'kinetis_queue.job.group': job.body.group }),
    },
    links: pushSpan === undefined ? [] : [{ context: pushSpan }],
  };
  const span = tracer.startSpan(
    `process ${job.queue}`,
    options,
    follows === 'parent' ? pushContext : withoutPush,
  );
  const jobContext = trace.setSpan(withoutPush, span);
  const startedAt = performance.now();
  return {
    get carrier() {
      const carrier: Record<string, string> = {};
      propagation.inject(jobContext, carrier);
      return carrier;
    },
    run: (work) => context.with(jobContext, work),
    end: (error, outcome) => {
      const isFailure = outcome.jobFailed || error !== undefined;
      span.setAttribute(OUTCOME, jobOutcome(outcome));
      if (outcome.cause !== null) span.setAttribute('kinetis_queue.failure.cause', outcome.cause);
      if (isFailure) failSpan(span, error);
      if (outcome.jobFailed && recordExceptions) recordException(span, error, outcome.redact);
      span.end();

      const attributes = {
        ...common,
        [OUTCOME]: jobOutcome(outcome),
        ...(isFailure ? { [ERROR_TYPE]: errorTypeOf(error) } : {}),
      };
      instruments.consumed.add(1, attributes);
      const durationMs = performance.now() - startedAt - (outcome.chunkWaitMs ?? 0);
      instruments.processDuration.record(durationMs / 1_000, attributes);
      if (outcome.settlement === 'stale') instruments.lostSettlements.add(1, common);
      else if (outcome.settlement !== 'applied') instruments.unknownSettlements.add(1, common);
    },
  };
}

/** Makes the worker's span the parent of the spans of an isolated job. */
export function continueJobSpan(carrier: Readonly<Record<string, string>>): Pick<JobSpan, 'run'> {
  return { run: (work) => context.with(propagation.extract(context.active(), carrier), work) };
}

/** The name of a step may hold an id, so it is an attribute and not a part of the span's name. */
export function startStepSpan(tracer: Tracer, job: QueuedJob, step: StepDescription): StepSpan {
  const span = tracer.startSpan(`step ${step.type}`, {
    ...(step.waitedMs !== undefined && { startTime: new Date(Date.now() - step.waitedMs) }),
    attributes: {
      [JOB_NAME]: job.class,
      [MESSAGE_ID]: job.id,
      'kinetis_queue.step.name': step.name,
      'kinetis_queue.step.attempt': step.attempt,
    },
  });
  return {
    run: (work) => context.with(trace.setSpan(context.active(), span), work),
    end: (error) => {
      if (error !== undefined) failSpan(span, error);
      span.end();
    },
  };
}

/** Only spans have these, because an application may create a schedule for each of its users. */
function scheduleAttributes({ body: { schedule } }: QueuedJob): Attributes {
  if (schedule === undefined) return {};
  return {
    'kinetis_queue.schedule.name': schedule.name,
    'kinetis_queue.schedule.due_time': new Date(schedule.at).toISOString(),
  };
}

function batchAttributes({ body: { batch } }: QueuedJob): Attributes {
  if (batch === undefined) return {};
  return {
    'kinetis_queue.batch.id': batch.id,
    ...(batch.name === undefined ? {} : { 'kinetis_queue.flow.node': batch.name }),
  };
}

function recordException(span: Span, error: unknown, redact: DeliveryOutcome['redact']): void {
  const { message, stack } = failureOf(error, 'fatal', redact);
  span.recordException({ name: errorTypeOf(error), message, ...(stack === null ? {} : { stack }) });
  span.setStatus({ code: SpanStatusCode.ERROR, message });
}

/** The worker's decision counts only if the backend applied it. */
function jobOutcome({ became, settlement, cancelled }: DeliveryOutcome): string {
  if (settlement === 'applied' && cancelled) return 'cancelled';
  if (settlement === 'applied') return became === 'given-back' ? 'given_back' : became;
  return settlement === 'stale' ? 'lost' : 'unknown';
}

/** Records only the error's class, because a message may contain parts of a payload or a statement. */
function failSpan(span: Span, error: unknown): void {
  span.setAttribute(ERROR_TYPE, errorTypeOf(error));
  span.setStatus({ code: SpanStatusCode.ERROR });
}
