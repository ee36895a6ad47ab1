import { describe, expect, it, onTestFinished, vi } from 'vitest';
import {
  classifyMysql,
  classifyPostgresql,
  classifySqlite,
  endsMysqlConnection,
} from '../../../lib/backends/sql/dialects/driver-errors.js';
import { SqlClient } from '../../../lib/backends/sql/sql-client.js';
import { QueueConfigurationException } from '../../../lib/contract/index.js';
import { migrateSqlQueue } from '../../../lib/sql.js';
import { newPrivateMariadb } from '../../support/sql/private-mariadb.js';
import { started } from '../../support/processes/private-server.js';
import { newQueueDatabase } from '../../support/sql/server-queue.js';
import { isTested } from '../../support/servers.js';
import { newJob, openBackend } from '../../support/sql/files.js';
import { administer, describeWithEachDriver, driverNamed, openServerOrm } from '../../support/sql/servers.js';

function errorWith(fields: object): Error {
  return Object.assign(new Error('from the server'), fields);
}

describe('the class of an error', { tags: ['no-server'] }, () => {
  it.each([
    ['25P04', 'FATAL', 'unknown'],
    ['25P04', 'ВАЖНО', 'unknown'],
    ['53200', 'FATAL', 'unknown'],
    ['XX000', 'PANIC', 'unknown'],
    ['ZZ999', 'SCHWERWIEGEND', 'unknown'],
    ['40003', 'ERROR', 'unknown'],
    ['57P03', 'FATAL', 'unreachable'],
    ['55006', 'ERROR', 'refused'],
    ['72000', 'ERROR', 'refused'],
    ['ZZ999', 'ERROR', 'refused'],
    ['53100', 'FEHLER', 'refused'],
    ['22001', 'ERROR', 'invalid'],
    ['42601', 'FEHLER', 'invalid'],
  ])('%s with severity %s is %s on PostgreSQL', (code, severity, failure) => {
    expect(classifyPostgresql(errorWith({ code, severity }))).toBe(failure);
  });

  it.each([
    [1637, 'HY000', 'refused'],
    [1030, 'HY000', 'refused'],
    [9999, 'HY000', 'refused'],
    [1226, '42000', 'refused'],
    [3101, '40000', 'locked'],
    [1180, 'HY000', 'unknown'],
    [1047, '08S01', 'unknown'],
    [1064, '42000', 'invalid'],
    [1366, 'HY000', 'invalid'],
  ])('%i with SQLSTATE %s is %s on MySQL', (errno, sqlState, failure) => {
    expect(classifyMysql(errorWith({ errno, sqlState }))).toBe(failure);
  });

  it.each([1290, 1792, 1836])(
    '%i of a read-only MySQL server changed nothing and ends the connection',
    (errno) => {
      const error = errorWith({ errno, sqlState: 'HY000' });
      expect([classifyMysql(error), endsMysqlConnection(error)]).toEqual(['refused', true]);
    },
  );

  it.each([
    ['SQLITE_ABORT_ROLLBACK', 516, 'refused'],
    ['SQLITE_SCHEMA', 17, 'refused'],
    ['SQLITE_FULL', 13, 'refused'],
    ['SQLITE_PERM', 3, 'forbidden'],
    ['SQLITE_BUSY_SNAPSHOT', 517, 'locked'],
    ['SQLITE_IOERR_FSYNC', 1034, 'unknown'],
    ['SQLITE_CONSTRAINT_CHECK', 275, 'invalid'],
  ])('%s (%i) is %s with both SQLite drivers', (code, errcode, failure) => {
    expect(classifySqlite(errorWith({ code }))).toBe(failure);
    expect(classifySqlite(errorWith({ code: 'ERR_SQLITE_ERROR', errcode }))).toBe(failure);
  });
});

describeWithEachDriver('after a failover', (driver) => {
  /** A backend whose connections are all read-only, as on a former primary. New ones reach the writer. */
  async function onFormerPrimary() {
    const { database = '' } = await newQueueDatabase(driver);
    const readOnly = `set session ${driver.name === 'postgresql' ? 'characteristics as ' : ''}transaction read only`;
    const orm = await openServerOrm(driver, database);
    const backend = await openBackend({ orm, poolSize: 1 });
    const sessions = vi.spyOn(SqlClient.prototype, 'session');
    onTestFinished(() => sessions.mockRestore());
    await backend.count('mail');
    await (sessions.mock.contexts[0] as SqlClient).session(({ run }) => run(readOnly));
    return backend;
  }

  it('a push is rejected once, and the next one reaches the writer', async () => {
    const backend = await onFormerPrimary();
    expect(await backend.store([newJob()])).toMatchObject([{ status: 'refused' }]);
    expect(await backend.store([newJob()])).toEqual([{ status: 'applied' }]);
  });

  it('a connection that only reads is replaced within five minutes', async () => {
    const backend = await onFormerPrimary();
    const now = performance.now.bind(performance);
    const clock = vi.spyOn(performance, 'now').mockImplementation(() => now() + 300_000);
    onTestFinished(() => clock.mockRestore());
    expect(await backend.store([newJob()])).toEqual([{ status: 'applied' }]);
  });
});

describe.runIf(isTested('mariadb'))('binlog_format = STATEMENT', () => {
  it('makes a push throw a configuration error', async () => {
    const driver = driverNamed('mariadb');
    const connection = await newQueueDatabase(driver);
    const signal = `signal sqlstate 'HY000' set mysql_errno = 1665`;
    await administer(
      driver,
      `create trigger unlogged before insert on kinetis_queue_jobs for each row ${signal}`,
      connection.database,
    );
    const backend = await openBackend({ connection });
    await expect(backend.store([newJob()])).rejects.toBeInstanceOf(QueueConfigurationException);
  });

  it('is a configuration error of a worker, doctor and a migration', { tags: ['release'] }, async () => {
    const server = await started(await newPrivateMariadb(['--log-bin=binlog', '--binlog-format=ROW']));
    onTestFinished(() => server.remove());
    const address = { host: '127.0.0.1', port: server.port, user: 'root', password: undefined };
    const admin = (await openServerOrm(driverNamed('mariadb'), 'mysql', address)).em.getConnection();
    await admin.execute('create database shop');
    const connection = { driver: 'mariadb', ...address, database: 'shop' } as const;
    await migrateSqlQueue(connection);
    await admin.execute('set global binlog_format = STATEMENT');
    const backend = await openBackend({ connection });
    await expect(backend.connect()).rejects.toBeInstanceOf(QueueConfigurationException);
    await expect(backend.diagnose()).rejects.toBeInstanceOf(QueueConfigurationException);
    await expect(migrateSqlQueue(connection, { tablePrefix: 'new_' })).rejects.toBeInstanceOf(
      QueueConfigurationException,
    );
    await admin.execute('set global binlog_format = MIXED');
    expect(await backend.store([newJob()])).toEqual([{ status: 'applied' }]);
  });
});
