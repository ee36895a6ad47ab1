// A test cannot fill a disk without root, so these use the limits that the databases offer.
import { statSync } from 'node:fs';
import { describe, expect, it, onTestFinished } from 'vitest';
import {
  classifyMysql,
  classifyPostgresql,
  classifySqlite,
} from '../../../lib/backends/sql/dialects/driver-errors.js';
import { StatementFailed, translateError } from '../../../lib/backends/sql/server-errors.js';
import type { SqlBackend } from '../../../lib/backends/sql/sql.backend.js';
import { migrateSqlQueue } from '../../../lib/sql.js';
import { started } from '../../support/processes/private-server.js';
import { isTested } from '../../support/servers.js';
import { migrated, newJob, openBackend, queryOnce } from '../../support/sql/files.js';
import { newPrivateMariadb } from '../../support/sql/private-mariadb.js';
import { newQueueDatabase } from '../../support/sql/server-queue.js';
import { driverNamed } from '../../support/sql/servers.js';

const USE = { holdsJobs: true, holdsState: false };
const NAMES_DISK = { message: expect.stringContaining('disk') };

/** Pushes jobs until one is rejected. Returns its outcome, and the number of those before it. */
async function fill(backend: SqlBackend, bytes: number) {
  for (let stored = 0; ; stored += 1) {
    const [outcome] = await backend.store([newJob({ body: `"${'x'.repeat(bytes)}"` })]);
    if (outcome.status !== 'applied') return { outcome, stored };
  }
}

describe('a full disk', () => {
  it(
    'is named by a push and the server check on SQLite, and loses no job',
    { tags: ['no-server'] },
    async () => {
      const { orm, backend } = await migrated();
      const limitTo = (pages: number) => orm.em.getConnection().execute(`pragma max_page_count = ${pages}`);
      await limitTo(150);
      expect((await backend.checkServer(USE)).write.status).toBe('ok');
      const { outcome, stored } = await fill(backend, 20_000);
      expect(outcome).toMatchObject({ status: 'refused', error: NAMES_DISK });
      expect((await backend.checkServer(USE)).write).toMatchObject({ status: 'rejecting', ...NAMES_DISK });

      await limitTo(10_000);
      expect((await backend.checkServer(USE)).write.status).toBe('ok');
      expect(await backend.reserve(['mail'], 100)).toHaveLength(stored);
    },
  );

  it(
    "is tested with a write that reaches SQLite's files, and that leaves no trace",
    { tags: ['no-server'] },
    async () => {
      const { file, orm, backend } = await migrated();
      const read = (pragma: string) => orm.em.getConnection().execute(`pragma ${pragma}`);
      const before = [await read('cache_size'), await read('page_count')];
      await read('wal_checkpoint(truncate)');
      await backend.checkServer(USE);
      expect(statSync(`${file}-wal`).size).toBeGreaterThan(100_000);
      expect([await read('cache_size'), await read('page_count')]).toEqual(before);
    },
  );

  it.runIf(isTested('postgres'))("is tested with a write that reaches PostgreSQL's disk", async () => {
    const connection = await newQueueDatabase(driverNamed('postgresql'));
    const backend = await openBackend({ connection });
    const written = 'select temp_bytes from pg_stat_database where datname = current_database()';
    expect((await backend.checkServer(USE)).write.status).toBe('ok');
    await expect
      .poll(async () => Number((await queryOnce({ connection }, written))[0].temp_bytes), {
        timeout: 30_000,
        interval: 250,
      })
      .toBeGreaterThan(100_000);
  });

  it.runIf(isTested('mariadb'))(
    'is named by a push and the server check on MariaDB',
    { tags: ['release'] },
    async () => {
      const limits = ['--innodb-file-per-table=0', '--innodb-data-file-path=ibdata1:12M:autoextend:max:16M'];
      const server = await started(await newPrivateMariadb(limits));
      onTestFinished(() => server.remove());
      const url = `mysql://root@127.0.0.1:${server.port}`;
      await queryOnce({ url: `${url}/mysql` }, 'create database shop');
      await migrateSqlQueue({ url: `${url}/shop` });
      const backend = await openBackend({ url: `${url}/shop` });
      expect((await fill(backend, 4_000)).outcome).toMatchObject({ status: 'refused', error: NAMES_DISK });
      expect((await backend.checkServer(USE)).write).toMatchObject({ status: 'rejecting', ...NAMES_DISK });
    },
  );

  it.each([
    [
      'QUEUE_SERVER_REFUSED',
      classifyPostgresql,
      'could not extend file',
      { code: '53100', severity: 'ERROR' },
    ],
    [
      'QUEUE_OUTCOME_UNKNOWN',
      classifyPostgresql,
      'could not write to file',
      { code: '53100', severity: 'PANIC' },
    ],
    [
      'QUEUE_SERVER_REFUSED',
      classifyPostgresql,
      'could not extend file: Disk quota exceeded',
      { code: 'XX000', severity: 'ERROR' },
    ],
    ['QUEUE_SERVER_REFUSED', classifyMysql, 'The table is full', { errno: 1114, sqlState: 'HY000' }],
    [
      'QUEUE_OUTCOME_UNKNOWN',
      classifyMysql,
      'Got error 28 during COMMIT',
      { errno: 1180, sqlState: 'HY000' },
    ],
    ['QUEUE_OUTCOME_UNKNOWN', classifySqlite, 'I/O error', { code: 'SQLITE_IOERR_WRITE' }],
    ['QUEUE_OUTCOME_UNKNOWN', classifySqlite, 'I/O error', { code: 'ERR_SQLITE_ERROR', errcode: 778 }],
  ])('is named by a %s (%#)', { tags: ['no-server'] }, (code, classify, message, fields) => {
    const cause = Object.assign(new Error(message), fields);
    const error = translateError(new StatementFailed(classify(cause), cause), 'push()');
    expect(error).toMatchObject({ code, message: expect.stringMatching(/because.* disk/) });
  });
});
