// The short form of the usual tracked pushes on PostgreSQL: one statement that locks and compares nothing.
import { areUniform, type NewJob } from '../../../contract/index.js';
import { type NotifyOptions, SHORT_LOCK_WAIT_MS } from '../dialects/sql-dialect.js';
import type { SqlSession } from '../executor/sql-executor.js';
import { joinTexts } from '../job-row.js';
import type { SqlCommit } from './commits.js';
import type { PostgresqlState } from './postgresql-state.js';
import { areUniformRecords, type WriteColumns } from './state-dialect.js';

/** Uniform jobs and uniform records. Each record has the id of its job as the name. */
export interface UniformPush {
  readonly jobs: readonly [NewJob, ...NewJob[]];
  readonly records: readonly [WriteColumns, ...WriteColumns[]];
}

/** Returns one push with the effect of all changes, if there is one. */
export function asUniformPush(changes: readonly SqlCommit[]): UniformPush | undefined {
  const jobs: NewJob[] = [];
  const records: WriteColumns[] = [];
  for (const { writes, store, ack, remove, isGrouped } of changes) {
    if (ack || remove || isGrouped || writes.length !== store.length) return undefined;
    for (const job of store) jobs.push(job);
    for (const write of writes) records.push(write);
  }
  if (!areUniform(jobs) || !areUniformRecords(records)) return undefined;
  return records.every(({ name }, index) => name === jobs[index]?.id) ? { jobs, records } : undefined;
}

/** Stores all of the push, and returns the time. It fails as a duplicate if one of the records has a row, even an expired one. */
export async function storeUniformPush(
  session: SqlSession,
  { sql, queue }: PostgresqlState,
  { jobs, records }: UniformPush,
  options: NotifyOptions,
): Promise<number> {
  const [{ kind, version, expiresInMs, value }] = records;
  const [row] = await queue.storeUniform(
    session,
    jobs.length === 1 ? sql.push : sql.pushSeveral,
    jobs,
    options,
    {
      kind,
      version,
      expiresInMs,
      value: jobs.length === 1 ? value : joinTexts(records.map((record) => record.value)),
      lockWaitMs: SHORT_LOCK_WAIT_MS,
    },
  );
  return Number(row?.['now']);
}
