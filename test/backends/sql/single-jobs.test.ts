import { expect, it } from 'vitest';
import type { JoiningStateStore } from '../../../lib/contract/index.js';
import { sleep } from '../../../lib/internal/time.js';
import { migrateSqlQueue } from '../../../lib/sql.js';
import { SETTLEMENTS } from '../../support/backends/jobs.js';
import { newJob, openBackend, openOrm, temporaryFile } from '../../support/sql/files.js';
import { newDatabase, openServerOrm, type ServerDriver } from '../../support/sql/servers.js';
import {
  databaseAt,
  describeOnEachDatabase,
  KIND,
  migratedDatabase,
  write,
} from '../../support/sql/state.js';

const KEY = 'a'.repeat(64);
const HOUR = { delaySeconds: 3_600 };

/** The application and the queue each have a pool of one connection. On SQLite it is the same one. */
async function openShop(driver: ServerDriver | null) {
  const orm =
    driver === null
      ? await openOrm(await temporaryFile())
      : await openServerOrm(driver, await newDatabase(driver), { pool: { min: 1, max: 1 } });
  await migrateSqlQueue(orm);
  return { orm, backend: await openBackend({ orm, poolSize: 1 }) };
}

describeOnEachDatabase('single jobs', (driver) => {
  it('are found, rescheduled and cleared', async () => {
    const backend = await openBackend({ connection: (await migratedDatabase(driver)).connection });
    const job = newJob({ uniqueKey: KEY });
    await backend.store([job]);
    expect(await backend.rescheduleJob('mail', job.id, HOUR)).toBe(true);
    expect(await backend.findByKey('mail', KEY)).toMatchObject({ id: job.id, state: 'delayed' });
    expect(await backend.clearMatching('mail', { state: 'delayed' })).toBe(1);
  });

  it('are not rescheduled after they have committed complete()', async () => {
    const { backend } = await openShop(driver);
    const [completed, other] = [
      newJob({ body: '{"completed":{}}' }),
      newJob({ body: '{"args":{"completed":1}}' }),
    ];
    await backend.store([completed, other]);
    expect(await backend.rescheduleJob('mail', completed.id, { ...HOUR, body: '{}' })).toBe(false);
    expect(await backend.rescheduleJob('mail', other.id, HOUR)).toBe(true);
  });

  it('are either rescheduled or reserved, and never both', async () => {
    const { connection } = await databaseAt(Infinity, driver);
    const [operator, worker] = [await openBackend({ connection }), await openBackend({ connection })];
    for (let round = 0; round < 30; round += 1) {
      const job = { ...newJob(), ...(round % 2 === 0 && { queue: 'grouped', group: 'g' }) };
      await operator.store([job]);
      const [isMoved, items] = await Promise.all([
        sleep(round % 5).then(() => operator.rescheduleJob(job.queue, job.id, HOUR)),
        worker.reserve([job.queue], 1),
      ]);
      expect(items).toHaveLength(isMoved ? 0 : 1);
    }
  });

  it('wake a waiting worker when they are rescheduled for now', async () => {
    const { connection } = await migratedDatabase(driver);
    const backend = await openBackend({ connection, idlePollSeconds: 600 });
    const job = newJob(HOUR);
    await backend.store([job]);
    await backend.reserve(['mail'], 1);
    const waiting = backend.waitForWork(['mail'], {
      timeoutMs: 600_000,
      limit: 1,
      signal: new AbortController().signal,
    });
    await backend.rescheduleJob('mail', job.id, { delaySeconds: 0 });
    await waiting;
    expect(await backend.reserve(['mail'], 1)).toHaveLength(1);
  });

  it('are found with their records in a transaction whose push was a duplicate', async () => {
    const { orm, backend } = await openShop(driver);
    const store: JoiningStateStore = backend.stateStore();
    const holder = newJob({ uniqueKey: KEY });
    await backend.store([holder]);
    await store.write([write('status', null)]);
    await orm.em.transactional(async (transaction) => {
      expect(await backend.store([newJob({ uniqueKey: KEY })], { transaction })).toEqual([
        { status: 'duplicate' },
      ]);
      expect(await backend.findByKey('mail', KEY, { transaction })).toMatchObject({ id: holder.id });
      expect(await store.readDuring(transaction, KIND, ['status'])).toMatchObject({
        records: [{ value: 'status' }],
      });
    });
  });

  it('get records with the time of the write, not of the start of the transaction', async () => {
    const { orm, backend } = await openShop(driver);
    const store = backend.stateStore();
    await orm.em.transactional(async (transaction) => {
      await store.write([write('first', null)], { transaction });
      await sleep(20);
      await store.write([write('second', null)], { transaction });
    });
    const [first, second] = (await store.read(KIND, ['first', 'second'])).records;
    expect(second.updatedAt).toBeGreaterThan(first.updatedAt);
  });

  it.runIf(driver !== null)(
    'are not locked by a search in a transaction, nor found after their end',
    async () => {
      const { orm, backend } = await openShop(driver);
      await backend.store([newJob({ uniqueKey: KEY })]);
      await orm.em.transactional(async (transaction) => {
        await transaction.execute('select count(*) from kinetis_queue_jobs');
        expect(await backend.findByKey('mail', KEY, { transaction })).not.toBeNull();
        const [{ receipt }] = await backend.reserve(['mail'], 1);
        await backend.settle([SETTLEMENTS.ack(receipt)]);
        expect(await backend.findByKey('mail', KEY, { transaction })).toBeNull();
      });
    },
  );
});
