import { type Attributes, type Span, SpanStatusCode } from '@opentelemetry/api';

/** The instrumentation scope of the tracer and the meter. */
export const SCOPE_NAME = '@kinetis/nestjs-queue';

// The messaging conventions (https://opentelemetry.io/docs/specs/semconv/messaging/) are not stable yet. Their names are
// written out in this file, so that an update of the conventions package cannot change what is recorded.
export const MESSAGE_ID = 'messaging.message.id';
export const BATCH_MESSAGE_COUNT = 'messaging.batch.message_count';
export const ERROR_TYPE = 'error.type';

// The conventions have no names for these.
export const JOB_NAME = 'kinetis_queue.job.name';
export const JOB_ATTEMPT = 'kinetis_queue.job.attempt';
export const JOB_GROUP = 'kinetis_queue.job.group';
export const GROUP_RANK = 'kinetis_queue.group.rank';
export const LIMIT_KIND = 'kinetis_queue.limit';
export const SCHEDULE_NAME = 'kinetis_queue.schedule.name';
export const SCHEDULED_AT = 'kinetis_queue.schedule.due_time';
export const BATCH_ID = 'kinetis_queue.batch.id';
export const FLOW_NODE = 'kinetis_queue.flow.node';
export const OUTCOME = 'kinetis_queue.outcome';
export const FAILURE_CAUSE = 'kinetis_queue.failure.cause';
export const DISPOSITION = 'kinetis_queue.disposition';

/** `queue` is null for a batch whose jobs go to several queues. */
export function queueAttributes(connection: string, queue: string | null): Attributes {
  return {
    // The same on every backend. The instrumentation of a broker's client reports the broker as its system.
    'messaging.system': 'kinetis_queue',
    'kinetis_queue.connection': connection,
    ...(queue === null ? {} : { 'messaging.destination.name': queue }),
  };
}

export function operationAttributes(
  operation: 'push' | 'process',
  connection: string,
  queue: string | null,
): Attributes {
  return {
    ...queueAttributes(connection, queue),
    'messaging.operation.name': operation,
    'messaging.operation.type': operation === 'push' ? 'send' : 'process',
  };
}

const CLASS_NAME = /^[A-Za-z_$][\w$]{0,127}$/;

/** The name of the error's class. `name` is free text, so the constructor's name is used if it looks like anything else. */
export function errorTypeOf(error: unknown): string {
  try {
    if (!(error instanceof Error)) return '_OTHER';
    const names = [error.name, error.constructor.name].filter((name) => CLASS_NAME.test(name));
    return names.find((name) => name !== 'Error') ?? names[0] ?? '_OTHER';
  } catch {
    return '_OTHER';
  }
}

/** Records only the error's class, because a message may contain parts of a payload or a statement. */
export function failSpan(span: Span, error: unknown): void {
  span.setAttribute(ERROR_TYPE, errorTypeOf(error));
  span.setStatus({ code: SpanStatusCode.ERROR });
}
