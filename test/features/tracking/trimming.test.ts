// @module-tag no-server
import { expect, it, onTestFinished, vi } from 'vitest';
import { eventually } from '../../support/eventually.js';
import { FeatureFixture, type Interceptor, memoryServers } from '../../support/feature-fixture.js';
import { passInSteps, useVirtualTime } from '../../support/time.js';

useVirtualTime();

const GROUP = 'default:default:succeeded';

/** A store with a history, and processes whose trims of it are counted. */
async function openHistory(length: number) {
  const servers = await memoryServers();
  const store = servers.state.stateStore();
  const put = { version: '1', value: '{}', listed: { group: GROUP, position: 0 } };
  await store.write(Array.from({ length }, (_, n) => ({ kind: 'job', name: `${n}`, ifVersion: null, put })));
  const calls = { trims: 0, writes: 0 };
  const counting: Interceptor = (name, call, args) => {
    if (name === 'state.trim' && args[1] === GROUP) calls.trims += 1;
    if (name === 'state.write') calls.writes += 1;
    return call();
  };
  const process = (maxCount: number, options = {}) => {
    const fixture = new FeatureFixture(servers, {
      track: true,
      history: { maxCount },
      intercept: counting,
      ...options,
    });
    onTestFinished(() => fixture.stop());
    return fixture;
  };
  const size = () => store.count('job', GROUP);
  const finish = async (jobs: number, fleet: FeatureFixture[]) => {
    const ended = () => fleet.reduce((sum, { disposed }) => sum + disposed, 0);
    const wanted = ended() + jobs;
    await Promise.all(Array.from({ length: jobs }, () => fleet[0].push('a')));
    await eventually('the jobs', () => ended() === wanted);
  };
  return { calls, process, size, finish };
}

it('a fleet trims a long history once for each tenth of growth, and once more after the last job', async () => {
  const { calls, process, size, finish } = await openHistory(4_000);
  const fleet = [process(4_000), process(4_000), process(4_000)];
  for (const fixture of fleet) fixture.start({ concurrency: 20 });
  await finish(100, fleet);
  await passInSteps(6, 200);
  expect(calls.trims).toBe(1);
  await finish(360, fleet);
  await passInSteps(5, 200);
  expect([calls.trims, await size()]).toEqual([2, 4_000]);
  await finish(1, fleet);
  await passInSteps(26, 200);
  expect([calls.trims, await size()]).toEqual([3, 4_000]);
});

it('the jobs of short-lived workers add up to a trim', async () => {
  const { calls, process, size, finish } = await openHistory(1_000);
  for (const jobs of [0, 60, 60, 0]) {
    const fixture = process(1_000);
    const worker = fixture.worker({ concurrency: 20 });
    const running = worker.run();
    await vi.advanceTimersByTimeAsync(5);
    await finish(jobs, [fixture]);
    await Promise.all([worker.stop(), running]);
  }
  expect([calls.trims, await size()]).toEqual([2, 1_000]);
});

it('a lower limit applies when its first worker starts', async () => {
  const { process, size } = await openHistory(1_500);
  process(100_000).start();
  await passInSteps(1);
  process(200).start();
  await passInSteps(1);
  expect(await size()).toBe(200);
});

it('another worker repeats the trim of a crashed one within a minute', async () => {
  const { calls, process } = await openHistory(1);
  const intercept: Interceptor = (name, call) =>
    name === 'state.trim' ? new Promise(() => undefined) : call();
  process(100_000, { intercept }).start();
  await passInSteps(1);
  process(100_000).start();
  await passInSteps(1);
  expect(calls.trims).toBe(0);
  await passInSteps(70, 500);
  expect(calls.trims).toBe(1);
  await passInSteps(70, 500);
  expect(calls.trims).toBe(1);
});

it('a queue of plain jobs gets no record', async () => {
  const { calls, process, finish } = await openHistory(0);
  const fixture = process(10_000, { track: false });
  fixture.start();
  await finish(1, [fixture]);
  await passInSteps(6, 200);
  expect(calls.writes).toBe(0);
});
