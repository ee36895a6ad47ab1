// @module-tag no-server
import { expect, onTestFinished, test, vi } from 'vitest';
import { Monitoring } from '../../../lib/features/monitoring/index.js';
import { ConnectionFailed } from '../../../lib/index.js';
import { FeatureFixture, memoryServers } from '../../support/feature-fixture.js';
import { useVirtualTime } from '../../support/time.js';
import { range } from '../../support/worker/client.js';

useVirtualTime();

const pass = (seconds: number) => vi.advanceTimersByTimeAsync(seconds * 1_000);

/** A monitored worker, and another process without the option. `written` has the values that either has stored. */
async function open(queues = ['a', 'b']) {
  const servers = await memoryServers();
  const state = { isCutOff: false, written: [] as string[], requests: 0 };
  const record = async (name, call, [writes]) => {
    const outcomes = await call();
    if (name === 'state.write')
      state.written.push(
        ...writes.flatMap(({ put }, n) => (outcomes[n].status === 'applied' && put?.value) || []),
      );
    return outcomes;
  };
  const worker = new FeatureFixture(servers, {
    monitoring: true,
    intercept: (name, call, args) =>
      state.isCutOff && name.startsWith('state.')
        ? Promise.reject(new ConnectionFailed('down'))
        : record(name, call, args),
  });
  const other = new FeatureFixture(servers, {
    intercept: (name, call, args) => ((state.requests += 1), record(name, call, args)),
  });
  const monitoring = other.connection.feature(Monitoring);
  onTestFinished(() => worker.stop());
  return {
    state,
    worker,
    monitoring,
    start: () => (worker.start({ queues }), pass(1)),
    async fail(label: string, queue = 'a') {
      worker.handler = () => Promise.reject(new Error(`<${label}>`));
      const id = await worker.push(label, { queue, maxAttempts: 1 });
      await pass(0.1);
      return id as string;
    },
    labels: async (only: string[] | null = null) =>
      (await monitoring.samples(only)).map(({ error }) => /<(.*)>/.exec(error)?.[1]).sort(),
  };
}

test.each(['reports', 'merges'])('erased samples do not return from a worker that first %s', async (next) => {
  const { state, worker, monitoring, start, fail, labels } = await open();
  await start();
  await fail('merged');
  await pass(11);
  await fail('reported');
  const kept = await fail('kept');
  await pass(10);
  await fail('unreported');
  await fail('elsewhere', 'b');
  expect(await labels(['a'])).toEqual(['kept', 'merged', 'reported']);

  await monitoring.eraseSamples(['a'], [kept]);
  expect(await labels(['a'])).toEqual(['kept']);
  state.written = [];
  await pass(0.1);
  await fail('later');
  // A worker that stops merges without another report.
  await (next === 'merges' ? worker.stop() : pass(70));
  expect(await labels()).toEqual(['elsewhere', 'kept', 'later']);
  expect(state.written.join()).not.toMatch(/<(merged|reported|unreported)>/);
});

test('two erasures both hold, also after clearMetrics(), and their notes go away', async () => {
  const { state, worker, monitoring, start, fail, labels } = await open();
  await start();
  await fail('first');
  await fail('second', 'b');
  await monitoring.eraseSamples(['a'], []);
  await monitoring.eraseSamples(['b'], []);
  await worker.admin.clearMetrics('a');
  await pass(11);
  expect(state.written.join()).not.toMatch(/<(first|second)>/);
  await pass(600);
  state.written = [];
  await fail('later');
  await pass(70);
  expect(await labels()).toEqual(['later']);
  expect(state.written.join()).not.toContain('erased');
});

test('a killed worker stays silent, and its record expires on time', async () => {
  const { state, monitoring, start, fail, labels } = await open();
  await start();
  await fail('reported');
  await pass(6);
  state.isCutOff = true;
  await pass(200);
  const { silent } = await monitoring.fleet();
  expect([silent.length, await labels()]).toEqual([1, ['reported']]);
  for (const _ of range(2)) await monitoring.eraseSamples(null, []).then(() => pass(1));
  expect(await monitoring.fleet()).toMatchObject({ workers: [], silent });
  expect(await labels()).toEqual([]);
  await pass(100);
  expect((await monitoring.fleet()).silent).toEqual([]);
});

test.each([20, 700])(
  'a worker that is cut off for %i more seconds brings no sample back',
  async (seconds) => {
    const { state, monitoring, start, fail } = await open();
    await start();
    state.isCutOff = true;
    await pass(290);
    await fail('unreported');
    await monitoring.eraseSamples(null, []);
    await pass(seconds);
    state.isCutOff = false;
    await pass(70);
    expect((await monitoring.fleet()).workers).toHaveLength(1);
    expect(state.written.join()).not.toContain('<unreported>');
  },
);

test('an erasure writes nothing without monitoring, and little for 1,000 queues', async () => {
  const { state, monitoring } = await open();
  await monitoring.eraseSamples(['a'], []);
  expect([await monitoring.samples(null), state.written]).toEqual([[], []]);
  await monitoring.noteQueues(range(1_000).map((n) => `q${n}`));
  Object.assign(state, { written: [], requests: 0 });
  await monitoring.eraseSamples(null, range(20_000).map(String));
  expect(state.requests).toBeLessThan(100);
  expect(state.written.join().length).toBeLessThan(150_000);
});
