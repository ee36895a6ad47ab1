import { inspect } from 'node:util';
import { Client, Pool } from 'pg';
import { describe, expect, it, onTestFinished } from 'vitest';
import { ConnectionFailed, type QueueBackend } from '../../../lib/contract/index.js';
import { migrateSqlQueue, type PasswordFunction, sql, type SqlOptions } from '../../../lib/sql.js';
import { testBackendContext } from '../../../lib/testing/conformance/harness.js';
import { BROKEN_PASSWORDS, hangs } from '../../support/backends/broken-passwords.js';
import { newJob } from '../../support/backends/jobs.js';
import { waitFor } from '../../support/eventually.js';
import { started } from '../../support/processes/private-server.js';
import { isTested } from '../../support/servers.js';
import { newPrivatePostgres } from '../../support/sql/private-postgres.js';
import { newQueueDatabase } from '../../support/sql/server-queue.js';
import {
  administer,
  describeWithEachDriver,
  driverNamed,
  newDatabase,
  openServerOrm,
  urlOf,
} from '../../support/sql/servers.js';

async function open(options: SqlOptions): Promise<QueueBackend> {
  const backend = await sql(options)(testBackendContext());
  onTestFinished(() => backend.close());
  return backend;
}

const pushes = (backend: QueueBackend) =>
  waitFor('a push', async () => (await backend.store([newJob()]))[0]?.status === 'applied');

describeWithEachDriver('a password function', (driver) => {
  async function expectRecovery(brokenOnes: readonly PasswordFunction[]): Promise<void> {
    let current: PasswordFunction = hangs;
    const backend = await open({ connection: await newQueueDatabase(driver), password: () => current() });
    for (current of brokenOnes) {
      const error: unknown = await backend.count('mail').catch((thrown: unknown) => thrown);
      expect(error).toBeInstanceOf(ConnectionFailed);
      expect(String(error)).toContain('password function');
      expect(inspect(error, { depth: 9 })).not.toContain('hunter2');
    }
    current = () => driver.address.password ?? '';
    await pushes(backend);
  }

  it('that fails causes a transient error', () => expectRecovery(BROKEN_PASSWORDS.map(([, each]) => each)));

  it('that hangs causes a transient error', { tags: ['release'] }, () => expectRecovery([hangs]));
});

describe.runIf(isTested('mariadb'))('a renewed password on MariaDB', () => {
  it.each(['mariadb', 'mysql'] as const)('applies to the next connection of the %s driver', async (name) => {
    const driver = driverNamed(name);
    const database = await newDatabase(driver);
    let token = 'first';
    const password = async (): Promise<string> => token;
    const address = { ...driver.address, user: database, password: 'expired' };
    await administer(driver, `grant all on ${database}.* to ${database} identified by '${token}'`);
    onTestFinished(() => administer(driver, `drop user ${database}`));
    const url = urlOf({ name, address }, database);
    await migrateSqlQueue({ url, password });
    const ways = [
      { url, password },
      { connection: { driver: name, ...address, database, password } },
      { orm: await openServerOrm(driver, database, { user: database, password }) },
    ];
    const backends = await Promise.all(ways.map(open));
    await Promise.all(backends.map(pushes));
    token = 'second';
    await administer(driver, `alter user ${database} identified by '${token}'`);
    await administer(driver, `kill user ${database}`);
    await Promise.all(backends.map(pushes));
    expect((await backends[0]?.count('mail'))?.ready).toBe(2 * ways.length);
  });
});

describe.runIf(isTested('postgres'))('a renewed password on PostgreSQL', { tags: ['release'] }, () => {
  it('applies to the next connection', async () => {
    const server = await started(await newPrivatePostgres());
    onTestFinished(() => server.remove());
    const address = { host: '127.0.0.1', port: server.port, user: 'postgres' };
    const admin = new Client(address);
    await admin.connect();
    onTestFinished(() => admin.end());
    let token = 'first';
    const password = async (): Promise<string> => token;
    const { rows } = await admin.query('show hba_file');
    await admin.query(`copy (select 'host all all 127.0.0.1/32 scram-sha-256') to '${rows[0].hba_file}'`);
    await admin.query(`alter role postgres password '${token}'; select pg_reload_conf()`);
    const connection = { driver: 'postgresql', ...address, database: 'postgres', password } as const;
    await migrateSqlQueue(connection);
    const ways = [
      { url: urlOf({ name: 'postgresql', address }, 'postgres'), password },
      { connection },
      { pool: new Pool({ ...address, password }) },
      { orm: await openServerOrm(driverNamed('postgresql'), 'postgres', { ...address, password }) },
    ];
    const backends = await Promise.all(ways.map(open));
    await Promise.all(backends.map(pushes));
    token = 'second';
    await admin.query(`alter role postgres password '${token}'`);
    await admin.query(
      'select pg_terminate_backend(pid) from pg_stat_activity where client_port > 0 and pid <> pg_backend_pid()',
    );
    await Promise.all(backends.map(pushes));
    await expect(migrateSqlQueue({ ...connection, password: 'first' })).rejects.toThrow(ConnectionFailed);
  });
});
