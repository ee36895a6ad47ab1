import { Test } from '@nestjs/testing';
import { expect, it, onTestFinished } from 'vitest';
import { SchemaOutdatedException } from '../../../../lib/contract/index.js';
import { getQueueToken, KinetisQueueModule } from '../../../../lib/index.js';
import type { Queue } from '../../../../lib/api/index.js';
import { migrateSqlQueue, sql } from '../../../../lib/sql.js';
import { openBackend } from '../../../support/sql/files.js';
import { newDatabase, openServerOrm } from '../../../support/sql/servers.js';
import {
  databaseAt,
  describeOnEachDatabase,
  insertOfOldJob,
  KIND,
  migratedDatabase,
  statusesOf,
  write,
} from '../../../support/sql/state.js';

async function expectOutdated(call: Promise<unknown>, flags = ''): Promise<void> {
  await expect(call).rejects.toBeInstanceOf(SchemaOutdatedException);
  await expect(call).rejects.toThrow(`npx kinetis-queue migrate${flags}`);
}

describeOnEachDatabase('the migration of the state store', (driver) => {
  it('is required, and keeps the jobs', async () => {
    const { connection, execute } = await databaseAt(1, driver);
    const backend = await openBackend({ connection });
    const problems = async () => (await backend.diagnose()).filter(({ level }) => level === 'problem');
    await execute(insertOfOldJob(driver));
    await expectOutdated(backend.connect());

    const store = backend.stateStore();
    expect(await backend.schemaState()).toMatchObject({ present: 1, needed: 6 });
    expect(await problems()).toMatchObject([{ topic: 'schema' }]);
    await expectOutdated(store.connect());
    await expectOutdated(store.read(KIND, ['a']));
    await expectOutdated(store.write([write('a', null), write('b', 'v1')]));
    await expectOutdated(store.claimDue(KIND, { limit: 1, leaseMs: 1 }));
    await expectOutdated(store.list(KIND, 'g', { limit: 1 }));
    await expectOutdated(store.count(KIND, 'g'));
    await expectOutdated(store.trim(KIND, 'g', { keep: 1, limit: 1 }));
    await expectOutdated(store.removeExpired(1));

    expect(await backend.migrate()).toBe(6);
    await backend.connect();
    expect(await problems()).toEqual([]);
    expect(await statusesOf(store, [write('a', null)])).toEqual(['applied']);
    expect(await backend.reserve(['mail'], 5)).toHaveLength(1);
  });

  it('is needed by a database that only another connection names as its store', async () => {
    const { connection } = await databaseAt(1, driver);
    const jobs = sql({ connection: (await migratedDatabase(null)).connection, stateStore: 'db' });
    const imports = [KinetisQueueModule.forRoot({ connections: { default: jobs, db: sql({ connection }) } })];
    const app = await Test.createTestingModule({ imports }).compile();
    onTestFinished(() => app.close());
    const queueOf = (name: string) => app.get<Queue>(getQueueToken(name));
    await queueOf('default').connection.backend.connect();
    await expectOutdated(queueOf('db').connection.backend.connect(), ' --connection=db');
    await expectOutdated(queueOf('default').job('0'.repeat(32)).status(), ' --connection=db');
  });

  it('is pending again after a schema diff has dropped its table', async () => {
    const { connection, execute } = await migratedDatabase(driver);
    await execute('drop table kinetis_queue_state_records');
    const backend = await openBackend({ connection });
    await backend.connect();
    const store = backend.stateStore();
    await expectOutdated(store.connect());
    expect(await backend.schemaState()).toMatchObject({ present: 1, needed: 6 });
    expect(await migrateSqlQueue(connection)).toBe(6);
    await store.connect();
  });

  it.runIf(driver !== null)('follows tablePrefix and schema, also in a transaction', async () => {
    if (driver === null) return;
    const { connection, execute } = await databaseAt(0, driver);
    const schema = driver.name === 'postgresql' ? 'Billing' : await newDatabase(driver);
    if (driver.name === 'postgresql') await execute('create schema "Billing"');
    const orm = await openServerOrm(driver, 'database' in connection ? (connection.database ?? '') : '');
    for (const place of [{}, { schema }, { tablePrefix: 'p'.repeat(32), schema }]) {
      await migrateSqlQueue(connection, place);
      const store = (await openBackend({ connection, ...place })).stateStore();
      await orm.em.transactional(async (transaction) => {
        expect(await statusesOf(store, [write('a', null)], { transaction })).toEqual(['applied']);
      });
      const writes = [write('a', 'v1', null), write('b', null, { due: { at: 1 } })];
      expect(await statusesOf(store, writes)).toEqual(['applied', 'applied']);
      expect((await store.claimDue(KIND, { limit: 5, leaseMs: 1 })).records).toMatchObject([{ name: 'b' }]);
    }
  });

  it.runIf(driver?.name === 'postgresql')(
    'puts the table next to the others on the search path',
    async () => {
      const { connection, execute } = await databaseAt(1, driver);
      // The default search path begins with the user's own schema.
      await execute('create schema authorization current_user');
      await migrateSqlQueue(connection);
      expect(await execute('select from public.kinetis_queue_state_records')).toBe(0);
    },
  );
});
