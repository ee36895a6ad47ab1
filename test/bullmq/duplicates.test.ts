// @module-tag no-server
import { expect, onTestFinished, test, vi } from 'vitest';
import { Queue, Worker } from '../../lib/bullmq.js';
import { memory } from '../../lib/index.js';
import { sleep } from '../../lib/internal/time.js';
import { useVirtualTime } from '../support/time.js';

useVirtualTime();

test('a removed job does not run if a broker delivers its message twice', async () => {
  const backend: any = await memory({ stateStore: true })({ warn() {} });
  const capabilities = { ...backend.capabilities, unique: false, browse: false, failedJobs: 'scan' };
  Object.assign(backend, { capabilities, commit: undefined });
  const options = { connection: () => backend };
  const queue = new Queue('mail', options);
  const { id } = await queue.add('a', {});
  const message = await backend.findJob(queue.nativeName, id);
  expect(await queue.remove(id)).toBe(1);

  const processor = vi.fn(async () => undefined);
  const worker = new Worker('mail', processor, options);
  onTestFinished(() => worker.close().then(() => queue.close()));
  await sleep(100);
  await backend.store([{ ...message, delaySeconds: 0 }]);
  await sleep(100);

  expect(await backend.count(queue.nativeName)).toMatchObject({ ready: 0, reserved: 0 });
  expect(processor).not.toHaveBeenCalled();
  expect(await queue.getJob(id)).toBeUndefined();
});
