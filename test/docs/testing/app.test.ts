// @module-tag no-server
import { Test } from '@nestjs/testing';
import { recordQueues, runJob } from '@kinetis/nestjs-queue/testing';
import { expect, onTestFinished, test, vi } from 'vitest';
import { AppModule } from './app.module.js';
import { Archives, CompressFile } from './archives/archives.module.js';

test('a test of the whole application needs no database and no compiled entry file', async () => {
  vi.stubEnv('RUN_WORKER', 'true');
  onTestFinished(() => void vi.unstubAllEnvs());
  const builder = Test.createTestingModule({ imports: [AppModule] });
  recordQueues(builder);
  const app = await builder
    .overrideProvider(Archives)
    .useValue({ compress() {} })
    .compile();
  onTestFinished(() => app.close());
  await app.init();

  expect(await runJob(app, new CompressFile('orders.csv'))).toMatchObject({ outcome: 'acked' });
});
