// @module-tag no-server
import { MikroORM, NodeSqliteDialect, SqliteDriver } from '@mikro-orm/sql';
import { describe, expect, it, onTestFinished } from 'vitest';
import { migrateSqlQueue } from '../../../lib/sql.js';
import { newJob, openBackend, temporaryFile } from '../../support/sql/files.js';
import { IS_MIKRO_ORM_6 } from '../../support/sql/mikro-orm.js';
import { SKIP_QUEUE_TABLES } from '../../support/sql/own-schema.js';

async function open(file: string) {
  const orm = await MikroORM.init({
    driver: SqliteDriver,
    driverOptions: new NodeSqliteDialect(file),
    dbName: file,
    entities: [],
    discovery: { warnWhenNoEntities: false },
    ...SKIP_QUEUE_TABLES,
  });
  onTestFinished(() => orm.close(true));
  await migrateSqlQueue(orm);
  return { orm, backend: await openBackend({ orm }) };
}

describe.skipIf(IS_MIKRO_ORM_6)('MikroORM on node:sqlite', () => {
  it('stores a job with the commit of its transaction, and none with a rollback', async () => {
    const { orm, backend } = await open(await temporaryFile());
    const rolledBack = orm.em.transactional(async (transaction) => {
      await backend.store([newJob()], { transaction });
      throw new Error('declined');
    });
    await expect(rolledBack).rejects.toThrow('declined');
    await orm.em.transactional((transaction) => backend.store([newJob({ body: '[1]' })], { transaction }));
    expect(await backend.reserve(['mail'], 9)).toMatchObject([{ body: '[1]' }]);
  });

  it('takes no job into a transaction that a raw statement began', async () => {
    const { orm } = await open(await temporaryFile());
    const impatient = await openBackend({ orm, acquireTimeoutMs: 20 });
    await orm.em.getConnection().execute('begin', [], 'run');
    expect(await impatient.store([newJob()])).toMatchObject([{ status: 'refused' }]);
  });

  it('shares a file with another instance of the process', async () => {
    const file = await temporaryFile();
    const backends = (await Promise.all([open(file), open(file)])).map(({ backend }) => backend);
    const stores = backends.flatMap((backend) =>
      Array.from({ length: 50 }, () => backend.store([newJob(), newJob()])),
    );
    expect(new Set((await Promise.all(stores)).flat().map(({ status }) => status))).toEqual(
      new Set(['applied']),
    );
    const batches = await Promise.all(backends.map((backend) => backend.reserve(['mail'], 200)));
    expect(new Set(batches.flat().map(({ body }) => body)).size).toBe(200);
  });
});
