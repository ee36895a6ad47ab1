import Database from 'better-sqlite3';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { TransactionRequiredException } from '../../../../lib/contract/index.js';
import { SETTLEMENTS } from '../../../support/backends/jobs.js';
import { DEADLINE_MS } from '../../../support/eventually.js';
import { isTested } from '../../../support/servers.js';
import { migrated, newJob, openBackend } from '../../../support/sql/files.js';
import {
  CLAIM,
  describeOnEachDatabase,
  KIND,
  migratedDatabase,
  namesOf,
  trackedJob,
  write,
} from '../../../support/sql/state.js';

const APPLIED = { status: 'applied' };
const SESSION = { acquireTimeoutMs: DEADLINE_MS };

describeOnEachDatabase('a commit', (driver) => {
  /** Two jobs are reserved, and one is ready. */
  async function open() {
    const { connection, database } = await migratedDatabase(driver);
    const backend = await openBackend({ connection, ...SESSION });
    await backend.store([newJob(), newJob(), newJob()]);
    const [one, other] = (await backend.reserve(['mail'], 2)).map(({ receipt }) => receipt);
    const during = <T>(statement: string, work: () => Promise<T>) =>
      database.executor.session(SESSION, (session) =>
        session.atomically(() => session.all(statement).then(work)),
      );
    return {
      backend,
      database,
      one,
      other,
      during,
      reserve: (limit = 1) => backend.reserve(['mail'], limit, { claim: CLAIM }),
    };
  }

  it('does not ack a delivery that a plain ack of its tick ends too', async () => {
    const { backend, one, reserve } = await open();
    const [committed, [settled]] = await Promise.all([
      backend.commit({ writes: [write('a', null)], settle: one }),
      backend.settle([SETTLEMENTS.ack(one)]),
      reserve(),
    ]);
    expect([committed, settled!].filter(({ status }) => status === 'applied')).toHaveLength(1);
  });

  if (driver === null) return;

  it('waits alone for a locked record', async () => {
    const { backend, one, other, reserve, during } = await open();
    await backend.commit({ writes: [write('a', null), write('b', null)] });
    const lock = `select 1 from kinetis_queue_state_records where kind = '${KIND}' and name = 'a' for update`;
    const { blocked } = await during(lock, async () => {
      const first = backend.commit({ writes: [write('a', 'v1')], settle: one });
      const free = backend.commit({ writes: [write('b', 'v1')], settle: other });
      expect(await Promise.all([free, reserve()])).toMatchObject([APPLIED, [{}]]);
      return { blocked: first };
    });
    expect(await blocked).toMatchObject(APPLIED);
  });

  // The row of a busy record passes from one waiting connection to the next, so a poll never finds it free.
  it('ends as a conflict, as a write does, if its record has changed and is locked again', async () => {
    const { backend, one, during } = await open();
    await backend.commit({ writes: [write('a', null, { version: 'v2' })] });
    const outcomes = await during('select 1 from kinetis_queue_state_records for update', () =>
      Promise.all([
        backend.commit({ writes: [write('a', null), write('b', null)], store: [newJob()] }),
        backend.commit({ writes: [write('a', 'v1')], settle: one }),
        backend.stateStore().write([write('a', 'v1')]),
      ]),
    );
    const conflict = { status: 'conflict' };
    expect(outcomes).toMatchObject([conflict, conflict, [{ ...conflict, current: { version: 'v2' } }]]);
    expect(await backend.count('mail')).toMatchObject({ ready: 1, reserved: 2 });
  });

  it('stops no plain job while the table of records is locked', async () => {
    const { backend, database, one, other, reserve } = await open();
    const [lock, unlock] =
      driver.name === 'postgresql'
        ? ['begin; lock table kinetis_queue_state_records', 'rollback']
        : ['lock tables kinetis_queue_state_records write', 'unlock tables'];
    await database.executor.session(SESSION, async (session) => {
      await session.run(lock);
      const blocked = backend.commit({ writes: [write('a', null)], settle: one });
      const plain = [backend.settle([SETTLEMENTS.ack(other)]), reserve(), backend.store([newJob()])];
      expect(await Promise.all(plain)).toMatchObject([[APPLIED], [{}], [APPLIED]]);
      await session.run(unlock);
      expect(await blocked).toMatchObject(APPLIED);
    });
  });

  if (driver.name !== 'postgresql') return;

  it('goes with a reserve that claims no status which is locked, or which the commit writes', async () => {
    const { backend, one, reserve, during } = await open();
    const pushes = [trackedJob(), trackedJob(), trackedJob()];
    await Promise.all(pushes.map((push) => backend.commit(push)));
    const [locked, written] = pushes.map(({ writes }) => writes[0]!);
    const [outcome, items] = await during(
      `select from kinetis_queue_state_records where name = '${locked!.name}' for update`,
      () =>
        Promise.all([
          backend.commit({ writes: [{ ...written!, ifVersion: 'new' }], settle: one }),
          reserve(4),
        ]),
    );
    expect(outcome).toMatchObject(APPLIED);
    expect(items.map((item) => 'claimedAt' in item)).toEqual([false, false, false, true]);
  });
});

describe.runIf(isTested('sqlite'))('a commit on SQLite', () => {
  it('asks for the transaction that holds the connection', async () => {
    const { orm, backend } = await migrated({ acquireTimeoutMs: 100 });
    await backend.connect();
    const outcome = await orm.em.transactional(() => backend.commit(trackedJob()));
    expect(outcome).toEqual({ status: 'refused', error: expect.any(TransactionRequiredException) });
  });

  it('has no transaction open while the caller of an earlier request goes on', async () => {
    const { connection } = await migratedDatabase(null);
    // With `full`, each batch has a turn of the event loop to itself anyway.
    const backend = await openBackend({ connection, synchronous: 'normal' });
    await backend.connect();
    const handle = new Database((connection as { file: string }).file, { timeout: 0 });
    onTestFinished(() => void handle.close());
    // After 10 ms, any request lets the event loop run first.
    const clock = vi.spyOn(performance, 'now').mockReturnValue(performance.now());
    onTestFinished(() => clock.mockRestore());
    const handler = async (): Promise<void> => {
      for (let step = 0; step < 200; step += 1)
        await Promise.resolve(expect(() => handle.exec('begin immediate; rollback')).not.toThrow());
    };
    for (const name of 'ab') {
      const [some, others] = ['1', '2'].map((part) =>
        namesOf(20, name + part).map((each) => write(each, null)),
      );
      const requests = [
        backend.stateStore().write(some!),
        backend.commit({ writes: others!, store: [newJob()] }),
      ];
      await Promise.all(requests.map((request) => request.then(handler)));
    }
    expect(await backend.count('mail')).toMatchObject({ ready: 2 });
  });
});
