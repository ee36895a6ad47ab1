// @module-tag no-server
import { expect, onTestFinished, test } from 'vitest';
import {
  connectQueue,
  defineJob,
  Job,
  JobDeclarationException,
  JobHandler,
  memory,
  QueueConfigurationException,
  sync,
} from '../../../lib/index.js';
import { runJob } from '../../../lib/testing.js';
import { boot, provider } from '../../module/support/boot.js';

const Render = defineJob('render', { isolated: true });

test.each([
  { isolated: 'yes' },
  { isolated: { maxMemoryMb: 0 } },
  { isolated: { maxMemory: 1 } },
  { isolated: true, steps: true },
])('the options %j are rejected', (options) => {
  expect(() => defineJob('a', options)).toThrow(JobDeclarationException);
  expect(() => Job(options)(class A {})).toThrow(JobDeclarationException);
});

test('an isolated job can have neither a chunk handler nor a function of connectQueue()', async () => {
  await expect(async () => boot([provider(JobHandler(Render, { chunk: { size: 2 } }))])).rejects.toThrow(
    JobDeclarationException,
  );
  const client = await connectQueue(memory());
  onTestFinished(() => client.close());
  expect(() => client.handle(Render, () => {})).toThrow(JobDeclarationException);
});

test.each([{}, { entry: 'dist/missing.js' }, { entry: 5 }, { entry: import.meta.url, maxProcesses: 0 }])(
  'a worker inside the application does not start with the isolation %j',
  async (isolation) => {
    const booting = boot([provider(JobHandler(Render))], {
      connections: { default: memory() },
      worker: {},
      isolation,
    });
    await expect(booting).rejects.toThrow(QueueConfigurationException);
  },
);

test('under recordQueues() and sync() the handler runs in this process, and complete() is still rejected', async () => {
  let calls = 0;
  const handler = provider(
    JobHandler(Render),
    (_, delivery) => ((calls += 1), delivery.complete({ transaction: {} })),
  );
  const recorded = await boot([handler], { worker: {} });
  expect(await runJob(recorded.app, new Render())).toMatchObject({
    error: expect.any(JobDeclarationException),
  });
  const inline = await boot([handler], { connections: { default: sync() }, worker: {} });
  await expect(inline.queue.push(new Render())).rejects.toThrow(JobDeclarationException);
  expect(calls).toBe(2);
});
