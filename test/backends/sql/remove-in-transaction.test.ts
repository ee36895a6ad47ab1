import { Client } from 'pg';
import { expect, it, onTestFinished } from 'vitest';
import { isForbidden } from '../../../lib/queue/index.js';
import { migrateSqlQueue } from '../../../lib/sql.js';
import { newJob, openBackend } from '../../support/sql/files.js';
import { connectionTo, describeOnEachServer, newDatabase, urlOf } from '../../support/sql/servers.js';

describeOnEachServer('a push that may not delete its own job', (driver) => {
  it.runIf(driver.backend === 'postgres')(
    'ignores that only if its transaction can still commit',
    async () => {
      const database = await newDatabase(driver);
      const connection = connectionTo(driver, database);
      await migrateSqlQueue(connection);
      const backend = await openBackend({ connection });
      const client = new Client({ connectionString: urlOf(driver, database) });
      await client.connect();
      onTestFinished(() => client.end());
      // This built-in role has no permissions on the queue's tables.
      await client.query('begin; revoke usage on language plpgsql from public; set local role pg_monitor');
      const job = newJob({ uniqueKey: 'a'.repeat(64) });
      const isIgnored = (transaction: unknown) =>
        backend.removeUncommitted(transaction, job).catch(isForbidden);
      expect(await isIgnored(client)).toBe(true);
      // An unknown client may reorder its statements, so it gets no savepoint.
      expect(await isIgnored({ query: client.query.bind(client) })).toBe(false);
      await expect(client.query('select 1')).rejects.toMatchObject({ code: '25P02' });
    },
  );
});
