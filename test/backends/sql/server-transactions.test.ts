import { Client } from 'pg';
import { expect, it, onTestFinished } from 'vitest';
import { InvalidQueueArgumentException } from '../../../lib/contract/index.js';
import { migrateSqlQueue } from '../../../lib/sql.js';
import type { SqlBackend } from '../../../lib/backends/sql/sql.backend.js';
import { newPrivatePostgres } from '../../support/sql/private-postgres.js';
import { started } from '../../support/processes/private-server.js';
import { newQueueDatabase } from '../../support/sql/server-queue.js';
import { isTested } from '../../support/servers.js';
import { newJob, openBackend } from '../../support/sql/files.js';
import {
  describeOnEachServer,
  newDatabase,
  openServerOrm,
  type ServerDriver,
  type ServerOrm,
} from '../../support/sql/servers.js';
import { countingWire } from '../../support/sql/wire.js';

interface Shop {
  readonly database: string;
  readonly orm: ServerOrm;
  readonly backend: SqlBackend;
}

/** An application with a table of its own, and a queue over its MikroORM. */
async function openShop(driver: ServerDriver): Promise<Shop> {
  const database = await newDatabase(driver);
  const orm = await openServerOrm(driver, database);
  await migrateSqlQueue(orm);
  await orm.em.getConnection().execute('create table orders (n integer primary key)');
  return { database, orm, backend: await openBackend({ orm }) };
}

function order(em: ServerOrm['em'], n: number): Promise<unknown> {
  return em
    .getConnection()
    .execute(`insert into orders values (${n})`, [], 'run', em.getTransactionContext());
}

async function ordersOf({ orm }: Shop): Promise<number[]> {
  const rows: { n: number }[] = await orm.em.getConnection().execute('select n from orders order by n');
  return rows.map(({ n }) => n);
}

const applied = { status: 'applied' } as const;

describeOnEachServer('a push in a transaction of the application', (driver) => {
  it('is not stored after a rollback', async () => {
    const shop = await openShop(driver);
    const failing = shop.orm.em.transactional(async (em) => {
      await order(em, 1);
      await shop.backend.store([newJob(), newJob()], { transaction: em });
      throw new Error('the card was declined');
    });
    await expect(failing).rejects.toThrow('the card was declined');
    expect(await shop.backend.count('mail')).toMatchObject({ ready: 0, delayed: 0 });
    expect(await ordersOf(shop)).toEqual([]);
  });

  it('undoes its own changes when it fails, and the application can still commit', async () => {
    const shop = await openShop(driver);
    const tooLarge = newJob({ header: { serial: Number.MAX_VALUE } });
    await shop.orm.em.transactional(async (em) => {
      await order(em, 1);
      await expect(shop.backend.store([newJob(), tooLarge], { transaction: em })).rejects.toMatchObject({
        code: expect.stringMatching(/^(22P02|22003|ER_WARN_DATA_OUT_OF_RANGE)$/),
      });
      await order(em, 2);
      await shop.backend.store([newJob({ queue: 'later' })], { transaction: em });
    });
    expect(await ordersOf(shop)).toEqual([1, 2]);
    expect(await shop.backend.queues()).toEqual(['later']);
  });

  it.runIf(driver.backend === 'postgres')(
    'commits while the notification queue of the server is full',
    async () => {
      const shop = await openShop(driver);
      await shop.orm.em.transactional(async (em) => {
        // The real queue holds 8 GB. These functions take the place of the server's in this transaction.
        await em.execute(`
        create function pg_notification_queue_usage() returns float8 language sql as 'select 1::float8';
        create function pg_notify(text, text) returns void language plpgsql as 'begin raise program_limit_exceeded; end';
        set local search_path = public, pg_catalog`);
        for (const job of [newJob(), newJob({ uniqueKey: 'a'.repeat(64) })]) {
          expect(await shop.backend.store([job], { transaction: em })).toEqual([applied]);
        }
      });
      expect(await shop.backend.count('mail')).toMatchObject({ ready: 2 });
    },
  );

  it('is accepted from another MikroORM on the same database, and rejected on another database', async () => {
    const shop = await openShop(driver);
    const sibling = await openServerOrm(driver, shop.database);
    await sibling.em.transactional((em) => shop.backend.store([newJob()], { transaction: em }));
    expect(await shop.backend.count('mail')).toMatchObject({ ready: 1 });
    const foreign = await openServerOrm(driver, await newDatabase(driver));
    const refused = foreign.em.transactional((em) => shop.backend.store([newJob()], { transaction: em }));
    await expect(refused).rejects.toBeInstanceOf(InvalidQueueArgumentException);
  });

  it('works while the application uses all connections of its pool', async () => {
    const database = await newDatabase(driver);
    const orm = await openServerOrm(driver, database, { pool: { min: 0, max: 1 } });
    await migrateSqlQueue(orm);
    const backend = await openBackend({ orm });
    await orm.em.transactional(async (em) => {
      await backend.store([newJob()], { transaction: em });
      expect(await backend.store([newJob()])).toEqual([applied]);
      expect(await backend.reserve(['mail'], 5)).toHaveLength(1);
    });
    expect(await backend.reserve(['mail'], 5)).toHaveLength(1);
  });
});

it.runIf(isTested('postgres'))(
  'a transaction is still recognised after the server has restarted',
  async () => {
    const server = await started(await newPrivatePostgres());
    onTestFinished(() => server.remove());
    const url = `postgres://postgres@127.0.0.1:${server.port}/postgres`;
    await migrateSqlQueue({ url });
    const backend = await openBackend({ url });
    async function push(): Promise<unknown> {
      const transaction = new Client(url);
      await transaction.connect();
      await transaction.query('begin');
      return backend.store([newJob()], { transaction }).finally(() => transaction.end());
    }
    expect(await push()).toEqual([applied]);
    await server.kill();
    await server.start();
    expect(await push()).toEqual([applied]);
  },
);

describeOnEachServer('concurrent pushes', (driver) => {
  async function opened() {
    const { connection, countCommits } = await countingWire(await newQueueDatabase(driver));
    return { backend: await openBackend({ connection }), countCommits };
  }

  it('are batched, and one that is rejected does not fail the others', async () => {
    const { backend, countCommits } = await opened();
    await backend.store([newJob()]);
    const commits = countCommits();
    const stores = Array.from({ length: 50 }, (_, index) =>
      backend.store([
        index === 20
          ? newJob({ delaySeconds: 60, header: { serial: Number.MAX_VALUE } })
          : newJob({ queue: 'many', delaySeconds: 60 }),
      ]),
    );
    const results = await Promise.allSettled(stores);
    expect(results.flatMap(({ status }, index) => (status === 'rejected' ? [index] : []))).toEqual([20]);
    // All go together, and then at worst each goes alone because one of them is refused.
    expect(commits()).toBeLessThanOrEqual(51);
    expect(await backend.count('many')).toMatchObject({ delayed: 49 });
  });

  it('are stored with one commit', async () => {
    const { backend, countCommits } = await opened();
    await backend.store([newJob()]);
    const commits = countCommits();
    await Promise.all(Array.from({ length: 50 }, () => backend.store([newJob({ delaySeconds: 60 })])));
    expect(commits()).toBe(1);
  });

  it('keep their bodies separate, whatever they contain', async () => {
    const { backend } = await opened();
    const bodies = [
      '',
      '\x1e',
      'a\x1eb',
      '\x1e{}',
      '{"quoted":"\\"\\\\,{}"}',
      'NULL',
      '🐘'.repeat(10_000),
      'base64:',
      '\0',
    ];
    await backend.store(bodies.map((body) => newJob({ body })));
    const items = await backend.reserve(['mail'], bodies.length);
    expect(items.map(({ body }) => body)).toEqual(bodies);
  });

  it('are settled with one commit, whatever the operations', async () => {
    const { backend, countCommits } = await opened();
    await backend.store(Array.from({ length: 40 }, () => newJob()));
    const items = await backend.reserve(['mail'], 40);
    const commits = countCommits();
    const failure = { cause: 'fatal', error: 'Error', message: 'no 🐘', stack: null } as const;
    const outcomes = await backend.settle(
      items.map(({ receipt }, index) => {
        if (index % 4 === 0) return { operation: 'ack', receipt, followUps: [] };
        if (index % 4 === 1) return { operation: 'fail', receipt, failure };
        if (index % 4 === 2) return { operation: 'extend', receipt, seconds: 60 };
        return { operation: 'release', receipt, changes: { attempts: 1 }, delaySeconds: 60 };
      }),
    );
    expect(new Set(outcomes.map(({ status }) => status))).toEqual(new Set(['applied']));
    expect(commits()).toBe(1);
    expect(await backend.count('mail')).toMatchObject({ ready: 0, delayed: 10, reserved: 10, failed: 10 });
  });
});
