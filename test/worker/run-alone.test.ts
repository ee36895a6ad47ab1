// @module-tag no-server
import { expect, onTestFinished, test } from 'vitest';
import { sleep } from '../../lib/internal/time.js';
import { ScriptedBackend } from '../support/backends/scripted-backend.js';
import { deferred, eventually, waitFor } from '../support/eventually.js';
import { FeatureFixture, memoryServers } from '../support/feature-fixture.js';
import { passInSteps, useVirtualTime } from '../support/time.js';
import { WorkerFixture } from '../support/worker/worker-fixture.js';

useVirtualTime();

const queues = ['a', 'b', 'c'];
const ownSlots = new Map(queues.map((queue) => [queue, 4]));

test.each([
  ['after a while', { crashMs: 20 }],
  ['at once', {}],
  ['with more attempts than its neighbours', { crashMs: 20, maxAttempts: 8 }],
  ['at once, with more attempts', { maxAttempts: 8 }],
  ['with an allowance of 1', { crashMs: 20, options: { crashAllowance: 1 } }],
  ['next to queues with their own slots', { maxAttempts: 8, options: { concurrencyByQueue: ownSlots } }],
  ['next to other workers of its process', { crashMs: 20, workers: queues.map((queue) => [queue]) }],
])(
  'a job that kills its worker %s fails alone',
  async (_, { crashMs, maxAttempts, options, workers = [queues] }) => {
    const backend = new ScriptedBackend(0.5);
    const producer = new WorkerFixture(backend);
    await producer.push('culprit', { queue: 'a', maxAttempts });
    for (let n = 1; n < 30; n += 1) await producer.push(String(n), { queue: queues[n % 3] });
    const never = deferred().promise;
    const startProcess = (): void => {
      let isDead = false;
      const own = Object.create(backend, { capabilities: { value: backend.capabilities } });
      for (const name of ['reserve', 'waitForWork', 'settle'])
        own[name] = (...args) => (isDead ? never : backend[name](...args));
      const fixture = new WorkerFixture(own);
      fixture.handler = async (_delivery, { label }) => {
        if (label !== 'culprit') return sleep(100);
        if (crashMs) await sleep(crashMs);
        isDead = true;
        startProcess();
        return never;
      };
      for (const watched of workers)
        void fixture.worker({ queues: watched, concurrency: 10, ...options }).run();
    };
    startProcess();
    const ends = () => backend.applied.filter((operation) => operation === 'ack' || operation === 'fail');
    await waitFor('all jobs to end', async () => (await passInSteps(0.2, 5), ends().length === 30));
    expect(ends().filter((operation) => operation === 'fail')).toHaveLength(1);
  },
);

/** A worker whose jobs run until the test ends them. */
function holdingWorker() {
  const fixture = new WorkerFixture();
  const { backend } = fixture;
  const running = new Map<string, () => void>();
  fixture.handler = (_, { label }) =>
    new Promise<void>((end) => running.set(label, end)).then(() => running.delete(label));
  const worker = fixture.worker({ concurrency: 5 });
  void worker.run();
  onTestFinished(() => worker.stopFetching());
  const push = async (label: string, attempts = 0, maxAttempts = 1) => {
    backend.store = (jobs) =>
      backend.inner.store(jobs.map((job) => ({ ...job, header: { ...job.header, attempts } })));
    await fixture.push(label, { maxAttempts });
    await sleep(50);
  };
  const end = async (label: string) => (running.get(label)!(), sleep(50));
  return { push, end, running: () => [...running.keys()] };
}

test('after one crash, jobs still run together, and so do ordinary retries', async () => {
  const { push, running } = holdingWorker();
  for (const label of ['a', 'b']) await push(label, 1);
  for (const label of ['c', 'd']) await push(label, 5, 10);
  await sleep(1_000);
  expect(running().toSorted()).toEqual(['a', 'b', 'c', 'd']);
});

test('a job near its limit waits for short neighbours, and later jobs wait for it', async () => {
  const { push, end, running } = holdingWorker();
  await push('short');
  await push('at risk', 2);
  await push('later');
  expect(running()).toEqual(['short']);
  await end('short');
  expect(running()).toEqual(['at risk']);
  await end('at risk');
  expect(running()).toEqual(['later']);
});

/** A process whose state store needs `ms` for each request. `push()` stores a job that has already had some attempts. */
async function withSlowStatuses(ms: number) {
  const [{ jobs }, { state }] = [await memoryServers(), await memoryServers()];
  const intercept = (name, send) => (name.startsWith('state.') ? sleep(ms).then(send) : send());
  const fixture = new FeatureFixture({ jobs, state }, { intercept });
  onTestFinished(() => fixture.stop());
  const store = jobs.store.bind(jobs);
  const push = (label: string, attempts: number, options = {}) => {
    jobs.store = (stored) => store(stored.map((job) => ({ ...job, header: { ...job.header, attempts } })));
    return fixture.push(label, { maxAttempts: 1, ...options });
  };
  return { fixture, jobs, push };
}

test('a job near its limit leaves a process with a possible culprit without waiting for its status', async () => {
  const { fixture, jobs, push } = await withSlowStatuses(500);
  const [started, culprit] = [[] as string[], deferred()];
  fixture.handler = (_, { label }) => (started.push(label), culprit.promise);
  await push('culprit', 4, { maxAttempts: 10 });
  await push('at risk', 3, { track: true, delaySeconds: 3 });
  fixture.start({ concurrency: 5 });
  let heldMs = 0;
  for (let ms = 0; ms < 8_000; ms += 50) {
    await sleep(50);
    if ((await jobs.count('default')).reserved > 1) heldMs += 50;
  }
  expect({ started, heldMs }).toEqual({ started: ['culprit'], heldMs: 0 });
  culprit.resolve();
  await waitFor('its turn', async () => (await passInSteps(1, 50), started.includes('at risk')));
});

test.each([
  ['before it, and waits for its status', ['at risk', 'new'], true],
  ['after it, and waits for its status', ['new', 'at risk'], true],
  ['after it', ['new', 'at risk'], false],
])('a new job does not start if a job near its limit is in the same poll %s', async (_, labels, track) => {
  const { fixture, push } = await withSlowStatuses(10);
  for (const label of labels) await push(label, label === 'new' ? 0 : 3, { track: track && label !== 'new' });
  const events: string[] = [];
  fixture.handler = async (_delivery, { label }) => {
    events.push(`${label} starts`);
    await sleep(100);
    events.push(`${label} ends`);
  };
  fixture.start({ concurrency: 5 });
  await waitFor('both jobs', async () => (await passInSteps(0.2, 5), events.length === 4));
  expect(events).toEqual(['at risk starts', 'at risk ends', 'new starts', 'new ends']);
});

test('a neighbour that runs for hours stops neither the other jobs nor, in the end, the job near its limit', async () => {
  const { push, end, running } = holdingWorker();
  await push('long');
  await passInSteps(10, 200);
  await push('at risk', 3);
  await push('later');
  expect(running()).toEqual(['long', 'later']);
  await end('later');
  await passInSteps(400, 200);
  expect(running()).toEqual(['long', 'at risk']);
});

test('a job that runs alone for hours lets other jobs start, except possible culprits', async () => {
  const { push, end, running } = holdingWorker();
  await push('long', 3);
  await push('suspect', 4, 10);
  await push('at risk', 3);
  await push('new');
  await passInSteps(400, 200);
  expect(running()).toEqual(['long', 'new']);
  await end('new');
  await end('long');
  await passInSteps(20, 200);
  await eventually('one of them', () => running().length > 0);
});
