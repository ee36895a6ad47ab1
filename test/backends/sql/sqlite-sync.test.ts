// @module-tag no-server
import { readFileSync } from 'node:fs';
import { describe, expect, onTestFinished, test } from 'vitest';
import { SqlClient } from '../../../lib/backends/sql/sql-client.js';
import { databaseSource } from '../../../lib/backends/sql/open-database.js';
import { sqlSettings } from '../../../lib/backends/sql/sql.options.js';
import { connectQueue, defineJob, QueueConfigurationException } from '../../../lib/index.js';
import { migrateSqlQueue, sql, type SqlOptions } from '../../../lib/sql.js';
import { findingsOf } from '../../cli/support/findings.js';
import { sqliteStore } from '../../cli/support/sqlite-store.js';
import { backendContext, openOrm, temporaryFile } from '../../support/sql/files.js';

const LEVELS = { normal: 1, full: 2 };

class Mail extends defineJob<{ n: number }>('Mail') {}

async function levelOf(options: SqlOptions) {
  const settings = sqlSettings(options);
  const client = new SqlClient(await databaseSource(settings, backendContext()), settings);
  onTestFinished(() => client.close());
  return (await client.session((session) => session.all('pragma synchronous')))[0].synchronous;
}

async function migratedFile() {
  const file = await temporaryFile();
  await migrateSqlQueue({ driver: 'sqlite', file });
  return file;
}

/** Counts the frames of the write-ahead log that end a commit (https://sqlite.org/fileformat.html#wal_file_format). */
function commitsIn(file: string): number {
  const log = readFileSync(`${file}-wal`);
  let commits = 0;
  for (let frame = 32; frame < log.length; frame += 24 + log.readUInt32BE(8))
    if (log.readUInt32BE(frame + 4) > 0) commits += 1;
  return commits;
}

describe('a SQLite file that the queue opens', () => {
  test('syncs each commit, unless the option says otherwise', async () => {
    const file = await migratedFile();
    expect(await levelOf({ url: `sqlite:${file}` })).toBe(LEVELS.full);
    expect(await levelOf({ connection: { driver: 'sqlite', file } })).toBe(LEVELS.full);
    expect(await levelOf({ url: `sqlite:${file}`, synchronous: 'normal' })).toBe(LEVELS.normal);
  });

  test('follows the variable, about which doctor warns', async () => {
    const { env } = await sqliteStore();
    const { about } = await findingsOf({ ...env, QUEUE_DB_SYNCHRONOUS: 'normal' });
    expect(about('settings')).toMatchObject([{ level: 'warning' }]);
  });

  test.each([false, true])(
    'shares a sync among the pushes of concurrent requests (track: %s)',
    async (track) => {
      const file = await migratedFile();
      const client = await connectQueue(sql({ url: `sqlite:${file}`, stateStore: true, track }), {
        logger: false,
      });
      onTestFinished(() => client.close());
      const push = (n: number) => client.queue.push(new Mail({ n }));
      await push(0);
      const before = commitsIn(file);
      // Like a request, each callback has a tick of its own.
      const request = (n: number) => new Promise((resolve) => setImmediate(() => resolve(push(n))));
      for (let round = 0; round < 10; round += 1) await Promise.all([1, 2, 3, 4, 5, 6, 7, 8].map(request));
      expect(await client.queue.size()).toBe(81);
      // One for each round, and a few for the state store's own records.
      expect(commitsIn(file) - before).toBeLessThan(14);
    },
  );
});

test('the option is rejected where it cannot take effect', async () => {
  const orm = await openOrm(await temporaryFile());
  for (const options of [{ orm }, {}, { url: 'postgresql://localhost/shop' }])
    expect(() => sql({ ...options, synchronous: 'normal' })).toThrow(QueueConfigurationException);
  expect(() => sql({ url: 'sqlite:queue.db', synchronous: 'off' })).toThrow(QueueConfigurationException);
});
