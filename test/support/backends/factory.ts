import { expect, onTestFinished, vi } from 'vitest';
import { type BackendFactory, QueueUnavailableException } from '../../../lib/contract/index.js';
import { testBackendContext } from '../../../lib/testing/conformance/harness.js';
import { connectionCounter } from '../network/connection-counter.js';
import { newJob } from './jobs.js';

/** Expects a factory to name its client package, and to keep the cause, when that package fails to load. */
export async function expectNeedsPackage(name: string, factory: BackendFactory): Promise<void> {
  vi.doMock(name, () => {
    throw new Error('Cannot find package');
  });
  try {
    const opening = Promise.resolve(factory(testBackendContext()));
    await expect(opening).rejects.toBeInstanceOf(QueueUnavailableException);
    await expect(opening).rejects.toMatchObject({
      message: expect.stringContaining(name),
      cause: expect.any(Error),
    });
  } finally {
    vi.doUnmock(name);
  }
}

/** Expects a backend to connect only when it is used. `factoryFor` must use the secret "hunter2", which no error may show. */
export async function expectLazyConnection(factoryFor: (host: string) => BackendFactory): Promise<void> {
  const [unused, used] = [await connectionCounter(), await connectionCounter()];
  const open = async (host: string) => {
    const backend = await factoryFor(host)(testBackendContext());
    onTestFinished(() => backend.close());
    return backend;
  };
  await open(unused.host);
  // This one is opened later and used, so the first has had the time to connect.
  const [outcome] = await (await open(used.host)).store([newJob()]);
  expect(outcome).toMatchObject({ status: 'refused', error: { code: 'QUEUE_CONNECTION_FAILED' } });
  expect(outcome).toHaveProperty('error.message', expect.not.stringContaining('hunter2'));
  expect(used.connections).toBeGreaterThan(0);
  expect(unused.connections).toBe(0);
}
