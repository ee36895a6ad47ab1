import Database from 'better-sqlite3';
import { describe, expect, it, onTestFinished } from 'vitest';
import { resultOfFailure } from '../../../lib/backends/sql/check-server/failures.js';
import { StatementFailed } from '../../../lib/backends/sql/server-errors.js';
import { QueueAdmin } from '../../../lib/index.js';
import { migrateSqlQueue } from '../../../lib/sql.js';
import { findingsOf } from '../../cli/support/findings.js';
import { waitFor } from '../../support/eventually.js';
import { started } from '../../support/processes/private-server.js';
import { isTested } from '../../support/servers.js';
import { newJob, openBackend, openDatabase, openOrm, temporaryFile } from '../../support/sql/files.js';
import { granted } from '../../support/sql/grants.js';
import { isLockAwaited } from '../../support/sql/lock-waits.js';
import { newPrivateMariadb } from '../../support/sql/private-mariadb.js';
import { startPgbouncer } from '../../support/sql/private-pgbouncer.js';
import { newQueueDatabase, queueOver } from '../../support/sql/server-queue.js';
import {
  administer,
  describeOnEachServer,
  driverNamed,
  openServerOrm,
  urlOf,
} from '../../support/sql/servers.js';

const USE = { holdsJobs: true, holdsState: true };
const RELEASE = { tags: ['release'] };

async function concernsOf(backend) {
  const findings = await new QueueAdmin(queueOver(backend)).findings({
    waitedSeconds: 0.001,
    observeSeconds: 0.01,
  });
  return findings.filter(({ level, cause }) => level !== 'ok' && cause !== 'slow-server');
}

/** Runs statements on a connection that stays open until the test ends, and returns its id. */
async function hold(driver, connection, ...statements) {
  const { executor } = await openDatabase({ connection });
  return new Promise((resolve, reject) => {
    const finished = new Promise((end) => onTestFinished(end));
    const work = async (session) => {
      const [{ id }] = await session.all(driver.ownId);
      for (const statement of statements) await session.run(statement);
      resolve(id);
      await finished;
    };
    executor.session({ acquireTimeoutMs: 20_000 }, work).catch(reject);
  });
}

const doctor = (driver, { database }) =>
  findingsOf({ QUEUE_CONNECTION: 'sql', DB_URL: urlOf(driver, database) });
const naming = (pid) => expect.stringContaining(`pid ${pid}`);

describeOnEachServer('the check of the server', (driver) => {
  const isPostgresql = driver.name === 'postgresql';
  const lock = (table, mode) =>
    isPostgresql
      ? [
          'begin',
          `lock table kinetis_queue_${table} in ${mode === 'read' ? 'share' : 'access exclusive'} mode`,
        ]
      : [`lock tables kinetis_queue_${table} ${mode}`];

  it.runIf(isPostgresql)(
    "names a transaction that blocks others on the application's table",
    RELEASE,
    async () => {
      const connection = await newQueueDatabase(driver);
      const backend = await openBackend({ connection });
      const pid = await hold(
        driver,
        connection,
        'create table orders (id int)',
        'begin',
        'lock table orders',
      );
      const waiting = hold(driver, connection, 'select from orders').catch(() => undefined);
      const concern = await waitFor('the finding', async () => (await concernsOf(backend))[0]);
      expect(concern).toMatchObject({ cause: 'old-transaction', message: naming(pid) });
      // From this many transactions on, doctor also sees that it holds back vacuum.
      await hold(
        driver,
        connection,
        'do $$ begin for n in 1..10000 loop perform txid_current(); commit; end loop; end $$',
      );
      const { findings } = await doctor(driver, connection);
      expect(findings.filter(({ message }) => message.includes(`pid ${pid}`))).toMatchObject([
        { cause: 'old-transaction' },
      ]);
      await administer(driver, `select pg_terminate_backend(${pid})`);
      await waiting;
    },
  );

  it('leaves no row, and reports what rejects a real row or lacks a table', async () => {
    const connection = await newQueueDatabase(driver);
    const backend = await openBackend({ connection });
    expect(await backend.checkServer(USE)).toMatchObject({ read: { status: 'ok' }, write: { status: 'ok' } });
    expect(await backend.checkServer(USE)).not.toHaveProperty('areLocksUnchecked');
    // These fail if a row is left.
    await hold(
      driver,
      connection,
      'alter table kinetis_queue_jobs add constraint no_jobs check (attempts < 0)',
      'alter table kinetis_queue_state_records add check (updated_at < 0)',
    );
    expect(await concernsOf(backend)).toMatchObject([
      { cause: 'rejecting', level: 'warning', message: expect.stringContaining('no_jobs') },
    ]);
    await hold(driver, connection, 'drop table kinetis_queue_failed_jobs');
    expect((await backend.checkServer(USE)).read).toMatchObject({
      status: 'rejecting',
      message: expect.stringContaining('failed_jobs'),
    });
  });

  it('reports a lock instead of a missing worker, while the pool is blocked', async () => {
    const connection = await newQueueDatabase(driver);
    const backend = await openBackend({ connection, poolSize: 1 });
    await backend.store([newJob()]);
    const pid = await hold(driver, connection, ...lock('jobs', 'write'));
    backend.count('default').catch(() => undefined);
    const [concerns, { code, about }] = await Promise.all([concernsOf(backend), doctor(driver, connection)]);
    expect(concerns).toMatchObject([
      { cause: 'locked', ...(driver.server !== 'mariadb' && { message: naming(pid) }) },
    ]);
    expect([code, about('server'), about('grants')]).toMatchObject([1, [{ cause: 'locked' }], []]);
  });

  it.each(['jobs', 'failed_jobs'])('reports a lock that lets %s be read', RELEASE, async (table) => {
    const connection = await newQueueDatabase(driver);
    const backend = await openBackend({ connection });
    await backend.store([newJob()]);
    await hold(driver, connection, ...lock(table, 'read'));
    expect(await concernsOf(backend)).toMatchObject([
      { cause: 'locked', message: expect.stringContaining(table) },
    ]);
  });

  it('reports locked jobs, but not an open transaction that has only added a row', RELEASE, async () => {
    const connection = await newQueueDatabase(driver);
    const backend = await openBackend({ connection });
    await backend.store([newJob(), newJob()]);
    const orm = await openServerOrm(driver, connection.database);
    const em = orm.em.fork();
    await em.begin({ isolationLevel: 'read committed' });
    onTestFinished(() => em.rollback());
    await backend.store([newJob()], { transaction: em });
    // InnoDB refreshes its list of transactions only after a pause between two reads.
    await expect
      .poll(async () => (await backend.checkServer(USE)).oldestTransaction?.seconds, {
        interval: 1_000,
        timeout: 30_000,
      })
      .toBeGreaterThan(6);
    expect(await concernsOf(backend)).toMatchObject([{ cause: 'no-worker' }]);
    const [{ id }] = await em.execute(driver.ownId);
    await em.execute("update kinetis_queue_jobs set priority = 1 where body <> 's3cret'");
    const concerns = await concernsOf(backend);
    expect(concerns).toMatchObject([{ cause: 'locked', message: naming(id) }, { cause: 'no-worker' }]);
    expect(JSON.stringify(concerns)).not.toContain('s3cret');
  });

  it.each([
    ['state_records', 'write'],
    ['groups', 'read'],
  ])('checks the queues behind a lock on the unused table %s', RELEASE, async (table, mode) => {
    const connection = await newQueueDatabase(driver);
    const backend = await openBackend({ connection });
    await backend.store([newJob()]);
    await hold(driver, connection, ...lock(table, mode));
    const [concerns, { about }] = await Promise.all([concernsOf(backend), doctor(driver, connection)]);
    const locked = { cause: 'locked', level: 'warning', message: expect.stringContaining(table) };
    expect(concerns).toMatchObject([locked, { cause: 'no-worker' }]);
    expect(about('server').at(-1)).toMatchObject({ cause: 'locked' });
  });

  it('starts no check that would wait to read the overrides', RELEASE, async () => {
    const connection = await newQueueDatabase(driver);
    const backend = await openBackend({ connection });
    await hold(driver, connection, ...lock('groups', 'write'));
    expect(await concernsOf(backend)).toMatchObject([{ cause: 'locked', level: 'problem' }]);
  });

  it("reports neither brief locks nor a running job's own row", RELEASE, async () => {
    const connection = await newQueueDatabase(driver);
    const backend = await openBackend({ connection });
    await backend.store([newJob(), newJob()]);
    const change = (seq, values = 'serial = serial + 1') =>
      `update kinetis_queue_jobs set ${values} where seq = ${seq}`;
    const work = (seconds) => `select ${isPostgresql ? 'pg_sleep' : 'sleep'}(${seconds})`;
    await hold(driver, connection, change(1, "state = 2, token = 'a'"), change(2, 'due_at = 0'));
    const pid = await hold(driver, connection, 'begin', change(1));
    const brief = [change(2), work(0.5), 'commit', 'begin'];
    let isDone = false;
    const changing = hold(
      driver,
      connection,
      'begin',
      work(5),
      ...Array.from({ length: 6 }, () => brief).flat(),
    ).finally(() => (isDone = true));
    const locks = new Set();
    await expect
      .poll(async () => (locks.add((await backend.checkServer(USE)).lock), isDone), { timeout: 25_000 })
      .toBe(true);
    await changing;
    expect([...locks]).toEqual([undefined]);

    const orm = await openServerOrm(driver, connection.database);
    orm.em
      .getConnection()
      .execute(change(1, 'due_at = 1'))
      .catch(() => undefined);
    onTestFinished(() =>
      administer(driver, isPostgresql ? `select pg_terminate_backend(${pid})` : `kill ${pid}`),
    );
    await expect
      .poll(async () => (await backend.checkServer(USE)).lock?.mend, { timeout: 15_000 })
      .toContain('complete()');
  });

  it.runIf(!isPostgresql)('shows a monitor the oldest transaction', RELEASE, async () => {
    const { backendOf, connectionOf } = await granted(driver);
    await administer(driver, `grant process on *.* to ${connectionOf('monitor').user}`);
    const monitor = await backendOf('monitor');
    expect(await monitor.checkServer({ ...USE, holdsState: false })).toHaveProperty('oldestTransaction');
  });

  it('names the holder of a record for which another connection waits', RELEASE, async () => {
    const connection = await newQueueDatabase(driver);
    const backend = await openBackend({ connection });
    const insert =
      "insert into kinetis_queue_state_records (kind, name, version, updated_at, value) values ('a', 'b', '', 0, '')";
    const orm = await openServerOrm(driver, connection.database);
    const pid = await hold(driver, connection, 'begin', insert);
    orm.em
      .getConnection()
      .execute(insert)
      .catch(() => undefined);
    await expect
      .poll(() => concernsOf(backend), { interval: 1_000, timeout: 25_000 })
      .toMatchObject([{ cause: 'locked', message: naming(pid) }]);
  });

  it("tells a viewer's account from a revoked grant", RELEASE, async () => {
    const { backendOf, connectionOf } = await granted(driver);
    const jobs = { holdsJobs: true, holdsState: false };
    for (const role of ['reader', 'monitor', 'pusher'])
      expect((await (await backendOf(role)).checkServer(jobs)).write.status).toBe('skipped');
    const worker = await backendOf('worker');
    expect(await concernsOf(worker)).toEqual([]);
    const { user, database } = connectionOf('worker');
    await administer(driver, `revoke delete on kinetis_queue_jobs from ${user}`, database);
    const concerns = await concernsOf(worker);
    expect(concerns).toMatchObject([{ cause: 'rejecting' }]);
    expect(JSON.stringify(concerns)).not.toContain(user);

    await administer(driver, `revoke select on kinetis_queue_failed_jobs from ${user}`, database);
    expect(JSON.stringify(await worker.diagnose())).toContain('select on kinetis_queue_failed_jobs');

    await administer(
      driver,
      isPostgresql
        ? `alter role ${user} connection limit 1`
        : `alter user ${user} with max_user_connections 1`,
    );
    if (!isPostgresql) await hold(driver, connectionOf('worker')).catch(() => undefined);
    expect((await worker.checkServer(jobs)).read).toMatchObject({
      status: 'rejecting',
      only: 'new-connections',
    });

    await hold(driver, { driver: driver.name, ...driver.address, database }, ...lock('jobs', 'write'));
    expect(await concernsOf(await backendOf('reader'))).toMatchObject([{ cause: 'locked' }]);
  });
});

describe.runIf(isTested('postgres'))('on PostgreSQL', () => {
  const driver = driverNamed('postgresql');

  it('a read-only database is a problem, and a read-only role is one only if it pushes', async () => {
    const connection = await newQueueDatabase(driver);
    const readOnly = `database ${connection.database} set default_transaction_read_only = on`;
    await administer(driver, `alter ${readOnly}`);
    const { code, about } = await doctor(driver, connection);
    expect([code, about('server').at(-1), about('grants')]).toMatchObject([
      1,
      { cause: 'rejecting' },
      [{ level: 'ok' }],
    ]);
    await administer(driver, `alter role current_user in ${readOnly}`);
    const backend = await openBackend({ connection });
    expect(await concernsOf(backend)).toEqual([]);
    await backend.store([newJob()]);
    expect(await concernsOf(backend)).toMatchObject([{ cause: 'rejecting' }]);
  });

  it(
    'only warns of a policy that rejects its test row, and of a limit that the pool has reached',
    RELEASE,
    async () => {
      const { connectionOf } = await granted(driver);
      const connection = connectionOf('worker');
      const backend = await openBackend({ connection, poolSize: 1 });
      const warned = (code) => [{ level: 'warning', message: expect.stringContaining(code) }];
      await administer(
        driver,
        'alter table kinetis_queue_jobs enable row level security',
        connection.database,
      );
      await administer(
        driver,
        "create policy real_jobs on kinetis_queue_jobs using (true) with check (queue = 'mail')",
        connection.database,
      );
      expect(await concernsOf(backend)).toMatchObject(warned('real_jobs'));
      await administer(driver, `alter role ${connection.user} connection limit 1`);
      expect(await concernsOf(backend)).toMatchObject(warned('53300'));
      expect((await concernsOf(await openBackend({ connection })))[0]).toMatchObject({
        level: 'problem',
        cause: 'rejecting',
      });
    },
  );

  it('names the reader for which a migration waits, through PgBouncer', RELEASE, async () => {
    const connection = await newQueueDatabase(driver);
    const pooler = await startPgbouncer();
    onTestFinished(() => pooler.remove());
    const backend = await openBackend({ connection: { ...connection, ...pooler.address } });
    expect(await concernsOf(backend)).toEqual([]);
    const orm = await openServerOrm(driver, connection.database);
    const execute = (sql) => orm.em.getConnection().execute(sql);
    const pid = await hold(driver, connection, 'begin', 'select 1 from kinetis_queue_jobs');
    execute('alter table kinetis_queue_jobs add extra integer').catch(() => undefined);
    await waitFor('the migration to wait', () => isLockAwaited(orm, driver));
    expect(await concernsOf(backend)).toMatchObject([{ cause: 'locked', message: naming(pid) }]);
    expect(
      await execute(
        "select 1 from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'",
      ),
    ).toHaveLength(1);
  });
});

it.runIf(isTested('mariadb'))(
  'MariaDB names the holder of a lock, and is found read-only',
  RELEASE,
  async () => {
    const instrument = '--performance-schema-instrument=wait/lock/metadata/sql/mdl=ON';
    const server = await started(await newPrivateMariadb(['--performance-schema=ON', instrument]));
    onTestFinished(() => server.remove());
    const shared = driverNamed('mariadb');
    const address = { host: '127.0.0.1', port: server.port, user: 'root' };
    const driver = { ...shared, address, open: (options) => shared.open({ ...address, ...options }) };
    const { backendOf, connectionOf } = await granted(driver);
    const connection = { driver: driver.name, ...address, database: connectionOf('worker').database };
    const root = await openBackend({ connection });
    for (const statement of ['lock tables kinetis_queue_jobs read', 'flush tables with read lock']) {
      const pid = await hold(driver, connection, statement);
      expect(await concernsOf(root)).toMatchObject([{ cause: 'locked', message: naming(pid) }]);
      await administer(driver, `kill ${pid}`);
    }
    await administer(driver, 'set global read_only = on');
    expect(await concernsOf(await backendOf('worker'))).toMatchObject([{ cause: 'rejecting' }]);
    expect(await concernsOf(root)).toMatchObject([{ cause: 'rejecting' }]);
    expect(await concernsOf(await backendOf('reader'))).toEqual([]);
  },
);

it("an error of JavaScript is not the server's rejection", { tags: ['no-server'] }, () => {
  expect(() => resultOfFailure(new StatementFailed('invalid', new TypeError('bug')), 'reads')).toThrow(
    TypeError,
  );
});

it.runIf(isTested('sqlite'))('a SQLite file is found locked or read-only', async () => {
  const file = await temporaryFile();
  const url = `sqlite:${file}`;
  await migrateSqlQueue({ url });
  const backend = await openBackend({ url });
  expect(await concernsOf(backend)).toEqual([]);
  expect(await backend.queues()).toEqual([]);
  const other = new Database(file).exec('begin immediate');
  onTestFinished(() => other.close());
  expect(await concernsOf(backend)).toMatchObject([{ cause: 'locked' }]);
  other.exec('rollback');
  const orm = await openOrm(file);
  await orm.em.getConnection().execute('pragma query_only = on');
  expect(await concernsOf(await openBackend({ orm }))).toMatchObject([{ cause: 'rejecting' }]);
});
