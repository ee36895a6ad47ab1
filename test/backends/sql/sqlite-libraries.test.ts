// @module-tag no-server
import { existsSync, rmSync, symlinkSync } from 'node:fs';
import { DatabaseSync } from 'node:sqlite';
import { describe, expect, onTestFinished, test } from 'vitest';
import { loadSqliteDriver } from '../../../lib/backends/sql/executor/load-driver.js';
import { connectQueue, defineJob, QueueConfigurationException } from '../../../lib/index.js';
import { migrateSqlQueue, sql } from '../../../lib/sql.js';
import { NODE_SQLITE } from '../../support/servers.js';
import { temporaryFile } from '../../support/sql/files.js';

class Mail extends defineJob<{ n: number }>('Mail') {}

const rejectionFor = (file: string) => ({
  name: QueueConfigurationException.name,
  message: expect.stringContaining(file),
});

async function migratedFile() {
  const file = await temporaryFile();
  await migrateSqlQueue({ driver: 'sqlite', file });
  return file;
}

async function openQueue(file: string) {
  const connection = await connectQueue(sql({ url: `sqlite:${file}` }));
  onTestFinished(() => connection.close());
  return connection;
}

async function pushTen({ queue }) {
  for (let n = 0; n < 10; n++) await queue.push(new Mail({ n }));
}

function openAsApplication(Database, file: string) {
  const database = new Database(file);
  onTestFinished(() => void database.close());
  database.exec('create table if not exists orders (id integer); insert into orders values (1)');
  return database;
}

test("an application shares the file through several connections of the queue's library", async () => {
  const file = await migratedFile();
  const Database = await loadSqliteDriver();
  openAsApplication(Database, file);
  const application = openAsApplication(Database, file);
  await pushTen(await openQueue(file));
  await pushTen(await openQueue(file));
  expect(application.prepare('select count(*) as jobs from kinetis_queue_jobs').get()).toEqual({ jobs: 20 });
});

test('a file that was deleted under an open connection can be created again', async () => {
  const file = await migratedFile();
  const connection = await openQueue(file);
  await pushTen(connection);
  for (const suffix of ['', '-wal', '-shm']) rmSync(file + suffix);
  await connection.close();
  await migrateSqlQueue({ driver: 'sqlite', file });
  await expect(pushTen(await openQueue(file))).resolves.toBeUndefined();
});

describe.skipIf(NODE_SQLITE)('with a second SQLite library in the process', () => {
  test('a push is rejected, also on a new connection and through a link', async () => {
    const file = await migratedFile();
    symlinkSync(file, `${file}.link`);
    const application = openAsApplication(DatabaseSync, file);
    for (const path of [file, file, `${file}.link`]) {
      const pushed = openQueue(path).then(({ queue }) => queue.push(new Mail({ n: 1 })));
      await expect(pushed).rejects.toMatchObject(rejectionFor(path));
    }
    expect(application.prepare('select * from kinetis_queue_jobs').all()).toEqual([]);
  });

  test('the queue notices one that opens the file later', async () => {
    const file = await migratedFile();
    const connection = await openQueue(file);
    await connection.queue.push(new Mail({ n: 1 }));
    openAsApplication(DatabaseSync, file);
    await expect(pushTen(connection)).rejects.toMatchObject(rejectionFor(file));
  });

  test('no push goes to a log that the library deleted when it closed', async () => {
    const file = await migratedFile();
    const connection = await openQueue(file);
    await pushTen(connection);
    const passing = new DatabaseSync(file);
    passing.exec('create table orders (id integer)');
    passing.close();
    await expect(connection.queue.push(new Mail({ n: 1 }))).rejects.toMatchObject(rejectionFor(file));
    await connection.close();
    const application = openAsApplication(DatabaseSync, file);
    expect(application.prepare('select * from kinetis_queue_jobs').all()).toHaveLength(10);
  });

  test("closing the queue does not delete the log that has the application's commits", async () => {
    const file = await migratedFile();
    const connection = await openQueue(file);
    await connection.queue.push(new Mail({ n: 1 }));
    openAsApplication(DatabaseSync, file);
    await connection.close();
    expect(existsSync(`${file}-wal`)).toBe(true);
  });

  test('it may open another file', async () => {
    openAsApplication(DatabaseSync, await migratedFile());
    await expect(pushTen(await openQueue(await migratedFile()))).resolves.toBeUndefined();
  });
});
