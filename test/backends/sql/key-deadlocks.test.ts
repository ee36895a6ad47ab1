import { IsolationLevel } from '@mikro-orm/core';
import { expect, it, onTestFinished } from 'vitest';
import { KeyTurns } from '../../../lib/backends/sql/dialects/mysql-key-turns.js';
import type { MysqlDialect } from '../../../lib/backends/sql/dialects/mysql.dialect.js';
import { hashUniqueKey } from '../../../lib/queue/index.js';
import { SETTLEMENTS } from '../../support/backends/jobs.js';
import { newJob, openBackend, openDatabase } from '../../support/sql/files.js';
import { isLockAwaited } from '../../support/sql/lock-waits.js';
import { newQueueDatabase } from '../../support/sql/server-queue.js';
import { describeOnEachServer, openServerOrm, type ServerDriver } from '../../support/sql/servers.js';

/** They are neighbours in the index, in this order. */
const KEYS = ['a', 'b', 'c', 'd'].map(hashUniqueKey).toSorted();

/** Returns a queue in which a job with each key has finished. Their dead entries are still in the index. */
async function open(driver: ServerDriver, isolationLevel: IsolationLevel) {
  const connection = await newQueueDatabase(driver);
  const orm = await openServerOrm(driver, connection.database ?? '', { pool: { min: 0, max: 10 } });
  const backend = await openBackend({ connection });
  async function begin(level = isolationLevel) {
    const em = orm.em.fork();
    await em.begin({ isolationLevel: level });
    onTestFinished(() => (em.isInTransaction() ? em.rollback() : undefined));
    return em;
  }
  /** Pushes the keys at these places, or a job without a key for null. Returns the statuses, or the errors. */
  async function push(transaction: unknown, ...places: (number | null)[]) {
    const jobs = places.map((place) => newJob(place === null ? {} : { uniqueKey: KEYS[place] }));
    const outcomes = await backend.store(jobs, transaction ? { transaction } : {});
    return outcomes.map((outcome) => ('error' in outcome ? outcome.error.message : outcome.status));
  }
  async function ackAll(): Promise<void> {
    const items = await backend.reserve(['mail'], 50);
    await backend.settle(items.map(({ receipt }) => SETTLEMENTS.ack(receipt)));
  }
  await (await begin(IsolationLevel.REPEATABLE_READ)).execute('select count(*) from kinetis_queue_jobs');
  await push(null, 0, 1, 2, 3);
  await ackAll();
  const waitsInServer = () => expect.poll(() => isLockAwaited(orm, driver), { timeout: 30_000 }).toBe(true);
  return { backend, begin, push, ackAll, waitsInServer };
}

describeOnEachServer('transactions that only push', (driver) => {
  const { READ_COMMITTED, REPEATABLE_READ } = IsolationLevel;
  // Under repeatable read, PostgreSQL reports a key that another transaction has committed as a conflict.
  const levels = driver.server === 'postgres' ? [READ_COMMITTED] : [READ_COMMITTED, REPEATABLE_READ];

  it.for(levels)(
    'do not wait for each other with different keys, and delay no other push: %s',
    async (level) => {
      const { backend, begin, push } = await open(driver, level);
      const [one, other] = [await begin(), await begin()];
      const statuses = [await push(one, 0), await push(other, 2)];
      statuses.push(...(await Promise.all([push(one, 3), push(other, 1)])));
      expect(statuses.flat()).toEqual(Array(4).fill('applied'));
      const withoutKeys = [await push(one, null), await push(other, null), await push(null, null)];
      expect(withoutKeys.flat()).toEqual(Array(3).fill('applied'));
      await Promise.all([one.commit(), other.commit()]);
      expect(await push(null, 0, 1, 2, 3)).toEqual(Array(4).fill('duplicate'));
      expect(await backend.count('mail')).toMatchObject({ ready: 7 });
    },
  );

  it.for(levels)(
    'take a key in turn after its holder has rolled back: %s',
    { tags: ['release'] },
    async (level) => {
      const { begin, push, waitsInServer } = await open(driver, level);
      const holder = await begin();
      await push(holder, 1);
      const pushes = [[0, 1, 2], [2, 1, 0], [1]].map(async (places) => {
        const transaction = await begin();
        const statuses = await push(transaction, ...places);
        await transaction.commit();
        return statuses;
      });
      await waitsInServer();
      expect(await push(holder, null)).toEqual(['applied']);
      await holder.rollback();
      const expected = [...Array(3).fill('applied'), ...Array(4).fill('duplicate')];
      expect((await Promise.all(pushes)).flat().toSorted()).toEqual(expected);
    },
  );

  it.for(levels)('all end while a worker acks and other pushes have no transaction: %s', async (level) => {
    const { begin, push, ackAll } = await open(driver, level);
    const statuses = new Set<string>();
    async function request(client: number, round: number): Promise<void> {
      const transaction = client === 0 ? null : await begin();
      const places = [client + round, 3 * client + 2 * round].map((each) => each % KEYS.length);
      for (const status of await push(transaction, ...places.slice(round % 2))) statuses.add(status);
      for (const status of await push(transaction, null)) statuses.add(status);
      await transaction?.[(client + round) % 3 === 0 ? 'rollback' : 'commit']();
      await ackAll();
    }
    const clients = [0, 1, 2, 3, 4, 5].map(async (client) => {
      for (let round = 0; round < 6; round += 1) await request(client, round);
    });
    await Promise.all(clients);
    expect(statuses.difference(new Set(['applied', 'duplicate']))).toEqual(new Set());
  });
});

describeOnEachServer('a push with very many keys', (driver) => {
  it.runIf(driver.server !== 'postgres')('takes a bounded number of named locks', async () => {
    const { executor, dialect } = await openDatabase({ connection: await newQueueDatabase(driver) });
    const turns = new KeyTurns((dialect as MysqlDialect).server);
    const locksFor = (length: number) =>
      executor.session({ acquireTimeoutMs: 45_000 }, (own) => {
        const jobs = Array.from({ length }, (_, n) => ({ id: `${n}`, queue: 'mail', uniqueKey: `${n}` }));
        return turns.during(own, jobs, () => own.all('select release_all_locks() as locks'));
      });
    expect(await locksFor(4_000)).toEqual(await locksFor(3_000));
  });
});
