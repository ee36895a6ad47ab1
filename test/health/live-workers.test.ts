// @module-tag no-server
import { TerminusModule } from '@nestjs/terminus';
import { Test } from '@nestjs/testing';
import { expect, onTestFinished, test, vi } from 'vitest';
import { KinetisQueueHealthModule, QueueHealthIndicator } from '../../lib/health.js';
import { ConnectionFailed } from '../../lib/index.js';
import { sleep } from '../../lib/internal/time.js';
import { ConnectionDirectory } from '../../lib/queue/index.js';
import { FeatureFixture, type FeatureFixtureOptions, memoryServers } from '../support/feature-fixture.js';
import { useVirtualTime } from '../support/time.js';
import { newJob, openClient, range } from '../support/worker/client.js';
import { resultsOf } from './results-of.js';

useVirtualTime();

async function open(options: FeatureFixtureOptions = {}) {
  const servers = await memoryServers();
  const directory = new ConnectionDirectory();
  directory.add(new FeatureFixture(servers, { monitoring: true, ...options }).connection);
  const app = await Test.createTestingModule({
    imports: [TerminusModule.forRoot({ logger: false }), KinetisQueueHealthModule],
    providers: [{ provide: ConnectionDirectory, useValue: directory }],
  }).compile();
  onTestFinished(() => app.close());
  const health = resultsOf(app.get(QueueHealthIndicator));
  return { servers, check: async (given = {}) => (await health.liveWorkersCheck('workers', given)).workers };
}

test.each([true, false])(
  'it names a queue with ready jobs while no worker runs (monitored: %s)',
  async (monitoring) => {
    const { servers, check } = await open();
    const { client, push } = await openClient(servers, { monitoring });
    const [Job, Delayed, Paused] = [newJob(), newJob(), newJob()];
    client.handle(Job, () => sleep(200));
    await push(Job, range(100));
    await push(Delayed, [1], { delaySeconds: 600 });
    await push(Paused, [1]);
    await client.admin.pause(Paused.queue);
    expect(await check()).toMatchObject({ status: 'down', queues: [Job.queue] });
    expect(await check({ queues: [Delayed.queue] })).toMatchObject({ status: 'up' });
    const worker = await client.workers.start({ queues: [Job.queue], concurrency: 1 });
    await vi.advanceTimersByTimeAsync(1_000);
    expect(await check()).toMatchObject({ status: 'up' });
    await worker.stop();
    expect(await check()).toMatchObject({ status: 'down', queues: [Job.queue] });
  },
);

test.each([
  ['TIMEOUT', () => new Promise(() => undefined)],
  ['QUEUE_CONNECTION_FAILED', () => Promise.reject(new ConnectionFailed('hunter2'))],
])('it is down with %s if the workers cannot be listed', async (error, list) => {
  const { check } = await open({ intercept: (name, call) => (name === 'state.list' ? list() : call()) });
  const result = await check();
  expect(result).toMatchObject({ status: 'down', error });
  expect(JSON.stringify(result)).not.toContain('hunter2');
});

test('it throws without monitoring', async () => {
  const { check } = await open({ monitoring: false });
  await expect(check()).rejects.toMatchObject({ name: 'QueueConfigurationException' });
});
