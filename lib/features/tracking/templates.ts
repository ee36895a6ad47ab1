import {
  type JobBody,
  type JobHeader,
  type NewJob,
  type StoreOutcome,
  UnserializableJobException,
} from '../../contract/index.js';
import { asError, type CheckedPush, encodePush } from '../../queue/index.js';
import { MAX_TEMPLATE_BYTES } from '../../state/index.js';
import type { Tracker } from './tracker.js';

/** A job as it is stored inside a record, until it is pushed. */
export interface JobTemplate {
  readonly queue: string;
  readonly header: JobHeader;
  readonly body: JobBody;
}

/** Throws `UnserializableJobException`. */
export function templateOf(push: CheckedPush, span: Parameters<typeof encodePush>[1] = null): JobTemplate {
  const { queue, header, body } = encodePush(push, span);
  const bytes = Buffer.byteLength(body);
  if (bytes <= MAX_TEMPLATE_BYTES) return { queue, header, body: JSON.parse(body) as JobBody };
  throw new UnserializableJobException(
    `${push.call}: job ${push.definition.name} has ${bytes} bytes, but the limit for a job that waits in the state store ` +
      `is ${MAX_TEMPLATE_BYTES}. Store large data elsewhere and pass a reference.`,
  );
}

/** Stores tracked jobs with their status records. It is safe to repeat, and returns errors as outcomes. */
export function pushTemplates(
  tracker: Tracker,
  templates: readonly JobTemplate[],
): Promise<readonly StoreOutcome[]> {
  const jobs = templates.map(({ queue, header, body }): NewJob => {
    const job = { id: body.id, queue, header, body: JSON.stringify(body), delaySeconds: 0 };
    return body.group === undefined ? job : { ...job, group: body.group };
  });
  return tracker
    .push(jobs)
    .catch((error: unknown) => jobs.map((): StoreOutcome => ({ status: 'unknown', error: asError(error) })));
}
