// @module-tag no-server
import { Test } from '@nestjs/testing';
import { recordQueues, runJob } from '@kinetis/nestjs-queue/testing';
import { expect, test, vi } from 'vitest';
import { Archives, ArchivesModule, CompressFile } from './archives.module.js';

test('compresses the export', async () => {
  const builder = Test.createTestingModule({ imports: [ArchivesModule] });
  recordQueues(builder);
  const app = await builder.compile();
  const compress = vi.spyOn(app.get(Archives), 'compress').mockReturnValue();

  expect(await runJob(app, new CompressFile('orders.csv'))).toMatchObject({ outcome: 'acked' });
  expect(compress).toHaveBeenCalledWith('orders.csv');
  await app.close();
});
