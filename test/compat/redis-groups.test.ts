import { expect, test } from 'vitest';
import { newStore } from './backends.js';
import { Client, Worker } from './processes.js';
import { current, released } from './versions.js';

test('a released worker leaves ready, due and abandoned grouped jobs alone on redis', async () => {
  const env = await newStore('redis');
  const producer = await Client.start(current, env);
  const grouped = [await producer.call('push', 'shared', 'abandoned', { group: 'a' })];
  await producer.call('reserve', 'shared', 0.001);
  grouped.push(await producer.call('push', 'shared', 'due', { group: 'a', delaySeconds: 0.001 }));
  grouped.push(await producer.call('push', 'shared', 'ready', { group: 'a', uniqueKey: 'one' }));
  const plain = await producer.call('push', 'shared', 'plain');

  const oldWorker = new Worker(released, env, '--queue=shared', '--concurrency=5', '--max-jobs=1');
  await oldWorker.exit();
  expect(oldWorker.ids()).toEqual([plain]);
  const oldProducer = await Client.start(released, env);
  expect(await oldProducer.call('push', 'shared', 'duplicate', { uniqueKey: 'one' })).toBeNull();
  expect(await producer.call('counts', 'shared')).toMatchObject({ ready: 3, reserved: 0, failed: 0 });

  const worker = new Worker(current, env, '--queue=shared', '--max-jobs=3');
  await worker.exit();
  expect(worker.ids()).toEqual(grouped);
});

test('a grouped job that a released tool retried waits for a current worker on redis', async () => {
  const env = await newStore('redis');
  const producer = await Client.start(current, env);
  const id = (await producer.call('push', 'shared', 'fails', { group: 'a', behaviour: 'fail' })) as string;
  await new Worker(current, env, '--queue=shared', '--max-jobs=1').exit();
  await (await Client.start(released, env)).call('retry', 'shared', id);

  const oldWorker = new Worker(released, env, '--queue=shared');
  await oldWorker.untilRequeued(1);
  await oldWorker.kill();
  expect(oldWorker.messages).toEqual([]);

  await producer.call('promote', 'shared', id);
  const worker = new Worker(current, { ...env, APP_IS_FIXED: 'yes' }, '--queue=shared');
  await worker.until(() => worker.messages.length === 1);
  expect(worker.messages).toMatchObject([{ id, attempts: 1 }]);
});
