import { Test } from '@nestjs/testing';
import { KinetisQueueModule, Queue } from '@kinetis/nestjs-queue';
import { sql } from '@kinetis/nestjs-queue/sql';
import { drain } from '@kinetis/nestjs-queue/testing';
import { Client } from 'pg';
import { expect, it, onTestFinished } from 'vitest';
import { MailModule } from '../src/mail/mail.module.js';
import { SendWelcomeEmail } from '../src/mail/send-welcome-email.job.js';
import { startPglite } from './pglite.js';

it('sends one email, and none after a rollback', { timeout: 120_000 }, async () => {
  const { url, stop } = await startPglite();
  onTestFinished(stop);
  const connections = { default: sql({ url, stateStore: true, prepareStatements: false }) };
  const imports = [KinetisQueueModule.forRoot({ connections }), MailModule];
  const app = await Test.createTestingModule({ imports }).compile();
  onTestFinished(() => app.close());
  await app.init();
  const queue = app.get(Queue);
  await queue.size('mail'); // waits until the queue has checked its database

  const transaction = new Client(url);
  await transaction.connect();
  onTestFinished(() => transaction.end());
  for (const end of ['rollback', 'commit', 'commit']) {
    await transaction.query('begin');
    await queue.push(new SendWelcomeEmail('ada@example.com'), { uniqueKey: 'welcome:ada', transaction });
    await transaction.query(end);
    expect(await queue.size('mail')).toBe(end === 'commit' ? 1 : 0);
  }

  expect(await drain(app)).toMatchObject([{ outcome: 'acked' }]);
});
