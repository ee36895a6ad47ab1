import { writeFileSync } from 'node:fs';
import { describe } from 'vitest';
import type { StatePut, StateStore, StateWrite } from '../../../lib/contract/index.js';
import { kinetisQueueSql, type SqlConnectionOptions } from '../../../lib/sql.js';
import { isTested } from '../servers.js';
import { newJob, type NewJobFields, openDatabase, temporaryFile } from './files.js';
import { connectionTo, describeOnEachServer, newDatabase, type ServerDriver } from './servers.js';

export const KIND = 'kind';

export function write(
  name: string,
  ifVersion: string | null,
  put: Partial<StatePut> | null = {},
): StateWrite {
  return { kind: KIND, name, ifVersion, put: put && { version: 'v1', value: name, ...put } };
}

export const CLAIM = { run: 'run', startedAt: 1, claimMs: 60_000, worker: 'worker' };

/** The commit that pushes a job which a reserve can claim. */
export function trackedJob(fields: NewJobFields = {}) {
  const job = newJob({ header: { v: 2 }, body: '{"requires":["track"]}', ...fields });
  const value = '{"state":"waiting","name":"job","attempts":0,"pushedAt":1}';
  const status = write(job.id, null, { version: 'new', value, expires: { inMs: 30 * 86_400_000 } });
  return { writes: [{ ...status, kind: 'job' }], store: [job] };
}

export function namesOf(length: number, prefix = ''): string[] {
  return Array.from({ length }, (_, index) => prefix + String(index).padStart(6, '0'));
}

export async function statusesOf(
  ...call: [StateStore, ...Parameters<StateStore['write']>]
): Promise<string[]> {
  const [store, writes, options] = call;
  return (await store.write(writes, options)).map(({ status }) => status);
}

/** Describes a suite for SQLite, whose driver is null, and for each server. */
export function describeOnEachDatabase(title: string, suite: (driver: ServerDriver | null) => void): void {
  describe.runIf(isTested('sqlite'))(`${title} (sqlite)`, () => {
    suite(null);
  });
  describeOnEachServer(title, suite);
}

/** Creates a database with the tables that every connection needs. It is removed when the test ends. */
export function migratedDatabase(driver: ServerDriver | null, how = '') {
  return databaseAt(Infinity, driver, how, { inbox: false });
}

/** The same with the tables of that version, including those of the inbox. */
export async function databaseAt(
  version: number,
  driver: ServerDriver | null,
  how = '',
  options = { inbox: true },
) {
  const connection: SqlConnectionOptions =
    driver === null
      ? { driver: 'sqlite', file: await temporaryFile() }
      : connectionTo(driver, await newDatabase(driver, how));
  if (connection.driver === 'sqlite') writeFileSync(connection.file, '');
  const database = await openDatabase({ connection });
  const execute = (sql: string) =>
    database.executor.session({ acquireTimeoutMs: 45_000 }, (session) => session.run(sql));
  for (const { statements } of kinetisQueueSql(database.dialect.name, options).slice(0, version)) {
    for (const statement of statements) await execute(statement);
  }
  return { connection, database, execute };
}

/** Returns a statement that pushes a job to the queue `mail`, as a release does that can use older tables. */
export function insertOfOldJob(driver: ServerDriver | null): string {
  const { id, body } = newJob();
  const rank = driver === null || driver.name === 'postgresql' ? 'rank' : '`rank`';
  return (
    `insert into kinetis_queue_jobs (id, queue, state, due_at, ${rank}, v, serial, attempts, deferrals, grace_rounds, priority, ` +
    `stored_at, body) values ('${id}', 'mail', 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, '${body}')`
  );
}
