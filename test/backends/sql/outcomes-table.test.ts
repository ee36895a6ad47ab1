// What a worker does when it cannot use `kinetis_queue_outcomes`.
import { expect, it, type TestContext } from 'vitest';
import { eventually } from '../../support/eventually.js';
import { LazyQueue, PlainJob } from '../../support/lazy-jobs.js';
import { openBackend, openDatabase } from '../../support/sql/files.js';
import { granted } from '../../support/sql/grants.js';
import { newQueueDatabase } from '../../support/sql/server-queue.js';
import { administer, describeOnEachServer } from '../../support/sql/servers.js';

describeOnEachServer('the table of outcomes', (driver) => {
  const isPostgresql = driver.name === 'postgresql';

  it('keeps a worker from starting that lacks a permission on it, and names the grant', async (context) => {
    const { backendOf, connectionOf, grant, family } = await granted(driver);
    await grant(`${family} state`);
    const { user, database } = connectionOf('worker');
    for (const action of ['select', 'insert', 'delete']) {
      const permission = `${action} on kinetis_queue_outcomes`;
      await administer(driver, `revoke ${permission} from ${user}`, database);
      const { producer } = new LazyQueue(await backendOf('worker'), context);
      expect(await producer.worker().run()).toMatchObject({ exitCode: 64 });
      expect(JSON.stringify(producer.lines)).toMatch(/select, insert, delete on \S*kinetis_queue_outcomes/);
      await administer(driver, `grant ${permission} to ${user}`, database);
    }
    const queue = new LazyQueue(await backendOf('worker'), context);
    const job = await queue.push();
    await queue.runNext();
    expect(await queue.homeOf(job.id)).toBe('outcome');
  });

  it('fails a wait at once for a user who may not read it', async (context) => {
    const { backendOf, connectionOf, grant, family } = await granted(driver);
    await grant(`${family} state`);
    const { user, database } = connectionOf('worker');
    await administer(driver, `revoke select on kinetis_queue_outcomes from ${user}`, database);
    const job = await new LazyQueue(await backendOf('worker'), context).push();
    const refusal = {
      code: 'QUEUE_SERVER_REFUSED',
      message: expect.stringContaining('kinetis_queue_outcomes'),
    };
    await expect(job.result({ timeoutSeconds: 5 })).rejects.toMatchObject(refusal);
    await expect(job.watch({ signal: AbortSignal.timeout(5_000) }).next()).rejects.toMatchObject(refusal);
  });

  /** Starts a worker, breaks the table, and then pushes tracked and untracked jobs in turn. */
  async function runWhile(context: TestContext, breaking: (connection) => Promise<unknown>) {
    const connection = await newQueueDatabase(driver);
    const queue = new LazyQueue(await openBackend({ connection, idlePollSeconds: 0.1 }), context);
    const first = await queue.push('first');
    const worker = queue.start(undefined, { concurrency: 20 });
    await first.result();
    await breaking(connection);
    const entries = Array.from({ length: 110 }, (_, index) => ({
      job: new PlainJob(index < 20 && index % 2 === 0 ? 'tracked' : 'untracked'),
      track: index < 20 && index % 2 === 0,
    }));
    const ids = (await queue.producer.queue.pushMany(entries, { queue: queue.name })) as string[];
    const tracked = ids.filter((_, index) => entries[index]?.track);
    const untracked = () =>
      worker.logged('job.succeeded').filter(({ id }) => !tracked.includes(id as string));
    await eventually('the untracked jobs', () => untracked().length === 101);
    return { queue, worker, tracked };
  }

  it('stops no untracked job while it is missing, and tracked ones get records', async (context) => {
    const { queue, tracked } = await runWhile(context, ({ database }) =>
      administer(driver, 'drop table kinetis_queue_outcomes', database),
    );
    await queue.drained();
    for (const id of tracked)
      expect(await queue.producer.queue.job(id).status()).toMatchObject({ state: 'succeeded' });
  });

  it('stops no untracked job while it is locked', async (context) => {
    const [locked, unlocked] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    context.onTestFinished(() => unlocked.resolve());
    const { queue, worker } = await runWhile(context, async (connection) => {
      const { executor } = await openDatabase({ connection });
      void executor
        .session({ acquireTimeoutMs: 5_000 }, async (session) => {
          const lock = isPostgresql
            ? ['begin', 'lock table kinetis_queue_outcomes']
            : ['lock tables kinetis_queue_outcomes write'];
          for (const statement of lock) await session.run(statement);
          locked.resolve();
          await unlocked.promise;
          await session.run(isPostgresql ? 'rollback' : 'unlock tables');
        })
        .catch(locked.reject);
      await locked.promise;
    });
    unlocked.resolve();
    await queue.drained();
    expect(await queue.admin.history.counts(queue.name)).toMatchObject({ succeeded: 11 });
    expect(worker.begun.filter((label) => label === 'tracked')).toHaveLength(10);
  });
});
