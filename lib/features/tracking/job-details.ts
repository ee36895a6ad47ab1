import * as v from 'valibot';
import {
  ENCRYPTED,
  type JobBody,
  MAX_STATE_BYTES,
  type QueuedJob,
  type WireObject,
} from '../../contract/index.js';
import { isLocked, type Keyring, openArguments } from '../../encryption/index.js';
import { type JobDefinition, mayHaveSecrets, type Redact, Secrets } from '../../jobs/index.js';
import { displayed, MAX_LOG_LINES, storable } from '../../queue/index.js';
import { Records } from '../../state/index.js';
import { type JobRecord, type JobStatus, statusOf, type StatusView, type StoredLog } from './job-record.js';
import { type JobStartHistory, startHistoryOf } from './job-starts.js';

type LogLine = StoredLog['lines'][number];

const MAX_LINE_LENGTH = 1_000;
const MAX_LOG_LENGTH = 16_384;
const MAX_ARGS_BYTES = 256 * 1_024;
/** The rest of a record is for its log, progress, errors and metadata. */
const MAX_ARGS_AND_RESULT_BYTES = MAX_STATE_BYTES - 192 * 1_024;
/** A result can be stored twice: exactly, and for display. */
const MAX_STORED_RESULT_BYTES = 512 * 1_024;

/** The last lines that a job passed to `delivery.log()`, oldest first. */
export interface JobLog {
  readonly lines: readonly { readonly at: Date; readonly attempt: number; readonly text: string }[];
  /** How many earlier lines were not kept. */
  readonly dropped: number;
}

/**
 * Everything that is recorded about a tracked job.
 *
 * @publicApi
 */
export interface JobDetails<Result = unknown> extends JobStatus<Result> {
  readonly log: JobLog;
  /** The last 20 starts, and how each has ended. */
  readonly startHistory: JobStartHistory;
  /** The stored arguments of a finished job with `track: { args: true }`, or null. They are not redacted. Without their key, encrypted ones are `[encrypted]`. */
  readonly args: WireObject | null;
  /** Like `group`, it is redacted. It is empty if the job's metadata has more than 4 KiB. */
  readonly metadata: Readonly<Record<string, string>>;
  readonly group: string | null;
}

export function detailsOf<Result>(id: string, view: StatusView, keyring: Keyring): JobDetails<Result> | null {
  const { value: record } = view;
  const status = statusOf<Result>(id, view);
  if (record === null || status === null) return null;
  const { log = { lines: [], dropped: 0 }, args = null, metadata = {}, group = null } = record;
  return {
    ...status,
    log: {
      lines: log.lines.map(([at, attempt, text]) => ({ at: new Date(at), attempt, text })),
      dropped: log.dropped,
    },
    startHistory: startHistoryOf(record, view),
    args: args && openArguments(keyring, args),
    metadata,
    group,
  };
}

/** The log of a job of the BullMQ classes. It has its own record, because that job may have no status. */
export interface NotedLog {
  readonly logs?: readonly string[];
  /** These belong to the last lines. Version 0.3.0 copied its lines into the status instead. */
  readonly logged?: readonly (readonly [at: number, attempt: number])[];
}

const NOTES = { kind: 'bullmq-notes', schema: v.object({}), storage: () => null };

/** Whether an encoded job may be one of the BullMQ classes. */
export function mayHaveNotes(body: string | Uint8Array): boolean {
  return (typeof body === 'string' ? body : Buffer.from(body.buffer, body.byteOffset, body.length)).includes(
    '"bullmq":',
  );
}

/** Deletes the record with the log of a job of the BullMQ classes. A job that may yet run needs the data of `updateData()` there. */
export async function deleteNotes(
  { client }: Records<JobRecord>,
  { id, queue, body }: QueuedJob,
  mayRun: boolean,
): Promise<void> {
  if (body.metadata['bullmq'] === undefined) return;
  await new Records<NotedLog>(() => client, NOTES).update(`${queue}:${id}`, (notes) =>
    notes === null || (mayRun && 'data' in notes) ? undefined : null,
  );
}

/** Like `detailsOf()`, with a log that is stored outside the status. */
export async function readDetails<Result>(
  { client, keyring }: Records<JobRecord> & { readonly keyring: Keyring },
  id: string,
  view: StatusView,
): Promise<JobDetails<Result> | null> {
  const details = detailsOf<Result>(id, view, keyring);
  if (details?.metadata['bullmq'] === undefined) return details;
  const { logs = [], logged = [] } =
    (await new Records<NotedLog>(() => client, NOTES).read(`${details.queue}:${id}`)).value ?? {};
  const noted = logged.flatMap(([at, attempt], index) => {
    const text = logs.at(index - logged.length);
    return text === undefined ? [] : { at: new Date(at), attempt, text };
  });
  return { ...details, log: { ...details.log, lines: [...details.log.lines, ...noted] } };
}

/** Returns the arguments that the history keeps, if any. Without `result`, it leaves room for the largest one. */
export function keptArgs(
  { track, args, metadata }: JobBody,
  result?: Pick<JobRecord, 'result' | 'exactResult'>,
): WireObject | undefined {
  if (!track?.args) return undefined;
  const bytes = Buffer.byteLength(JSON.stringify(args));
  if (bytes <= MAX_ARGS_BYTES) return args;
  // The BullMQ classes read and retry a completed job from its record, so their jobs get all of its room.
  if (metadata['bullmq'] === undefined) return undefined;
  const resultBytes = result ? Buffer.byteLength(JSON.stringify(result)) : MAX_STORED_RESULT_BYTES;
  return bytes + resultBytes <= MAX_ARGS_AND_RESULT_BYTES ? args : undefined;
}

/** A record outlives its job's arguments, so a reader could no longer tell a sensitive value in its metadata or group. */
export function withoutSecrets(
  record: JobRecord,
  definition: JobDefinition | null | undefined,
  args: () => WireObject,
): JobRecord {
  const { group, metadata } = record;
  if ((group ?? metadata) === undefined || !definition) return record;
  const opened = args();
  if (!mayHaveSecrets(definition.args, opened)) return record;
  // Any value may be a secret. The next claim of a worker with the key restores them.
  if (isLocked(opened)) {
    const hidden = metadata && Object.fromEntries(Object.keys(metadata).map((key) => [key, ENCRYPTED]));
    return { ...record, group: group && ENCRYPTED, metadata: hidden };
  }
  const redact = Secrets.of(definition, opened).forStorage;
  return {
    ...record,
    group: group && redact(group),
    metadata: displayed(metadata, redact) as JobRecord['metadata'],
  };
}

/** The log of a running job. It continues that of the earlier attempts. */
export class LogTail {
  readonly #lines: LogLine[];
  /** A job may log far more lines than are kept, so they are redacted only when they are stored. */
  readonly #unredacted: LogLine[] = [];
  readonly #redact: Redact;
  #dropped: number;
  #length: number;

  constructor(redact: Redact, { lines, dropped }: StoredLog = { lines: [], dropped: 0 }) {
    this.#redact = redact;
    this.#lines = [...lines];
    this.#dropped = dropped;
    this.#length = lines.reduce((sum, line) => sum + line[2].length, 0);
  }

  /** `dropped` counts the lines before this one that were never added. */
  add(attempt: number, text: string, dropped: number): void {
    this.#dropped += dropped;
    if (this.#unredacted.push([Date.now(), attempt, text]) > MAX_LOG_LINES) {
      this.#unredacted.shift();
      this.#dropped += 1;
    }
    // It can be shortened only after its redaction.
    if (text.length > MAX_LINE_LENGTH) this.#redactLines();
  }

  stored(): StoredLog {
    this.#redactLines();
    return { lines: [...this.#lines], dropped: this.#dropped };
  }

  #redactLines(): void {
    for (const [at, attempt, line] of this.#unredacted.splice(0)) {
      const text = storable(this.#redact(line), MAX_LINE_LENGTH);
      this.#lines.push([at, attempt, text]);
      this.#length += text.length;
    }
    for (; this.#lines.length > MAX_LOG_LINES || this.#length > MAX_LOG_LENGTH; this.#dropped += 1)
      this.#length -= this.#lines.shift()?.[2].length ?? 0;
  }
}
