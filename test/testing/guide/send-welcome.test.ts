// @module-tag no-server
import { Test, type TestingModule } from '@nestjs/testing';
import { recordQueues, runJob } from '@kinetis/nestjs-queue/testing';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { AppModule } from './app.module.js';
import { Mailer } from './mailer.js';
import { SendWelcome } from './send-welcome.job.js';

let app: TestingModule;

beforeEach(async () => {
  const builder = Test.createTestingModule({ imports: [AppModule] });
  recordQueues(builder);
  app = await builder.compile();
});
afterEach(() => app.close());

test('sends the welcome email', async () => {
  const { outcome } = await runJob(app, new SendWelcome('ada@example.com', 'token', new Date('2026-01-02')));

  expect(outcome).toBe('acked');
  expect(app.get(Mailer).sent).toEqual(['ada@example.com: Welcome since 2026']);
});

test('retries after a minute, then fails permanently', async () => {
  app.useLogger(false); // failures are logged as errors
  const job = new SendWelcome('nowhere', 'token', new Date());

  expect(await runJob(app, job, { attempts: 2 })).toMatchObject({ outcome: 'released', delaySeconds: 60 });
  expect(await runJob(app, job, { attempts: 3 })).toMatchObject({
    outcome: 'failed',
    error: { message: 'Invalid address.' },
  });
});

test('is deferred while the mail server is closed', async () => {
  app.get(Mailer).closed = true;
  const job = new SendWelcome('ada@example.com', 'token', new Date());

  expect(await runJob(app, job)).toMatchObject({ outcome: 'deferred', delaySeconds: 300 });
});
