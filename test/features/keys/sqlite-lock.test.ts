// @module-tag no-server
import Database from 'better-sqlite3';
import { expect, it, onTestFinished } from 'vitest';
import { migrateSqlQueue } from '../../../lib/sql.js';
import { FeatureFixture } from '../../support/feature-fixture.js';
import { openBackend, temporaryFile } from '../../support/sql/files.js';

// After another connection's commit, SQLite rejects every write of a transaction that has only read so far.
it.each(['drop', 'replace'] as const)(
  'a push with %s can be the first statement of a transaction while another connection writes',
  async (onDuplicate) => {
    const connection = { driver: 'sqlite', file: await temporaryFile() } as const;
    await migrateSqlQueue(connection);
    const backend = await openBackend({ connection });
    const [transaction, other] = [0, 1].map(() => new Database(connection.file, { timeout: 0 }));
    onTestFinished(() => [transaction, other].forEach((each) => each.close()));
    other.exec('create table orders (id integer)');
    const writeAfter = async (_: string, call: () => Promise<unknown>) => {
      const result = await call();
      try {
        other.exec('insert into orders values (1)');
      } catch (error) {
        expect(error).toMatchObject({ code: 'SQLITE_BUSY' });
      }
      return result;
    };
    const fixture = new FeatureFixture({ jobs: backend, state: backend }, { intercept: writeAfter });
    onTestFinished(() => fixture.stop());

    transaction.exec('begin');
    const id = await fixture.push('a', { uniqueKey: 'key', onDuplicate, transaction });
    transaction.exec('commit');

    expect((await fixture.queue.find('key'))?.id).toBe(id);
  },
);
