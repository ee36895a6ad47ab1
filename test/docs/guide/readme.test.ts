// @module-tag no-server
import { expect, onTestFinished, test, vi } from 'vitest';
import { sampleFolder, SampleProcess } from '../../support/processes/sample-process.js';
import { MailModule, Welcomes } from '../../../sample/readme/mail.module.js';
import { AppModule } from '../../../sample/readme/app.module.js';
import { AppModule as QuickStart } from '../../../sample/readme/quick-start.js';
import { runWorker } from '@kinetis/nestjs-queue';
import { migrateSqlQueue } from '@kinetis/nestjs-queue/sql';
import { Test } from '@nestjs/testing';

// A worker process that starts on a machine that is busy with other tests.
vi.setConfig({ testTimeout: 120_000 });

test('the example in the README runs its job', async () => {
  const { env } = await sampleFolder();
  const url = `sqlite:${env['QUEUE_FILE']}`;
  vi.stubEnv('DATABASE_URL', url);
  const log = vi.spyOn(console, 'log');
  onTestFinished(() => void vi.unstubAllEnvs().restoreAllMocks());
  await migrateSqlQueue({ url });
  const app = (await Test.createTestingModule({ imports: [QuickStart] }).compile()).createNestApplication();
  onTestFinished(() => app.close());
  await app.listen(0, '127.0.0.1');
  const address = await app.getUrl();
  await fetch(`${address}/registrations`, { method: 'POST', body: new URLSearchParams({ email: 'ada' }) });
  expect(await runWorker(QuickStart, { argv: ['--once'], exit() {}, logger: false })).toBe(0);
  expect(log).toHaveBeenCalledWith('Mail to ada: Welcome to the shop');
});

test('a worker process runs a job that another process pushed', async () => {
  const { env } = await sampleFolder();
  expect(await new SampleProcess(env, 'dist/readme/migrate.js').exit()).toBe(0);
  vi.stubEnv('QUEUE_FILE', env['QUEUE_FILE']);
  const app = await Test.createTestingModule({ imports: [AppModule] }).compile();
  try {
    const welcomes = app.select(MailModule).get(Welcomes);
    await welcomes.welcome('ada@example.com', 'a-secret-token');
    expect(await welcomes.waiting()).toBe(0);
  } finally {
    await app.close();
    vi.unstubAllEnvs();
  }
  const worker = new SampleProcess(env, 'dist/readme/worker.js', '--queue=mail,default', '--concurrency=10');
  await worker.printed(/A mail to ada@example\.com/);
  await worker.printed(/"event":"job\.succeeded"/);
  expect(worker.output).not.toContain('a-secret-token');
  worker.signal('SIGTERM');
  expect(await worker.exit()).toBe(0);
});
