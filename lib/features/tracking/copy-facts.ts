// What a status keeps for `admin.rerun()`, besides the arguments, the group and the metadata that it displays.
import type { QueuedJob } from '../../contract/index.js';
import type { JobRecord } from './job-record.js';

/** The entries of a job's metadata that tie it to the trace of its push. */
export const TRACE_KEYS: readonly string[] = ['traceparent', 'tracestate', 'baggage', 'sentry-trace'];

export type Message = Pick<QueuedJob, 'header' | 'body'>;

/** Only a job that keeps its arguments can be copied, and none of the BullMQ classes. */
export function withCopyFacts(record: JobRecord, job: Message | undefined): JobRecord {
  if (!job?.body.track?.args || job.body.metadata['bullmq'] !== undefined) return record;
  const { header, body } = job;
  const { undefinedArgs, metadata, backoff, expiresInSeconds, relatives } = body;
  const isLacking = (name: string) => !TRACE_KEYS.includes(name) && record.metadata?.[name] === undefined;
  const lacksMetadata = Object.keys(metadata).some(isLacking) || undefined;
  const options = {
    maxAttempts: body.maxAttempts ?? undefined,
    priority: header.priority || undefined,
    leaseSeconds: header.leaseSeconds ?? undefined,
    backoff,
    expiresInSeconds,
    relatives,
  };
  const keyHash = record.keyHash ?? header.uniqueKey ?? undefined;
  return { ...record, keyHash, forCopy: { undefinedArgs, lacksMetadata, options } };
}
