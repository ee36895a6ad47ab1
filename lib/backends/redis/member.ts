import { isAscii } from 'node:buffer';
import {
  areUniform,
  delayMsOf,
  FEATURES_VERSION,
  type JobHeader,
  type NewJob,
  type RawHeader,
} from '../../contract/index.js';
import { randomText } from '../../internal/random.js';
import { utf8Text } from '../../internal/utf8.js';
import type { Argument } from './connection.js';

/** A job as a member of a list or sorted set. scripts/parts/member.lua describes the format. */
interface Member {
  readonly header: RawHeader;
  /** Empty if the member is malformed. */
  readonly id: string;
  /** Bytes if it is not valid UTF-8. */
  readonly body: string | Uint8Array;
}

const MAGIC = 'q1|';
const FIELDS = 13;
const NUMBER = /^-?\d+(\.\d+)?(e[+-]?\d+)?$/i;

/** A larger body is stored in the hash `bodies`, because the member is copied at every change of state. */
const LARGEST_INLINE_BYTES = 2_048;

/** The list of the features that a job requires is shorter than this. */
const REQUIRES_LENGTH = 256;

/** Plain jobs per argument. Their bodies are small, so it stays below the lowest size limit that a server can have. */
const JOBS_PER_ARGUMENT = 250;

/** `largeBody` is the member's entry in `bodies`, if it has one. A malformed member is returned whole as the body. */
export function readMember(bytes: Buffer, largeBody?: unknown): Member {
  const text = bytes.toString('latin1');
  const fields = fieldsOf(text);
  if (fields === null) return { header: null, id: '', body: textOrBytes(bytes) };
  const [v, serial, attempts, deferrals, graceRounds, leaseSeconds, priority, rank, uniqueKey] = fields;
  const bodyAt = fields.reduce((length, field) => length + field.length + 1, MAGIC.length);
  const inline = isAscii(bytes) ? text.slice(bodyAt) : textOrBytes(bytes.subarray(bodyAt));
  return {
    header: {
      v: numberOr(undefined, v),
      serial: numberOr(undefined, serial),
      attempts: numberOr(undefined, attempts),
      deferrals: numberOr(undefined, deferrals),
      graceRounds: numberOr(undefined, graceRounds),
      leaseSeconds: numberOr(null, leaseSeconds),
      priority: numberOr(undefined, priority),
      rank: numberOr(undefined, rank),
      uniqueKey: uniqueKey === '' ? null : uniqueKey,
    } satisfies { readonly [field in keyof JobHeader]: unknown },
    id: fields[9] ?? '',
    body: fields[12] !== '' && Buffer.isBuffer(largeBody) ? textOrBytes(largeBody) : inline,
  };
}

function fieldsOf(text: string): string[] | null {
  if (!text.startsWith(MAGIC)) return null;
  const fields: string[] = [];
  let start = MAGIC.length;
  while (fields.length < FIELDS) {
    const end = text.indexOf('|', start);
    if (end < 0) return null;
    fields.push(text.slice(start, end));
    start = end + 1;
  }
  return fields;
}

/** Returns `empty` for an empty field, and the text itself if it is not a number. */
function numberOr(empty: null | undefined, text = ''): unknown {
  if (text === '') return empty;
  // Most fields are 0, and this runs eight times for each job.
  if (text === '0') return 0;
  return NUMBER.test(text) ? Number(text) : text;
}

function textOrBytes(bytes: Buffer): string | Uint8Array {
  return utf8Text(bytes) ?? new Uint8Array(bytes);
}

/** Returns the fields that precede the id. */
export function headOf(header: JobHeader): string {
  const { v, serial, attempts, deferrals, graceRounds, leaseSeconds, priority, rank, uniqueKey } = header;
  return (
    `${v}|${serial}|${attempts}|${deferrals}|${graceRounds}|${leaseSeconds ?? ''}|` +
    `${priority}|${rank}|${uniqueKey ?? ''}`
  );
}

/** A rank that a sorted set cannot order by counts as 0. */
export function rankOf({ header }: Pick<NewJob, 'header'>): number {
  return Number.isInteger(header.rank) && Math.abs(header.rank) <= 1_000 ? header.rank : 0;
}

/** Counts the bytes only if it must. A character is one to three bytes. */
export function isLargerThan(bytes: number, text: string): boolean {
  return text.length > bytes || (text.length * 3 > bytes && Buffer.byteLength(text) > bytes);
}

/** This may also be true for an untracked job with the word in its data, which only gives that job a locator. */
function mentionsTracking(body: string): boolean {
  return body.includes('"track"');
}

/**
 * Returns the field of a large body in `bodies`, or '' for a small body. The id would not do: a chain's job that was
 * stored twice has it twice, and the first to end would delete the body.
 */
export function refOf(body: string, version = FEATURES_VERSION): string {
  if (!isLargerThan(LARGEST_INLINE_BYTES, body)) return '';
  // A push puts `requires` last, so the body of a tracked job is not searched as a whole.
  const isTracked =
    version >= FEATURES_VERSION && (mentionsTracking(body.slice(-REQUIRES_LENGTH)) || mentionsTracking(body));
  return (isTracked ? 't' : '') + randomText(12, 'hex');
}

/** Whether the job is tracked, and has no delay, priority, unique key, group or large body. */
export function isOnlyTracked({ delaySeconds, header, group, body }: NewJob): boolean {
  if (delaySeconds !== 0 || header.rank !== 0 || header.uniqueKey !== null || group !== undefined)
    return false;
  return header.v >= FEATURES_VERSION && !isLargerThan(LARGEST_INLINE_BYTES, body) && mentionsTracking(body);
}

/** Returns the 8 arguments that scripts/parts/store-job.lua reads for a new job. */
export function argumentsOf(job: NewJob): Argument[] {
  const { id, header, body, delaySeconds, runAt } = job;
  const ref = refOf(body, header.v);
  const head = `${headOf(header)}|${id}`;
  const delayMs = delayMsOf(delaySeconds);
  const delay = runAt === undefined ? delayMs : `${delayMs} ${runAt} ${Date.now()}`;
  return [delay, rankOf(job), header.uniqueKey ?? '', id, head, ref, body, job.group ?? ''];
}

/**
 * Returns the shorter script for the jobs and its arguments, or null if neither can store all of them. Many jobs share one
 * argument, because an argument costs the client and the server more than its bytes do.
 */
export function shortStoreOf(jobs: readonly NewJob[]): ['storePlain' | 'storeTracked', Argument[]] | null {
  if (!areUniform(jobs) || jobs[0].delaySeconds !== 0 || rankOf(jobs[0]) !== 0) return null;
  if (jobs[0].group !== undefined) return null;
  const tracked =
    jobs[0].header.v < FEATURES_VERSION
      ? 0
      : jobs.filter((job) => job.isLazy ?? mentionsTracking(job.body)).length;
  if (tracked > 0 && tracked < jobs.length) return null;
  const lines: string[] = [];
  for (const { id, body } of jobs) {
    // A push writes no line breaks, but a job that is moved from another backend may contain them.
    if (isLargerThan(LARGEST_INLINE_BYTES, body) || body.includes('\n') || id.includes('\n')) return null;
    lines.push(id, body);
  }
  const args = [`${MAGIC}${headOf(jobs[0].header)}|`];
  for (let from = 0; from < lines.length; from += 2 * JOBS_PER_ARGUMENT) {
    args.push(lines.slice(from, from + 2 * JOBS_PER_ARGUMENT).join('\n'));
  }
  return [tracked === 0 ? 'storePlain' : 'storeTracked', args];
}
