// @module-tag no-server
// The dashboard of an API that pushes jobs, and lacks their handlers.
import type { Provider } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { describe, expect, onTestFinished, test } from 'vitest';
import { whyNoArgs } from '../../lib/api/index.js';
import { QueueDashboardModule } from '../../lib/dashboard.js';
import {
  defineJob,
  Job,
  KinetisQueueModule,
  memory,
  provideJobs,
  Queue,
  QueueAdmin,
  Sensitive,
} from '../../lib/index.js';
import { openSite, job as labelled } from '../support/site.js';

class Export extends defineJob<{ month: string; token: string }>('export', { sensitive: ['token'] }) {}

@Job()
class Invoice {
  constructor(
    readonly month: string,
    @Sensitive() readonly token: string,
  ) {}
}

async function startApi(providers: Provider[] = [], { showArgs = false, args = true } = {}) {
  const backend = memory({ stateStore: true, track: { args } });
  const module = await Test.createTestingModule({
    imports: [
      KinetisQueueModule.forRoot({ connections: { default: backend } }),
      QueueDashboardModule.register({ allowAnonymous: true, showArgs }),
    ],
    providers,
  }).compile();
  const app = module.createNestApplication({ logger: false, forceCloseConnections: true });
  onTestFinished(() => app.close());
  await app.listen(0, '127.0.0.1');
  const url = `${await app.getUrl()}/queues`;
  const open = async (params: Record<string, string>) =>
    (await fetch(`${url}?${new URLSearchParams(params)}`)).text();
  return { queue: app.get(Queue), admin: await app.resolve(QueueAdmin), open };
}

describe.each([
  ['defineJob()', Export, () => new Export({ month: 'month-of-may', token: 'hunter2' })],
  ['@Job()', Invoice, () => new Invoice('month-of-may', 'hunter2')],
])('a job from %s', (_, jobClass, create) => {
  test.each(['waiting', 'cancelled'])(
    'that is %s names provideJobs() on its page and in a search',
    async (state) => {
      const { queue, admin, open } = await startApi();
      const id = await queue.push(create());
      if (state === 'cancelled') await queue.job(id).cancel();
      const page = await open({ page: 'job', id });
      expect(page).not.toContain('month-of-may');
      expect(page).not.toMatch(/--show-args|RabbitMQ/);
      expect(page).toContain('provideJobs');
      expect(await open({ page: 'queue', queue: 'default', state: 'all', text: 'may' })).toContain(
        'provideJobs',
      );
      expect((await admin.search({ text: 'may', queues: ['default'] })).notes.join()).toContain(
        'provideJobs',
      );
    },
  );

  test('is shown redacted once it is in provideJobs(), although it has no handler', async () => {
    const { queue, admin, open } = await startApi(provideJobs(jobClass));
    const id = await queue.push(create());
    const page = await open({ page: 'job', id });
    expect(page).toContain('month-of-may');
    expect(page).not.toMatch(/hunter2|provideJobs/);
    expect((await admin.search({ text: 'month-of-may' })).jobs).toMatchObject([{ id, state: 'waiting' }]);
  });

  test.each([
    ['provideJobs()', provideJobs(jobClass), false],
    ['showArgs', [], true],
  ])(
    'whose arguments were not kept gets no advice about its class with %s',
    async (_, providers, showArgs) => {
      const { queue, open } = await startApi(providers, { showArgs, args: false });
      const id = await queue.push(create());
      await queue.job(id).cancel();
      const page = await open({ page: 'job', id });
      expect(page).toContain('args: true');
      expect(page).not.toMatch(/provideJobs|showArgs/);
    },
  );
});

test('the CLI, which cannot register a class, names its flag instead', async () => {
  const { queue, admin, main } = await openSite();
  const { job } = await admin.explain(await queue.push(labelled()));
  const advice = whyNoArgs({ ...main.connection, registry: undefined }, job).join();
  expect(advice).toContain('--show-args');
  expect(advice).not.toContain('provideJobs');
});
