import type { MikroORM } from '@mikro-orm/core';
import { describe, expect, it } from 'vitest';
import { migrateSqlQueue } from '../../../lib/sql.js';
import { FeatureFixture } from '../../support/feature-fixture.js';
import { isTested } from '../../support/servers.js';
import { openBackend, openOrm, temporaryFile } from '../../support/sql/files.js';
import { connectionTo, describeOnEachServer, newDatabase, openServerOrm } from '../../support/sql/servers.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';

const job = () => new LabelledJob('a');

async function openSqlite(): Promise<MikroORM> {
  const file = await temporaryFile();
  await migrateSqlQueue({ driver: 'sqlite', file });
  return openOrm(file);
}

function cases(openMigrated: () => Promise<MikroORM>): void {
  async function open(where: 'own' | 'elsewhere') {
    const orm = await openMigrated();
    const jobs = await openBackend({ orm });
    const state = where === 'own' ? jobs : await openBackend({ orm: await openSqlite() });
    const ids: string[] = [];
    const fixture = new FeatureFixture(
      { jobs, state },
      {
        track: true,
        intercept(name, call, [stored]) {
          if (name === 'store') ids.push(...(stored as { id: string }[]).map(({ id }) => id));
          return call();
        },
      },
    );
    const states = (of = [...new Set(ids)]) =>
      Promise.all(of.map(async (id) => (await fixture.queue.job(id).status())?.state));
    return { em: orm.em.fork(), fixture, queue: fixture.queue, states };
  }

  it.for(['own', 'elsewhere'] as const)('leaves no record after a rollback (store: %s)', async (where) => {
    const { em, queue, states } = await open(where);
    let ids: string[] = [];
    const pushing = em.transactional(async (transaction) => {
      ids = await queue.chain([job(), job()], { transaction });
      throw new Error('Roll back.');
    });
    await expect(pushing).rejects.toThrow('Roll back.');
    expect(await states(ids)).toEqual([undefined, undefined]);
  });

  it('commits the record with the job, and none for a duplicate', async () => {
    const { em, queue, states } = await open('own');
    await em.transactional(async (transaction) => {
      for (const each of [job(), job()]) await queue.push(each, { uniqueKey: 'k', transaction });
    });
    expect(await states()).toEqual(['waiting', undefined]);
  });

  it('gets its record at the first delivery if the store is elsewhere', async () => {
    const { em, fixture, queue, states } = await open('elsewhere');
    await em.transactional((transaction) => queue.push(job(), { transaction }));
    expect(await states()).toEqual([undefined]);
    await fixture.worker().processNext(40);
    expect(await states()).toEqual(['succeeded']);
  });
}

describe.runIf(isTested('sqlite'))('a tracked push in a transaction (sqlite)', () => {
  cases(openSqlite);
});

describeOnEachServer('a tracked push in a transaction', (driver) => {
  cases(async () => {
    const database = await newDatabase(driver);
    await migrateSqlQueue(connectionTo(driver, database));
    return openServerOrm(driver, database);
  });
});
