// @module-tag release
// @module-tag versions
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import * as v from 'valibot';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { MIGRATIONS } from '../../../lib/backends/sql/migrations.generated.js';
import { defineJob } from '../../../lib/index.js';
import { kinetisQueueMigrations, kinetisQueueSql, migrateSqlQueue } from '../../../lib/sql.js';
import { inboxAt, openProducer } from '../../features/inbox/inbox-fixture.js';
import { isTested } from '../../support/servers.js';
import { openBackend, openDatabase, queryOnce } from '../../support/sql/files.js';
import { granted } from '../../support/sql/grants.js';
import { startPgbouncer } from '../../support/sql/private-pgbouncer.js';
import { newQueueDatabase } from '../../support/sql/server-queue.js';
import {
  administer,
  connectionTo,
  describeOnEachServer,
  describeWithEachDriver,
  driverNamed,
} from '../../support/sql/servers.js';
import { databaseAt, describeOnEachDatabase, migratedDatabase } from '../../support/sql/state.js';
import { withInbox } from '../../support/sql/own-schema.js';

const Note = defineJob('Note', { schema: v.object({ text: v.string() }) });
const Later = defineJob('Later');
const note = (text: unknown) => ({ name: 'Note', args: { text } });
const postgresql = driverNamed('postgresql');

async function expectConversion(inbox): Promise<void> {
  await inbox.insert(note('a'));
  await inbox.work([Note]);
  expect(await inbox.ran(1)).toMatchObject([{ data: { text: 'a' } }]);
}

/** Takes rows through a push, a postponement, a failure and a retry. The escapes fit into any encoding. */
async function expectEveryOutcome(inbox): Promise<void> {
  const columns = { args: String.raw`{"text": "é\ud83d\ude42"}`, metadata: '{"by": "ü"}' };
  await inbox.insert({ name: 'Note', unique_key: 'ß', ...columns }, { name: 'Later', ...columns });
  const old = await inbox.work([Note], { schemaGraceSeconds: 0.01 });
  const [{ id }] = await inbox.failed(old);
  await inbox.ran(1);
  await old.close();
  expect(await (await inbox.connect()).admin.failed.retry(id)).toBe('retried');
  await inbox.work([Later]);
  await inbox.ran(2);
  const run = { job: { data: { text: 'é🙂' } }, delivery: { metadata: { by: 'ü' } } };
  expect(inbox.runs).toMatchObject([run, run]);
}

async function expectNotification({ client, query, insert }, channel: string): Promise<void> {
  await query(`listen "${channel}"`);
  await Promise.all([once(client, 'notification'), insert({ name: 'Other', queue: 'other' })]);
}

it(
  "the migrations for an application's own tool include the inbox only on request",
  { tags: ['no-server'] },
  () => {
    class Migration {
      addSql(): void {}
    }
    expect(kinetisQueueSql('postgresql').map(({ version }) => version)).toEqual([1, 2, 3, 6]);
    const names = (options) =>
      kinetisQueueMigrations('postgresql', Migration, options).map(({ name }) => name);
    const [first, second, third, sixth] = names({ tablePrefix: 'shop_' });
    const ofInbox = [expect.any(String), expect.any(String)];
    expect(names({ tablePrefix: 'shop_', inbox: true })).toEqual([first, second, third, ...ofInbox, sixth]);
    expect(() => names('shop_')).toThrow(expect.objectContaining({ code: 'INVALID_QUEUE_ARGUMENT' }));
  },
);

describeOnEachDatabase('the migration of the inbox', (driver) => {
  it('is neither pending nor applied without the option', async () => {
    const { connection, execute } = await migratedDatabase(driver);
    const backend = await openBackend({ connection });
    expect(await backend.schemaState()).toMatchObject({ present: 6, statements: [] });
    expect([await backend.migrate(), await migrateSqlQueue(connection)]).toEqual([6, 6]);
    await expect(execute('select 1 from kinetis_queue_inbox')).rejects.toThrow('kinetis_queue_inbox');
  });

  it('is applied with the option, and stays when a process without it migrates', async () => {
    const { connection } = await migratedDatabase(driver);
    expect(await (await openBackend({ connection, inbox: true })).migrate()).toBe(6);
    expect(await migrateSqlQueue(connection)).toBe(6);
    await expectConversion(await inboxAt(connection));
  });

  it('is needed only with the option', async () => {
    const { connection } = await migratedDatabase(driver);
    const inbox = await inboxAt(connection);
    const { ended } = await (await inbox.connect([Note])).workers.start();
    expect(await ended).toMatchObject({
      exitCode: 64,
      error: { code: 'SCHEMA_OUTDATED', message: expect.stringMatching(/kinetis-queue migrate.*inbox/) },
    });

    const app = await inbox.work(
      [Note],
      {},
      inbox.backend({ inbox: undefined, stateStore: true, track: true }),
    );
    await app.queue.push(new Note({ text: 'a' }), { group: 'a' });
    await inbox.ran(1);
    const findings = await app.queue.connection.backend.diagnose();
    expect(findings.filter(({ level }) => level === 'problem')).toEqual([]);
  });

  it('is pending again after a schema diff has dropped its table', async () => {
    const { connection, execute } = await databaseAt(6, driver);
    await execute('drop table kinetis_queue_inbox');
    const backend = await openBackend({ connection, inbox: true });
    await expect(backend.connect()).rejects.toMatchObject({ code: 'SCHEMA_OUTDATED' });
    expect(await backend.schemaState()).toMatchObject({ present: 3, needed: 6 });
    expect(await Promise.all([backend.migrate(), migrateSqlQueue(connection, { inbox: true })])).toEqual([
      6, 6,
    ]);
    const inbox = await inboxAt(connection);
    await expectConversion(inbox);
    if (driver === postgresql) await expectNotification(inbox, 'kinetis_queue_work');
  });

  it('needs the column on_duplicate, and prints the SQL that adds it', async () => {
    const { connection, execute } = await databaseAt(4, driver);
    const inbox = await inboxAt(connection);
    const backend = await openBackend({ connection, inbox: true });
    const { statements, ...versions } = await backend.schemaState();
    expect(versions).toEqual({ present: 4, needed: 6 });
    expect(await backend.diagnose()).toContainEqual(expect.objectContaining({ level: 'problem' }));
    for (const statement of statements) await execute(statement);
    await inbox.insert({ ...note('a'), on_duplicate: 'drop' });
    expect(await backend.schemaState()).toEqual({ present: 6, needed: 6, statements: [] });
  });

  it('restores the column on_duplicate after a schema diff has dropped it', async () => {
    const { connection, execute } = await databaseAt(0, driver);
    await migrateSqlQueue(connection, withInbox(driver));
    await execute('alter table kinetis_queue_inbox drop column on_duplicate');
    expect(await migrateSqlQueue(connection, { inbox: true })).toBe(6);
    await execute('select on_duplicate from kinetis_queue_inbox');
  });

  it('does nothing in the file of version 5 if that of version 4 was left out', async () => {
    const { connection, database, execute } = await migratedDatabase(driver);
    for (const statement of MIGRATIONS[database.dialect.name][4].statements) await execute(statement);
    expect(await queryOnce({ connection }, 'select 1 from kinetis_queue_schema where version = 5')).toEqual(
      [],
    );
  });

  it("has the column on_duplicate after the application's own tool has run, and a worker has started", async () => {
    const inbox = await inboxAt((await databaseAt(6, driver)).connection);
    await expectConversion(inbox);
    await inbox.insert({ ...note('b'), on_duplicate: 'drop' });
    await inbox.ran(2);
  });

  it('comes through kinetisQueueSql() with a prefix, and keeps its rows when it runs again', async () => {
    const { connection, database, execute } = await databaseAt(0, driver);
    const tablePrefix = 'p'.repeat(32);
    const migrations = kinetisQueueSql(database.dialect.name, { tablePrefix, inbox: true });
    for (const statement of migrations.flatMap(({ statements }) => statements)) await execute(statement);
    const inbox = await inboxAt(connection, { tablePrefix }, `${tablePrefix}inbox`);
    await inbox.insert(note('a'));
    for (const statement of migrations[3].statements) await execute(statement);
    await inbox.work([Note]);
    await inbox.ran(1);
    if (driver === postgresql) await expectNotification(inbox, `${tablePrefix}work`);
  });
});

describe.runIf(isTested('postgres'))('the trigger of the inbox', () => {
  it('is left out, with a warning, if the owner may not use PL/pgSQL', async () => {
    const user = `kinetis_test_${randomBytes(4).toString('hex')}`;
    onTestFinished(() => administer(postgresql, `drop role if exists ${user}`));
    const { connection, execute } = await databaseAt(0, postgresql);
    await execute(`create role ${user} login password 'secret'`);
    await execute(`grant create on schema public to ${user}`);
    await execute('revoke usage on language plpgsql from public');
    const warn = vi.spyOn(process, 'emitWarning').mockReturnValue();
    onTestFinished(() => warn.mockRestore());
    const owner = { ...connection, user, password: 'secret' };
    expect(await migrateSqlQueue(owner, { inbox: true, schema: 'public' })).toBe(6);
    expect(warn.mock.calls).toEqual([[expect.stringContaining('plpgsql')]]);
    await expectConversion(await inboxAt(owner));
  });

  it('notifies the channel of the workers in a schema whose name needs quotes', async () => {
    const { connection, execute } = await databaseAt(0, postgresql);
    const place = { schema: 'Shop', tablePrefix: 'shop_' };
    await execute('create schema "Shop"');
    await migrateSqlQueue(connection, { ...place, inbox: true });
    await execute('select on_duplicate from "Shop".shop_inbox');
    const { dialect } = await openDatabase({ connection, ...place });
    await expectNotification(
      await openProducer(connection, '"Shop".shop_inbox'),
      dialect.notificationChannel,
    );
  });
});

describeOnEachServer('the grants of the inbox', (driver) => {
  it('let a producer that may only insert push, and a worker convert, postpone and fail rows', async () => {
    const { connectionOf, grant } = await granted(driver);
    const { query } = await openProducer(connectionTo(driver, connectionOf('worker').database));
    await migrateSqlQueue(connectionOf('migrator'), { inbox: true });
    await grant('inbox');
    for (const [role, permission] of [
      ['pusher', 'insert'],
      ['reader', 'insert (name, args)'],
    ] as const) {
      const { user } = connectionOf(role);
      await query(
        driver === postgresql
          ? `revoke all on all tables in schema kinetis_queue from ${user}; revoke all on all functions in schema kinetis_queue from public`
          : `revoke all, grant option from ${user}`,
      );
      await query(`grant ${permission} on kinetis_queue_inbox to ${user}`);
      const producer = await openProducer(connectionOf(role));
      await producer.insert(note(role), { name: 'Note', args: '{' }, { name: 'Later' });
      await expect(producer.waiting()).rejects.toThrow(/denied/);
    }
    const inbox = await inboxAt(connectionOf('worker'));
    const app = await inbox.work([Note], { schemaGraceSeconds: 0.01 });
    expect(await inbox.ran(2)).toMatchObject([{ data: { text: 'pusher' } }, { data: { text: 'reader' } }]);
    const causes = (await inbox.failed(app, 4)).map(({ cause }) => cause);
    expect(causes).toEqual(['fatal', 'fatal', 'unknown-class', 'unknown-class']);
    expect(await inbox.waiting()).toBe(0);
  });
});

describeWithEachDriver('the statements of the inbox', (driver) => {
  it('work in a LATIN1 database', async () => {
    const how =
      driver === postgresql ? "encoding 'LATIN1' locale 'C' template template0" : 'character set latin1';
    const { connection } = await databaseAt(0, driver, how);
    await migrateSqlQueue(connection, withInbox(driver));
    await expectEveryOutcome(await inboxAt(connection));
  });
});

it.runIf(isTested('pgbouncer'))('the inbox works behind PgBouncer in transaction mode', async () => {
  const direct = await newQueueDatabase(postgresql);
  await migrateSqlQueue(direct, { inbox: true });
  const pooler = await startPgbouncer();
  onTestFinished(() => pooler.remove());
  await expectEveryOutcome(await inboxAt({ ...direct, ...pooler.address }));
});
