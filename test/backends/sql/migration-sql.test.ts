import mysql from 'mysql2/promise';
import { Client } from 'pg';
import { expect, it, onTestFinished } from 'vitest';
import { kinetisQueueSql, migrateSqlQueue } from '../../../lib/sql.js';
import { waitFor } from '../../support/eventually.js';
import { newJob, openBackend } from '../../support/sql/files.js';
import { describeOnEachServer, newDatabase, urlOf } from '../../support/sql/servers.js';
import { insertOfOldJob } from '../../support/sql/state.js';

type Query = (sql: string) => Promise<Record<string, unknown>[]>;

const SERVERS = {
  postgres: {
    dialect: 'postgresql',
    waiting: `select 1 from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'`,
    setTimeout: `set lock_timeout = '77s'`,
    sessionState: 'show lock_timeout',
    async connect(url: string): Promise<Query> {
      const client = new Client(url);
      await client.connect();
      onTestFinished(() => client.end());
      return async (sql) => (await client.query(sql)).rows;
    },
  },
  mariadb: {
    dialect: 'mysql',
    waiting: `select 1 from information_schema.processlist where db = database() and state like '%metadata lock'`,
    setTimeout: 'set session lock_wait_timeout = 77',
    sessionState: 'select @@lock_wait_timeout, release_all_locks()',
    async connect(url: string): Promise<Query> {
      const connection = await mysql.createConnection({ uri: url, allowPublicKeyRetrieval: true });
      onTestFinished(() => connection.destroy());
      return async (sql) => (await connection.query(sql))[0];
    },
  },
} as const;

async function runAll(query: Query, statements: readonly string[]): Promise<void> {
  for (const statement of statements) await query(statement);
}

describeOnEachServer('the SQL for migration tools', (driver) => {
  const server = SERVERS[driver.backend];
  const isPostgres = driver.backend === 'postgres';
  const migrations = kinetisQueueSql(server.dialect, { inbox: true });
  const upTo = (version: number) => migrations.slice(0, version).flatMap(({ statements }) => statements);
  const latest = migrations.length;
  const all = upTo(latest);

  async function tablesAt(version: number) {
    const database = await newDatabase(driver);
    const url = urlOf(driver, database);
    const connect = () => server.connect(url);
    const query = await connect();
    await runAll(query, [...upTo(version), server.setTimeout]);
    const session = await query(server.sessionState);
    return { database, url, connect, query, session, backend: await openBackend({ url }) };
  }

  async function startBackup(query: Query): Promise<Query> {
    await runAll(query, ['begin', 'select * from kinetis_queue_jobs']);
    return query;
  }

  it('neither waits for writers nor blocks them when the tables are current', async () => {
    const { connect, query, backend } = await tablesAt(latest);
    const tables = [
      'jobs',
      'failed_jobs',
      'paused_queues',
      'state_records',
      'groups',
      'group_arrivals',
      'inbox',
      'outcomes',
    ];
    const writer = await connect();
    await runAll(writer, ['begin', ...tables.map((table) => `delete from kinetis_queue_${table}`)]);
    await runAll(query, ['begin', ...all]);
    await writer('commit');
    await backend.store([newJob()]);
    expect((await backend.count('mail')).ready).toBe(1);
  });

  it.each([1, 5])(
    'lets a push pass while an upgrade from version %i waits for a backup, and leaves the session as it was',
    async (version) => {
      const { connect, query, session } = await tablesAt(version);
      const [backup, observer] = [await startBackup(await connect()), await connect()];
      const upgrade = runAll(query, ['begin', ...all]);
      await waitFor('a wait for the lock', async () => (await observer(server.waiting)).length > 0);
      await observer(insertOfOldJob(driver));
      await backup('commit');
      await upgrade;
      expect(await query(server.sessionState)).toEqual(session);
      await query('commit');
      expect(await query('select group_name, claim from kinetis_queue_jobs')).toHaveLength(1);
    },
  );

  it(
    'fails behind a backup that does not end, and delays no push for long',
    { tags: ['release'] },
    async () => {
      const { connect, query, session, backend } = await tablesAt(2);
      const backup = await startBackup(await connect());
      const { statements } = await backend.schemaState();
      const producer = await connect();
      let outcome: unknown;
      void runAll(query, statements).then(
        () => (outcome = 'applied'),
        (error) => (outcome = error),
      );
      const delays: number[] = [];
      const pushAndCheck = async (): Promise<unknown> => {
        const start = performance.now();
        await producer(insertOfOldJob(driver));
        delays.push(performance.now() - start);
        return outcome;
      };
      await expect.poll(pushAndCheck, { timeout: 45_000 }).toBeInstanceOf(Error);
      expect(Math.max(...delays)).toBeLessThan(2_000);
      expect(await query(server.sessionState)).toEqual(session);
      await backup('commit');
      await runAll(query, statements);
      expect((await backend.schemaState()).present).toBe(latest);
    },
  );

  it('runs on several connections at once, without a transaction and split at semicolons', async () => {
    const { connect, backend } = await tablesAt(0);
    const sessions = await Promise.all([connect(), connect(), connect()]);
    await Promise.all(sessions.map((query) => runAll(query, all.join(';').split(';'))));
    expect((await backend.schemaState()).present).toBe(latest);
  });

  it('restores a dropped table and a version that was not recorded', { tags: ['release'] }, async () => {
    const { query, backend } = await tablesAt(latest);
    await runAll(query, ['drop table kinetis_queue_jobs', ...all]);
    expect(await query('select group_name from kinetis_queue_jobs')).toEqual([]);
    await runAll(query, ['delete from kinetis_queue_schema', ...all]);
    expect((await backend.schemaState()).present).toBe(latest);
  });

  it('follows the prefix and the schema of the connection', { tags: ['release'] }, async () => {
    const { url, query } = await tablesAt(0);
    const schema = isPostgres ? 'Shop' : await newDatabase(driver);
    if (isPostgres) await query('create schema "Shop"');
    const place = isPostgres ? { url: `${url}?schema=Shop` } : { url, schema };
    const { statements } = await (
      await openBackend({ ...place, tablePrefix: 'shop_', inbox: true })
    ).schemaState();
    await runAll(query, [...statements, ...statements]);
    expect(await query(`select group_name, claim from ${isPostgres ? '"Shop"' : schema}.shop_jobs`)).toEqual(
      [],
    );
    expect(await query(`select on_duplicate from ${isPostgres ? '"Shop"' : schema}.shop_inbox`)).toEqual([]);
  });

  it.runIf(isPostgres)('creates a whole set of tables in the first schema of the search path', async () => {
    const { url, query } = await tablesAt(0);
    await migrateSqlQueue({ url }, { inbox: true, schema: 'public' });
    await runAll(query, ['create schema tenant', 'set search_path = tenant, public', all.join(';')]);
    const relationsIn = (schema: string) =>
      query(
        `select relname, relnatts from pg_class where relnamespace = '${schema}'::regnamespace order by 1`,
      );
    expect(await relationsIn('tenant')).toEqual(await relationsIn('public'));
  });

  it.runIf(!isPostgres).each(['select', 'select, insert'])(
    'leaves the session as it was when it fails, because the user may only %s',
    async (permissions) => {
      const { database, query, session, backend } = await tablesAt(2);
      const address = { ...driver.address, user: database, password: 'secret' };
      await query(`create user ${database} identified by 'secret'`);
      onTestFinished(async () => void (await query(`drop user ${database}`)));
      await query(`grant ${permissions} on ${database}.* to ${database}`);
      const limited = await server.connect(urlOf({ ...driver, address }, database));
      const { statements } = await backend.schemaState();
      await expect(runAll(limited, [server.setTimeout, ...statements])).rejects.toMatchObject({
        errno: 1142,
      });
      expect(await limited(server.sessionState)).toEqual(session);
    },
  );
});
