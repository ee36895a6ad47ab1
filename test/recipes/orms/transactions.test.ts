import { inspect } from 'node:util';
import { Handle, InvalidQueueArgumentException, Job, type Queue, Sensitive } from '@kinetis/nestjs-queue';
import Sqlite from 'better-sqlite3';
import { drizzle } from 'drizzle-orm/better-sqlite3';
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { memory } from '../../../lib/backends/memory/memory.js';
import { SqlClient } from '../../../lib/backends/sql/sql-client.js';
import { MAX_DELAY_SECONDS } from '../../../lib/contract/checks.js';
import type { QueueBackend, StateStoreBackend } from '../../../lib/contract/index.js';
import { outboxOf, Relay, useOutbox } from '../../../lib/features/outbox/index.js';
import { createConnection } from '../../../lib/module/features.js';
import { hashUniqueKey } from '../../../lib/queue/index.js';
import { migrateSqlQueue, sql } from '../../../lib/sql.js';
import { backendContext, openBackend } from '../../support/sql/files.js';
import { queueOver } from '../../support/sql/server-queue.js';
import { KIND, namesOf, write } from '../../support/sql/state.js';
import { createDatabase, type Database, isAvailable, type Kind } from './databases.js';
import { type Client, LIBRARIES, type Library, openKysely } from './libraries.js';

@Job({ queue: 'orders' })
class BookOrder {
  constructor(@Sensitive() readonly note: string = '') {}

  @Handle()
  handle(): void {}
}

const KINDS = (['postgresql', 'mysql', 'sqlite'] as const).filter(isAvailable);
const DECLINED = new Error('The card was declined.');
const SECRET = 'card-4242424242424242';

/** Makes the database reject the jobs of the queue `rejected`. PostgreSQL quotes the row in that error. */
const REJECT_JOBS: Record<Kind, string> = {
  postgresql: "alter table kinetis_queue_jobs add check (queue <> 'rejected')",
  mysql: "alter table kinetis_queue_jobs add check (queue <> 'rejected')",
  sqlite: `create trigger reject before insert on kinetis_queue_jobs when new.queue = 'rejected'
    begin select raise(abort, 'rejected'); end`,
};

/** A queue's database, and one more of each kind. */
const databases = new Map<Kind, { own: Database; other: Database }>();
let database: Database;
let backend: QueueBackend;
let queue: Queue;
let client: Client;
let logged: unknown[];

beforeAll(async () => {
  for (const kind of KINDS) {
    const [own, other] = [await createDatabase(kind), await createDatabase(kind)];
    databases.set(kind, { own, other });
    await migrateSqlQueue({ url: own.url });
    await migrateSqlQueue({ url: other.url });
    await own.query('create table orders (n integer primary key)');
    await own.query(REJECT_JOBS[kind]);
    if (kind !== 'postgresql') continue;
    await own.query('create schema "Jobs-2"');
    await own.query('alter table kinetis_queue_schema rename to hidden');
    await migrateSqlQueue({ url: `${own.url}?schema=Jobs-2` });
    await own.query('alter table hidden rename to kinetis_queue_schema');
  }
});

afterAll(async () => {
  for (const { own, other } of databases.values()) await Promise.all([own.drop(), other.drop()]);
});

function useLibrary(library: Library, kind: Kind): void {
  beforeAll(async () => {
    database = databases.get(kind).own;
    backend = await sql({ url: database.url })(backendContext());
    queue = queueOver(backend);
    logged = [];
    client = await library.open(database, (...details) => logged.push(details));
  });
  beforeEach(async () => {
    await database.query('delete from orders');
    await database.query('delete from kinetis_queue_jobs');
    await database.query('delete from kinetis_queue_state_records');
  });
  afterAll(async () => {
    await client.close();
    await backend.close();
  });
}

async function column(name: string, from: string): Promise<unknown[]> {
  return (await database.query(`select ${name} as v from ${from}`)).map(({ v }) => v);
}

const storedIds = (): Promise<unknown[]> => column('id', 'kinetis_queue_jobs order by seq');
const orders = (): Promise<unknown[]> => column('n', 'orders order by n');

async function inSavepoint(tx: unknown, work: (tx: unknown) => Promise<unknown>): Promise<unknown> {
  if (client.nested !== undefined) return client.nested(tx, work);
  await client.execute(tx, 'savepoint application');
  return work(tx).catch(async (error: unknown) => {
    await client.execute(tx, 'rollback to savepoint application');
    throw error;
  });
}

function sharedCases(): void {
  it('stores the jobs of another connection in its outbox, which relays only committed ones', async () => {
    const broker = await memory({ outbox: 'db' })(backendContext());
    const target = queueOver(broker);
    const { connection } = target;
    useOutbox(connection, createConnection({ name: 'db', backend, reporter: console }));
    const failed = client.transaction(async (transaction) => {
      await target.push(new BookOrder(), { transaction });
      throw DECLINED;
    });
    await expect(failed).rejects.toBe(DECLINED);
    const note = `? $1 :a ' " \\ \n 🐘`;
    const ids = await client.transaction(async (transaction) => [
      await target.push(new BookOrder(note), { transaction }),
      ...(await target.pushMany([new BookOrder(note), new BookOrder(note)], { transaction })),
      (await target.chain([new BookOrder(note), new BookOrder()], { transaction }))[0],
    ]);
    await new Relay(connection, outboxOf(connection), {
      succeeded() {},
      failed() {},
      rejected() {},
    }).relayOnce();
    const relayed = await connection.reserve(['orders'], 10);
    expect(relayed).toMatchObject(ids.map((id) => ({ id, args: { note } })));
    expect(await storedIds()).toEqual([]);
  });

  it('stores grouped jobs with the commit, and none after a rollback', async () => {
    const group = `? $1 :a ' " \\ 🐘 `;
    const failed = client.transaction(async (transaction) => {
      await queue.push(new BookOrder(), { transaction, group });
      throw DECLINED;
    });
    await expect(failed).rejects.toBe(DECLINED);
    await client.transaction(async (transaction) => {
      await queue.pushMany([new BookOrder(), new BookOrder()], { transaction, group });
      await queue.push(new BookOrder(), { transaction, group, delaySeconds: 100 });
    });
    expect(await backend.reserve(['orders'], 10)).toMatchObject([{ group }, { group }]);
    expect(await backend.count('orders')).toMatchObject({ ready: 0, delayed: 1, reserved: 2 });
  });

  it('stores a push, a bulk push and a chain with the commit, and not before', async () => {
    const ids = await client.transaction(async (transaction) => {
      await client.execute(transaction, 'insert into orders values (1)');
      const pushed = await queue.push(new BookOrder(), { transaction });
      const many = await queue.pushMany([new BookOrder(), new BookOrder()], { transaction });
      const [firstStep] = await queue.chain([new BookOrder(), new BookOrder()], { transaction });
      expect(await storedIds()).toEqual([]);
      return [pushed, ...many, firstStep];
    });
    expect(await storedIds()).toEqual(ids);
    expect(await orders()).toEqual([1]);
  });

  it('stores nothing after a rollback', async () => {
    const failed = client.transaction(async (transaction) => {
      await client.execute(transaction, 'insert into orders values (1)');
      await queue.push(new BookOrder(), { transaction });
      await queue.pushMany([new BookOrder(), { job: new BookOrder(), uniqueKey: 'a' }], { transaction });
      await queue.chain([new BookOrder(), new BookOrder()], { transaction });
      throw DECLINED;
    });
    await expect(failed).rejects.toBe(DECLINED);
    expect(await storedIds()).toEqual([]);
    expect(await orders()).toEqual([]);
  });

  it('drops only the jobs of a savepoint that is rolled back, and frees their unique keys', async () => {
    const ids = await client.transaction(async (transaction) => {
      const before = await queue.push(new BookOrder(), { transaction });
      const failed = inSavepoint(transaction, async (nested) => {
        await queue.push(new BookOrder(), { transaction: nested, uniqueKey: 'a' });
        throw DECLINED;
      });
      await expect(failed).rejects.toBe(DECLINED);
      return [before, await queue.push(new BookOrder(), { transaction, uniqueKey: 'a' })];
    });
    expect(await storedIds()).toEqual(ids);
  });

  it.each([1, 1_000])('stores %i jobs in order, with the same options or different ones', async (length) => {
    const same = Array.from({ length }, () => new BookOrder());
    const different = same.map((job, index) => ({ job, uniqueKey: `key ${index}`, priority: index % 3 }));
    const ids = await client.transaction(async (transaction) => [
      ...(await queue.pushMany(same, { transaction })),
      ...(await queue.pushMany(different, { transaction })),
    ]);
    expect(ids).toHaveLength(2 * length);
    expect(await storedIds()).toEqual(ids);
  });

  it('returns null for a duplicate unique key, and the transaction still commits', async () => {
    const committed = await queue.push(new BookOrder(), { uniqueKey: 'a' });
    const id = await client.transaction(async (transaction) => {
      const entries = ['a', 'b', 'b'].map((uniqueKey) => ({ job: new BookOrder(), uniqueKey }));
      const ids = await queue.pushMany(entries, { transaction });
      expect(ids).toEqual([null, expect.any(String), null]);
      expect(await queue.push(new BookOrder(), { transaction, uniqueKey: 'b' })).toBeNull();
      await client.execute(transaction, 'insert into orders values (1)');
      return ids[1];
    });
    expect(await storedIds()).toEqual([committed, id]);
    expect(await orders()).toEqual([1]);
  });

  it('finds the holder of a key, also one that is uncommitted or newer than the snapshot', async () => {
    const note = `? $1 :a ' " \\ 🐘`;
    const finder = await openBackend({ url: database.url });
    await client.transaction((transaction) => finder.findByKey('orders', '', { transaction }));
    const { kind } = database;
    onTestFinished(() => void vi.restoreAllMocks());
    await client.transaction(async (transaction) => {
      // This takes the snapshot.
      if (kind === 'mysql')
        await client.execute(transaction, 'select count(*) into @jobs from kinetis_queue_jobs');
      const ids = {
        other: await queue.push(new BookOrder(note), {
          uniqueKey: 'other',
          ...(kind === 'sqlite' && { transaction }),
        }),
        own: await queue.push(new BookOrder(note), {
          transaction,
          uniqueKey: 'own',
          group: 'g',
          delaySeconds: 60,
        }),
      };
      expect(await queue.push(new BookOrder(), { transaction, uniqueKey: 'other' })).toBeNull();
      for (const isStarved of kind === 'mysql' ? [false, true] : [false]) {
        // Without a free connection of the queue, MySQL and MariaDB read in the transaction.
        if (isStarved)
          vi.spyOn(SqlClient.prototype, 'session').mockRejectedValue(new Error('No connection.'));
        const find = (key: string) => finder.findByKey('orders', hashUniqueKey(key), { transaction });
        const [other, own] = [await find('other'), await find('own')];
        expect(other).toMatchObject({
          id: ids.other,
          queue: 'orders',
          state: 'ready',
          header: { attempts: 0 },
        });
        expect(own).toMatchObject({
          id: ids.own,
          state: 'delayed',
          header: { uniqueKey: hashUniqueKey('own') },
        });
        expect(JSON.parse(String(own.body)).args).toEqual({ note });
        expect(await find('free')).toBeNull();
      }
      await client.execute(transaction, 'insert into orders values (1)');
    });
    expect(await orders()).toEqual([1]);
  });

  it('keeps fractional and very long delays to the millisecond', async () => {
    const delays = [0.0005, 1.5, 100 * 365 * 86_400 + 0.25, MAX_DELAY_SECONDS];
    const entries = delays.map((delaySeconds) => ({ job: new BookOrder(), delaySeconds }));
    await client.transaction(async (transaction) => {
      for (const { job, delaySeconds } of entries) await queue.push(job, { transaction, delaySeconds });
      await queue.pushMany(entries, { transaction });
    });
    const stored = await column('due_at - stored_at', 'kinetis_queue_jobs order by seq');
    const expected = [1, 1_500, 3_153_600_000_250, MAX_DELAY_SECONDS * 1_000];
    expect(stored.map(Number)).toEqual([...expected, ...expected]);
  });

  it('keeps a payload that looks like placeholders', async () => {
    const note = `? $1 :a ?? \\? $$ $& @a ' " \\ {,} -- /* 🐘`;
    await client.transaction(async (transaction) => {
      await queue.push(new BookOrder(note), { transaction });
      await queue.push(new BookOrder(note), { transaction, uniqueKey: note });
    });
    const items = await backend.reserve(['orders'], 5);
    expect(items.map(({ body }) => JSON.parse(String(body)).args)).toEqual([{ note }, { note }]);
  });

  it('creates records of the state store with the commit, and none after a rollback', async () => {
    const store = (backend as StateStoreBackend).stateStore();
    const value = `? $1 :a ' " \\ {,} 🐘`;
    const put = {
      value,
      due: { inMs: 3_153_600_000_250 },
      listed: { group: 'g', position: -1_800_000_000_001 },
    };
    const writes = namesOf(150).map((name) => write(name, null, put));
    const failed = client.transaction(async (transaction) => {
      await store.write(writes, { transaction });
      throw DECLINED;
    });
    await expect(failed).rejects.toBe(DECLINED);
    expect(await store.count(KIND, 'g')).toBe(0);
    const [outcome] = await client.transaction((transaction) => store.write(writes, { transaction }));
    expect(await store.count(KIND, 'g')).toBe(150);
    const { records, cursor } = await store.list(KIND, 'g', { limit: 1 });
    expect(records).toMatchObject([{ value, version: 'v1' }]);
    expect(outcome).toEqual({ status: 'applied', now: records[0].updatedAt });
    expect(cursor).toContain(String(put.listed.position));
    const { nextDueAt } = await store.claimDue(KIND, { limit: 1, leaseMs: 1 });
    expect(nextDueAt).toBe(records[0].updatedAt + put.due.inMs);
  });

  it('rejects a push after the transaction has ended', async () => {
    const ended: unknown[] = [];
    await client.transaction(async (transaction) => void ended.push(transaction));
    const failed = client.transaction(async (transaction) => {
      ended.push(transaction);
      throw DECLINED;
    });
    await expect(failed).rejects.toBe(DECLINED);
    for (const transaction of ended) {
      await expect(queue.push(new BookOrder(), { transaction })).rejects.toThrow(
        InvalidQueueArgumentException,
      );
    }
    expect(await storedIds()).toEqual([]);
  });

  it('rejects a client with no transaction', async () => {
    for (const transaction of client.outside) {
      await expect(queue.push(new BookOrder(), { transaction })).rejects.toThrow(
        InvalidQueueArgumentException,
      );
    }
    expect(await storedIds()).toEqual([]);
  });
}

function safetyCases(kind: Kind): void {
  it('stores pushes that run concurrently', async () => {
    const ids = await client.transaction((transaction) =>
      Promise.all(
        ['a', 'b', 'c'].map((uniqueKey) => queue.push(new BookOrder(), { transaction, uniqueKey })),
      ),
    );
    expect(await storedIds()).toEqual(ids);
  });

  it('undoes only a push that fails, and keeps its payload out of the error and the log', async () => {
    let error: unknown;
    const numbers = [1, 2, 3, 4, 5, 6, 7, 8];
    await client.transaction(async (transaction) => {
      const entries = ['orders', 'rejected'].map((name) => ({ job: new BookOrder(SECRET), queue: name }));
      const push = queue.pushMany(entries, { transaction }).catch((thrown: unknown) => thrown);
      for (const n of numbers) await client.execute(transaction, `insert into orders values (${n})`);
      error = await push;
    });
    expect(error).toBeInstanceOf(Error);
    expect(await storedIds()).toEqual([]);
    expect(await orders()).toEqual(numbers);
    const everything = { depth: 6, showHidden: true, maxStringLength: null, maxArrayLength: null };
    expect(inspect([error, logged], everything)).not.toContain(SECRET);
  });

  it.each(KINDS)('rejects a transaction if the queue is in another database (%s)', async (otherKind) => {
    const { other } = databases.get(otherKind);
    const elsewhere = queueOver(await openBackend({ url: other.url }));
    let error: unknown;
    const committed = client.transaction(async (transaction) => {
      error = await elsewhere.push(new BookOrder(), { transaction }).catch((thrown: unknown) => thrown);
      await client.execute(transaction, 'insert into orders values (1)');
    });
    await committed.catch(() => undefined);
    expect(error).toBeInstanceOf(InvalidQueueArgumentException);
    expect(await storedIds()).toEqual([]);
    expect(await orders()).toEqual([1]);
  });

  it.runIf(kind === 'postgresql')(
    "finds the queue's tables whatever the transaction's search_path is",
    async () => {
      const id = await client.transaction(async (transaction) => {
        await client.execute(transaction, 'set local search_path = tenant');
        await (backend as StateStoreBackend).stateStore().write([write('a', null)], { transaction });
        return queue.push(new BookOrder(), { transaction });
      });
      expect(await storedIds()).toEqual([id]);
      expect(await column('name', 'kinetis_queue_state_records')).toEqual(['a']);
    },
  );

  it.runIf(kind === 'postgresql').each(['schema=Jobs-2', 'options=-c search_path%3D"Jobs-2"'])(
    'stores the job in the schema of the queue, with ?%s',
    async (parameter) => {
      const elsewhere = queueOver(await openBackend({ url: `${database.url}?${parameter}` }));
      const id = await client.transaction((transaction) => elsewhere.push(new BookOrder(), { transaction }));
      expect(await column('id', '"Jobs-2".kinetis_queue_jobs')).toContain(id);
      expect(await storedIds()).toEqual([]);
    },
  );

  it.runIf(kind === 'mysql')('rejects a session with NO_BACKSLASH_ESCAPES', async () => {
    await client.transaction(async (transaction) => {
      await client.execute(transaction, "set session sql_mode = 'NO_BACKSLASH_ESCAPES'");
      await expect(queue.push(new BookOrder(), { transaction })).rejects.toThrow(
        InvalidQueueArgumentException,
      );
      await client.execute(transaction, 'set session sql_mode = default');
    });
    expect(await storedIds()).toEqual([]);
  });
}

for (const library of LIBRARIES) {
  for (const kind of library.kinds.filter(isAvailable)) {
    describe(`a push in a transaction of ${library.name} (${kind})`, () => {
      useLibrary(library, kind);
      sharedCases();
      safetyCases(kind);
    });
  }
}

// Such a transaction ends before a push can finish.
it.runIf(isAvailable('sqlite'))("rejects Drizzle's synchronous SQLite transactions", async () => {
  const { own } = databases.get('sqlite');
  const sqliteQueue = queueOver(await openBackend({ url: own.url }));
  const db = drizzle(new Sqlite(own.file));
  onTestFinished(() => void db.$client.close());
  const [pushed] = db.transaction((transaction) => [sqliteQueue.push(new BookOrder(), { transaction })]);
  await expect(pushed).rejects.toThrow(InvalidQueueArgumentException);
});

it.each(KINDS)('joins a controlled Kysely transaction, also as MikroORM 7 holds it (%s)', async (kind) => {
  database = databases.get(kind).own;
  await database.query('delete from kinetis_queue_jobs');
  const ownQueue = queueOver(await openBackend({ url: database.url }));
  const db = openKysely(database);
  onTestFinished(() => db.destroy());
  const trx = await db.startTransaction().execute();
  const ormConnection = { commit: async () => undefined };
  const forms = [trx, { getConnection: () => ormConnection, getTransactionContext: () => trx }];
  const push = (transaction: unknown): Promise<string> => ownQueue.push(new BookOrder(), { transaction });
  const ids = [await push(forms[0]), await push(forms[1])];
  await trx.commit().execute();
  for (const ended of forms) await expect(push(ended)).rejects.toThrow(InvalidQueueArgumentException);
  expect(await storedIds()).toEqual(ids);
});
