// @module-tag no-server
import { NestFactory } from '@nestjs/core';
import { expect, it } from 'vitest';
import { Queue } from '@kinetis/nestjs-queue';
import { waitFor } from '../support/eventually.js';
import { Accounts } from './guide/accounts.js';
import { AppModule } from './guide/app.module.js';
import { Mailer } from './guide/mailer.js';

it('the examples of queued listeners run', async () => {
  const app = await NestFactory.createApplicationContext(AppModule, { logger: false });
  try {
    const { sent } = app.get(Mailer);
    await app.get(Accounts).register(7, 'ada@example.org', 'a-token');
    app.get(Accounts).remove(7);
    await waitFor('three mails', () => sent.length >= 3);
    expect(sent.toSorted()).toEqual([
      'ada@example.org: Welcome! https://example.org/confirm/a-token',
      'audit@example.org: user.registered, attempt 1',
      'audit@example.org: user.removed, attempt 1',
    ]);
    expect(await app.get(Queue).counts('mail')).toMatchObject({ ready: 0, delayed: 1 });
  } finally {
    await app.close();
  }
});
