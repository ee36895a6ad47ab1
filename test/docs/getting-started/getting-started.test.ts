import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Test } from '@nestjs/testing';
import { Queue, runWorker } from '@kinetis/nestjs-queue';
import { migrateSqlQueue } from '@kinetis/nestjs-queue/sql';
import { expect, onTestFinished, test, vi } from 'vitest';
import { readWalkthrough } from '../../../scripts/package/getting-started/read-page.mjs';
import { waitFor } from '../../support/eventually.js';
import { AppModule } from './in-memory/app.module.js';
import { MailModule } from './in-memory/mail/mail.module.js';
import { RegistrationsController } from './in-memory/mail/registrations.controller.js';

test('the steps of the walkthrough can be read', async () => {
  expect(await readWalkthrough()).toContainEqual(expect.objectContaining({ verb: 'prints' }));
});

/** What the examples print to the console. */
function printedLines(): readonly string[] {
  const lines: string[] = [];
  const spy = vi.spyOn(console, 'log').mockImplementation((line: string) => void lines.push(line));
  onTestFinished(() => spy.mockRestore());
  return lines;
}

test('a registration is followed by a mail from the worker inside the application', async () => {
  const lines = printedLines();
  const app = await Test.createTestingModule({ imports: [AppModule] }).compile();
  app.useLogger(false);
  await app.init();
  onTestFinished(() => app.close());
  const answer = await app.select(MailModule).get(RegistrationsController).register('ada@example.com');
  expect(answer).toMatch(/^pushed [0-9a-f]{32}\n$/);
  await waitFor('the mail', () => lines.includes('A mail to ada@example.com') || undefined);
});

test('a registration waits in the file of .env until a worker takes it', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'kinetis-queue-test-'));
  onTestFinished(() => rm(folder, { recursive: true, force: true }));
  const file = join(folder, 'queue.sqlite');
  vi.stubEnv('QUEUE_CONNECTION', 'sql');
  vi.stubEnv('DB_DATABASE', file);
  onTestFinished(() => void vi.unstubAllEnvs());
  await migrateSqlQueue({ driver: 'sqlite', file });
  const worker = await import('./worker-process/app.module.js');
  const lines = printedLines();

  const app = await Test.createTestingModule({ imports: [worker.AppModule] }).compile();
  app.useLogger(false);
  await app.init();
  await app.select(MailModule).get(RegistrationsController).register('ada@example.com');
  expect(await app.get(Queue).counts('mail')).toMatchObject({ ready: 1 });
  await app.close();
  expect(lines).toEqual([]);

  const exit = () => {};
  expect(await runWorker(worker.AppModule, { argv: ['--once'], exit, logger: false })).toBe(0);
  expect(lines).toEqual(['A mail to ada@example.com']);
});
