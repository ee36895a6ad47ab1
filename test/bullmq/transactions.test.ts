import { expect, it, onTestFinished } from 'vitest';
import { Queue } from '../../lib/bullmq.js';
import { migrateSqlQueue, sql } from '../../lib/sql.js';
import { isLockAwaited } from '../support/sql/lock-waits.js';
import { connectionTo, describeOnEachServer, newDatabase, openServerOrm } from '../support/sql/servers.js';

describeOnEachServer('add() in a transaction', (driver) => {
  it('does not wait for another call that waits for its jobId', async () => {
    const database = await newDatabase(driver);
    await migrateSqlQueue(connectionTo(driver, database));
    const orm = await openServerOrm(driver, database);
    const queue = new Queue('mail', { connection: sql({ orm, stateStore: true }) });
    onTestFinished(() => queue.close());
    let second;
    await orm.em.fork().transactional(async (transaction) => {
      await queue.add('a', 1, { jobId: 'x', transaction });
      second = orm.em.fork().transactional((rival) => queue.add('a', 2, { jobId: 'x', transaction: rival }));
      await expect.poll(() => isLockAwaited(orm, driver), { timeout: 30_000 }).toBe(true);
      // The hash of this id sorts after that of "x". On InnoDB, a job in the gap before "x" would deadlock with the rival.
      await queue.add('a', 3, { jobId: 'z', transaction });
    });
    await second;
    expect((await queue.getWaiting()).map(({ data }) => data)).toEqual([1, 3]);

    // A call outside the transaction waits for it too, and must not hold up the calls that the transaction awaits.
    const other = new Queue('mail', { connection: sql({ orm, stateStore: true }) });
    onTestFinished(() => other.close());
    let blocked;
    await orm.em.fork().transactional(async (transaction) => {
      await other.add('a', 4, { jobId: 'y', transaction });
      blocked = queue.add('a', 5, { jobId: 'y' });
      await queue.add('a', 6);
    });
    await blocked;
    expect((await queue.getWaiting()).map(({ data }) => data)).toEqual([1, 3, 4, 6]);
  });
});
