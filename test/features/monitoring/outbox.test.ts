// @module-tag no-server
import Sqlite from 'better-sqlite3';
import { expect, onTestFinished, test } from 'vitest';
import { outboxOf } from '../../../lib/features/outbox/index.js';
import { connectQueue, memory } from '../../../lib/index.js';
import { migrateSqlQueue, sql } from '../../../lib/sql.js';
import { temporaryFile } from '../../support/sql/files.js';
import { newJob } from '../../support/worker/client.js';

test('a job in the outbox is found and explained, also while a relay holds it', async () => {
  const connection = { driver: 'sqlite', file: await temporaryFile() } as const;
  await migrateSqlQueue(connection);
  const client = await connectQueue({ default: memory({ outbox: 'db' }), db: sql({ connection }) });
  onTestFinished(() => client.close());
  const Job = newJob();
  const transaction = new Sqlite(connection.file).exec('begin');
  const id = await client.queue.push(new Job({ n: 1 }), { transaction, metadata: { order: '4711' } });
  transaction.exec('commit').close();
  const outbox = outboxOf(client.queue.connection)!;
  for (const isHeld of [false, true]) {
    if (isHeld) await outbox.backend.reserve([outbox.queue], 1);
    expect((await client.admin.explain(id!)).job?.reasons).toMatchObject([{ code: 'outbox' }]);
    expect((await client.admin.search({ text: '4711' })).jobs).toMatchObject([
      { id, queue: Job.queue, state: 'waiting', runAt: null },
    ]);
  }
});
