// The arguments of the scripts commit.lua and ack.lua in scripts/state/, which describe their order.
import {
  areUniform,
  CLAIMABLE_FEATURES,
  type Commit,
  mayBeLazy,
  type NewJob,
  type ReserveClaim,
  type StateCheck,
  type StateWrite,
} from '../../contract/index.js';
import type { Argument } from './connection.js';
import { queueKey } from './keyspace.js';
import { argumentsOf, headOf, isOnlyTracked } from './member.js';
import type { RedisReceipt } from './receipt.js';
import { addWrite, fieldOf, notifiedBy, textOf, timeText } from './state/record-text.js';
import { shardOf } from './state/shards.js';

/** A write, or a check if it has no `put`. */
type WriteOrCheck = StateCheck & Partial<StateWrite>;

/** A command in a script takes a limited number of values. */
const RECORDS_PER_LIST = 250;
const CLAIMABLE = JSON.stringify(CLAIMABLE_FEATURES);

/** Whether the script can store the jobs without its code for keys, groups and other options. */
function areSimpleJobs(jobs: readonly NewJob[]): boolean {
  return jobs.length === 0 || (areUniform(jobs) && jobs.every(isOnlyTracked));
}

/** A caller may pass a write as a check, so its `put` is dropped. */
function recordsOf({ writes, checks = [] }: Commit): readonly WriteOrCheck[] {
  if (checks.length === 0) return writes;
  return [...writes, ...checks.map(({ kind, name, ifVersion }) => ({ kind, name, ifVersion }))];
}

/** Whether the record must be absent, and gets nothing but an expiry, as the status of a new job does. */
function isNewRecord({ ifVersion, put }: WriteOrCheck): boolean {
  if (ifVersion !== null || put === null) return false;
  return put === undefined || (put.expires !== undefined && (put.due ?? put.listed) === undefined);
}

/** Returns the commits as one, if each is the usual tracked push: a simple job, and a new record with its id as the name. */
export function mergePushes(changes: readonly Commit[]): Commit | undefined {
  const writes: StateWrite[] = [];
  const store: NewJob[] = [];
  for (const change of changes) {
    const [write, job] = [change.writes[0], change.store?.[0]];
    if (change.writes.length > 1 || change.store?.length !== 1 || change.remove || change.checks?.length)
      return undefined;
    if (!write || write.name !== job?.id || !isNewRecord(write) || write.put?.notifies) return undefined;
    writes.push(write);
    store.push(job);
  }
  const areDistinct = new Set(store.map(({ id }) => id)).size === store.length;
  return areDistinct && areSimpleJobs(store) ? { writes, store } : undefined;
}

/** The server has already accepted a lazy job, so its record does not count as new. */
function addsRecord({ ifVersion, put, name }: StateWrite): boolean {
  return ifVersion === null && put !== null && !mayBeLazy(name);
}

function actionOf({ marks: [mark] = [], remove, store = [] }: Commit, isMerged: boolean) {
  if (mark?.isUnclaimed) return ['mark', `${mark.id} ${mark.serial} unclaimed`] as const;
  if (mark !== undefined) return [mark.isOwn ? 'check' : 'mark', `${mark.id} ${mark.serial}`] as const;
  if (remove?.serial !== undefined) return ['store', `${remove.id} ${remove.serial}`] as const;
  if (!isMerged && (remove !== undefined || !areSimpleJobs(store)))
    return ['store', remove?.id ?? ''] as const;
  return [isMerged ? 'merged' : 'push', store[0] ? headOf(store[0].header) : ''] as const;
}

export function addCommit(args: Argument[], change: Commit, isMerged = false): void {
  const { writes, store = [] } = change;
  const records = recordsOf(change);
  const isNew = store.length > 0 || writes.some(addsRecord);
  const [action, target] = actionOf(change, isMerged);
  const isPush = action === 'push' || action === 'merged';
  const setLength = beginCommit(args, writes);
  // The last two are the lengths of the next two parts.
  const listsAt = args.push(Number(isNew), action, target, 0, 0);
  addNewRecords(args, records.filter(isNewRecord));
  const writesAt = args.length;
  for (const record of records) if (!isNewRecord(record)) addWriteOrCheck(args, record);
  args[listsAt - 2] = writesAt - listsAt;
  args[listsAt - 1] = args.length - writesAt;
  for (const job of store) {
    if (isPush) args.push(job.id, job.body);
    else args.push(...argumentsOf(job));
  }
  setLength();
}

export function addAck(args: Argument[], prefix: string, receipt: RedisReceipt, change: Commit): void {
  const setLength = beginCommit(args, change.writes);
  args.push(queueKey(prefix, receipt.queue, ''), receipt.token);
  for (const record of recordsOf(change)) addWriteOrCheck(args, record);
  setLength();
}

/** Returns the arguments of scripts/state/parts/claims.lua. */
export function claimArguments(claim: ReserveClaim | undefined): Argument[] {
  if (claim === undefined) return ['', '', '', ''];
  const { run, startedAt, claimMs, worker, appVersion } = claim;
  const fields = JSON.stringify({ run, startedAt, claimMs, worker, appVersion }).slice(1, -1);
  return [claimMs, run, fields, CLAIMABLE];
}

/** Returns a function to call after the commit's last argument. */
function beginCommit(args: Argument[], writes: readonly StateWrite[]): () => void {
  const first = args.push(notifiedBy(writes), 0);
  return () => void (args[first - 1] = args.length - first);
}

function addNewRecords(args: Argument[], records: readonly WriteOrCheck[]): void {
  for (const [shard, ofShard] of Map.groupBy(records, ({ name }) => shardOf(name))) {
    for (let from = 0; from < ofShard.length; from += RECORDS_PER_LIST) {
      const list = ofShard.slice(from, from + RECORDS_PER_LIST);
      args.push(shard + 1, list.length);
      for (const { kind, name } of list) args.push(fieldOf(kind, name));
      for (const { put } of list) args.push(timeText(put?.expires), put ? textOf(put) : '');
    }
  }
}

function addWriteOrCheck(args: Argument[], record: WriteOrCheck): void {
  args.push(shardOf(record.name) + 1);
  if (record.put === undefined)
    args.push(fieldOf(record.kind, record.name), record.ifVersion ?? '', '=', '', '');
  else addWrite(args, record as StateWrite);
}
