// @module-tag no-server
// The release step nest-new follows the whole tutorial. This file runs its code without installing a project.
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { Test } from '@nestjs/testing';
import { runWorker } from '@kinetis/nestjs-queue';
import { migrateSqlQueue } from '@kinetis/nestjs-queue/sql';
import { expect, onTestFinished, test, vi } from 'vitest';
import { readWalkthrough } from '../../../scripts/package/getting-started/read-page.mjs';
import { temporaryFolder } from '../../support/sql/sqlite-queue.js';
import { AppModule } from './shop/app.module.js';
import { Mailer } from './shop/mail/mailer.js';
import { RegistrationsController } from './shop/mail/registrations.controller.js';

test('the steps of the tutorial can be read', async () => {
  expect(await readWalkthrough()).toContainEqual(expect.objectContaining({ verb: 'prints' }));
});

test('with a SQLite URL, a registration waits until a worker sends its mail, and only the autoscaler sees it', async () => {
  const folder = temporaryFolder();
  const url = `sqlite:${join(folder.path, 'queue.sqlite')}`;
  const send = vi.spyOn(Mailer.prototype, 'send');
  vi.stubEnv('DATABASE_URL', url);
  vi.stubEnv('DASHBOARD_PASSWORD', randomUUID());
  vi.stubEnv('MONITOR_TOKEN', undefined);
  onTestFinished(() => {
    send.mockRestore();
    vi.unstubAllEnvs();
    folder.remove();
  });
  await migrateSqlQueue({ url });

  const module = await Test.createTestingModule({ imports: [AppModule] }).compile();
  const app = module.createNestApplication({ forceCloseConnections: true });
  await app.listen(0, '127.0.0.1');
  const health = `${await app.getUrl()}/health`;
  const demand = (token: string) =>
    fetch(`${health}/demand`, { headers: { authorization: `Bearer ${token}` } });
  await app.get(RegistrationsController).register('ada@example.com');
  expect((await fetch(health)).status).toBe(200);
  for (const token of ['', 'undefined']) expect((await demand(token)).status).toBe(403);
  const token = randomUUID();
  vi.stubEnv('MONITOR_TOKEN', token);
  expect([(await fetch(`${health}/demand`)).status, (await demand('wrong')).status]).toEqual([403, 403]);
  expect(await (await demand(token)).json()).toMatchObject({ total: 1 });
  await app.close();
  expect(send).not.toHaveBeenCalled();

  expect(await runWorker(AppModule, { argv: ['--once'], exit: () => {}, logger: false })).toBe(0);
  expect(send).toHaveBeenCalledExactlyOnceWith('ada@example.com', expect.any(String));
});
