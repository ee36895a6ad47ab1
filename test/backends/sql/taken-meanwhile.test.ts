import { IsolationLevel } from '@mikro-orm/core';
import { expect, it } from 'vitest';
import type { SqlBackend } from '../../../lib/backends/sql/sql.backend.js';
import type { SettleOutcome } from '../../../lib/contract/index.js';
import { waitFor } from '../../support/eventually.js';
import { newQueueDatabase } from '../../support/sql/server-queue.js';
import { SETTLEMENTS } from '../../support/backends/jobs.js';
import { newJob, openBackend } from '../../support/sql/files.js';
import { isLockAwaited } from '../../support/sql/lock-waits.js';
import {
  describeOnEachServer,
  openServerOrm,
  type ServerDriver,
  type ServerOrm,
} from '../../support/sql/servers.js';

const LATER_MS = 9_000_000_000_000;

/** What a reserve of another process leaves behind in a row, once it has brought it back. */
const TAKES = `update kinetis_queue_jobs set state = 2, token = 'another', due_at = ${LATER_MS} where seq = ?`;

/**
 * On PostgreSQL, a retry waits only 25 ms for a lock once it has copied the job, and then starts again. That would hide a
 * second copy unless the other session commits within that time, so this trigger lets the retry wait until it has.
 */
const WAITS_AFTER_COPYING = `
  create function wait_for_locks() returns trigger language plpgsql as
    $$ begin perform set_config('lock_timeout', '0', true); return new; end $$;
  create trigger wait_for_locks before insert on kinetis_queue_jobs for each row execute function wait_for_locks()`;

/** A queue's database, its backend, and another session, which says how far it goes. */
class Fixture {
  private constructor(
    private readonly driver: ServerDriver,
    readonly backend: SqlBackend,
    private readonly orm: ServerOrm,
  ) {}

  static async open(driver: ServerDriver): Promise<Fixture> {
    const connection = await newQueueDatabase(driver);
    const orm = await openServerOrm(driver, connection.database ?? '');
    return new Fixture(driver, await openBackend({ connection }), orm);
  }

  rows(sql: string, ...values: readonly unknown[]): Promise<{ readonly [column: string]: unknown }[]> {
    return this.orm.em.getConnection().execute(sql, [...values]);
  }

  /**
   * Changes rows in another session, whose transaction ends only when the backend's step has ended or waits for it.
   * Answers what the step came to, and whether it waited.
   */
  async besides<T>(
    [sql, ...values]: readonly [sql: string, ...values: unknown[]],
    step: () => Promise<T>,
  ): Promise<{ readonly came: T; readonly waited: boolean }> {
    let running: Promise<T> | undefined;
    let ended = false;
    const waited = await this.orm.em.transactional(
      async (em) => {
        await em.getConnection().execute(sql, values, 'run', em.getTransactionContext());
        running = step().finally(() => (ended = true));
        await waitFor(
          'the step to end or to wait',
          async () => ended || isLockAwaited(this.orm, this.driver),
        );
        return !ended;
      },
      { isolationLevel: IsolationLevel.READ_COMMITTED },
    );
    return { came: await (running as Promise<T>), waited };
  }
}

describeOnEachServer('what another session has in hand', (driver) => {
  it('is passed over by a reserve', async () => {
    const fixture = await Fixture.open(driver);
    await fixture.backend.store([newJob(), newJob()]);
    const [row] = await fixture.rows('select min(seq) as seq from kinetis_queue_jobs');
    const { came, waited } = await fixture.besides([TAKES, row?.['seq']], () =>
      fixture.backend.reserve(['mail'], 2),
    );
    expect({ reserved: came.length, waited }).toEqual({ reserved: 1, waited: false });
  });

  it('is passed over by a reserve that is asked for together with an ack', async () => {
    const fixture = await Fixture.open(driver);
    const { backend } = fixture;
    await backend.connect();
    await backend.store([newJob(), newJob(), newJob()]);
    const [first] = await backend.reserve(['mail'], 1);
    const [row] = await fixture.rows('select min(seq) as seq from kinetis_queue_jobs where state = 0');
    const { came, waited } = await fixture.besides([TAKES, row?.['seq']], async () => {
      const acked = backend.settle([SETTLEMENTS.ack(first?.receipt)]);
      const reserved = await backend.reserve(['mail'], 2);
      return { acked: await acked, reserved: reserved.length };
    });
    expect(came).toEqual({ acked: [{ status: 'applied' }], reserved: 1 });
    expect(waited).toBe(false);
  });

  it.each([
    ['delay', 1],
    ['lease', 2],
  ])('is left to it where a %s ended: the promoter does not bring it back again', async (_what, state) => {
    const fixture = await Fixture.open(driver);
    await fixture.backend.store([newJob()]);
    const [row] = await fixture.rows('select seq from kinetis_queue_jobs');
    await fixture.rows('update kinetis_queue_jobs set state = ?, due_at = 0', state);
    const { came, waited } = await fixture.besides([TAKES, row?.['seq']], () =>
      fixture.backend.reserve(['mail'], 1),
    );
    expect(came).toEqual([]);
    expect(await fixture.rows('select state, token from kinetis_queue_jobs')).toMatchObject([
      { state: 2, token: 'another' },
    ]);
    expect(waited).toBe(false);
  });

  it.each(Object.entries(SETTLEMENTS))('is no longer settled by %s', async (operation, settlement) => {
    const fixture = await Fixture.open(driver);
    await fixture.backend.store([newJob(), newJob()]);
    const items = await fixture.backend.reserve(['mail'], 2);
    const [first] = await fixture.rows('select * from kinetis_queue_jobs order by seq');
    let outcomes: Promise<readonly SettleOutcome[]>[] = [];
    await fixture.besides([TAKES, first?.['seq']], () => {
      outcomes = items.map(({ receipt }) => fixture.backend.settle([settlement(receipt)]));
      return Promise.race(outcomes);
    });
    expect((await Promise.all(outcomes)).flat()).toEqual([{ status: 'stale' }, { status: 'applied' }]);
    const [row] = await fixture.rows('select * from kinetis_queue_jobs where seq = ?', first?.['seq']);
    expect({ ...row, due_at: Number(row?.['due_at']) }).toEqual({
      ...first,
      token: 'another',
      due_at: LATER_MS,
    });
    const failed = await fixture.rows('select seq from kinetis_queue_failed_jobs');
    expect(failed).toHaveLength(operation === 'fail' ? 1 : 0);
  });

  it.for([
    ['is not retried a second time', 'one', 'missing'],
    ['is left out by a retry of all failed jobs', 'all', { retried: 0, duplicates: 0 }],
  ] as const)('%s', async ([, which, outcome]) => {
    const fixture = await Fixture.open(driver);
    const job = newJob();
    await fixture.backend.store([job]);
    const [item] = await fixture.backend.reserve(['mail'], 1);
    await fixture.backend.settle([SETTLEMENTS.fail(item?.receipt)]);
    if (driver.backend === 'postgres') await fixture.rows(WAITS_AFTER_COPYING);
    const { came } = await fixture.besides(['delete from kinetis_queue_failed_jobs'], async () =>
      which === 'one' ? fixture.backend.retryFailed(job.id) : fixture.backend.retryAllFailed(),
    );
    expect(came).toEqual(outcome);
    expect(await fixture.rows('select seq from kinetis_queue_jobs')).toEqual([]);
  });
});
