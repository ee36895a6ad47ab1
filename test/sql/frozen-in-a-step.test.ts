import { describe, expect, it, onTestFinished } from 'vitest';
import type { Work } from '../../lib/backends/sql/sql-gate.js';
import { asSqlReceipt } from '../../lib/backends/sql/sql-receipt.js';
import type { Settlement } from '../../lib/contract/index.js';
import type { SqlOptions } from '../../lib/sql.js';
import { deferred, waitFor } from '../support/eventually.js';
import { newQueueDatabase } from '../support/server-queue.js';
import { SETTLEMENTS } from '../support/settlements.js';
import { gateOf, newJob, openBackend } from '../support/sql-files.js';
import { isLockAwaited } from '../support/sql-lock-waits.js';
import { describeOnEachServer, openServerOrm } from '../support/sql-servers.js';

const reserve: Work<unknown> = (session, dialect) =>
  dialect.reserve(session, { queues: ['mail'], limit: 5, token: 'frozen', leaseSeconds: 60 });

/** A worker has run the statements of a step, and stands still before its commit. Answers how to let it go on. */
async function freezeIn(step: Work<unknown>, options: SqlOptions): Promise<() => Promise<void>> {
  const gate = gateOf(await openBackend(options));
  const [frozen, thawed] = [deferred(), deferred()];
  const running = gate.session((session, dialect) =>
    session.atomically(async () => {
      await step(session, dialect);
      frozen.resolve();
      await thawed.promise;
    }),
  );
  running.catch(frozen.reject);
  onTestFinished(() => thawed.resolve());
  await frozen.promise;
  return () => {
    thawed.resolve();
    return running;
  };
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
    return { options, backend, statusesOf };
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
      await freezeIn(reserve, options);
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
    const own = settlements
      .splice(3, 2)
      .map((settlement) => ({ settlement, receipt: asSqlReceipt(settlement.receipt) }));
    await freezeIn((session, dialect) => dialect.settle(session, own), options);
    expect(await statusesOf(settlements)).toEqual(new Set(['applied']));
  });

  // MySQL has no timeout for a silent transaction (docs/sql.md).
  if (driver.server === 'mysql') return;

  it('has told the server to end the transaction after its command timeout', async () => {
    const { backend } = await another({ commandTimeoutMs: 40_000 });
    const seconds =
      driver.server === 'postgres'
        ? `select extract(epoch from current_setting('idle_in_transaction_session_timeout')::interval) as n`
        : 'select @@idle_transaction_timeout as n';
    const [row] = await gateOf(backend).session((session) => session.atomically(() => session.all(seconds)));
    expect(Number(row?.['n'])).toBe(40);
  });

  // Release tier: the statements before the freeze must beat a real timeout of the server.
  it(
    'loses what it has picked when its command timeout is over, and takes that for trouble of the server',
    { tags: ['release'] },
    async () => {
      const { options, backend } = await another();
      await backend.store([newJob()]);
      const thaw = await freezeIn(reserve, { ...options, commandTimeoutMs: 2_000 });
      const item = await waitFor('the job', async () => (await backend.reserve(['mail'], 1))[0]);
      expect(item.header?.attempts).toBe(0);
      await expect(thaw()).rejects.toMatchObject({ kind: expect.stringMatching(/^(unknown|unreachable)$/) });
    },
  );
});
