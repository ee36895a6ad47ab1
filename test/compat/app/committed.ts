import { setImmediate } from 'node:timers/promises';

let previous: Promise<unknown> = Promise.resolve();

/** Runs `work` in a transaction on the SQL database of the environment. A second one on SQLite would block the first. */
export function committed<T>(work: (transaction: unknown) => Promise<T>): Promise<T> {
  const result = previous.then(() => inTransaction(work));
  previous = result.catch(() => undefined);
  return result;
}

async function inTransaction<T>(work: (transaction: unknown) => Promise<T>): Promise<T> {
  const { DB_DRIVER, DB_HOST, DB_PORT, DB_USER, DB_PASSWORD, DB_DATABASE = '' } = process.env;
  const address = {
    host: DB_HOST,
    port: Number(DB_PORT),
    user: DB_USER,
    password: DB_PASSWORD,
    database: DB_DATABASE,
  };
  if (DB_DRIVER === undefined) {
    const { default: Database } = await import('better-sqlite3');
    // The queue may be in a transaction of its own, which could not end while this one waits for it.
    await setImmediate();
    const db = new Database(DB_DATABASE).exec('begin immediate');
    const result = await work(db);
    db.exec('commit').close();
    return result;
  }
  const db: { connect(): Promise<unknown>; query(sql: string): Promise<unknown>; end(): Promise<void> } =
    DB_DRIVER === 'postgresql'
      ? new (await import('pg')).Client(address)
      : await (await import('mysql2/promise')).createConnection(address as object);
  await db.connect();
  await db.query('begin');
  const result = await work(db);
  await db.query('commit');
  await db.end();
  return result;
}
