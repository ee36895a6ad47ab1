// @module-tag release
// @module-tag versions
import { readFileSync } from 'node:fs';
import { Client, Pool } from 'pg';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { connectQueue, defineJob } from '../../../lib/index.js';
import { kinetisQueueSql, migrateSqlQueue, sql, type SqlOptions } from '../../../lib/sql.js';
import { commandLine } from '../../cli/support/command-line.js';
import { codeBlocks } from '../../docs/pages.js';
import { mentions } from '../../support/mentions.js';
import { isTested } from '../../support/servers.js';
import { newJob, openBackend } from '../../support/sql/files.js';
import {
  administer,
  driverNamed,
  newDatabase,
  newRole,
  openServerOrm,
  urlOf,
} from '../../support/sql/servers.js';

const driver = driverNamed('postgresql');
const Note = defineJob<{ text: string }>('Note');
const INVALID = { code: 'QUEUE_CONFIGURATION' };
const MISSING = { code: 'SCHEMA_OUTDATED' };
const TOOL_SCRIPT = kinetisQueueSql('postgresql')
  .flatMap(({ statements }) => statements)
  .join(';');

/** A database with PostgreSQL's default search path, which the other tests extend. */
async function emptyDatabase() {
  const database = await newDatabase(driver);
  await administer(driver, `alter database ${database} reset search_path`);
  const url = urlOf(driver, database);
  const client = new Client(url);
  await client.connect();
  onTestFinished(() => client.end());
  const query = async (text: string) => (await client.query(text)).rows;
  const schemas = async () =>
    (await query(`select schemaname from pg_tables where tablename = 'kinetis_queue_jobs' order by 1`)).map(
      ({ schemaname }) => schemaname,
    );
  const urlFor = (user: string) =>
    urlOf({ ...driver, address: { ...driver.address, user, password: 'secret' } }, database);
  return { database, url, urlFor, client, query, schemas };
}

async function connect(options: SqlOptions) {
  const app = await connectQueue(sql({ stateStore: true, track: true, ...options }), { logger: false });
  onTestFinished(() => app.close());
  app.handle(Note, ({ data }) => data.text);
  return app;
}

/** Runs a tracked job in a group, which uses the jobs, the state store and the groups. */
async function expectToRunJob({ queue, workers }: Awaited<ReturnType<typeof connect>>): Promise<void> {
  const id = await queue.push(new Note({ text: 'done' }), { group: 'a' });
  await workers.start({});
  expect(await queue.job(id).result()).toBe('done');
}

describe.runIf(isTested('postgres'))('the schema of the tables on PostgreSQL', () => {
  it.each(['', '?schema=public', '?options=-c%20search_path%3Dpublic'])(
    'is kinetis_queue in a new installation, with the URL parameters "%s"',
    async (parameters) => {
      const { url, query, schemas } = await emptyDatabase();
      const options = { url: url + parameters };
      expect(await Promise.all([1, 2, 3].map(() => migrateSqlQueue(options)))).toEqual([6, 6, 6]);
      expect(await schemas()).toEqual(['kinetis_queue']);
      expect(await query(`select from pg_class where relnamespace = 'public'::regnamespace`)).toEqual([]);
      await expectToRunJob(await connect(options));
    },
  );

  it("is found through the application's pool and MikroORM", async () => {
    const { database, url, schemas } = await emptyDatabase();
    const [pool, orm] = [new Pool({ connectionString: url }), await openServerOrm(driver, database)];
    onTestFinished(() => pool.end());
    await migrateSqlQueue(orm);
    const [ofPool, ofOrm] = [await connect({ pool }), await connect({ orm })];
    await orm.em.transactional((transaction) => ofOrm.queue.push(new Note({ text: 'a' }), { transaction }));
    expect(await ofPool.queue.size('default')).toBe(1);
    expect(await schemas()).toEqual(['kinetis_queue']);
  });

  it.each([
    ['the option', '', { schema: 'public' }, 'public'],
    ['the option next to the URL of Prisma', '?schema=public', { schema: 'public' }, 'public'],
    ['the URL', '?schema=staging', {}, 'staging'],
    ['the search path', '?options=-c%20search_path%3Dstaging,public', {}, 'staging'],
  ])('is the one that %s names, apart from kinetis_queue', async (_, parameters, options, schema) => {
    const { url, query, schemas } = await emptyDatabase();
    await query('create schema staging');
    await migrateSqlQueue({ url });
    await migrateSqlQueue({ url: url + parameters }, options);
    await (await openBackend({ url: url + parameters, ...options })).store([newJob()]);
    expect(await schemas()).toEqual(['kinetis_queue', schema]);
    expect(await query(`select from ${schema}.kinetis_queue_jobs`)).toHaveLength(1);
  });

  it.each(['', '?schema=public'])('stays public if the tables are there, with "%s"', async (parameters) => {
    const { url, query, schemas } = await emptyDatabase();
    await query(kinetisQueueSql('postgresql')[0].statements.join(';'));
    expect(await migrateSqlQueue({ url: url + parameters }, { inbox: true })).toBe(6);
    expect(await schemas()).toEqual(['public']);
    expect(await query(`select from pg_namespace where nspname = 'kinetis_queue'`)).toEqual([]);
    await expectToRunJob(await connect({ url: url + parameters }));
  });

  it('costs no request more than a named schema', async () => {
    const { url } = await emptyDatabase();
    await migrateSqlQueue({ url });
    const query = vi.spyOn(Client.prototype, 'query');
    onTestFinished(() => query.mockRestore());
    const requestsOf = async (options: SqlOptions): Promise<number> => {
      query.mockClear();
      const backend = await openBackend({ url, notify: false, ...options });
      await backend.store([newJob()]);
      await backend.count('mail');
      return query.mock.calls.length;
    };
    expect(await requestsOf({})).toBe(await requestsOf({ schema: 'kinetis_queue' }));
  });

  it('must be named if public and kinetis_queue both have tables', async () => {
    const { url, query } = await emptyDatabase();
    await migrateSqlQueue({ url });
    await query(TOOL_SCRIPT);
    const { queue, workers } = await connect({ url });
    await expect(queue.push(new Note({ text: 'a' }))).rejects.toMatchObject(INVALID);
    expect(await (await workers.start({})).ended).toMatchObject({ exitCode: 64, error: INVALID });
    await expect(migrateSqlQueue({ url })).rejects.toThrow(mentions('public', 'kinetis_queue', 'schema'));
    expect((await commandLine(['doctor', `--url=${url}`])).code).not.toBe(0);
    await expectToRunJob(await connect({ url, schema: 'kinetis_queue' }));
  });

  it.each(['migrate', 'another tool'])('is found by a process that started before %s ran', async (tool) => {
    const { url, client, query } = await emptyDatabase();
    const app = await connect({ url });
    await expect(app.queue.push(new Note({ text: 'a' }))).rejects.toMatchObject(MISSING);
    await expect(app.queue.push(new Note({ text: 'a' }), { track: false })).rejects.toMatchObject(MISSING);
    await (tool === 'migrate' ? migrateSqlQueue({ url }) : query(TOOL_SCRIPT));

    await query('begin; set local search_path = pg_catalog');
    await app.queue.push(new Note({ text: 'a' }), { transaction: client });
    await query('commit');
    expect(await app.queue.size('default')).toBe(1);
    await expectToRunJob(app);
  });

  it('is found after the move that the manual describes', async () => {
    const { url, query, schemas } = await emptyDatabase();
    await query(TOOL_SCRIPT);
    await (await openBackend({ url })).store([newJob()]);
    const blocks = codeBlocks(readFileSync('docs/backends/sql.md', 'utf8'));
    await query(blocks.find(({ marker }) => marker === 'example: move').code);
    await migrateSqlQueue({ url });
    expect(await schemas()).toEqual(['kinetis_queue']);
    expect(await (await openBackend({ url })).count('mail')).toMatchObject({ ready: 1 });
  });

  it('is found again after the tables in public were dropped and migrated anew', async () => {
    const { url, query } = await emptyDatabase();
    await query(TOOL_SCRIPT);
    const backend = await openBackend({ url });
    await backend.count('mail');
    await query('drop schema public cascade; create schema public');
    await migrateSqlQueue({ url });
    await expect(backend.count('mail')).rejects.toMatchObject(MISSING);
    expect(await backend.count('mail')).toMatchObject({ ready: 0 });
  });

  it('needs an administrator if the user may not create it, and then works with limited users', async () => {
    const [owner, pusher] = [await newRole(), await newRole()];
    const { urlFor, query, schemas } = await emptyDatabase();
    await query(`grant create on schema public to ${owner}`);
    const migrate = () => migrateSqlQueue({ url: urlFor(owner) });
    const advice = async (): Promise<string> => {
      const error = await migrate().catch((failure) => failure);
      expect(error).toMatchObject({ ...INVALID, message: expect.stringContaining("schema: 'public'") });
      return /`([^`]+)`/.exec(error.message)[1];
    };
    await query(`${await advice()}; drop schema kinetis_queue; create schema kinetis_queue`);
    await query(await advice());
    expect(await migrate()).toBe(6);
    expect(await schemas()).toEqual(['kinetis_queue']);

    // A user who may not look into the schema must not be told to create a second set of tables.
    const backend = await openBackend({ url: urlFor(pusher) });
    await expect(backend.count('mail')).rejects.toThrow('usage on schema kinetis_queue');
    await query(`revoke all on schema public from public; grant usage on schema kinetis_queue to ${pusher};
      grant insert, select (id, queue, unique_key) on kinetis_queue.kinetis_queue_jobs to ${pusher}`);
    expect(await (await openBackend({ url: urlFor(pusher) })).store([newJob()])).toEqual([
      { status: 'applied' },
    ]);
  });

  it('is public with the variables that the error names, for a user who may not create it', async () => {
    const owner = await newRole();
    const { urlFor, query, schemas } = await emptyDatabase();
    await query(`grant create on schema public to ${owner}`);
    const migrate = (variables = {}) =>
      commandLine(['migrate', '--url=DATABASE_URL'], { env: { DATABASE_URL: urlFor(owner), ...variables } });
    const { err } = await migrate();
    const named = [...err.matchAll(/\b([A-Z_]+)=(\w+)/g)].map(([, name, value]) => [name, value]);
    expect((await migrate(Object.fromEntries(named))).code).toBe(0);
    expect(await schemas()).toEqual(['public']);
  });

  it('must be named by a new installation with the inbox', async () => {
    const { url, query, schemas } = await emptyDatabase();
    await expect(migrateSqlQueue({ url }, { inbox: true })).rejects.toMatchObject(INVALID);
    await expect((await openBackend({ url, inbox: true })).schemaState()).rejects.toMatchObject(INVALID);
    expect(await schemas()).toEqual([]);
    expect(await migrateSqlQueue({ url }, { inbox: true, schema: 'kinetis_queue' })).toBe(6);
    expect(await query('select from kinetis_queue.kinetis_queue_inbox')).toEqual([]);
  });

  it('is created by the statements that the CLI prints, and found by its commands', async () => {
    const { url, query, schemas } = await emptyDatabase();
    const cli = (...argv: string[]) => commandLine([...argv, `--url=${url}`]);
    expect((await cli('migrate', '--check')).code).toBe(1);
    await query((await cli('migrate', '--sql')).out);
    expect(await schemas()).toEqual(['kinetis_queue']);
    expect(await cli('migrate', '--sql')).toMatchObject({ code: 0, out: '' });
    expect(await cli('stats')).toMatchObject({
      code: 0,
      locations: [expect.stringContaining('schema "kinetis_queue"')],
    });
    expect((await cli('doctor')).out).not.toContain('other tables');
  });

  it('is public with DB_SCHEMA, also if --url names the URL of Prisma', async () => {
    const { url, schemas } = await emptyDatabase();
    const env = { QUEUE_CONNECTION: 'sql', DB_URL: `${url}?schema=public`, DB_SCHEMA: 'public' };
    expect((await commandLine(['migrate', `--url=${env.DB_URL}`], { env })).code).toBe(0);
    expect((await commandLine(['migrate'], { env })).code).toBe(0);
    expect(await schemas()).toEqual(['public']);
  });

  it.each([
    ['public', 'kinetis_queue_schema'],
    ['kinetis_queue', '"kinetis_queue".kinetis_queue_schema'],
  ])('is migrated in %s under the lock that earlier releases take', async (schema, lock) => {
    const { url, query } = await emptyDatabase();
    await migrateSqlQueue({ url }, { schema });
    await query(`select pg_advisory_lock(hashtext('${lock}'))`);
    const migrated = migrateSqlQueue({ url });
    const waiting = `select from pg_stat_activity where datname = current_database() and wait_event = 'advisory'`;
    await vi.waitFor(async () => expect(await query(waiting)).toHaveLength(1), 30_000);
    await query('select pg_advisory_unlock_all()');
    expect(await migrated).toBe(6);
  });
});
