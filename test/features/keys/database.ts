import type { MikroORM } from '@mikro-orm/core';
import { describe, onTestFinished } from 'vitest';
import { Job } from '../../../lib/jobs/index.js';
import { migrateSqlQueue } from '../../../lib/sql.js';
import { FeatureFixture, firedBy, type Interceptor } from '../../support/feature-fixture.js';
import { isTested } from '../../support/servers.js';
import { openBackend, openOrm, temporaryFile } from '../../support/sql/files.js';
import { connectionTo, describeOnEachServer, newDatabase, openServerOrm } from '../../support/sql/servers.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';

export class Workflow extends LabelledJob {}
Job({ args: ['label', 'secret'], backoff: 0, steps: true })(Workflow);

export const LIMITS = { ordered: { perGroup: { concurrency: 1, ordered: true } } };

export type Database = Awaited<ReturnType<typeof databaseOf>>;

/** A database with the jobs, their state and the application's transactions. Its queue "ordered" has ordered groups. */
async function databaseOf(orm: MikroORM) {
  const backend = await openBackend({ orm, limits: LIMITS });
  function process(intercept?: Interceptor): FeatureFixture {
    const options = {
      jobs: [LabelledJob, Workflow],
      limits: LIMITS,
      keepsStore: true,
      intercept,
    };
    const fixture = new FeatureFixture({ jobs: backend, state: backend }, options);
    onTestFinished(() => fixture.stop());
    return fixture;
  }
  const main = process();
  return {
    main,
    backend,
    process,
    queue: main.queue,
    committed: <T>(work: (transaction: unknown) => Promise<T>) => orm.em.fork().transactional(work),
    async begin() {
      const transaction = orm.em.fork();
      await transaction.begin();
      onTestFinished(() => (transaction.isInTransaction() ? transaction.rollback() : undefined));
      return transaction;
    },
    /** Returns the labels of the jobs that have started since the last call. */
    async runAll(queue = 'default', { firesTimers = true } = {}): Promise<string[]> {
      if (firesTimers) await firedBy(main.connection);
      while ((await backend.count(queue)).ready > 0)
        await main.worker({ queues: [queue] }).processNext(20, [queue]);
      return main.begun.splice(0);
    },
    statesOf: (ids: readonly string[]) =>
      Promise.all(ids.map(async (id) => (await main.queue.job(id).status())?.state)),
  };
}

type Suite = (open: () => Promise<Database>) => void;

/** The databases on which transactions can overlap. */
export function describeOnServers(title: string, suite: Suite): void {
  describeOnEachServer(title, (driver) => {
    suite(async () => {
      const name = await newDatabase(driver);
      await migrateSqlQueue(connectionTo(driver, name));
      return databaseOf(await openServerOrm(driver, name));
    });
  });
}

export function describeOnDatabases(title: string, suite: Suite): void {
  describeOnServers(title, suite);
  describe.runIf(isTested('sqlite'))(`${title} (sqlite)`, () => {
    suite(async () => {
      const file = await temporaryFile();
      await migrateSqlQueue({ driver: 'sqlite', file });
      return databaseOf(await openOrm(file));
    });
  });
}
