import { context, propagation, SpanKind, trace, type Tracer } from '@opentelemetry/api';
import {
  InvalidQueueArgumentException,
  type PushDescription,
  type PushSpan,
  type StoreOutcome,
  UnserializableJobException,
} from '../contract/index.js';
import {
  BATCH_MESSAGE_COUNT,
  ERROR_TYPE,
  errorTypeOf,
  failSpan,
  JOB_NAME,
  MESSAGE_ID,
  operationAttributes,
  OUTCOME,
} from './attributes.js';
import type { Instruments } from './instruments.js';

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
      ...(isBatch ? { [BATCH_MESSAGE_COUNT]: pushes.length } : { [MESSAGE_ID]: first?.id ?? '' }),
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
      if (!isBatch) span.setAttribute(OUTCOME, outcomeName(outcomes?.[0], error));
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
          [OUTCOME]: outcomeName(outcome, error),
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

function outcomeName(
  outcome: StoreOutcome | undefined,
  error: unknown,
): 'stored' | 'duplicate' | 'refused' | 'unknown' {
  if (outcome !== undefined) return outcome.status === 'applied' ? 'stored' : outcome.status;
  if (error === undefined) return 'stored';
  return isInvalidPush(error) ? 'refused' : 'unknown';
}

function isInvalidPush(error: unknown): boolean {
  return error instanceof UnserializableJobException || error instanceof InvalidQueueArgumentException;
}
