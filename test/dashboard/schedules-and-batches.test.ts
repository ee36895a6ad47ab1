// @module-tag no-server
import { expect, onTestFinished, test } from 'vitest';
import { FlowProducer } from '../../lib/bullmq.js';
import { DeclaredSchedule, Scheduler, withRetired } from '../../lib/features/schedules/index.js';
import { connectQueue } from '../../lib/index.js';
import { sql, migrateSqlQueue } from '../../lib/sql.js';
import { temporaryFolder } from '../support/sql/sqlite-queue.js';
import { Pay, startDashboard } from './support.js';

test('only a retired schedule can be removed', async () => {
  const { get, post, queue, admin } = await startDashboard();
  for (const name of ['old', 'live']) {
    const declared = new DeclaredSchedule({ name, everySeconds: 60, job: () => new Pay('a') });
    await queue.connection
      .feature(Scheduler)
      .update(name, async (_, { now }) => withRetired(await declared.seenIn(null, now), name === 'old'));
  }
  expect((await get('page=schedules')).text.match(/do=remove-schedule/g)).toHaveLength(1);
  expect((await post({ do: 'remove-schedule', schedule: 'live' })).status).toBe(409);
  await post({ do: 'remove-schedule', schedule: 'old' });
  expect((await admin.schedules.list()).schedules).toMatchObject([{ name: 'live' }]);
});

test("a flow's page filters by state, and never names a node of a hidden queue", async () => {
  const { get, queue } = await startDashboard({
    allowAnonymous: true,
    authorize: (_request, _action, name) => name !== 'payroll',
  });
  const { id, ids } = await queue.flow({
    layoffs: { job: new Pay('a'), queue: 'payroll' },
    invoices: new Pay('b'),
    report: { job: new Pay('c'), after: ['layoffs', 'invoices'] },
  });
  for (const params of [{}, { cursor: '2' }, { state: 'pending' }]) {
    const { text } = await get({ page: 'batch', id, ...params });
    expect(text).toContain('invoices');
    expect(text).not.toContain('layoffs');
  }
  expect((await get({ page: 'batch', id, state: 'failed' })).text).not.toContain(ids.report);
});

test('a flow that the BullMQ classes removed is listed as cancelled', async () => {
  const folder = temporaryFolder();
  onTestFinished(() => folder.remove());
  const database = { driver: 'sqlite', file: `${folder.path}/queue.sqlite` } as const;
  await migrateSqlQueue(database);
  const connection = sql({ connection: database, stateStore: true });
  const producer = new FlowProducer({ connection });
  const client = await connectQueue(connection, { logger: false });
  onTestFinished(() => producer.close().then(() => client.close()));
  const { job } = await producer.add({
    name: 'a',
    queueName: 'q',
    children: [{ name: 'b', queueName: 'q' }],
  });
  await job.remove();
  expect((await client.admin.batches.list({ state: 'cancelled' })).batches).toMatchObject([
    { state: 'cancelled' },
  ]);
});
