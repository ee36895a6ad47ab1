import type { MikroORM } from '@mikro-orm/core';
import { describe, expect, it, onTestFinished } from 'vitest';
import { migrateSqlQueue } from '../../../lib/sql.js';
import { eventually } from '../../support/eventually.js';
import { FeatureFixture, memoryServers } from '../../support/feature-fixture.js';
import { isTested } from '../../support/servers.js';
import { openBackend, openOrm, temporaryFile } from '../../support/sql/files.js';
import { connectionTo, describeOnEachServer, newDatabase, openServerOrm } from '../../support/sql/servers.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';
import { OutboxFixture } from '../outbox/outbox-fixture.js';

const job = (label: string) => new LabelledJob(label);
const FLOW = { a: job('a'), b: { job: job('b'), after: ['a'] } } as const;

async function openSqlite(): Promise<MikroORM> {
  const file = await temporaryFile();
  await migrateSqlQueue({ driver: 'sqlite', file });
  return openOrm(file);
}

function cases(openMigrated: () => Promise<MikroORM>): void {
  async function open(where: 'own' | 'outbox') {
    const orm = await openMigrated();
    const db = await openBackend({ orm });
    const fixture =
      where === 'own'
        ? new FeatureFixture({ jobs: db, state: db })
        : new OutboxFixture({ broker: (await memoryServers()).jobs, db }, { stateStore: 'db' });
    if (fixture instanceof FeatureFixture) onTestFinished(() => fixture.stop());
    return { em: orm.em.fork(), db, fixture, queue: fixture.queue };
  }

  it.for(['own', 'outbox'] as const)(
    'runs after the commit, and leaves nothing after a rollback (%s)',
    async (where) => {
      const { em, db, fixture, queue } = await open(where);
      const create = async (transaction: unknown) => [
        await queue.batch([job('x'), { chain: [job('y'), { job: job('z'), track: true }] }], { transaction }),
        await queue.flow(FLOW, { transaction }),
        await queue.batch([], { transaction, onSuccess: job('onSuccess') }),
      ];
      let batches: Awaited<ReturnType<typeof create>> = [];
      const rolledBack = em.transactional(async (transaction) => {
        batches = await create(transaction);
        throw new Error('Roll back.');
      });
      await expect(rolledBack).rejects.toThrow('Roll back.');
      for (const batch of batches) expect(await batch.status()).toBeNull();
      expect(await db.count(where === 'own' ? 'default' : 'kinetis-outbox-default')).toMatchObject({
        ready: 0,
      });

      batches = await em.transactional(create);
      fixture.start();
      const statuses = await Promise.all(batches.map((batch) => batch.wait()));
      expect(statuses).toMatchObject([2, 2, 0].map((succeeded) => ({ state: 'succeeded', succeeded })));
      await eventually('the callback', () => fixture.begun.includes('onSuccess'));
      expect(fixture.begun.toSorted()).toEqual(['a', 'b', 'onSuccess', 'x', 'y', 'z']);
    },
  );

  it('passes the result of complete() to the dependents', async () => {
    const { em, fixture, queue } = await open('own');
    fixture.handler = async (delivery, { label }) => {
      const result = [label, await delivery.results()];
      await em.fork().transactional((transaction) => delivery.complete({ transaction, result }));
    };
    const flow = await queue.flow(FLOW);
    fixture.start();
    await flow.wait();
    expect((await flow.results())['b']).toEqual(['b', { a: ['a', {}] }]);
  });

  it('is rejected if the state store is elsewhere, and for add()', async () => {
    const { em, db, queue } = await open('own');
    const elsewhere = new FeatureFixture({ jobs: db, state: await openBackend({ orm: await openSqlite() }) });
    const batch = await queue.batch([], { open: true });
    await em.transactional(async (transaction) => {
      const invalid = { code: 'INVALID_QUEUE_ARGUMENT' };
      await expect(elsewhere.queue.batch([job('a')], { transaction })).rejects.toMatchObject(invalid);
      await expect(batch.add([job('a')], { transaction })).rejects.toMatchObject(invalid);
    });
    expect(await queue.size()).toBe(0);
  });
}

describe.runIf(isTested('sqlite'))('a batch in a transaction (sqlite)', () => {
  cases(openSqlite);
});

describeOnEachServer('a batch in a transaction', (driver) => {
  cases(async () => {
    const database = await newDatabase(driver);
    await migrateSqlQueue(connectionTo(driver, database));
    return openServerOrm(driver, database);
  });
});
