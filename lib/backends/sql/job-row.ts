import {
  type FailureCause,
  type JobState,
  leaseSecondsOf,
  type NewJob,
  type RawHeader,
  type Receipt,
  type ReservedItem,
  type ReturnSettlement,
  type StoredFailedJob,
  type StoredJob,
} from '../../contract/index.js';
import type { SqlRow } from './executor/sql-executor.js';

/** One delivery: the row, and the random token that its reservation wrote there. */
export class SqlReceipt {
  constructor(
    readonly seq: number,
    readonly token: string,
    readonly queue: string,
  ) {}

  /** The same for two receipts of one delivery only. */
  get key(): string {
    return `${this.seq}:${this.token}`;
  }
}

/** Receipts come back as they were handed out; anything else is a defect of the caller. */
export function asSqlReceipt(receipt: Receipt): SqlReceipt {
  if (receipt instanceof SqlReceipt) return receipt;
  throw new TypeError('settle(): expected a receipt of the sql backend, came one of another backend.');
}

/** A delay in whole milliseconds, rounded up: a delay is a floor. */
export function delayMsOf(delaySeconds: number): number {
  return Math.ceil(delaySeconds * 1_000);
}

/** Values of the insert statements. */
export interface JobColumns {
  readonly [name: string]: string | number | null;
}

export interface NewJobColumns extends JobColumns {
  readonly body: string;
}

/** The values of a new job, by the names that the insert statements have for them; `body` as it is stored. */
export function columnsOf(job: NewJob, body = encodeStoredBody(job.body)): NewJobColumns {
  const { id, queue, delaySeconds, header } = job;
  const { rank, v, serial, attempts, deferrals, graceRounds, leaseSeconds, priority, uniqueKey } = header;
  const delayMs = delayMsOf(delaySeconds);
  return {
    id,
    queue,
    state: delayMs > 0 ? 1 : 0,
    delayMs,
    rank,
    v,
    serial,
    attempts,
    deferrals,
    graceRounds,
    leaseSeconds,
    priority,
    uniqueKey,
    body,
  };
}

/** The queues that have more to do at once when these jobs are stored. */
export function readyQueuesOf(jobs: readonly NewJob[]): ReadonlySet<string> {
  return new Set(jobs.filter(({ delaySeconds }) => delaySeconds === 0).map(({ queue }) => queue));
}

export function seqsOf(rows: readonly SqlRow[]): number[] {
  return rows.map((row) => Number(row['seq']));
}

export function queuesOf(rows: readonly SqlRow[]): string[] {
  return rows.map((row) => String(row['queue']));
}

/** The values of a delivery that goes back to its queue; null for what stays as it is. */
export function returnOf({ changes, delaySeconds }: ReturnSettlement): JobColumns {
  const delayMs = delayMsOf(delaySeconds);
  return {
    state: delayMs > 0 ? 1 : 0,
    delayMs,
    attempts: changes.attempts ?? null,
    deferrals: changes.deferrals ?? null,
    graceRounds: changes.graceRounds ?? null,
    rank: changes.rank ?? null,
  };
}

/** Some drivers give the digits of an integer column whose values may exceed what a number holds exactly. */
function numeric(value: unknown): unknown {
  return typeof value === 'string' && /^-?\d{1,16}$/.test(value) ? Number(value) : value;
}

/** The header as it stands in a row; a rank above the priority counts for the round that a reservation begins. */
function rawHeaderOf(row: SqlRow, rank: unknown = row['priority']): RawHeader {
  return {
    v: numeric(row['v']),
    serial: numeric(row['serial']),
    attempts: numeric(row['attempts']),
    deferrals: numeric(row['deferrals']),
    graceRounds: numeric(row['grace_rounds']),
    leaseSeconds: row['lease_seconds'],
    priority: numeric(row['priority']),
    rank: numeric(rank),
    uniqueKey: row['unique_key'],
  };
}

const STATES: readonly JobState[] = ['ready', 'delayed', 'reserved'];

/** A row that is looked at; its `state` is the one by time. */
export function storedJobOf(row: SqlRow): StoredJob {
  const state = STATES[Number(row['state'])] ?? 'reserved';
  return {
    id: String(row['id']),
    queue: String(row['queue']),
    state,
    header: rawHeaderOf(row, state === 'reserved' ? row['priority'] : row['rank']),
    body: decodeStoredBody(row['body']),
    dueAt: state === 'ready' ? null : new Date(Number(row['due_at'])),
  };
}

export function storedFailedJobOf(row: SqlRow): StoredFailedJob {
  const stack = row['stack'];
  return {
    id: String(row['id']),
    queue: String(row['queue']),
    header: rawHeaderOf(row),
    body: decodeStoredBody(row['body']),
    failure: {
      cause: String(row['cause']) as FailureCause,
      error: String(row['error']),
      message: String(row['message']),
      stack: typeof stack === 'string' ? stack : null,
    },
    failedAt: new Date(Number(row['failed_at'])),
  };
}

/** What a reserved row is to the layers above; nothing in it is checked here. */
export function reservedItemOf(
  row: SqlRow,
  reservation: { readonly token: string; readonly leaseSeconds: number },
): ReservedItem {
  const queue = String(row['queue']);
  return {
    queue,
    receipt: new SqlReceipt(Number(row['seq']), reservation.token, queue),
    header: rawHeaderOf(row),
    body: decodeStoredBody(row['body']),
    leaseSeconds: leaseSecondsOf(row['lease_seconds'], reservation.leaseSeconds),
  };
}

/** What the narrowest of the id columns holds: ASCII, up to 64 characters. */
const STORABLE = /^[\x20-\x7e]{1,64}$/;

/**
 * Whether a job could be stored under this id. A server answers others with an error of its own: PostgreSQL a NUL, MariaDB
 * what its column's character set lacks.
 */
export function isStorableId(id: string): boolean {
  return STORABLE.test(id);
}

/**
 * How a body stands in a text column. Text is kept as it is. What a text column of some database would refuse or change
 * (bytes that are no UTF-8, NUL) stands as base64 behind a marker, and so does a text that begins with the marker
 * itself: nothing that is stored is ever taken for something else.
 */
const MARKER = 'base64:';
const UTF8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

function textOf(bytes: Uint8Array): string | null {
  try {
    return UTF8.decode(bytes);
  } catch {
    return null;
  }
}

function isPlain(text: string): boolean {
  return !text.startsWith(MARKER) && !text.includes('\0');
}

// oxlint-disable-next-line no-control-regex -- every character that an ASCII column holds, NUL left out above
const ASCII = /^[\x01-\x7f]*$/;

export interface BodyOptions {
  /** The database's encoding lacks characters, so that only ASCII stands as it is. */
  readonly asciiOnly?: boolean;
  /** A character that the stored text must not have. */
  readonly without?: string;
}

export function encodeStoredBody(
  body: string | Uint8Array,
  { asciiOnly = false, without }: BodyOptions = {},
): string {
  const text = typeof body === 'string' ? body : textOf(body);
  if (text !== null && isPlain(text) && (!asciiOnly || ASCII.test(text))) {
    if (without === undefined || !text.includes(without)) return text;
  }
  return MARKER + Buffer.from(typeof body === 'string' ? Buffer.from(body) : body).toString('base64');
}

/** Text for people (an error's message) as a column can hold it: without NUL, and escaped where only ASCII is kept. */
export function printable(text: string, asciiOnly = false): string {
  const whole = text.replaceAll('\0', '\uFFFD');
  if (!asciiOnly || ASCII.test(whole)) return whole;
  return whole.replace(/[^ -~\s]/gu, (character) => `\\u{${character.codePointAt(0)?.toString(16)}}`);
}

/** The body's text, or its bytes where they are no text. What was not written by `encodeStoredBody` comes back as it is. */
export function decodeStoredBody(stored: unknown): string | Uint8Array {
  if (typeof stored === 'string') return stored.startsWith(MARKER) ? decodeMarked(stored) : stored;
  if (stored instanceof Uint8Array) return stored;
  return String(stored);
}

function decodeMarked(stored: string): string | Uint8Array {
  const encoded = stored.slice(MARKER.length);
  const bytes = Buffer.from(encoded, 'base64');
  if (bytes.toString('base64') !== encoded) return stored;
  return textOf(bytes) ?? bytes;
}
