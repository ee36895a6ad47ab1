import { MikroORM } from '@mikro-orm/core';
import { describe, expect, it, onTestFinished } from 'vitest';
import { Job, JobDelivery, memory, provideJobs } from '../../lib/index.js';
import { migrateSqlQueue, sql } from '../../lib/sql.js';
import { isTested } from '../support/servers.js';
import { granted } from '../support/sql/grants.js';
import { newPrivateMariadb } from '../support/sql/private-mariadb.js';
import {
  administer,
  connectionTo,
  describeOnEachServer,
  driverNamed,
  newDatabase,
  openServerOrm,
  type ServerDriver,
  urlOf,
} from '../support/sql/servers.js';
import { bootShop, rolledBack, SHARING, Ship } from './support/joining.js';

type Transact = (work: (transaction: unknown) => Promise<unknown>) => Promise<unknown>;

const NAMES_OPTION = { code: 'INVALID_QUEUE_ARGUMENT', message: expect.stringContaining('`schema`') };

@Job({ inject: ['shipped'], connection: 'broker', args: ['label'] })
class Relayed extends Ship {}

@Job({ inject: [JobDelivery, 'transact', 'shipped'], maxAttempts: 1 })
class Pay {
  async handle(delivery: JobDelivery, transact: Transact, shipped: string[]): Promise<void> {
    const completing = transact((transaction) => delivery.complete({ transaction }));
    shipped.push(await completing.then(() => 'paid', String));
  }
}

/** The tenant has its own copy of the tables, because all migrations run for each tenant. No worker reads it. */
async function open(driver: ServerDriver) {
  const isPostgres = driver.server === 'postgres';
  const [database, tenant] = [await newDatabase(driver), isPostgres ? 'tenant' : await newDatabase(driver)];
  if (isPostgres) await administer(driver, 'create schema tenant', database);
  const home = isPostgres ? 'public' : database;
  for (const schema of [home, tenant]) await migrateSqlQueue(connectionTo(driver, database), { schema });
  const orm = await openServerOrm(driver, database, SHARING);
  const select = (name: string) =>
    orm.em.execute(isPostgres ? `set local search_path = ${name}` : `use ${name}`);
  const transact: Transact = (work) =>
    orm.em.transactional(async (transaction) => {
      await select(tenant);
      return work(transaction).finally(() => select(home));
    });
  const providers = [
    { provide: MikroORM, useValue: orm },
    { provide: 'transact', useValue: transact },
    ...provideJobs(Pay),
  ];
  return {
    database,
    tenant,
    transact,
    providers,
    sources: { url: { url: urlOf(driver, database) }, orm: { orm } },
  };
}

describeOnEachServer('a transaction that has selected a tenant', (driver) => {
  const isMysql = driver.server !== 'postgres';

  it.for(['url', 'orm'] as const)("reaches the queue's tables with every call (%s)", async (source) => {
    const { database, transact, providers, sources } = await open(driver);
    const main = sql({ ...sources[source], stateStore: true, ...(isMysql && { schema: database }) });
    const connections = { default: main, broker: memory({ outbox: 'default', stateStore: 'default' }) };
    const { queue, shipped } = await bootShop(connections, [...providers, ...provideJobs(Relayed)]);
    async function pushAll(transaction: unknown): Promise<void> {
      await queue.push(new Ship('automatic'));
      await queue.push(new Ship('tracked'), { track: true, transaction });
      await queue.push(new Ship('keyed'), { uniqueKey: 'a', transaction });
      await queue.push(new Ship('duplicate'), { uniqueKey: 'a', onDuplicate: 'join', transaction });
      await queue.push(new Ship('replacing'), { uniqueKey: 'b', onDuplicate: 'replace', transaction });
      await queue.push(new Ship('grouped'), { group: 'g', transaction });
      await queue.push(new Relayed('relayed'), { transaction });
      await queue.batch([new Ship('member')], { transaction });
      await queue.push(new Pay(), { transaction });
    }
    await rolledBack(
      (work) => transact((transaction) => pushAll(transaction).then(work)),
      () => null,
    );
    expect(await shipped()).toEqual([]);
    await transact(pushAll);
    expect(await shipped()).toEqual([
      'automatic',
      'grouped',
      'keyed',
      'member',
      'paid',
      'relayed',
      'replacing',
      'tracked',
    ]);
  });

  it.runIf(isMysql).for(['url', 'orm'] as const)(
    'is rejected without the option schema (%s)',
    async (source) => {
      const { transact, providers, sources } = await open(driver);
      const { queue, shipped } = await bootShop({ default: sql(sources[source]) }, providers);
      const pushing = transact((transaction) => queue.push(new Ship('lost'), { transaction }));
      await expect(pushing).rejects.toMatchObject(NAMES_OPTION);
      await queue.push(new Pay());
      expect(await shipped()).toEqual([NAMES_OPTION.message]);
    },
  );

  it.runIf(isMysql)('is not joined automatically if its user may not push', async () => {
    const { connectionOf } = await granted(driver);
    const [connection, { user, password }] = [connectionOf('operator'), connectionOf('reader')];
    const other = await newDatabase(driver);
    await administer(driver, `grant all on ${other}.* to ${user}`);
    const orm = await openServerOrm(driver, other, { ...SHARING, user, password });
    const { queue, shipped } = await bootShop({ default: sql({ connection, schema: connection.database }) }, [
      { provide: MikroORM, useValue: orm },
    ]);
    await orm.em.transactional(() => queue.push(new Ship('by itself')));
    expect(await shipped()).toEqual(['by itself']);
  });
});

describe.runIf(isTested('mariadb'))('a transaction on another server', { tags: ['release'] }, () => {
  it('is rejected although that server has a database with the name of the schema', async () => {
    const driver = driverNamed('mariadb');
    const { database, sources } = await open(driver);
    const server = await newPrivateMariadb();
    onTestFinished(() => server.remove());
    await server.start();
    const address = { host: '127.0.0.1', port: server.port, user: 'root' };
    const other = { ...driver, address, open: (options: object) => driver.open({ ...options, ...address }) };
    await administer(other, `create database ${database}`);
    await migrateSqlQueue(connectionTo(other, database));
    const orm = await openServerOrm(other, database, SHARING);
    const providers = [{ provide: MikroORM, useValue: orm }];
    const { queue, shipped } = await bootShop(
      { default: sql({ ...sources.url, schema: database }) },
      providers,
    );
    await orm.em.transactional(async (transaction) => {
      await expect(queue.push(new Ship('lost'), { transaction })).rejects.toMatchObject({
        code: NAMES_OPTION.code,
      });
      await queue.push(new Ship('by itself'));
    });
    expect(await shipped()).toEqual(['by itself']);
  });
});
