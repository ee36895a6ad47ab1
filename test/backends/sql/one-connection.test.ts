// Behind a pooler, open transactions can hold every server connection. A proxy that is down or stalled stands for that here.
import { Test } from '@nestjs/testing';
import { Client, Pool } from 'pg';
import { describe, expect, it, onTestFinished } from 'vitest';
import { Queue as BullQueue, Worker as BullWorker } from '../../../lib/bullmq.js';
import { connectQueue, Job, KinetisQueueModule, Queue } from '../../../lib/index.js';
import { migrateSqlQueue, sql } from '../../../lib/sql.js';
import { waitFor } from '../../support/eventually.js';
import { TcpProxy } from '../../support/network/tcp-proxy.js';
import { started } from '../../support/processes/private-server.js';
import { isTested } from '../../support/servers.js';
import { newJob, openBackend } from '../../support/sql/files.js';
import { startPgbouncer } from '../../support/sql/private-pgbouncer.js';
import { newPrivatePostgres } from '../../support/sql/private-postgres.js';
import { connectionTo, driverNamed, newDatabase, newRole, urlOf } from '../../support/sql/servers.js';

const driver = driverNamed('postgresql');
const OPTIONS = { stateStore: true, limits: { ordered: { perGroup: { concurrency: 1, ordered: true } } } };

class Invoice {
  constructor(readonly number: number) {}

  handle() {}
}
Job({ args: ['number'] })(Invoice);

class Workflow extends Invoice {}
Job({ args: ['number'], steps: true })(Workflow);

async function inTransaction(client, work, begin = 'begin') {
  await client.query(begin);
  try {
    return await work(client);
  } finally {
    await client.query('commit');
  }
}

/** A database that the queue reaches through a proxy, and the application directly. */
async function newShop() {
  const database = await newDatabase(driver);
  const directUrl = urlOf(driver, database);
  await migrateSqlQueue(connectionTo(driver, database));
  const seen = { logins: 0 };
  const relay = ({ client, server }) => {
    seen.logins += 1;
    return {
      fromClient: (chunk) => void server.write(chunk),
      fromServer: (chunk) => void client.write(chunk),
    };
  };
  const proxy = await TcpProxy.open({ ...driver.address, relay });
  onTestFinished(() => proxy.close());
  const client = new Client({ connectionString: directUrl });
  await client.connect();
  onTestFinished(() => client.end());
  const address = { ...driver.address, host: '127.0.0.1', port: proxy.port };
  return {
    client,
    proxy,
    seen,
    database,
    directUrl,
    url: urlOf({ ...driver, address }, database),
    committed: (work, begin?: string) => inTransaction(client, work, begin),
  };
}

async function connect(url: string, options: object = OPTIONS) {
  const client = await connectQueue(sql({ url, ...options }), { logger: false });
  onTestFinished(() => client.close());
  return client;
}

/** Returns a queue that has checked its database, and can then no longer reach it. */
async function cutOff({ url, proxy }, options?: object) {
  const { queue } = await connect(url, options);
  await queue.job('0'.repeat(32)).status();
  proxy.down();
  return queue;
}

describe.runIf(isTested('postgres'))('under read committed, without a connection of the queue', () => {
  it.each([
    ['a plain job', Invoice, {}],
    ['a job with steps', Workflow, {}],
    ['a job of an ordered group', Invoice, { queue: 'ordered', group: 'acme' }],
  ])('a transaction drops, joins and replaces %s', async (_, Class, options) => {
    const shop = await newShop();
    const queue = await cutOff(shop);
    const push = (number, onDuplicate, transaction) =>
      queue.push(new Class(number), { ...options, uniqueKey: 'k', track: true, onDuplicate, transaction });
    const first = await shop.committed((transaction) => push(1, 'drop', transaction));
    const [dropped, joined, replacement, ownJoined] = await shop.committed(async (transaction) => [
      await push(2, 'drop', transaction),
      await push(3, 'join', transaction),
      await push(4, 'replace', transaction),
      await push(5, 'join', transaction),
    ]);
    expect([dropped, joined, ownJoined]).toEqual([null, first, replacement]);
    expect(await shop.committed((transaction) => push(6, 'join', transaction))).toBe(replacement);
    shop.proxy.up();
    expect((await queue.find('k', { queue: options.queue }))?.id).toBe(replacement);
  });

  it('a transaction stores many keyed jobs, a batch, and a chain with a group', async () => {
    const shop = await newShop();
    const queue = await cutOff(shop);
    await shop.committed(async (transaction) => {
      const keyed = [1, 2, 1].map((number) => ({ job: new Invoice(number), uniqueKey: `k${number}` }));
      await queue.pushMany(keyed, { transaction });
      await queue.batch([new Invoice(3), { job: new Invoice(4), uniqueKey: 'k4' }], { transaction });
      await queue.chain([new Invoice(5), { job: new Invoice(6), group: 'acme' }], { transaction });
    });
    shop.proxy.up();
    expect(await queue.size('default')).toBe(5);
  });

  it('a transaction sees a key that another process took after it had begun', async () => {
    const shop = await newShop();
    const [queue, other] = [await cutOff(shop), await connect(shop.directUrl)];
    await shop.committed(async (transaction) => {
      await transaction.query('select count(*) from kinetis_queue_state_records');
      const holder = await other.queue.push(new Workflow(1), { uniqueKey: 'k' });
      const options = { uniqueKey: 'k', onDuplicate: 'join', transaction };
      expect(await queue.push(new Workflow(2), options)).toBe(holder);
    });
  });

  it("a transaction knows the ids of BullMQ's waiting, completed and failed jobs", async () => {
    const shop = await newShop();
    const queue = new BullQueue('mail', { connection: sql({ url: shop.url }) });
    onTestFinished(() => queue.close());
    for (const jobId of ['completed', 'failed']) await queue.add(jobId, {}, { jobId });
    const fail = async ({ name }) => name === 'failed' && Promise.reject(new Error('No.'));
    const worker = new BullWorker('mail', fail, { connection: sql({ url: shop.directUrl }) });
    await waitFor('the failure', async () => (await queue.getFailedCount()) === 1);
    await worker.close();
    await queue.add('waiting', {}, { jobId: 'waiting' });
    shop.proxy.down();
    await shop.committed(async (transaction) => {
      for (const jobId of ['completed', 'failed', 'waiting', 'new'])
        await queue.add('again', {}, { jobId, transaction });
    });
    shop.proxy.up();
    expect((await queue.getWaiting()).map(({ id }) => id).toSorted()).toEqual(['new', 'waiting']);
  });

  it('a transaction completes a job', async () => {
    const shop = await newShop();
    // A request over the stalled proxy would outlast the test.
    const backend = await openBackend({ url: shop.url, commandTimeoutMs: 600_000 });
    const job = newJob();
    await shop.committed((transaction) => backend.store([job], { transaction }));
    const [{ receipt, header }] = await backend.reserve(['mail'], 1);
    shop.proxy.stall();
    const complete = (transaction) =>
      backend.markCompleted({ id: job.id, header, handle: receipt }, '{}', transaction);
    expect(await shop.committed(complete)).toBe(true);
    shop.proxy.resume();
  });

  it('a transaction that has switched to another role gets its duplicate', async () => {
    const shop = await newShop();
    const [queue, role] = [await cutOff(shop), await newRole(shop.database)];
    await shop.client.query(
      `grant all on all tables in schema public, kinetis_queue to ${role}; set role ${role}`,
    );
    const push = (transaction) => queue.push(new Workflow(1), { uniqueKey: 'k', transaction });
    expect([await shop.committed(push), await shop.committed(push)]).toEqual([expect.any(String), null]);
  });

  it('a push rejects if any of its statements has aborted the transaction', async () => {
    const shop = await newShop();
    const queue = await cutOff(shop);
    const timeout = `do $$ begin raise query_canceled; end $$`;
    for (let failing = 0, sent = Infinity; failing < sent; failing += 1) {
      sent = 0;
      const query = (text, values) =>
        sent++ === failing ? shop.client.query(timeout) : shop.client.query(text, values);
      const push = () => queue.push(new Invoice(1), { uniqueKey: `k${failing}`, transaction: { query } });
      const outcome = await shop.committed(push).catch((error) => error.code);
      expect(outcome === 'QUEUE_SERVER_REFUSED').toBe(failing < sent);
      if (failing < sent) sent = Infinity;
    }
  });

  it('a user who may only push gets its duplicate', async () => {
    const shop = await newShop();
    const role = await newRole(shop.database);
    await shop.client.query(`grant insert, select (id, queue, unique_key) on kinetis_queue_jobs to ${role};
      grant select, insert, update, delete on kinetis_queue_state_records to ${role}; set role ${role}`);
    const url = Object.assign(new URL(shop.url), { username: role, password: 'secret' }).href;
    const queue = await cutOff({ ...shop, url });
    const push = (transaction) => queue.push(new Invoice(1), { uniqueKey: 'k', transaction });
    expect([await shop.committed(push), await shop.committed(push)]).toEqual([expect.any(String), null]);
  });

  it('an application has checked its database at boot, and has closed that socket', async () => {
    const shop = await newShop();
    const imports = [
      KinetisQueueModule.forRoot({ connections: { default: sql({ url: shop.url, ...OPTIONS }) } }),
    ];
    const app = await Test.createTestingModule({ imports }).compile();
    onTestFinished(() => app.close());
    await app.init();
    await waitFor('the check', () => shop.seen.logins > 0 && shop.proxy.connections === 0);
    shop.proxy.down();
    const push = (transaction) => app.get(Queue).push(new Invoice(1), { uniqueKey: 'k', transaction });
    expect(await shop.committed(push)).toEqual(expect.any(String));
  });
});

describe.runIf(isTested('postgres'))('a transaction that cannot read the latest records itself', () => {
  it.each(['repeatable read', 'serializable'])('reads them on another connection under %s', async (level) => {
    const shop = await newShop();
    const { queue } = await connect(shop.url);
    const join = async (transaction) => {
      await transaction.query('select 1');
      await queue.push(new Invoice(1), { uniqueKey: 'k', onDuplicate: 'replace', delaySeconds: 60 });
      return queue.push(new Workflow(2), { uniqueKey: 'k', transaction });
    };
    expect(await shop.committed(join, `begin isolation level ${level}`)).toBeNull();
  });

  it.each([
    [
      'lacks a grant',
      (role) => `grant insert, select (id, queue, unique_key) on kinetis_queue_jobs to ${role}`,
    ],
    [
      'has row-level security',
      (role) => `grant all on all tables in schema public, kinetis_queue to ${role};
        alter table kinetis_queue_state_records enable row level security`,
    ],
  ])('reads them on another connection if its role %s', async (_, setUp) => {
    const shop = await newShop();
    const { queue } = await connect(shop.url);
    const role = await newRole(shop.database);
    await shop.client.query(`${setUp(role)}; set role ${role}`);
    // Only its record knows this job, which waits for the one that it replaces.
    const backend = await openBackend({ url: shop.directUrl });
    await queue.push(new Invoice(0), { uniqueKey: 'held' });
    const [{ receipt }] = await backend.reserve(['default'], 1);
    await queue.push(new Invoice(1), { uniqueKey: 'held', onDuplicate: 'replace' });
    await backend.settle([{ operation: 'ack', receipt, followUps: [] }]);
    const pushBoth = async (transaction) => [
      await queue.push(new Invoice(2), { uniqueKey: 'held', transaction }),
      await queue.push(new Invoice(3), { uniqueKey: 'free', transaction }),
    ];
    expect(await shop.committed(pushBoth)).toEqual([null, expect.any(String)]);
    expect(await queue.size('default')).toBe(1);
  });
});

describe.runIf(isTested('postgres'))('the check of the database', () => {
  it('does not hold up the boot if the server does not respond', async () => {
    const shop = await newShop();
    shop.proxy.stall();
    // A login that the boot waited for would outlast the test.
    const { queue } = await connect(shop.url, { acquireTimeoutMs: 600_000 });
    shop.proxy.resume();
    expect(await queue.size('default')).toBe(0);
  });

  it('does not fail a push after a restart of the server, if it gets no connection', async () => {
    const server = await started(await newPrivatePostgres());
    onTestFinished(() => server.remove());
    const address = { host: '127.0.0.1', port: server.port, database: 'postgres', user: 'postgres' };
    await migrateSqlQueue({ driver: 'postgresql', ...address });
    const proxy = await TcpProxy.open(address);
    onTestFinished(() => proxy.close());
    const { queue } = await connect(`postgres://postgres@127.0.0.1:${proxy.port}/postgres`);
    async function push(uniqueKey: string) {
      const client = new Client(address);
      await client.connect();
      const pushing = inTransaction(client, (transaction) =>
        queue.push(new Invoice(1), { uniqueKey, transaction }),
      );
      return pushing.finally(() => client.end());
    }
    await push('before');
    await server.kill();
    await server.start();
    proxy.stall();
    expect(await push('after')).toEqual(expect.any(String));
    proxy.resume();
    expect(await queue.size('default')).toBe(2);
  });

  it('does not pass the failure of its login at boot on to the first push', async () => {
    const shop = await newShop();
    shop.proxy.stall();
    const { queue } = await connect(shop.url, {});
    await waitFor('the login', () => shop.proxy.connections > 0);
    const pushing = queue.push(new Invoice(1));
    for (let turn = 0; turn < 5; turn += 1) await new Promise(setImmediate);
    shop.proxy.cut();
    shop.proxy.resume();
    expect(await pushing).toEqual(expect.any(String));
  });
});

describe.runIf(isTested('pgbouncer'))('behind PgBouncer', () => {
  it('transactions that hold all of its server connections push jobs with keys', async () => {
    const database = await newDatabase(driver);
    await migrateSqlQueue(connectionTo(driver, database));
    const pooler = await startPgbouncer('transaction', { poolSize: 3 });
    onTestFinished(() => pooler.remove());
    const url = urlOf({ ...driver, address: pooler.address }, database);
    const { queue } = await connect(url);
    await queue.size('default');
    const pool = new Pool({ connectionString: url });
    onTestFinished(() => pool.end());
    const clients = await Promise.all([1, 2, 3].map(() => pool.connect()));
    await Promise.all(clients.map((client) => client.query('begin')));
    const pushes = clients.map((transaction, number) =>
      queue.push(new Invoice(number), { uniqueKey: `k${number}`, transaction }),
    );
    await Promise.allSettled(pushes);
    for (const client of clients) await client.query('commit').finally(() => client.release());
    expect(await queue.size('default')).toBe(3);
  });
});
