// @module-tag release
// @module-tag versions
// A move by logical replication copies the rows of the tables, and leaves their sequences at the start.
import { describe, expect, it } from 'vitest';
import type { SqlBackend } from '../../../lib/backends/sql/sql.backend.js';
import type { NewJob, StoreOutcome } from '../../../lib/contract/index.js';
import { migrateSqlQueue, type SqlServerConnectionOptions } from '../../../lib/sql.js';
import { isTested } from '../../support/servers.js';
import { backendContext, newJob, openBackend, queryOnce } from '../../support/sql/files.js';
import { granted } from '../../support/sql/grants.js';
import { newQueueDatabase } from '../../support/sql/server-queue.js';
import { administer, driverNamed, openServerOrm } from '../../support/sql/servers.js';

const USE = { holdsJobs: true, holdsState: false };
const FAILURE = { cause: 'exhausted', error: 'Error', message: 'declined', stack: null } as const;
const STATEMENT = /select setval\([^`]+/;
const COLUMNS = { jobs: 'seq', failed_jobs: 'seq', group_arrivals: 'seq', inbox: 'id' };

const driver = () => driverNamed('postgresql');
const execute = (connection: SqlServerConnectionOptions, sql: string) => queryOnce({ connection }, sql);

/** Sets the next value of a sequence. */
function restart(connection: SqlServerConnectionOptions, table: keyof typeof COLUMNS, next = 1) {
  return execute(
    connection,
    `alter table kinetis_queue_${table} alter ${COLUMNS[table]} restart with ${next}`,
  );
}

function jobsOf(...bodies: string[]): NewJob[] {
  return bodies.map((body) => newJob({ body: JSON.stringify(body) }));
}

/** Leaves the jobs `a` and `b` at positions from 1000, and the sequence at 1. */
async function moveWithJobs(owner: SqlServerConnectionOptions, more: Partial<NewJob> = {}): Promise<void> {
  await restart(owner, 'jobs', 1_000);
  const backend = await openBackend({ connection: owner });
  await backend.store(jobsOf('a', 'b').map((job) => ({ ...job, ...more })));
  await backend.close();
  await restart(owner, 'jobs');
}

async function drain(backend: SqlBackend): Promise<string[]> {
  const bodies: string[] = [];
  for (;;) {
    const [item] = await backend.reserve(['mail'], 1);
    if (item === undefined) return bodies;
    bodies.push(JSON.parse(item.body));
    await backend.settle([{ operation: 'ack', receipt: item.receipt, followUps: [] }]);
  }
}

async function failOne(backend: SqlBackend) {
  await backend.store([newJob()]);
  const [item] = await backend.reserve(['mail'], 1);
  return backend.settle([{ operation: 'fail', receipt: item.receipt, failure: FAILURE }]);
}

const statuses = (outcomes: readonly StoreOutcome[]) => outcomes.map(({ status }) => status);

describe.runIf(isTested('postgres'))('a sequence that is behind its table', () => {
  it.each([
    ['a queue', {}],
    ['an ordered group', { group: 'tenant' }],
  ])('is advanced before the first push to %s', async (_, more) => {
    const connection = await newQueueDatabase(driver());
    await moveWithJobs(connection, more);
    await restart(connection, 'group_arrivals');
    const backend = await openBackend({
      connection,
      limits: { mail: { perGroup: { ordered: true, concurrency: 1 } } },
    });
    await backend.store(jobsOf('c').map((job) => ({ ...job, ...more })));
    expect(await drain(backend)).toEqual(['a', 'b', 'c']);
  });

  it("is advanced before a push in the application's transaction", async () => {
    const connection = await newQueueDatabase(driver());
    await moveWithJobs(connection);
    const orm = await openServerOrm(driver(), connection.database);
    const backend = await openBackend({ orm });
    await orm.em.fork().transactional((transaction) => backend.store(jobsOf('c'), { transaction }));
    expect(await drain(backend)).toEqual(['a', 'b', 'c']);
  });

  it.each([false, true])('is advanced after a push has collided (in a transaction: %s)', async (joins) => {
    const connection = await newQueueDatabase(driver());
    const orm = await openServerOrm(driver(), connection.database);
    const backend = await openBackend({ connection });
    const push = (jobs: NewJob[]) =>
      joins
        ? orm.em.fork().transactional((transaction) => backend.store(jobs, { transaction }))
        : backend.store(jobs);
    await push(jobsOf('a', 'b', 'c'));
    await restart(connection, 'jobs');
    expect(statuses(await push(jobsOf('d')))).toEqual(['applied']);
    expect(await drain(backend)).toEqual(['a', 'b', 'c', 'd']);
  });

  it('is advanced after a failed job has collided', async () => {
    const connection = await newQueueDatabase(driver());
    const backend = await openBackend({ connection });
    await failOne(backend);
    await restart(connection, 'failed_jobs');
    expect(await failOne(backend)).toEqual([{ status: 'applied' }]);
    expect((await backend.count('mail')).failed).toBe(2);
  });

  it('is advanced by a process whose connections move to the copy', async () => {
    const [old, copy] = [await newQueueDatabase(driver()), await newQueueDatabase(driver())];
    await moveWithJobs(copy);
    const backend = await openBackend({ connection: old });
    await backend.store(jobsOf('old'));
    await administer(driver(), [
      `select pg_terminate_backend(pid, 10000) from pg_stat_activity where datname in ('${old.database}', '${copy.database}')`,
      `alter database ${old.database} rename to ${old.database}_`,
      `alter database ${copy.database} rename to ${old.database}`,
      `alter database ${old.database}_ rename to ${copy.database}`,
    ]);
    await backend.store(jobsOf('c'));
    const rows = await execute(old, 'select body from kinetis_queue_jobs order by seq');
    expect(rows.map(({ body }) => JSON.parse(body))).toEqual(['a', 'b', 'c']);
  });

  it('never goes back while several processes advance it and push', async () => {
    const connection = await newQueueDatabase(driver());
    await moveWithJobs(connection);
    const producers = await Promise.all([0, 1, 2, 3, 4].map(() => openBackend({ connection })));
    const push = async (backend: SqlBackend, producer: number) => {
      for (let n = 0; n < 5; n++)
        expect(statuses(await backend.store(jobsOf(`${producer}${n}`)))).toEqual(['applied']);
    };
    await Promise.all(producers.map(push));
    const bodies = await drain(producers[0]);
    expect(bodies.slice(0, 2)).toEqual(['a', 'b']);
    for (const producer of producers.keys())
      expect(bodies.filter((body) => body[0] === `${producer}`)).toEqual(
        [0, 1, 2, 3, 4].map((n) => `${producer}${n}`),
      );
  });

  it('is advanced while a transaction that has added a job stays open', async () => {
    const connection = await newQueueDatabase(driver());
    const orm = await openServerOrm(driver(), connection.database);
    const backend = await openBackend({ connection });
    await backend.store(jobsOf('a', 'b', 'c', 'd'));
    await orm.em.fork().transactional(async (transaction) => {
      await backend.store(jobsOf('e'), { transaction });
      await execute(
        connection,
        "select setval(pg_get_serial_sequence('kinetis_queue_jobs', 'seq'), 1, false)",
      );
      expect(statuses(await backend.store(jobsOf('f')))).toEqual(['applied']);
    });
    expect(await drain(backend)).toEqual(['a', 'b', 'c', 'd', 'e', 'f']);
  });

  it('is a problem of the server check, which changes nothing, until a migration', async () => {
    const connection = await newQueueDatabase(driver());
    await migrateSqlQueue(connection, { schema: 'kinetis_queue', inbox: true });
    const addRow = (name: string) =>
      execute(connection, `insert into kinetis_queue_inbox (name) values ('${name}')`);
    await restart(connection, 'inbox', 1_000);
    await addRow('first');
    await restart(connection, 'inbox');
    await addRow('second');
    const backend = await openBackend({ connection, inbox: true });
    await backend.connect();
    const behind = { status: 'rejecting', mend: expect.stringMatching(STATEMENT) };
    expect((await backend.checkServer(USE)).write).toMatchObject(behind);
    expect((await backend.checkServer(USE)).write).toMatchObject(behind);
    expect((await backend.schemaState()).statements).toEqual([expect.stringMatching(STATEMENT)]);

    await migrateSqlQueue(connection);
    await addRow('third');
    expect((await backend.checkServer(USE)).write.status).toBe('ok');
    const rows = await execute(connection, 'select name from kinetis_queue_inbox order by id');
    expect(rows.map(({ name }) => name)).toEqual(['first', 'second', 'third']);
  });

  describe("and the manual's roles, which may not advance it", () => {
    it('stops pushes and fetches until the statement of their error has run', async () => {
      const { connectionOf } = await granted(driver());
      await moveWithJobs(connectionOf('migrator'));
      const warnings: string[] = [];
      const context = backendContext(new Map(), warnings);
      const backend = await openBackend({ connection: connectionOf('operator') }, context);
      await backend.prepareToJoin();
      expect(warnings).toEqual([expect.stringMatching(STATEMENT)]);
      const refusal = { code: 'QUEUE_SERVER_REFUSED', message: expect.stringMatching(STATEMENT) };
      const [outcome] = await backend.store(jobsOf('refused'));
      expect(outcome).toMatchObject({ status: 'refused', error: refusal });
      await expect(backend.reserve(['mail'], 1)).rejects.toMatchObject(refusal);
      expect((await backend.checkServer(USE)).write.status).toBe('rejecting');

      await execute(connectionOf('migrator'), STATEMENT.exec(outcome.error.message)[0]);
      await backend.store(jobsOf('c'));
      expect(await drain(backend)).toEqual(['a', 'b', 'c']);
    });

    it('is not suspected on a host that hides its list of databases', async () => {
      const { connectionOf, backendOf, ormOf } = await granted(driver());
      const orm = await ormOf('pusher');
      await orm.em.execute('select 1');
      await administer(driver(), 'revoke select on pg_database from public', connectionOf('worker').database);
      const worker = await backendOf('worker');
      await worker.store(jobsOf('a'));
      await orm.em.fork().transactional((transaction) => worker.store(jobsOf('b'), { transaction }));
      expect(await drain(worker)).toEqual(['a', 'b']);
    });

    it("is not suspected if a trigger rejects the test row with the application's own code", async () => {
      const { connectionOf, backendOf } = await granted(driver());
      const owner = connectionOf('migrator');
      await execute(
        owner,
        `create function kinetis_queue.known_queue() returns trigger language plpgsql as $$ begin
        if new.queue <> 'mail' then raise 'unknown queue' using errcode = 'SHOP1'; end if; return new; end $$`,
      );
      await execute(
        owner,
        'create trigger known_queue before insert on kinetis_queue_jobs for each row execute function kinetis_queue.known_queue()',
      );
      await (await backendOf('migrator')).store(jobsOf('a'));
      const worker = await backendOf('worker');
      expect(statuses(await worker.store(jobsOf('b')))).toEqual(['applied']);
      expect(await drain(worker)).toEqual(['a', 'b']);
    });

    it('fetches no job whose failure could not be stored', async () => {
      const { connectionOf, backendOf } = await granted(driver());
      await restart(connectionOf('migrator'), 'failed_jobs', 1_000);
      await failOne(await backendOf('worker'));
      await restart(connectionOf('migrator'), 'failed_jobs');
      const worker = await backendOf('worker');
      expect(statuses(await worker.store(jobsOf('a')))).toEqual(['applied']);
      await expect(worker.reserve(['mail'], 1)).rejects.toMatchObject({ code: 'QUEUE_SERVER_REFUSED' });
      await migrateSqlQueue(connectionOf('migrator'));
      expect(await drain(worker)).toEqual(['a']);
    });

    it('still acks the jobs that end together with one whose failure collides', async () => {
      const { connectionOf, backendOf } = await granted(driver());
      const worker = await backendOf('worker');
      await restart(connectionOf('migrator'), 'failed_jobs', 1_000);
      for (let n = 0; n < 10; n++) await failOne(worker);
      await worker.store(jobsOf('fails', 'succeeds'));
      const [failing, succeeding] = await worker.reserve(['mail'], 2);
      await restart(connectionOf('migrator'), 'failed_jobs', 1_000);
      const outcomes = await worker.settle([
        { operation: 'fail', receipt: failing.receipt, failure: FAILURE },
        { operation: 'ack', receipt: succeeding.receipt, followUps: [] },
      ]);
      expect(statuses(outcomes)).toEqual(['refused', 'applied']);
    });

    it('keeps the order of the jobs from a producer that cannot see positions', async () => {
      const { connectionOf, backendOf } = await granted(driver());
      const owner = connectionOf('migrator');
      await execute(owner, `revoke select (seq) on kinetis_queue_jobs from ${connectionOf('pusher').user}`);
      await moveWithJobs(owner);
      const pusher = await backendOf('pusher');
      for (const body of ['c', 'd']) expect(statuses(await pusher.store(jobsOf(body)))).toEqual(['applied']);
      await restart(owner, 'jobs', 1_000);
      expect(await pusher.store(jobsOf('collides'))).toMatchObject([
        { status: 'refused', error: { message: expect.stringMatching(STATEMENT) } },
      ]);
      await migrateSqlQueue(owner);
      await pusher.store(jobsOf('e'));
      expect(await drain(await backendOf('worker'))).toEqual(['a', 'b', 'c', 'd', 'e']);
    });
  });
});
