import Sqlite from 'better-sqlite3';
import mysql from 'mysql2/promise';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { Client } from 'pg';
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import type { SqlBackend } from '../../../lib/backends/sql/sql.backend.js';
import { InvalidQueueArgumentException, type NewJob } from '../../../lib/contract/index.js';
import { migrateSqlQueue, sql } from '../../../lib/sql.js';
import { started } from '../../support/processes/private-server.js';
import { isTested } from '../../support/servers.js';
import { backendContext, newJob, openBackend } from '../../support/sql/files.js';
import { newPrivateMariadb } from '../../support/sql/private-mariadb.js';
import { administer, createDatabase, describeOnEachServer, urlOf } from '../../support/sql/servers.js';
import { temporaryFolder } from '../../support/sql/sqlite-queue.js';
import { KIND, write } from '../../support/sql/state.js';

const TEXT = `Grüße 😀 Привет 表\\' "`;
const applied = { status: 'applied' };
const RERUN = { code: 'QUEUE_SERVER_REFUSED', message: expect.stringMatching(/from the start/) };

const keyed = (key: string, queue = 'mail'): NewJob => newJob({ queue, uniqueKey: key.repeat(64) });
/** On MySQL and MariaDB, each of these jobs takes a statement of its own. */
const large = (queue = 'mail'): NewJob => newJob({ queue, body: 'x'.repeat(600_000) });

/** A connection of the application. */
async function connect(url: string, options: object = {}) {
  const transaction = url.startsWith('postgres')
    ? new Client({ connectionString: url, ...options })
    : await mysql.createConnection({
        uri: url.replace('mariadb:', 'mysql:'),
        allowPublicKeyRetrieval: true,
        ...options,
      });
  if (transaction instanceof Client) await transaction.connect();
  transaction.on('error', () => undefined);
  onTestFinished(() => transaction.end().catch(() => undefined));
  async function query(statement: string, values?: unknown[]): Promise<Record<string, unknown>[]> {
    const result = await (transaction as Client).query(statement, values);
    return result.rows ?? result[0];
  }
  return { transaction, query };
}

/** Keeps the application writing for as long as the push takes, and returns the number of rows. */
async function writeDuring(push: Promise<unknown>, query: (statement: string) => unknown): Promise<number> {
  const state = { hasEnded: false };
  const end = (): void => void (state.hasEnded = true);
  push.then(end, end);
  let rows = 0;
  while (!state.hasEnded) await query(`insert into orders values (${(rows += 1)})`);
  return rows;
}

describeOnEachServer("the application's session", (driver) => {
  const isPostgresql = driver.backend === 'postgres';
  const database = `kinetis_test_session_${process.pid}_${Date.now()}`;
  const url = urlOf(driver, database);
  let backend: SqlBackend;
  let app: Awaited<ReturnType<typeof connect>>;

  beforeAll(async () => {
    await createDatabase(driver, database);
    await migrateSqlQueue({ url });
    await administer(driver, 'create table orders (n integer)', database);
    await administer(driver, "alter table kinetis_queue_jobs add check (queue <> 'rejected')", database);
    backend = (await sql({ url })(backendContext())) as SqlBackend;
  });
  beforeEach(async () => {
    app = await connect(url);
    for (const table of ['orders', 'kinetis_queue_jobs', 'kinetis_queue_state_records']) {
      await app.query(`delete from ${table}`);
    }
  });
  afterAll(async () => {
    await backend.close();
    await administer(driver, `drop database ${database}${isPostgresql ? ' with (force)' : ''}`);
  });

  const rowsIn = async (table: string): Promise<number> => (await app.query(`select 1 from ${table}`)).length;

  async function beginAt(level: string) {
    const session = await connect(url);
    await session.query(
      `set session ${isPostgresql ? 'characteristics as' : ''} transaction isolation level ${level}`,
    );
    await session.query('begin');
    return session;
  }

  /** Returns deliveries as `markCompleted()` takes them. */
  async function deliver(length: number) {
    await backend.store(Array.from({ length }, () => newJob({ queue: 'running' })));
    const items = await backend.reserve(['running'], length);
    return items.map(({ receipt, header }) => ({ id: 'none', handle: receipt, header }) as never);
  }

  /** A user who has only these permissions on the table of jobs. */
  async function connectWith(permissions: string) {
    const user = `kinetis_test_${process.pid}_${Date.now() % 1e6}`;
    const password = isPostgresql ? "login password 'secret'" : "identified by 'secret'";
    await app.query(`create user ${user} ${password}`);
    onTestFinished(async () => {
      if (isPostgresql) await administer(driver, `drop owned by ${user}`, database);
      await administer(driver, `drop user ${user}`);
    });
    if (isPostgresql) await app.query(`grant usage on schema kinetis_queue to ${user}`);
    await app.query(`grant ${permissions} on kinetis_queue_jobs to ${user}`);
    await app.query(`grant insert on orders to ${user}`);
    return connect(urlOf({ ...driver, address: { ...driver.address, user, password: 'secret' } }, database));
  }

  const SETTINGS: readonly (string | object)[] = isPostgresql
    ? [
        "set client_encoding = 'LATIN1'",
        "set client_encoding = 'SJIS'",
        'set array_nulls = off',
        "set extra_float_digits = -10; set bytea_output = 'escape'; set standard_conforming_strings = off",
        { types: { getTypeParser: (oid: number) => ([20, 23].includes(oid) ? BigInt : String) } },
      ]
    : [
        ...['utf8', 'latin1', 'gbk', 'sjis', 'utf8mb4_bin', 'binary'].map((charset) => ({ charset })),
        { flags: ['-FOUND_ROWS'], typeCast: false, rowsAsArray: true },
        'set names latin1',
        "set sql_mode = 'ANSI' /*M! , sql_mode = 'ORACLE,EMPTY_STRING_IS_NULL' */",
        'set character_set_connection = latin1',
        'set character_set_results = binary',
        "set names utf8mb3, sql_mode = ''",
        'set sql_select_limit = 0, sql_safe_updates = 1, unique_checks = 0, autocommit = 0',
      ];

  it('is named as the cause if its transaction is read-only', async () => {
    await app.query('start transaction read only');
    expect(await backend.store([newJob()], app)).toMatchObject([
      {
        status: 'refused',
        error: { code: 'QUEUE_SERVER_REFUSED', message: expect.stringContaining('read-only') },
      },
    ]);
  });

  it.each(SETTINGS)('stores the right text, with %j', async (setting) => {
    const [job] = await deliver(1);
    const { transaction, query } = await connect(url, typeof setting === 'string' ? {} : setting);
    if (typeof setting === 'string') await query(setting);
    await query('start transaction');
    const jobs = [{ ...keyed('a'), body: TEXT }, { ...keyed('b'), body: TEXT, group: TEXT }, keyed('a')];
    expect(await backend.store(jobs, { transaction })).toEqual([applied, applied, { status: 'duplicate' }]);
    expect(await backend.store([keyed('b')], { transaction })).toEqual([{ status: 'duplicate' }]);
    await backend.stateStore().write([write('a', null, { value: TEXT })], { transaction });
    expect(await backend.markCompleted(job, TEXT, transaction)).toBe(true);
    await query('commit');

    const items = await backend.reserve(['mail'], 5);
    expect(items.map(({ body }) => body)).toEqual([TEXT, TEXT]);
    expect(items.flatMap(({ group }) => group ?? [])).toEqual([TEXT]);
    expect((await backend.stateStore().read(KIND, ['a'])).records).toMatchObject([{ value: TEXT }]);
    const marked = await backend.listJobs({ queue: 'running', state: 'reserved', limit: 1 });
    expect(marked.jobs).toMatchObject([{ body: TEXT }]);
  });

  it
    .runIf(!isPostgresql)
    .each(['set character_set_connection = swe7', 'set character_set_connection = utf16'])(
    'is rejected if it would change ASCII text: %s',
    async (setting) => {
      const { transaction, query } = await connect(url);
      await query(setting);
      await query('begin');
      await expect(backend.store([newJob()], { transaction })).rejects.toThrow(InvalidQueueArgumentException);
    },
  );

  it.each([
    ['one job', () => [newJob({ queue: 'rejected' })]],
    ['grouped jobs', () => ['mail', 'rejected'].map((queue) => ({ ...keyed('a', queue), group: 'g' }))],
    ['several statements', () => [large(), large(), large('rejected')]],
  ])('keeps what the application writes while a push of %s fails', async (_, jobs) => {
    // The second form gives the application a turn before each statement.
    const slow = {
      query: (text: string, values: unknown[]) => nextTurn().then(() => app.query(text, values)),
    };
    let written = 0;
    for (const transaction of [app.transaction, slow]) {
      await app.query('begin');
      const push = backend.store(jobs(), { transaction });
      written += await writeDuring(push, app.query);
      await push.catch(() => undefined);
      await app.query('commit');
    }
    expect([await rowsIn('orders'), await rowsIn('kinetis_queue_jobs')]).toEqual([written, 0]);
  });

  it('keeps what the application writes while a large write of records fails', async () => {
    const store = backend.stateStore();
    await store.write([write('taken', null)]);
    if (!isPostgresql) await app.query('set character_set_connection = binary');
    await app.query('begin');
    const writes = ['a', 'taken'].map((name) => write(name, null, { value: 'x'.repeat(600_000) }));
    const writing = store.write(writes, { transaction: app.transaction });
    const written = await writeDuring(writing, app.query);
    await app.query('commit');
    expect([await rowsIn('orders'), await rowsIn('kinetis_queue_state_records')]).toEqual([written, 1]);
  });

  it('undoes a push of several statements for a user who may not delete', async () => {
    const { transaction, query } = await connectWith('insert');
    await query('begin');
    await query('insert into orders values (1)');
    await backend.store([large(), large('rejected')], { transaction }).catch(() => undefined);
    await query('commit');
    expect([await rowsIn('orders'), await rowsIn('kinetis_queue_jobs')]).toEqual([1, 0]);
  });

  it.runIf(!isPostgresql)(
    "fails the commit if such a push cannot be told from the application's writes",
    async () => {
      const { transaction, query } = await connectWith('insert');
      await query('begin');
      const push = backend.store([large(), large('rejected')], { transaction });
      await writeDuring(push, query).catch(() => undefined);
      expect(await push).toMatchObject([{ error: RERUN }, { error: RERUN }]);
      await expect(query('commit')).rejects.toThrow();
      expect([await rowsIn('orders'), await rowsIn('kinetis_queue_jobs')]).toEqual([0, 0]);
    },
  );

  it('keeps the savepoints that the application sets during a push', async () => {
    await app.query('begin');
    const push = backend.store([large(), large()], { transaction: app.transaction });
    let count = 0;
    await writeDuring(push, () => app.query(`savepoint s${(count += 1)}`));
    expect(await push).toEqual([applied, applied]);
    for (; count > 0; count -= 1) await app.query(`release savepoint s${count}`);
    await app.query('commit');
    expect(await rowsIn('kinetis_queue_jobs')).toBe(2);
  });

  it('takes concurrent pushes through different query objects', async () => {
    await app.query('begin');
    const pushes = ['a', 'b', 'c'].map((key) =>
      backend.store([keyed(key)], { transaction: { query: app.query } }),
    );
    expect((await Promise.all(pushes)).flat()).toEqual([applied, applied, applied]);
    await app.query('commit');
    expect(await rowsIn('kinetis_queue_jobs')).toBe(3);
  });

  it('does not take a wrapped result for a completed job', async () => {
    const [held, lost] = await deliver(2);
    await app.query(`update kinetis_queue_jobs set token = 'another' where seq = ${lost.handle.seq}`);
    async function query(text: string, values: unknown[]): Promise<unknown> {
      const result = await app.query(text, values);
      if (!text.startsWith('update')) return result;
      return isPostgresql ? [result, result.length] : [result];
    }
    await app.query('begin');
    expect(await backend.markCompleted(lost, '{}', { query })).toBe(false);
    expect(await backend.markCompleted(held, '{}', { query })).toBe(true);
  });

  it('lets unrelated serializable transactions push and complete side by side', async () => {
    const jobs = await deliver(3);
    if (isPostgresql) await app.query('analyze kinetis_queue_jobs');
    const sessions = await Promise.all(jobs.map(() => beginAt('serializable')));
    for (const [index, { transaction }] of sessions.entries()) {
      expect(await backend.markCompleted(jobs[index], '{}', transaction)).toBe(true);
    }
    for (const [index, { transaction, query }] of sessions.entries()) {
      if (!isPostgresql) await query('set innodb_lock_wait_timeout = 1');
      // Real ids rise with time, so all new jobs go into the same gap of their index.
      const pushed = [{ ...keyed(`${index}`), id: `z${index}` }, newJob()];
      expect(await backend.store(pushed, { transaction })).toEqual([applied, applied]);
    }
    if (isPostgresql)
      expect(await sessions[0].query('show enable_seqscan')).toEqual([{ enable_seqscan: 'on' }]);
    for (const { query } of sessions) await query('commit');
    expect(await backend.count('mail')).toMatchObject({ ready: 6 });
  });

  it.runIf(isPostgresql).each(['repeatable read', 'serializable'])(
    'gets the advice to run the whole transaction again after a conflict under %s',
    async (level) => {
      const [job] = await deliver(1);
      const [pushing, completing] = [await beginAt(level), await beginAt(level)];
      for (const { query } of [pushing, completing]) await query('select 1');
      await backend.store([keyed('a')]);
      await backend.settle([{ operation: 'extend', receipt: job.handle, seconds: 60 }]);
      const outcomes = await backend.store([keyed('a')], { transaction: pushing.transaction });
      expect(outcomes).toMatchObject([{ status: 'refused', error: RERUN }]);
      await expect(backend.markCompleted(job, '{}', completing.transaction)).rejects.toMatchObject(RERUN);
    },
  );

  it.runIf(isPostgresql)('stores no part of an earlier push after a rollback to a savepoint', async () => {
    await app.query('begin');
    await backend.store([large('earlier'), large('earlier')], { transaction: app.transaction });
    await app.query('savepoint own');
    let sent = 0;
    async function query(text: string, values: unknown[]): Promise<unknown> {
      if ((sent += 1) === 3) await app.query('rollback to savepoint own');
      return app.query(text, values);
    }
    await backend.store([large(), large()], { transaction: { query } }).catch(() => undefined);
    await app.query('commit');
    expect(await backend.count('earlier')).toMatchObject({ ready: 2 });
  });

  it.runIf(isPostgresql)(
    'gets the advice to run the whole transaction again if a cancellation has aborted it',
    async () => {
      const query = (text: string, values: unknown[]) =>
        values.length > 0
          ? app.query('select pg_cancel_backend(pg_backend_pid()), pg_sleep(5)')
          : app.query(text, values);
      await app.query('begin');
      expect(await backend.store([newJob()], { transaction: { query } })).toMatchObject([{ error: RERUN }]);
    },
  );

  it.runIf(isPostgresql)(
    'can commit after a large push has met statement_timeout',
    { tags: ['release'] },
    async () => {
      await app.query('begin; insert into orders values (1); set local statement_timeout = 100');
      const jobs = Array.from({ length: 100 }, () => large());
      const [outcome] = await backend.store(jobs, { transaction: app.transaction });
      await app.query('commit');
      expect([outcome.status, await rowsIn('orders')]).toEqual(['refused', 1]);
    },
  );

  describe.runIf(isPostgresql)('without the permission to use PL/pgSQL', () => {
    beforeAll(() => administer(driver, 'revoke usage on language plpgsql from public', database));
    afterAll(() => administer(driver, 'grant usage on language plpgsql to public', database));

    it('can push, and stays in its own subtransaction', async () => {
      const { transaction, query } = await connectWith('insert');
      await expect(backend.store([newJob()], { transaction })).rejects.toThrow(InvalidQueueArgumentException);
      await query('begin');
      for (const job of [newJob(), newJob()])
        expect(await backend.store([job], { transaction })).toEqual([applied]);
      // Each open subtransaction takes a lock, and the server has room for only a few thousand.
      const locks = "select 1 from pg_locks where pid = pg_backend_pid() and locktype = 'transactionid'";
      expect(await query(locks)).toHaveLength(1);
      await query('commit');
      expect(await rowsIn('kinetis_queue_jobs')).toBe(2);
    });

    it('can commit after a lookup of a key that its user may not read', async () => {
      const { transaction: client, query } = await connectWith('insert');
      // Unlike a client of pg, this wrapper gets no savepoints.
      const transaction = { query: (...args) => client.query(...args) };
      await query('begin');
      await backend.store([newJob()], { transaction });
      await backend.findByKey('default', 'key', { transaction }).catch(() => null);
      await query('commit');
      expect(await rowsIn('kinetis_queue_jobs')).toBe(1);
    });

    it('can commit every write that succeeded while a push failed', async () => {
      const { transaction, query } = await connectWith('insert');
      await query('begin');
      const push = backend.store([newJob({ queue: 'rejected' })], { transaction });
      let written = 0;
      await writeDuring(push, (text) =>
        query(text).then(
          () => (written += 1),
          () => undefined,
        ),
      );
      await expect(push).rejects.toThrow();
      await query('commit');
      expect([await rowsIn('orders'), await rowsIn('kinetis_queue_jobs')]).toEqual([written, 0]);
    });
  });
});

it.runIf(isTested('mariadb'))(
  'says that a lock timeout has rolled back the transaction, with innodb_rollback_on_timeout',
  { tags: ['release'] },
  async () => {
    const server = await started(await newPrivateMariadb(['--innodb-rollback-on-timeout']));
    onTestFinished(() => server.remove());
    const url = `mysql://root@127.0.0.1:${server.port}/mysql`;
    await migrateSqlQueue({ url });
    const backend = await openBackend({ url });
    const outcomes: unknown[] = [];
    for (const { transaction, query } of [await connect(url), await connect(url)]) {
      await query('set innodb_lock_wait_timeout = 0');
      await query('begin');
      outcomes.push(...(await backend.store([keyed('a')], { transaction })));
    }
    expect(outcomes).toMatchObject([applied, { error: RERUN }]);
  },
);

describe.runIf(isTested('sqlite'))("the application's SQLite connection", () => {
  async function open() {
    const folder = temporaryFolder();
    onTestFinished(() => folder.remove());
    const url = `sqlite:${folder.path}/app.sqlite`;
    await migrateSqlQueue({ url });
    const db = new Sqlite(`${folder.path}/app.sqlite`);
    onTestFinished(() => void db.close());
    db.exec(`pragma journal_mode = wal; create table orders (n integer);
      create trigger reject before insert on kinetis_queue_jobs when new.queue = 'rejected'
      begin select raise(abort, 'rejected'); end`);
    const rowsIn = (table: string): number => db.prepare(`select 1 from ${table}`).all().length;
    return { db, rowsIn, backend: await openBackend({ url }) };
  }

  it('keeps what the application writes while a push fails', async () => {
    const { db, rowsIn, backend } = await open();
    db.exec('begin');
    await backend.store([newJob()], { transaction: db });
    const push = backend.store([newJob(), newJob({ queue: 'rejected' })], { transaction: db });
    const written = await writeDuring(push, (statement) => db.exec(statement));
    await expect(push).rejects.toThrow();
    db.exec('commit');
    expect([rowsIn('orders'), rowsIn('kinetis_queue_jobs')]).toEqual([written, 1]);
  });

  it('takes no snapshot before its write, which could then not wait for another writer', async () => {
    const { db, backend } = await open();
    const other = new Sqlite(db.name, { timeout: 0 });
    onTestFinished(() => void other.close());
    function query(text: string, values: unknown[]) {
      if (text.startsWith('insert')) other.exec('insert into orders values (1)');
      const statement = db.prepare(text);
      return statement.reader ? statement.all(...values) : statement.run(...values);
    }
    db.exec('begin');
    expect(await backend.store([newJob()], { transaction: { query } })).toEqual([applied]);
  });

  it('does not take a wrapped result for a stored or a completed job', async () => {
    const { db, backend } = await open();
    await backend.store([keyed('a')]);
    const [{ receipt, header }] = await backend.reserve(['mail'], 1);
    function query(text: string, values: unknown[]): unknown {
      const statement = db.prepare(text);
      const rows = statement.reader ? statement.all(values) : (statement.run(values), []);
      return text.startsWith('select') ? rows : [rows, rows.length];
    }
    db.exec('begin');
    const outcomes = await backend.store([keyed('a'), keyed('b')], { transaction: { query } });
    expect(outcomes).toEqual([{ status: 'duplicate' }, applied]);
    const complete = () =>
      backend.markCompleted({ id: 'none', handle: receipt, header } as never, '{}', { query });
    expect([await complete(), await complete()]).toEqual([true, false]);
  });

  it('gets the advice to run the whole transaction again if its snapshot is outdated', async () => {
    const { db, backend } = await open();
    db.exec('begin; select * from orders');
    await backend.store([newJob()]);
    expect(await backend.store([newJob()], { transaction: db })).toMatchObject([{ error: RERUN }]);
  });
});
