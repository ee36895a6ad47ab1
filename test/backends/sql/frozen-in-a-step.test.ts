// @module-tag release
import { describe, expect, it, onTestFinished } from 'vitest';
import type { QueueBackend, Settlement } from '../../../lib/contract/index.js';
import type { SqlOptions, SqlServerConnectionOptions } from '../../../lib/sql.js';
import { waitFor } from '../../support/eventually.js';
import { newQueueDatabase } from '../../support/sql/server-queue.js';
import { SETTLEMENTS } from '../../support/backends/jobs.js';
import { newJob, openBackend } from '../../support/sql/files.js';
import { stopTimers } from '../../support/time.js';
import { isLockAwaited } from '../../support/sql/lock-waits.js';
import { describeOnEachServer, openServerOrm } from '../../support/sql/servers.js';
import { holdingWire, uncommittedWire } from '../../support/sql/wire.js';

type Options = SqlOptions & { readonly connection: SqlServerConnectionOptions };
type Step<T> = (worker: QueueBackend) => Promise<T>;

/** A new worker has run the statements of a transaction, and the server does not get its commit. */
async function freezeAtCommit<T>(step: Step<T>, options: Options): Promise<{ readonly result: Promise<T> }> {
  const { connection, proxy, held } = await holdingWire(options.connection);
  const result = step(await openBackend({ ...options, connection }));
  onTestFinished(() => proxy.cut());
  await Promise.race([held, result.then(() => Promise.reject(new Error('The step had no commit.')))]);
  return { result };
}

/** A new worker holds the locks of a step. On PostgreSQL most steps have no commit to stop at, so they get a transaction. */
async function freezeIn(step: Step<unknown>, options: Options): Promise<void> {
  if (options.connection.driver === 'postgresql') {
    const { connection } = await uncommittedWire(options.connection);
    await step(await openBackend({ ...options, connection, poolSize: 1 }));
  } else await freezeAtCommit(step, options);
}

/** An ack that is a transaction on each server. */
function ackWithFollowUp(receipt: unknown): Settlement {
  return { operation: 'ack', receipt, followUps: [newJob()] };
}

describeOnEachServer('a worker that stands still within a transaction', (driver) => {
  /** The worker that does not stand still. */
  async function another(more: SqlOptions = {}) {
    const connection = await newQueueDatabase(driver);
    const orm = await openServerOrm(driver, connection.database ?? '');
    const options = { connection, ...more };
    const backend = await openBackend(options);
    async function statusesOf(settlements: readonly Settlement[]): Promise<ReadonlySet<string>> {
      let statuses: string[] | undefined;
      void backend.settle(settlements).then((outcomes) => (statuses = outcomes.map(({ status }) => status)));
      await waitFor('it to end or to wait', async () => statuses ?? isLockAwaited(orm, driver));
      return new Set(statuses ?? ['waits for a lock']);
    }
    return { orm, options, backend, statusesOf };
  }

  // A planner treats a table of a few rows differently, and a reserve that wants more than there is reads to the end.
  describe.each([
    { running: 2, ready: 1, due: 0 },
    { running: 8, ready: 1, due: 0 },
    { running: 2, ready: 100, due: 0 },
    { running: 2, ready: 0, due: 1 },
    { running: 2, ready: 100, due: 1 },
  ])('with $running running, $ready ready and $due due', ({ running, ready, due }) => {
    it.each(Object.entries(SETTLEMENTS))('keeps no other from its %s', async (_, settlementOf) => {
      const { options, backend, statusesOf } = await another();
      await backend.store(Array.from({ length: running + ready }, () => newJob()));
      const items = await backend.reserve(['mail'], running);
      await backend.store(Array.from({ length: due }, () => newJob({ delaySeconds: 0.001 })));
      await waitFor('the delay', async () => (await backend.count('mail')).delayed === 0);
      await freezeIn(async (worker) => expect(await worker.reserve(['mail'], 5)).not.toEqual([]), options);
      expect(await statusesOf(items.map(({ receipt }) => settlementOf(receipt)))).toEqual(
        new Set(['applied']),
      );
    });
  });

  it.each(Object.entries(SETTLEMENTS))('of its %s keeps no other from the same', async (_, settlementOf) => {
    const { options, backend, statusesOf } = await another({ failedJobs: { maxCount: 1 } });
    await backend.store(Array.from({ length: 9 }, () => newJob()));
    const [failed, ...items] = await backend.reserve(['mail'], 9);
    await backend.settle([SETTLEMENTS.fail(failed?.receipt)]);
    const settlements = items.map(({ receipt }) => settlementOf(receipt));
    const own = settlements.splice(3, 2);
    const applied = own.map(() => ({ status: 'applied' }));
    await freezeIn(async (worker) => expect(await worker.settle(own)).toEqual(applied), options);
    expect(await statusesOf(settlements)).toEqual(new Set(['applied']));
  });

  // MySQL has no timeout for a silent transaction (docs/backends/sql-troubleshooting.md).
  if (driver.server === 'mysql') return;

  it('has asked the server to end the transaction after its command timeout', async () => {
    const { orm, backend } = await another({ commandTimeoutMs: 40_000 });
    const seconds =
      driver.server === 'postgres'
        ? `extract(epoch from current_setting('idle_in_transaction_session_timeout')::interval)`
        : '@@idle_transaction_timeout';
    // The follow-up's row records the setting of the transaction that inserts it.
    const database = orm.em.getConnection();
    await database.execute(`alter table kinetis_queue_jobs add column seconds integer default (${seconds})`);
    await backend.store([newJob()]);
    const [item] = await backend.reserve(['mail'], 1);
    await backend.settle([ackWithFollowUp(item?.receipt)]);
    expect(await database.execute('select seconds from kinetis_queue_jobs')).toEqual([{ seconds: 40 }]);
  });

  // Release tier: the statements before the freeze must beat a real timeout of the server.
  it(
    'loses its locks when its command timeout is over, and takes that for trouble of the server',
    { tags: ['release'] },
    async () => {
      const { orm, options, backend } = await another();
      await backend.store([newJob()]);
      const [item] = await backend.reserve(['mail'], 1);
      // A frozen worker runs no timers, so only the server can end the transaction.
      stopTimers();
      const frozen = await freezeAtCommit((worker) => worker.settle([ackWithFollowUp(item?.receipt)]), {
        ...options,
        commandTimeoutMs: 2_000,
      });
      // This waits on the server until the lock is gone. A settlement would poll, which needs timers.
      await orm.em.getConnection().execute('update kinetis_queue_jobs set attempts = attempts');
      expect(await backend.settle([SETTLEMENTS.ack(item?.receipt)])).toEqual([{ status: 'applied' }]);
      expect(await frozen.result).toMatchObject([{ status: 'unknown' }]);
      expect(await backend.count('mail')).toMatchObject({ ready: 0, reserved: 0 });
    },
  );
});
