// @module-tag no-server
import { Test, type TestingModule } from '@nestjs/testing';
import { Queue } from '@kinetis/nestjs-queue';
import { advanceTime, drain, recordQueues, type RecordedQueues, runJob } from '@kinetis/nestjs-queue/testing';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { BuildReport, ReportsModule } from './reports.module.js';

let app: TestingModule;
let queues: RecordedQueues;

beforeEach(async () => {
  const builder = Test.createTestingModule({ imports: [ReportsModule] });
  queues = recordQueues(builder);
  app = await builder.compile();
});
afterEach(() => app.close());

test('runJob() returns the status of a tracked job', async () => {
  const { status } = await runJob(app, new BuildReport('2026-01-02'));

  expect(status).toMatchObject({ progress: 100, result: { url: '/reports/2026-01-02.csv' } });
});

test('the result of a pushed job is there after drain()', async () => {
  const queue = app.get(Queue);
  const id = await queue.push(new BuildReport('2026-01-02'));
  await drain(app);

  expect(await queue.job(id, BuildReport).result()).toEqual({ url: '/reports/2026-01-02.csv' });
});

test('the nightly report is built once a day', async () => {
  await advanceTime(app, 2 * 24 * 3_600);

  queues
    .pushed(BuildReport)
    .with((_, push) => push.scheduledAt?.getUTCHours() === 3)
    .times(2);
  expect(await drain(app)).toMatchObject([{ outcome: 'acked' }, { outcome: 'acked' }]);
});
