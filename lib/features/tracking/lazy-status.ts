// The two stored forms of a lazy job's status: the claim in its lease, and its outcome. Both are JSON arrays, and part of the
// stored format. Nothing here does I/O or reads a clock.
//
// | What is stored                        | Status                                         |
// | ------------------------------------- | ---------------------------------------------- |
// | A message without a claim             | waiting                                        |
// | A message in its first lease          | running, until that lease ends                 |
// | Any other message with a claim        | running with an expired claim, as after a crash |
// | An outcome                            | succeeded                                      |
// | A record, whatever else is stored     | That record                                    |
import {
  type ClaimedMessage,
  FIRST_DELIVERY_SERIAL,
  type Outcome,
  type QueuedJob,
  type ReserveClaim,
} from '../../contract/index.js';
import { orUndefined } from '../../internal/or-undefined.js';
import type { JobRecord } from './job-record.js';
import { claimedByReserve } from './job-status.js';

type StoredClaim = readonly [startedAt: number, run: string, worker: string, appVersion: string | null];

type StoredOutcome = readonly [
  name: string,
  waitedMs: number,
  ranMs: number,
  worker: string | undefined,
  appVersion: string | null | undefined,
  more?: Partial<JobRecord>,
];

/** Returns a function that makes the `leaseClaim` of each reserve of one worker. */
export function claimWriter(worker: string, appVersion: string | null): (claim: ReserveClaim) => string {
  const escape = (character: string) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;
  const ofWorker = JSON.stringify([worker, appVersion])
    .slice(1)
    .replace(/[^!-~]/g, escape);
  return ({ startedAt, run }) => `[${startedAt},"${run}",${ofWorker}`;
}

/** `fresh` is the status of the job before its first delivery. `now` is the store's time, and the time of this status. */
export function statusOfMessage(
  message: ClaimedMessage,
  job: QueuedJob,
  fresh: JobRecord,
  now: number,
): JobRecord {
  const claim = orUndefined(() => JSON.parse(message.claim ?? '') as StoredClaim);
  // A record that is made from this status must outlive the delay.
  const delayMs = message.state === 'delayed' ? Number(message.dueAt) - now : 0;
  if (!Array.isArray(claim)) return delayMs > 0 ? { ...fresh, delaySeconds: delayMs / 1_000 } : fresh;
  const [startedAt, run, worker, appVersion] = claim as StoredClaim;
  // `complete()` raises the serial of its delivery.
  const isFirst = job.header.serial - Number(job.body.completed !== undefined) <= FIRST_DELIVERY_SERIAL;
  const claimMs = isFirst && message.state === 'reserved' ? Math.ceil(Number(message.dueAt) - now) : 0;
  return claimedByReserve(fresh, { startedAt, run, worker, appVersion, claimMs });
}

/** Returns the value of an outcome for a job that has succeeded in its first start. */
export function outcomeValueOf(succeeded: JobRecord): string {
  const { name, pushedAt, startedAt = 0, finishedAt = 0, worker, appVersion } = succeeded;
  const { args, result, exactResult, error, metadata, group, progress, log, forCopy } = succeeded;
  const more = { args, result, exactResult, error, metadata, group, progress, log, forCopy };
  const stored = [name, startedAt - pushedAt, finishedAt - startedAt, worker, appVersion] as const;
  const hasMore =
    result !== undefined || (args ?? error ?? metadata ?? group ?? progress ?? log) !== undefined;
  return JSON.stringify((hasMore ? [...stored, more] : stored) satisfies StoredOutcome);
}

/** Returns the outcome as the text of a record. One that is corrupt stays so, and is reported like a corrupt record. */
export function statusTextOf({ queue, finishedAt, value }: Outcome): string {
  const stored = orUndefined(() => JSON.parse(value) as StoredOutcome);
  if (!Array.isArray(stored)) return '';
  const [name, waitedMs, ranMs, worker, appVersion, more] = stored as StoredOutcome;
  const startedAt = finishedAt - ranMs;
  const times = { pushedAt: startedAt - waitedMs, startedAt, finishedAt };
  const status: JobRecord = {
    state: 'succeeded',
    name,
    queue,
    attempts: 1,
    ...times,
    worker,
    appVersion,
    ...more,
  };
  return JSON.stringify(status);
}
