import { setTimeout as pause } from 'node:timers/promises';
import { expect, it } from 'vitest';
import { canBrowse, type BrowsingBackend, type QueueBackend } from '../../../lib/contract/index.js';
import { waitFor } from '../../support/eventually.js';
import { LONG } from '../../support/long.js';
import { ServerLoad } from '../../support/sql/load.js';
import { newQueueDatabase } from '../../support/sql/server-queue.js';
import { describeOnEachServer, openServerOrm, type ServerDriver } from '../../support/sql/servers.js';
import { openBackend } from '../../support/sql/files.js';

const SECONDS = LONG ? 30 : 5;
const LEASE_SECONDS = 2;

/** How many deadlocks the server has met: in that database on PostgreSQL, in all of them on MariaDB and MySQL. */
async function deadlocksOf(driver: ServerDriver, database: string): Promise<() => Promise<number>> {
  const orm = await openServerOrm(driver, database);
  const statement = {
    postgres: 'select deadlocks as n from pg_stat_database where datname = current_database()',
    mariadb: `select variable_value as n from information_schema.global_status where variable_name = 'innodb_deadlocks'`,
    mysql: `select count as n from information_schema.innodb_metrics where name = 'lock_deadlocks'`,
  }[driver.server];
  return async () => {
    const rows = await orm.em.getConnection().execute<{ n: unknown }[]>(statement);
    return Number(rows[0]?.n);
  };
}

function asBrowsing(backend: QueueBackend): BrowsingBackend {
  if (!canBrowse(backend)) throw new Error('Expected the sql backend to browse.');
  return backend;
}

// Release tier: a random load that runs for real seconds, with short leases.
describeOnEachServer('three reservers, two pushers and a promoter', (driver) => {
  it(
    `lose nothing and end each job once in ${SECONDS} s of each other's locks`,
    { tags: ['release'], timeout: (SECONDS + 60) * 1_000 },
    async () => {
      const connection = await newQueueDatabase(driver);
      const deadlocks = await deadlocksOf(driver, connection.database ?? '');
      const before = await deadlocks();
      const open = (): Promise<QueueBackend> => openBackend({ connection, leaseSeconds: LEASE_SECONDS });
      const load = new ServerLoad();
      const pushers = [load.push(await open()), load.push(await open())];
      const others = [
        load.reserve(await open()),
        load.reserve(await open()),
        load.reserve(await open()),
        load.promote(asBrowsing(await open())),
      ];
      await pause(SECONDS * 1_000);
      load.stopPushing();
      await Promise.all(pushers);
      await waitFor('the end of every job', () => load.open === 0, 40_000).finally(() => load.stop());
      await Promise.all(others);

      const met = (await deadlocks()) - before;
      console.log(`${driver.server}: ${load.pushed} jobs, ${JSON.stringify(load.tally)}, ${met} deadlocks`);
      expect(load.errors).toEqual([]);
      expect([...load.ended].filter(([, times]) => times !== 1)).toEqual([]);
      expect(load.pushed).toBeGreaterThan(100);
      const witness = await open();
      for (const queue of ['first', 'second', 'third']) {
        expect(await witness.count(queue)).toMatchObject({ ready: 0, delayed: 0, reserved: 0 });
      }
    },
  );
});
