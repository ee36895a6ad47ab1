// @module-tag no-server
// Only a backend with the private methods of the built-in ones gets commits. Any other sees every job.
import { Test } from '@nestjs/testing';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Job, KinetisQueueModule, memory, provideJobs, Queue, type QueueBackend } from '../../lib/index.js';
import { drain, testBackendContext } from '../../lib/testing.js';

// With its own retention, it has a record on every backend.
@Job({ track: { retentionSeconds: 60 } })
class Tracked {
  handle(): void {}
}

const METHODS = [
  'connect',
  'store',
  'reserve',
  'waitForWork',
  'settle',
  'count',
  'close',
  'stateStore',
  'queues',
];

/** Passes on public methods, as a user's own class does. */
function forwarding(inner: QueueBackend): QueueBackend {
  const methods = METHODS.map((name) => [name, (...args) => inner[name](...args)]);
  const capabilities = { ...inner.capabilities, clear: false, pause: false, browse: false, failedJobs: 'no' };
  return { ...inner, ...Object.fromEntries(methods), capabilities };
}

const unrelated = () => Promise.reject(new Error('This method is not for the library.'));

test.each<[string, (inner: QueueBackend) => QueueBackend, boolean]>([
  ['a wrapper with only public methods', forwarding, true],
  ['a wrapper with an unrelated commit()', (inner) => ({ ...forwarding(inner), commit: unrelated }), true],
  ['a backend whose commit() is hidden', (inner) => Object.assign(inner, { commit: undefined }), true],
  ['a backend that keeps its commit()', (inner) => inner, false],
])('whether a tracked job passes store() and settle() of %s', async (_, wrap, isSeen) => {
  const backend = wrap(await memory({ stateStore: true })(testBackendContext()));
  const spies = [vi.spyOn(backend, 'store'), vi.spyOn(backend, 'settle')];
  const app = await Test.createTestingModule({
    imports: [KinetisQueueModule.forRoot({ connections: { default: () => backend } })],
    providers: provideJobs(Tracked),
  }).compile();
  onTestFinished(() => app.close());

  const id = await app.get(Queue).push(new Tracked());
  await drain(app);

  expect(await app.get(Queue).job(id).status()).toMatchObject({ state: 'succeeded' });
  expect(spies.map(({ mock }) => mock.calls.length > 0)).toEqual([isSeen, isSeen]);
});
