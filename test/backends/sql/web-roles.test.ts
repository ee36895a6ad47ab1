// Roles belong to a whole server, so these tests have a private one.
import { readdirSync, readFileSync } from 'node:fs';
import { Client } from 'pg';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { kinetisQueueSql, migrateSqlQueue } from '../../../lib/sql.js';
import { type PrivateServer, started } from '../../support/processes/private-server.js';
import { isTested } from '../../support/servers.js';
import { openBackend } from '../../support/sql/files.js';
import { newPrivatePostgres } from '../../support/sql/private-postgres.js';

const FILES = readdirSync('migrations/postgresql').map((file) =>
  readFileSync(`migrations/postgresql/${file}`, 'utf8'),
);
/** The files of the schema versions, which leave the tables open. */
const WITHOUT_REVOCATION = FILES.slice(0, -1).join('\n');
const INBOX = { inbox: true, schema: 'public' };

/** The tables, sequences and functions on which one of the two roles has any permission. */
const REACHABLE = `
  select relname::text as name from pg_class, unnest(array['anon', 'authenticated']) as web
  where relnamespace = 'public'::regnamespace and case relkind
    when 'r' then has_table_privilege(web, oid, 'delete, truncate, trigger')
      or has_any_column_privilege(web, oid, 'select, insert, update, references')
    when 'S' then has_sequence_privilege(web, oid, 'usage, select, update')
  end
  union
  select proname || '()' from pg_proc, unnest(array['anon', 'authenticated']) as web
  where pronamespace = 'public'::regnamespace and has_function_privilege(web, oid, 'execute')
  order by 1`;

describe.runIf(isTested('postgres'))("Supabase's roles", () => {
  let server: PrivateServer;
  let databases = 0;
  const urlOf = (user: string, database: string) => `postgres://${user}@127.0.0.1:${server.port}/${database}`;
  async function administer(statement: string): Promise<void> {
    const client = new Client(urlOf('postgres', 'postgres'));
    await client.connect();
    await client.query(statement).finally(() => client.end());
  }
  beforeAll(async () => {
    server = await started(await newPrivatePostgres(['--fsync=off']));
    for (const role of ['anon', 'authenticated', 'service_role', 'owner login'])
      await administer(`create role ${role}`);
  });
  afterAll(() => server.remove());

  /** As on Supabase, the owner is no superuser, and whatever it creates in `public` is granted to the roles. */
  async function supabase() {
    const database = `shop_${(databases += 1)}`;
    await administer(`create database ${database} owner owner`);
    const url = urlOf('owner', database);
    const client = new Client(url);
    await client.connect();
    onTestFinished(() => client.end());
    const query = async (text: string) => (await client.query(text)).rows;
    for (const kind of ['tables', 'sequences', 'functions'])
      await query(
        `alter default privileges in schema public grant all on ${kind} to anon, authenticated, service_role`,
      );
    const reachable = async () => (await query(REACHABLE)).map(({ name }) => name);
    const grantProblems = async () =>
      (await (await openBackend({ url })).diagnose()).filter(
        ({ topic, level }) => topic === 'grants' && level === 'problem',
      );
    return { url, database, query, reachable, grantProblems };
  }

  const scriptOf = (migrations) => migrations.flatMap(({ statements }) => statements).join(';');

  it.each(
    Object.entries({
      'migrateSqlQueue()': ({ url }) => migrateSqlQueue({ url }, INBOX),
      'migrateSqlQueue() with a prefix': ({ url }) =>
        migrateSqlQueue({ url }, { ...INBOX, tablePrefix: 'Q_' }),
      'migrate --sql': async ({ url, query }) =>
        query(scriptOf([await (await openBackend({ url, ...INBOX })).schemaState()])),
      'kinetisQueueSql()': ({ query }) => query(scriptOf(kinetisQueueSql('postgresql', { inbox: true }))),
      'the first migration alone': ({ query }) => query(scriptOf(kinetisQueueSql('postgresql').slice(0, 1))),
      'the files': ({ query }) => query(FILES.join('\n')),
    }),
  )('get no permission on what %s creates', async (_, create) => {
    const shop = await supabase();
    await shop.query('create table orders (id integer)');
    await create(shop);
    expect(await shop.reachable()).toEqual(['orders']);
    expect(await shop.query(`select from pg_class where relrowsecurity`)).toEqual([]);
  });

  it('lose their permissions on tables that are up to date, as doctor advises', async () => {
    const { url, query, reachable, grantProblems } = await supabase();
    await query(WITHOUT_REVOCATION);
    await query(`revoke all on kinetis_queue_failed_jobs from anon, authenticated;
      grant select (body) on kinetis_queue_failed_jobs to anon`);
    expect(await grantProblems()).toHaveLength(1);
    expect((await (await openBackend({ url })).schemaState()).statements).toHaveLength(1);

    expect(await migrateSqlQueue({ url })).toBe(6);

    expect(await reachable()).toEqual([]);
    expect(await grantProblems()).toEqual([]);
    expect(await query(`select has_table_privilege('service_role', 'kinetis_queue_jobs', 'select')`)).toEqual(
      [{ has_table_privilege: true }],
    );
  });

  it('keep their permissions on a table with row-level security', async () => {
    const { url, query, reachable, grantProblems } = await supabase();
    await query(`${WITHOUT_REVOCATION}; alter table kinetis_queue_inbox enable row level security;
      create policy web on kinetis_queue_inbox for insert to authenticated with check (name = 'Ping')`);
    await migrateSqlQueue({ url }, { inbox: true });
    expect(await reachable()).toEqual([
      'kinetis_queue_inbox',
      'kinetis_queue_inbox()',
      'kinetis_queue_inbox_id_seq',
    ]);
    expect(await grantProblems()).toEqual([]);
  });

  it('cause a warning if the user of the migration does not own the tables', async () => {
    const { database, query } = await supabase();
    await administer('create role deployer login');
    await query(`${WITHOUT_REVOCATION}; grant select on all tables in schema public to deployer`);
    const warn = vi.spyOn(process, 'emitWarning').mockReturnValue();
    onTestFinished(() => warn.mockRestore());
    expect(await migrateSqlQueue({ url: urlOf('deployer', database) })).toBe(6);
    expect(warn.mock.calls).toEqual([[expect.stringContaining('anon')]]);
  });
});
