import {
  type ClaimedItem,
  delayMsOf,
  type ExtendSettlement,
  type FailureCause,
  type JobState,
  leaseSecondsOf,
  type NewJob,
  type QueueCounts,
  type RawHeader,
  type ReadyCounts,
  type Receipt,
  type Reservation,
  type ReturnSettlement,
  type StoredFailedJob,
  type StoredJob,
} from '../../contract/index.js';
import { utf8Text } from '../../internal/utf8.js';
import { isTrue } from './dialects/statement.js';
import type { SqlRow } from './executor/sql-executor.js';
import { decodeGroup, encodeGroup, GROUP_READY, groupedDueAt, timedMs } from './groups/group-row.js';
import { withRowVersion } from './inbox/failed-rows.js';
import { readStoredStack } from './stored-stack.js';

/** Identifies a delivery by its row and the random token that the reservation wrote there. */
export class SqlReceipt {
  constructor(
    readonly seq: number,
    readonly token: string,
    readonly queue: string,
    readonly isGrouped = false,
    /** Set by the reserve of a queue with limits or groups: the stored name of the group, and the time of the start. */
    readonly start?: { readonly group: string; readonly at: number },
  ) {}

  /** Two receipts have the same key only if they belong to the same delivery. */
  get key(): string {
    return `${this.seq}:${this.token}`;
  }
}

export function asSqlReceipt(receipt: Receipt): SqlReceipt {
  if (receipt instanceof SqlReceipt) return receipt;
  throw new TypeError(
    'settle(): the receipt is not from the sql backend. Pass the one that reserve() returned.',
  );
}

export interface JobColumns {
  readonly [name: string]: string | number | null;
}

export interface NewJobColumns extends JobColumns {
  readonly id: string;
  readonly queue: string;
  readonly uniqueKey: string | null;
  readonly body: string;
}

/** Returns the named values of the insert statements. `body` is the encoded body. */
export function columnsOf(job: NewJob, body = encodeStoredBody(job.body)): NewJobColumns {
  const { id, queue, delaySeconds, runAt = null, header } = job;
  const { rank, v, serial, attempts, deferrals, graceRounds, leaseSeconds, priority, uniqueKey } = header;
  const { state, delayMs, groupName, groupState } = placeOf(delayMsOf(delaySeconds), job.group);
  return {
    id,
    queue,
    state,
    delayMs,
    runAt,
    sentAt: runAt && Date.now(),
    groupName,
    groupState,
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

function placeOf(delayMs: number, group: string | undefined) {
  const state = delayMs > 0 ? 1 : 0;
  if (group === undefined) return { state, delayMs, groupName: null, groupState: null };
  const groupName = encodeGroup(group);
  return { state: 2, delayMs: state === 0 ? GROUP_READY : timedMs(delayMs), groupName, groupState: state };
}

export function hasGroup({ group }: NewJob): boolean {
  return group !== undefined;
}

/** Names the variant of `insert` that has the columns of these jobs. */
export function insertOf(jobs: readonly NewJob[]) {
  const name = jobs.some(hasGroup) ? 'insertGrouped' : 'insert';
  return jobs.some(({ runAt }) => runAt !== undefined) ? (`${name}Timed` as const) : name;
}

export function readyQueuesOf(jobs: readonly NewJob[]): ReadonlySet<string> {
  const queues = new Set<string>();
  for (const { queue, delaySeconds } of jobs) if (delaySeconds === 0) queues.add(queue);
  return queues;
}

export function seqsOf(rows: readonly SqlRow[]): number[] {
  return rows.map((row) => Number(row['seq']));
}

export function queuesOf(rows: readonly SqlRow[]): string[] {
  return rows.map((row) => String(row['queue']));
}

/** Returns the named values for a job that returns to its queue. A column that does not change is null. */
export function returnOf({ changes, delaySeconds, receipt }: ReturnSettlement): JobColumns {
  const delayMs = delayMsOf(delaySeconds);
  const place = { state: delayMs > 0 ? 1 : 0, delayMs };
  return {
    ...(asSqlReceipt(receipt).isGrouped ? { state: 2, delayMs: timedMs(delayMs) } : place),
    attempts: changes.attempts ?? null,
    deferrals: changes.deferrals ?? null,
    graceRounds: changes.graceRounds ?? null,
    rank: changes.rank ?? null,
  };
}

/** Returns the named values of an extension. `ms` is added to the clock. */
export function extensionOf({ seconds, receipt, claim }: ExtendSettlement): JobColumns {
  const ms = asSqlReceipt(receipt).isGrouped ? timedMs(delayMsOf(seconds)) : delayMsOf(seconds);
  return { ms, claim: claim ?? null };
}

/** Some drivers return a 64-bit integer column as a string or a bigint. */
function numeric(value: unknown): unknown {
  // Most columns are 0, and this runs seven times for each job.
  if (value === '0') return 0;
  if (typeof value === 'bigint') return Number(value);
  return typeof value === 'string' && /^-?\d{1,16}$/.test(value) ? Number(value) : value;
}

/** A rank that differs from the priority applies only until the job is reserved, so `rank` defaults to the priority. */
export function rawHeaderOf(row: SqlRow, rank: unknown = row['priority']): RawHeader {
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

/** The index of each state is its number in the table. */
export const JOB_STATES: readonly JobState[] = ['ready', 'delayed', 'reserved'];

/** The browse statements compute `state` from the current time. */
export function storedJobOf(row: SqlRow): StoredJob {
  const state = JOB_STATES[Number(row['state'])] ?? 'reserved';
  return {
    id: String(row['id']),
    queue: String(row['queue']),
    state,
    header: rawHeaderOf(row, state === 'reserved' ? row['priority'] : row['rank']),
    body: decodeStoredBody(row['body']),
    dueAt: state === 'ready' ? null : new Date(Number(row['due_at'])),
  };
}

/** Where a job stands, from the columns `state`, `due_at`, `token` and `now`. They tell this of a grouped job too. */
export function standingOf(row: SqlRow) {
  const [stored, storedDueAt] = [Number(row['state']), Number(row['due_at'])];
  const isGrouped = stored === 2 && storedDueAt >= GROUP_READY;
  const isWaiting = isGrouped ? row['token'] === null : stored !== 2;
  const dueAt = isGrouped ? groupedDueAt(storedDueAt) : storedDueAt;
  const isReady = stored === 0 || dueAt <= Number(row['now']);
  const state: JobState = isReady ? 'ready' : isWaiting ? 'delayed' : 'reserved';
  return { state, dueAt, isGrouped, isWaiting };
}

/** For the rows of `findJobs` and `findByKeys`. */
export function foundJobOf(row: SqlRow): StoredJob {
  const { state, dueAt } = standingOf(row);
  return storedJobOf({ ...row, state: JOB_STATES.indexOf(state), due_at: dueAt });
}

export function reservationOf(row: SqlRow): Reservation | null {
  const { isWaiting, isGrouped } = standingOf(row);
  if (isWaiting) return null;
  const job = foundJobOf(row);
  return { job, receipt: new SqlReceipt(Number(row['seq']), String(row['token']), job.queue, isGrouped) };
}

export function countsOf(row: SqlRow, keepsFailed: boolean): QueueCounts {
  const { oldest_ms: oldestMs = null } = row;
  return {
    ready: Number(row['ready_jobs']),
    delayed: Number(row['delayed_jobs']),
    reserved: Number(row['reserved_jobs']),
    failed: keepsFailed ? Number(row['failed_jobs']) : null,
    oldestReadySeconds: oldestMs === null ? null : Math.max(0, Number(oldestMs) / 1_000),
    paused: isTrue(row['paused']),
  };
}

export function readyCountsOf(row: SqlRow = {}): ReadyCounts {
  const { ready, oldestReadySeconds, paused } = countsOf(row, false);
  return { ready, oldestReadySeconds, paused, isEmpty: ready === 0 && !isTrue(row['has_others']) };
}

export function storedFailedJobOf(row: SqlRow): StoredFailedJob {
  const { stack, run } = readStoredStack(row['stack']);
  return {
    id: String(row['id']),
    queue: String(row['queue']),
    header: rawHeaderOf(withRowVersion(row)),
    body: decodeStoredBody(row['body']),
    failure: {
      cause: String(row['cause']) as FailureCause,
      error: String(row['error']),
      message: String(row['message']),
      stack,
    },
    failedAt: new Date(Number(row['failed_at'])),
    place: Number(row['seq']),
    ...(run && { run }),
  };
}

/** Validates nothing: the worker decides what to do with a malformed job. */
export function reservedItemOf(
  row: SqlRow,
  token: string,
  defaultLeaseSeconds: number,
  hasLeaseClaim: boolean,
): ClaimedItem {
  const queue = String(row['queue']);
  const isGrouped = (row['group_name'] ?? null) !== null;
  const at = row['started_at'];
  const start = at === undefined ? undefined : { group: String(row['group_name'] ?? ''), at: Number(at) };
  const item = {
    queue,
    receipt: new SqlReceipt(Number(row['seq']), token, queue, isGrouped, start),
    header: rawHeaderOf(row),
    body: decodeStoredBody(row['body']),
    leaseSeconds: leaseSecondsOf(row['lease_seconds'], defaultLeaseSeconds),
    // The reserve of a queue with limits or groups stores none.
    hasLeaseClaim: hasLeaseClaim && start === undefined,
  };
  if (row['claimed_at'] !== undefined) return Object.assign(item, { claimedAt: Number(row['claimed_at']) });
  return isGrouped ? Object.assign(item, { group: decodeGroup(row['group_name']) }) : item;
}

/**
 * Whether the id fits the narrowest id column, which holds 64 ASCII characters. Looking up another id can be an error:
 * PostgreSQL rejects NUL, and MariaDB rejects characters that the column's character set lacks.
 */
export function isStorableId(id: string): boolean {
  return /^[\x20-\x7e]{1,64}$/.test(id);
}

/**
 * A body is stored as plain text, unless some database would reject or change it (NUL, or invalid UTF-8). It is then
 * stored as this marker followed by base64. So is a body that begins with the marker, to keep decoding unambiguous.
 */
const MARKER = 'base64:';
// oxlint-disable-next-line no-control-regex -- every ASCII character except NUL
const ASCII = /^[\x01-\x7f]*$/;

interface BodyOptions {
  /** Set if the database's encoding lacks some characters. Only ASCII is then stored as plain text. */
  readonly asciiOnly?: boolean;
  /** A character that the stored text must not contain. */
  readonly without?: string;
}

/** Joins the values of a batch on PostgreSQL. JSON never contains it, and any other text that does is stored as base64. */
export const SEPARATOR = '\u001E';

/** Returns the texts as one parameter. Each follows a separator, because PostgreSQL would split a lone empty text into nothing. */
export function joinTexts(texts: readonly (string | null)[]): string {
  return ['', ...texts].join(SEPARATOR);
}

export function encodeStoredBody(
  body: string | Uint8Array,
  { asciiOnly = false, without }: BodyOptions = {},
): string {
  const text = typeof body === 'string' ? body : utf8Text(body);
  if (text !== null && !text.startsWith(MARKER) && !text.includes('\0') && (!asciiOnly || ASCII.test(text))) {
    if (without === undefined || !text.includes(without)) return text;
  }
  return MARKER + Buffer.from(body).toString('base64');
}

/** Makes an error message storable. It replaces NUL and, with `asciiOnly`, escapes other characters. */
export function printable(text: string, asciiOnly = false): string {
  const whole = text.replaceAll('\0', '\uFFFD');
  if (!asciiOnly || ASCII.test(whole)) return whole;
  return whole.replace(/[^ -~\s]/gu, (character) => `\\u{${character.codePointAt(0)?.toString(16)}}`);
}

/** Returns bytes if the body is not valid UTF-8. A value that `encodeStoredBody()` did not write is returned unchanged. */
export function decodeStoredBody(stored: unknown): string | Uint8Array {
  if (typeof stored !== 'string') return stored instanceof Uint8Array ? stored : String(stored);
  if (!stored.startsWith(MARKER)) return stored;
  const encoded = stored.slice(MARKER.length);
  const bytes = Buffer.from(encoded, 'base64');
  if (bytes.toString('base64') !== encoded) return stored;
  return utf8Text(bytes) ?? bytes;
}
