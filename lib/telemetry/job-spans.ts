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
import type { DeliveryOutcome, JobSpan, QueuedJob } from '../contract/index.js';
import { failureOf } from '../queue/index.js';
import {
  BATCH_ID,
  ERROR_TYPE,
  errorTypeOf,
  failSpan,
  FAILURE_CAUSE,
  FLOW_NODE,
  JOB_ATTEMPT,
  JOB_GROUP,
  JOB_NAME,
  MESSAGE_ID,
  operationAttributes,
  OUTCOME,
  SCHEDULE_NAME,
  SCHEDULED_AT,
} from './attributes.js';
import type { Instruments } from './instruments.js';
import type { TelemetrySettings } from './open-telemetry.options.js';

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
      [JOB_ATTEMPT]: job.attempts,
      ...scheduleAttributes(job),
      ...batchAttributes(job),
      ...(job.body.group !== undefined && { [JOB_GROUP]: job.body.group }),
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
    run: (work) => context.with(jobContext, work),
    end: (error, outcome) => {
      const isFailure = outcome.jobFailed || error !== undefined;
      span.setAttribute(OUTCOME, outcomeName(outcome));
      if (outcome.cause !== null) span.setAttribute(FAILURE_CAUSE, outcome.cause);
      if (isFailure) failSpan(span, error);
      if (outcome.jobFailed && recordExceptions) recordException(span, error, outcome.secrets());
      span.end();

      const attributes = {
        ...common,
        [OUTCOME]: outcomeName(outcome),
        ...(isFailure ? { [ERROR_TYPE]: errorTypeOf(error) } : {}),
      };
      instruments.consumed.add(1, attributes);
      instruments.processDuration.record((performance.now() - startedAt) / 1_000, attributes);
      if (outcome.settlement === 'stale') instruments.lostSettlements.add(1, common);
      else if (outcome.settlement !== 'applied') instruments.unknownSettlements.add(1, common);
    },
  };
}

/** Only spans have these, because an application may create a schedule for each of its users. */
function scheduleAttributes({ body: { schedule } }: QueuedJob): Attributes {
  if (schedule === undefined) return {};
  return { [SCHEDULE_NAME]: schedule.name, [SCHEDULED_AT]: new Date(schedule.at).toISOString() };
}

function batchAttributes({ body: { batch } }: QueuedJob): Attributes {
  if (batch === undefined) return {};
  return { [BATCH_ID]: batch.id, ...(batch.name === undefined ? {} : { [FLOW_NODE]: batch.name }) };
}

function recordException(span: Span, error: unknown, secrets: readonly string[]): void {
  const { message, stack } = failureOf(error, 'fatal', secrets);
  span.recordException({ name: errorTypeOf(error), message, ...(stack === null ? {} : { stack }) });
  span.setStatus({ code: SpanStatusCode.ERROR, message });
}

/** The worker's decision counts only if the backend applied it. */
function outcomeName({ became, settlement, cancelled }: DeliveryOutcome): string {
  if (settlement === 'applied' && cancelled) return 'cancelled';
  if (settlement === 'applied') return became === 'given-back' ? 'given_back' : became;
  return settlement === 'stale' ? 'lost' : 'unknown';
}
