// @module-tag release
// @module-tag versions
// The tests wait for real lock timeouts.
import { IsolationLevel } from '@mikro-orm/core';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { asSqlReceipt } from '../../../lib/backends/sql/job-row.js';
import { ServerRefused } from '../../../lib/contract/index.js';
import type { SqlOptions } from '../../../lib/sql.js';
import { newQueueDatabase } from '../../support/sql/server-queue.js';
import { SETTLEMENTS } from '../../support/backends/jobs.js';
import { newJob, openBackend } from '../../support/sql/files.js';
import { isLockAwaited } from '../../support/sql/lock-waits.js';
import { isTested } from '../../support/servers.js';
import {
  describeOnEachServer,
  driverNamed,
  openServerOrm,
  type ServerDriver,
} from '../../support/sql/servers.js';

const applied = { status: 'applied' };
const duplicate = { status: 'duplicate' };
const refused = { status: 'refused', error: expect.any(ServerRefused) };

const keyed = (n: number, queue = 'mail') => newJob({ queue, uniqueKey: String(n).padStart(64, '0') });

/** A backend with a single connection, which one waiting statement would use up, and the application's transactions. */
async function open(driver: ServerDriver, options: SqlOptions = {}) {
  const connection = await newQueueDatabase(driver);
  const orm = await openServerOrm(driver, connection.database ?? '');
  const backend = await openBackend({ connection, poolSize: 1, ...options });
  await backend.connect();
  async function begin(isolationLevel = IsolationLevel.READ_COMMITTED) {
    const em = orm.em.fork();
    await em.begin({ isolationLevel });
    onTestFinished(async () => {
      if (em.isInTransaction()) await em.rollback();
    });
    const execute = (sql: string) => em.getConnection().execute(sql, [], 'all', em.getTransactionContext());
    return { em, execute };
  }
  return { backend, begin, orm };
}

/** Sets the clock back until the returned function is called. Setting it forward would affect later tests. */
function turnClockBack(ms: number): () => void {
  const now = performance.now.bind(performance);
  const spy = vi.spyOn(performance, 'now').mockImplementation(() => now() - ms);
  const restore = (): void => spy.mockRestore();
  onTestFinished(restore);
  return restore;
}

describeOnEachServer('a push whose unique key is held by an open transaction', (driver) => {
  it.each([
    ['commit', duplicate],
    ['rollback', applied],
  ] as const)('delays no other push or settlement, and ends with the %s', async (end, outcome) => {
    const { backend, begin } = await open(driver);
    const { em } = await begin();
    const keys = Array.from({ length: 12 }, (_, n) => n * 2);
    await backend.store(
      keys.map((n) => keyed(n)),
      { transaction: em },
    );

    const sameBatch = [backend.store([newJob()]), backend.store([keyed(1)])];
    const blocked = keys.map((n) => backend.store([keyed(n)]));
    sameBatch.push(backend.store([keyed(3)]), backend.store([keyed(0, 'other')]));
    expect((await Promise.all(sameBatch)).flat()).toEqual([applied, applied, applied, applied]);
    expect(await backend.store([newJob(), keyed(5)])).toEqual([applied, applied]);
    const items = await backend.reserve(['mail'], 2);
    expect(await backend.settle(items.map(({ receipt }) => SETTLEMENTS.ack(receipt)))).toEqual([
      applied,
      applied,
    ]);

    await em[end]();
    expect((await Promise.all(blocked)).flat()).toEqual(keys.map(() => outcome));
  });

  it('is refused after commandTimeoutMs, with the rest of its call', async () => {
    const { backend, begin } = await open(driver, { commandTimeoutMs: 3_600_000 });
    const { em } = await begin();
    await backend.store([keyed(1)], { transaction: em });
    const advance = turnClockBack(3_600_000);
    const blocked = backend.store([newJob(), keyed(1)]);
    await backend.store([newJob({ queue: 'other' })]);
    advance();
    expect(await blocked).toEqual([refused, refused]);
    await em.rollback();
    expect(await backend.count('mail')).toMatchObject({ ready: 0 });
  });

  it('is refused when the backend closes', async () => {
    const { backend, begin } = await open(driver, { commandTimeoutMs: 3_600_000 });
    const { em } = await begin();
    await backend.store([keyed(1)], { transaction: em });
    const blocked = backend.store([keyed(1)]);
    await backend.store([newJob()]);
    await backend.close();
    expect(await blocked).toMatchObject([{ status: 'refused' }]);
  });

  // Release tier: the other statements must beat a real timeout of one second.
  it.runIf(driver.backend === 'postgres')(
    'has a deadline in a transaction too, and keeps its lock_timeout',
    { tags: ['release'] },
    async () => {
      const { backend, begin } = await open(driver, { commandTimeoutMs: 1_000 });
      const [first, second] = [await begin(), await begin()];
      await first.execute("set local lock_timeout = '7min'");
      await backend.store([keyed(1)], { transaction: first.em });
      expect(await backend.store([keyed(1)], { transaction: first.em })).toEqual([duplicate]);
      expect(await backend.store([keyed(1)], { transaction: second.em })).toEqual([refused]);
      expect(await first.execute('show lock_timeout')).toEqual([{ lock_timeout: '7min' }]);
      expect(await second.execute('show lock_timeout')).toEqual([{ lock_timeout: '0' }]);
    },
  );
});

describeOnEachServer('an open transaction that has pushed a duplicate', (driver) => {
  it.each([IsolationLevel.READ_COMMITTED, IsolationLevel.REPEATABLE_READ])(
    'delays no other push, and not the job that has the key: %s',
    async (level) => {
      const { backend, begin } = await open(driver);
      await backend.store([keyed(2)]);
      const { em } = await begin(level);
      const push = (...keys: number[]) =>
        backend.store(
          keys.map((n) => keyed(n)),
          { transaction: em },
        );
      expect(await push(2, 4, 4)).toEqual([duplicate, applied, duplicate]);
      expect(await push(4)).toEqual([duplicate]);

      const others = [newJob(), newJob({ queue: 'other' }), keyed(1), keyed(3), keyed(2)];
      expect(await backend.store(others)).toEqual([applied, applied, applied, applied, duplicate]);
      const [{ receipt, id }] = await backend.reserve(['mail'], 1);
      expect(others.map((job) => job.id)).not.toContain(id);
      expect(await backend.settle([SETTLEMENTS.ack(receipt)])).toEqual([applied]);
    },
  );

  it('can push the key again after its job has finished, or after a rollback to a savepoint', async () => {
    const { backend, begin } = await open(driver);
    await backend.store([keyed(1)]);
    const [{ receipt }] = await backend.reserve(['mail'], 1);
    // On MySQL and MariaDB, this transaction still sees the job after it has finished.
    const { em, execute } = await begin(
      driver.backend === 'mariadb' ? IsolationLevel.REPEATABLE_READ : undefined,
    );
    await execute('savepoint first');
    expect(await backend.store([keyed(1), keyed(2)], { transaction: em })).toEqual([duplicate, applied]);
    await execute('rollback to savepoint first');
    await backend.settle([SETTLEMENTS.ack(receipt)]);
    expect(await backend.store([keyed(1), keyed(2)], { transaction: em })).toEqual([applied, applied]);
    await em.commit();
    expect(await backend.count('mail')).toMatchObject({ ready: 2 });
  });
});

describeOnEachServer('a push that loses a deadlock', (driver) => {
  it.runIf(driver.backend === 'mariadb')('says that the whole transaction was rolled back', async () => {
    const { backend, begin, orm } = await open(driver);
    const [light, heavy] = [await begin(), await begin()];
    await backend.store([keyed(1)], { transaction: light.em });
    // InnoDB rolls back the transaction that has changed fewer rows.
    await backend.store([keyed(2), ...Array.from({ length: 50 }, () => newJob())], { transaction: heavy.em });
    const winner = backend.store([keyed(1)], { transaction: heavy.em });
    await expect.poll(() => isLockAwaited(orm, driver), { timeout: 30_000 }).toBe(true);
    expect(await backend.store([keyed(2)], { transaction: light.em })).toMatchObject([
      { status: 'refused', error: { message: expect.stringMatching(/rolled back.*pushMany/) } },
    ]);
    expect(await winner).toEqual([applied]);
  });
});

// With the default innodb_autoinc_lock_mode of MySQL, no statement takes this lock.
describe.runIf(isTested('mariadb'))("a statement that meets MariaDB's AUTO-INC lock", () => {
  const driver = driverNamed('mariadb');

  /** An `insert … select` holds the lock while it waits for a key that `holder` has pushed. */
  async function withLock() {
    const { backend, begin, orm } = await open(driver);
    const failed = newJob();
    await backend.store([failed]);
    await backend.settle(
      (await backend.reserve(['mail'], 1)).map(({ receipt }) => SETTLEMENTS.fail(receipt)),
    );
    const [holder, other, copying] = [await begin(), await begin(), await begin()];
    await backend.store([keyed(1)], { transaction: holder.em });
    await backend.store([newJob()], { transaction: other.em });
    // Its rows make it win a deadlock.
    const copied = copying.execute(`
      insert ignore into kinetis_queue_jobs (id, queue, unique_key, body)
      select seq, 'mail', lpad(seq, 64, '0'), '' from seq_50_to_1`);
    await expect.poll(() => isLockAwaited(orm, driver), { timeout: 30_000 }).toBe(true);
    async function unlock(): Promise<void> {
      if (holder.em.isInTransaction()) await holder.em.rollback();
      await copied;
      if (copying.em.isInTransaction()) await copying.em.rollback();
    }
    onTestFinished(unlock);
    return { backend, failed, holder, other, unlock };
  }

  it('is repeated, for a retry and for a push', async () => {
    const { backend, failed, unlock } = await withLock();
    const many = Array.from({ length: 60 }, () => newJob());
    const calls = Promise.allSettled([backend.retryFailed(failed.id), backend.store(many)]);
    // Both calls have had the only connection before the second count gets it.
    await backend.count('mail');
    await backend.count('mail');
    await unlock();
    expect(await calls).toMatchObject([{ value: 'retried' }, { value: many.map(() => applied) }]);
  });

  it("says that the application's transaction was rolled back after a deadlock, but not after a timeout", async () => {
    const { backend, holder, other } = await withLock();
    const rolledBack = [{ status: 'refused', error: { message: expect.stringMatching(/rolled back/) } }];
    await other.execute('set innodb_lock_wait_timeout = 0');
    const timedOut = await backend.store([newJob()], { transaction: other.em });
    expect(timedOut).toEqual([refused]);
    expect(timedOut).not.toMatchObject(rolledBack);
    expect(await other.execute('select id from kinetis_queue_jobs')).toHaveLength(1);

    expect(await backend.store([newJob()], { transaction: holder.em })).toMatchObject(rolledBack);
    expect(await holder.execute('select id from kinetis_queue_jobs')).toHaveLength(0);
  });
});

describeOnEachServer('removals at the same time', (driver) => {
  it('free the ordered groups that their jobs held', async () => {
    const { backend } = await open(driver, {
      limits: { mail: { perGroup: { concurrency: 1, ordered: true } } },
    });
    const jobs = ['a', 'b', 'a', 'b'].map((group) => ({ ...newJob(), group }));
    await backend.store(jobs);
    const heads = await backend.reserve(['mail'], 4);
    await backend.settle(
      heads.map(({ receipt }) => ({ ...SETTLEMENTS.release(receipt), delaySeconds: 600 })),
    );
    expect(await backend.reserve(['mail'], 4)).toEqual([]);

    expect(await Promise.all(jobs.slice(0, 2).map(({ id }) => backend.removeJob('mail', id)))).toEqual([
      true,
      true,
    ]);
    expect(await backend.reserve(['mail'], 4)).toHaveLength(2);
  });

  it('remove each waiting job of their queue once, and do not wait for a locked neighbour', async () => {
    const { backend, begin } = await open(driver, { poolSize: 3 });
    const jobs = [
      newJob(),
      newJob(),
      newJob(),
      { ...newJob({ delaySeconds: 600 }), group: 'a' },
      newJob({ queue: 'other' }),
    ];
    const [reserved, locked, plain, grouped, foreign] = jobs.map(({ id }) => id);
    await backend.store(jobs);
    await backend.reserve(['mail'], 1);
    const { em, execute } = await begin();
    await execute(`select body from kinetis_queue_jobs where id = '${locked}' for update`);

    const remove = (id: string) => backend.removeJob('mail', id);
    const waiting = remove(locked);
    const [kept, removed] = [[reserved, foreign].map(remove), [grouped, plain, plain].map(remove)];
    expect((await Promise.all(removed)).toSorted()).toEqual([false, true, true]);
    await em.rollback();
    expect(await Promise.all([waiting, ...kept])).toEqual([true, false, false]);
    expect(await backend.count('mail')).toMatchObject({ ready: 0, delayed: 0, reserved: 1 });
  });
});

describeOnEachServer('a settlement whose row is locked by an open transaction', (driver) => {
  async function withLockedJob(options?: SqlOptions) {
    const { backend, begin } = await open(driver, options);
    await backend.store([keyed(1), newJob(), newJob(), newJob()]);
    const [locked, other] = (await backend.reserve(['mail'], 2)).map(({ receipt }) => receipt);
    const { em, execute } = await begin();
    await execute(`select seq from kinetis_queue_jobs where seq = ${asSqlReceipt(locked).seq} for update`);
    return { backend, em, locked, other };
  }

  it.each(['ack', 'release', 'fail', 'extend'] as const)(
    'delays no other settlement or reserve: %s',
    async (name) => {
      const { backend, em, locked, other } = await withLockedJob();
      const blocked = backend.settle([SETTLEMENTS[name](locked)]);
      const settled = backend.settle([SETTLEMENTS.ack(other)]);
      expect(await backend.reserve(['mail'], 1)).toHaveLength(1);
      expect(await settled).toEqual([applied]);
      await em.commit();
      expect(await blocked).toEqual([applied]);
    },
  );

  it.runIf(driver.server === 'mysql')('does not wait on the server when it is sent alone', async () => {
    const { backend, locked } = await withLockedJob({ leaseSeconds: 3 });
    expect(await backend.settle([SETTLEMENTS.ack(locked)])).toMatchObject([
      { status: 'refused', error: { cause: { code: 'ER_LOCK_NOWAIT' } } },
    ]);
  });

  it('is not overtaken by a later settlement of its delivery', async () => {
    const { backend, em, locked, other } = await withLockedJob();
    const extended = backend.settle([SETTLEMENTS.extend(locked)]);
    await backend.settle([SETTLEMENTS.ack(other)]);
    const acked = backend.settle([SETTLEMENTS.ack(locked)]);
    await em.commit();
    expect([await extended, await acked]).toEqual([[applied], [applied]]);
  });

  it('is refused in time for the lease', async () => {
    const { backend, locked, other } = await withLockedJob();
    const advance = turnClockBack(5_000);
    const blocked = backend.settle([SETTLEMENTS.extend(locked)]);
    await backend.settle([SETTLEMENTS.ack(other)]);
    advance();
    expect(await blocked).toEqual([refused]);
  });
});
