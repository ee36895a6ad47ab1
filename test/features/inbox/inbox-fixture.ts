import Sqlite from 'better-sqlite3';
import mysql from 'mysql2/promise';
import { Client } from 'pg';
import { onTestFinished } from 'vitest';
import { connectQueue } from '../../../lib/index.js';
import { migrateSqlQueue, sql, type SqlConnectionOptions } from '../../../lib/sql.js';
import { waitFor } from '../../support/eventually.js';
import { isTested } from '../../support/servers.js';
import { temporaryFile } from '../../support/sql/files.js';
import { newQueueDatabase } from '../../support/sql/server-queue.js';
import { newRole, testedDrivers } from '../../support/sql/servers.js';

export const SERVERS = ['postgres', 'mariadb', 'mysql'].filter((name) => isTested(name));
export const DATABASES = [...(isTested('sqlite') ? ['sqlite'] : []), ...SERVERS];

/** Another program, which has only a database driver. */
export async function openProducer(connection: SqlConnectionOptions, table = 'kinetis_queue_inbox') {
  const { driver, file, ...address } = connection;
  let query;
  let client;
  if (driver === 'sqlite') {
    client = new Sqlite(file);
    query = async (text, values = []) => {
      const statement = client.prepare(text);
      return statement.reader ? statement.all(...values) : statement.run(...values);
    };
    // A synchronous wait would keep a worker of this process from ending its transaction.
    client.pragma('busy_timeout = 0');
    query = whenUnlocked(query);
  } else if (driver === 'postgresql') {
    client = new Client(address);
    await client.connect();
    query = async (text, values) => (await client.query(text, values)).rows;
  } else {
    client = await mysql.createConnection(address);
    query = async (text, values) => (await client.query(text, values))[0];
  }
  onTestFinished(async () => void (await (client.end ?? client.close).call(client)));

  /** Inserts rows with one statement. An object is written as JSON. */
  function insert(...rows) {
    const columns = [...new Set(rows.flatMap((row) => Object.keys(row)))];
    const values = [];
    const bind = (value = null) => {
      values.push(value?.constructor === Object ? JSON.stringify(value) : value);
      return driver === 'postgresql' ? `$${values.length}` : '?';
    };
    const lists = rows.map((row) => `(${columns.map((column) => bind(row[column])).join()})`);
    return query(`insert into ${table} (${columns.join()}) values ${lists.join()}`, values);
  }
  const waiting = async () => Number((await query(`select count(*) as n from ${table}`))[0].n);
  return { client, query, insert, waiting };
}

function whenUnlocked(query) {
  const unlessBusy = (error) => {
    if (error.code !== 'SQLITE_BUSY') throw error;
  };
  return (...args) => waitFor('the lock of the file', () => query(...args).catch(unlessBusy));
}

/** A new database with a producer. `options` are those of `sql()`. */
export async function openInbox(database = 'sqlite', options = {}) {
  const connection =
    database === 'sqlite'
      ? { driver: 'sqlite', file: await temporaryFile() }
      : await newQueueDatabase(testedDrivers().find(({ server }) => server === database));
  await migrateSqlQueue(connection, { inbox: true });
  return inboxAt(connection, options);
}

/** The same for a database that exists. */
export async function inboxAt(connection: SqlConnectionOptions, options = {}, table?: string) {
  const producer = await openProducer(connection, table);
  const runs = [];
  const logs = [];
  const log = (entry) => logs.push(entry);
  const backend = (more = {}) => sql({ connection, inbox: true, ...options, ...more });

  /** Connects an application whose handlers record their runs. */
  async function connect(jobs = [], connections = backend()) {
    const app = await connectQueue(connections, { logger: { log, warn: log, error: log } });
    onTestFinished(() => app.close());
    for (const type of jobs) app.handle(type, (job, delivery) => void runs.push({ job, delivery }));
    return app;
  }

  async function work(jobs, worker = {}, connections = undefined) {
    const app = await connect(jobs, connections);
    await app.workers.start(worker);
    return app;
  }

  const ran = (count) => waitFor(`${count} runs`, () => runs.length >= count && runs.map(({ job }) => job));
  const emptied = () => waitFor('an empty inbox', async () => (await producer.waiting()) === 0);
  const logged = (name) => waitFor(name, () => logs.find(({ event }) => event === name));
  const failed = ({ admin }, count = 1) =>
    waitFor(`${count} failed jobs`, async () => {
      const { jobs } = await admin.failed.list();
      const summaryOf = ({ id, queue, job, failure }) => ({ id, queue, class: job?.class, ...failure });
      return jobs.length >= count && jobs.toReversed().map(summaryOf);
    });
  return { ...producer, connection, backend, connect, work, runs, logs, ran, emptied, logged, failed };
}

/** An inbox with row-level security and no policy. `role` has every permission, and `worker` connects with it. */
export async function openSecuredInbox() {
  const role = await newRole();
  const owner = await openInbox('postgres');
  await owner.query(`
    grant usage on schema kinetis_queue to ${role}; grant all on all tables in schema public, kinetis_queue to ${role};
    alter table kinetis_queue_inbox enable row level security`);
  return { owner, role, worker: await inboxAt({ ...owner.connection, user: role, password: 'secret' }) };
}
