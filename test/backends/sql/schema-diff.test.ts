import { EntitySchema, MikroORM } from '@mikro-orm/core';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { expect, it, onTestFinished } from 'vitest';
import { connectQueue, KinetisQueueModule, memory } from '../../../lib/index.js';
import { migrateSqlQueue, sql, type SqlOptions } from '../../../lib/sql.js';
import { TcpProxy } from '../../support/network/tcp-proxy.js';
import { newJob, openBackend, openOrm, temporaryFile } from '../../support/sql/files.js';
import { withInbox } from '../../support/sql/own-schema.js';
import { connectionTo, newDatabase, openServerOrm } from '../../support/sql/servers.js';
import { describeOnEachDatabase } from '../../support/sql/state.js';
import { updateSchema } from '../../support/sql/mikro-orm.js';

const Order = new EntitySchema({ name: 'Order', properties: { id: { type: 'number', primary: true } } });
const INVALID = { code: 'QUEUE_CONFIGURATION' };

/** Boots an application that has the MikroORM among its providers. */
async function boot(orm: unknown, connections): Promise<void> {
  @Module({
    imports: [KinetisQueueModule.forRoot({ connections })],
    providers: [{ provide: MikroORM, useValue: orm }],
  })
  class AppModule {}
  const app = await NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false });
  await app.close();
}

describeOnEachDatabase("MikroORM's schema diff", (driver) => {
  async function shop() {
    const name = driver === null ? await temporaryFile() : await newDatabase(driver);
    const connection =
      driver === null ? ({ driver: 'sqlite', file: name } as const) : connectionTo(driver, name);
    const ormWith = (schemaGenerator: object) => {
      const options = { entities: [Order], schemaGenerator };
      return driver === null ? openOrm(name, options) : openServerOrm(driver, name, options);
    };
    return { connection, ormWith };
  }

  it.each([{}, { tablePrefix: 'Order_' }])(
    'fails the boot with a line that keeps the jobs, for %j',
    async (names: SqlOptions) => {
      const { connection, ormWith } = await shop();
      const tables = { ...names, ...withInbox(driver) };
      const unprotected = await ormWith({});
      await migrateSqlQueue(connection, tables);
      const backend = await openBackend({ connection, ...tables });
      await backend.store([newJob()]);
      const connections = { default: sql({ connection, ...tables }) };

      const error = await boot(unprotected, connections).catch((failure) => failure);
      expect(error).toMatchObject(INVALID);
      const [, source, flags] = /skipTables: \[\/(.*)\/(\w*)\]/.exec(error.message);
      const orm = await ormWith({ skipTables: [new RegExp(source, flags)] });
      await boot(orm, connections);

      await updateSchema(orm);
      expect(await orm.em.fork().count(Order)).toBe(0);
      expect(await backend.count('mail')).toMatchObject({ ready: 1 });
      expect(await backend.schemaState()).toMatchObject({ present: 6, statements: [] });
      expect(await unprotected.schema.getUpdateSchemaSQL()).toMatch(/drop table .*_jobs/);
    },
  );

  it('fails the boot however the queue reaches the database', async () => {
    const { connection, ormWith } = await shop();
    const orm = await ormWith({});
    await expect(boot(orm, { default: sql() })).rejects.toMatchObject(INVALID);
    await expect(connectQueue(sql({ orm }), { logger: false })).rejects.toMatchObject(INVALID);
    await expect(boot(orm, { default: memory(), outbox: sql({ connection }) })).rejects.toMatchObject(
      INVALID,
    );
  });

  it('fails the boot if skipTables misses a table', async () => {
    const { ormWith } = await shop();
    for (const pattern of ['kinetis_queue_jobs', /^kinetis_queue_/g, /^kinetis_queue\./]) {
      const orm = await ormWith({ skipTables: [pattern] });
      await expect(boot(orm, { default: sql() })).rejects.toMatchObject(INVALID);
    }
  });

  it('does not concern a queue in another database', async () => {
    const [{ ormWith }, { connection }] = [await shop(), await shop()];
    await expect(boot(await ormWith({}), { default: sql({ connection }) })).resolves.toBeUndefined();
  });

  it.runIf(driver !== null)('is recognized behind a pooler, and ignored during an outage', async () => {
    const [{ ormWith, connection }, other] = [await shop(), await shop()];
    const orm = await ormWith({});
    const proxy = await TcpProxy.open(driver.address);
    onTestFinished(() => proxy.close());
    const through = (direct) => ({
      default: sql({ connection: { ...direct, host: '127.0.0.1', port: proxy.port } }),
    });
    await expect(boot(orm, through(connection))).rejects.toMatchObject(INVALID);
    await boot(orm, through(other.connection));
    proxy.down();
    await boot(orm, through(connection));
  });

  it.runIf(driver?.name === 'postgresql')('may ignore the schema that has the tables', async () => {
    const { connection, ormWith } = await shop();
    const orm = await ormWith({ ignoreSchema: ['kinetis_queue'] });
    await boot(orm, { default: sql() });
    await migrateSqlQueue(connection);
    await updateSchema(orm);
    await (await openBackend({ connection })).connect();

    const tablePrefix = 'older_';
    await migrateSqlQueue(connection, { tablePrefix, schema: 'public' });
    await expect(boot(orm, { default: sql({ tablePrefix }) })).rejects.toMatchObject(INVALID);
  });
});
