import { chmod } from 'node:fs/promises';
import { describe, expect, it } from 'vitest';
import { type Permission, tryPermission } from '../../../lib/backends/sql/permissions.js';
import { kinetisQueueSql, migrateSqlQueue } from '../../../lib/sql.js';
import { commandLine } from '../../cli/support/command-line.js';
import { newJob, openBackend, openDatabase, openOrm } from '../../support/sql/files.js';
import { openServerOrm } from '../../support/sql/servers.js';
import { databaseAt, describeOnEachDatabase } from '../../support/sql/state.js';

const OUTDATED = { code: 'SCHEMA_OUTDATED', message: expect.stringContaining('kinetis-queue migrate') };

describeOnEachDatabase('the migration of the outcomes', (driver) => {
  it.each([
    { version: 3, versions: [1, 2, 3, 6] },
    { version: 5, versions: [1, 2, 3, 4, 5, 6] },
  ])('is required after version $version', async ({ version, versions }) => {
    const { connection, execute } = await databaseAt(version, driver);
    const backend = await openBackend({ connection });
    await expect(backend.connect()).rejects.toMatchObject(OUTDATED);
    await expect(backend.checkTables()).rejects.toMatchObject(OUTDATED);
    // A producer neither connects nor checks.
    const producer = await openBackend({ connection });
    await expect(producer.store([newJob()])).rejects.toMatchObject(OUTDATED);
    await expect(producer.count('mail')).rejects.toMatchObject(OUTDATED);
    expect(await backend.schemaState()).toMatchObject({ present: version, needed: 6 });

    expect(await migrateSqlQueue(connection)).toBe(6);
    await backend.connect();
    expect(await producer.store([newJob()])).toEqual([{ status: 'applied' }]);
    await execute('select claim from kinetis_queue_jobs');
    const { dialect, executor } = await openDatabase({ connection });
    await executor.session({ acquireTimeoutMs: 5_000 }, async (session) => {
      expect((await dialect.readVersions(session)).toSorted((a, b) => a - b)).toEqual(versions);
      for (const action of ['select', 'insert', 'delete'] as const)
        await tryPermission(session, dialect, [action, 'outcomes'] satisfies Permission);
    });
  });

  it("is required for a push in a transaction of the queue's MikroORM", async () => {
    const { connection } = await databaseAt(3, driver);
    const orm = await (driver ? openServerOrm(driver, connection.database) : openOrm(connection.file));
    const backend = await openBackend({ orm });
    const push = () =>
      orm.em.fork().transactional((transaction) => backend.store([newJob()], { transaction }));
    await expect(backend.checkTables()).rejects.toMatchObject(OUTDATED);
    await expect(push()).rejects.toMatchObject(OUTDATED);
    await migrateSqlQueue(connection);
    expect(await push()).toEqual([{ status: 'applied' }]);
  });

  it('may come before those of the inbox', async () => {
    const { connection, execute } = await databaseAt(3, driver);
    await migrateSqlQueue(connection);
    const backend = await openBackend({ connection, inbox: true });
    await expect(backend.connect()).rejects.toMatchObject(OUTDATED);
    await expect(backend.checkTables()).rejects.toMatchObject(OUTDATED);
    expect(await backend.migrate()).toBe(6);
    await backend.connect();
    await execute('select on_duplicate from kinetis_queue_inbox');
    expect(await backend.schemaState()).toEqual({ present: 6, needed: 6, statements: [] });
  });

  it.each(['drop table kinetis_queue_outcomes', 'alter table kinetis_queue_jobs drop column claim'])(
    'runs again after a schema diff has sent "%s"',
    async (statement) => {
      const { connection, execute } = await databaseAt(3, driver);
      await migrateSqlQueue(connection);
      // This also makes the SQLite connection read the schema again.
      await execute('select claim from kinetis_queue_jobs');
      await execute(statement);
      expect(await migrateSqlQueue(connection)).toBe(6);
      await execute('select claim from kinetis_queue_jobs, kinetis_queue_outcomes');
    },
  );

  it("gives the column claim to a connection that was open before the application's own tool ran twice", async () => {
    const { connection, database, execute } = await databaseAt(3, driver);
    const backend = await openBackend({ connection });
    await expect(backend.checkTables()).rejects.toMatchObject(OUTDATED);
    const statements = kinetisQueueSql(database.dialect.name).at(-1)!.statements;
    for (const statement of [...statements, ...statements]) await execute(statement);
    await backend.store([newJob()]);
    await execute('select claim, group_name from kinetis_queue_jobs');
  });
});

describe('the CLI on tables of version 5', { tags: ['no-server'] }, () => {
  it.each(['stats', 'job search', 'failed list', 'pause --queue=mail', 'clear --queue=mail --force'])(
    'names the migration for `%s`',
    async (line) => {
      const { connection } = await databaseAt(5, null);
      const env = { QUEUE_CONNECTION: 'sql', DB_DATABASE: connection.file };
      const run = () => commandLine(line.split(' '), { env });
      expect(await run()).toMatchObject({ code: 64, err: OUTDATED.message });
      await commandLine(['migrate'], { env });
      expect(await run()).toMatchObject({ code: 0 });
    },
  );
});

describe('a read-only SQLite file that another tool has migrated', { tags: ['no-server'] }, () => {
  it('can be counted without the columns that the queue adds', async () => {
    const { connection } = await databaseAt(6, null);
    await chmod(connection.file, 0o444);
    expect(await (await openBackend({ connection })).count('mail')).toMatchObject({ ready: 0 });
  });
});
