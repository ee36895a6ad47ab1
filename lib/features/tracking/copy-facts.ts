// What a status keeps for `admin.rerun()`, besides the arguments, the group and the metadata that it displays.
import type { JobBody } from '../../contract/index.js';
import type { JobRecord } from './job-record.js';

/** The entries of a job's metadata that tie it to the trace of its push. */
export const TRACE_KEYS: readonly string[] = ['traceparent', 'tracestate', 'baggage', 'sentry-trace'];

/** Most jobs have no such facts. A job of the BullMQ classes is never copied. */
export function withCopyFacts(record: JobRecord, body: JobBody | undefined): JobRecord {
  if (!body?.track?.args || body.metadata['bullmq'] !== undefined) return record;
  const { undefinedArgs, metadata } = body;
  const isLacking = (name: string) => !TRACE_KEYS.includes(name) && record.metadata?.[name] === undefined;
  const lacksMetadata = Object.keys(metadata).some(isLacking) || undefined;
  return (undefinedArgs ?? lacksMetadata) ? { ...record, forCopy: { undefinedArgs, lacksMetadata } } : record;
}
