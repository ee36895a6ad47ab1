// @module-tag no-server
import { expect, onTestFinished, test, vi } from 'vitest';
import { rateMarginMs } from '../../lib/contract/index.js';
import { sleep } from '../../lib/internal/time.js';
import { eventually } from '../support/eventually.js';
import { useVirtualTime } from '../support/time.js';
import { openServer } from './support/server.js';

useVirtualTime();

/** Fails each job twice. Its third attempt is due after its entry of `backoffsMs`. */
async function failTwice(backoffsMs: number[]) {
  const start = await openServer();
  const queue = start().queue();
  for (const ms of backoffsMs)
    await queue.add('retried', { ms }, { attempts: 3, backoff: { type: 'custom' } });
  const old = start().worker(() => Promise.reject(new Error('The provider is down.')), {
    settings: {
      backoffStrategy: (attemptsMade, _type, _error, { data }) => (attemptsMade === 1 ? 0 : data.ms),
    },
  });
  let failures = 0;
  old.on('failed', () => (failures += 1));
  await eventually('all failures', () => failures === 2 * backoffsMs.length);
  await old.close();
  // A third attempt gets the longest pause.
  const random = vi.spyOn(Math, 'random').mockReturnValue(0.99);
  onTestFinished(() => random.mockRestore());
  return { queue, start };
}

test('a third attempt that opens a window of the limiter keeps its distance from the next', async () => {
  const { queue, start } = await failTwice([1_000]);
  await sleep(2_000);
  await queue.add('next', {});
  const starts: number[] = [];
  start().worker(async () => starts.push(performance.now()), { limiter: { max: 1, duration: 1_000 } });
  await eventually('all starts', () => starts.length === 2);
  expect(starts[1] - starts[0]).toBeGreaterThan(1_000 - rateMarginMs(1));
});

test('a third attempt starts within the window of the limiter that has counted it', async () => {
  const { queue, start } = await failTwice([100_000]);
  const [retried] = await queue.getDelayed();
  const starts: number[] = [];
  start().worker(async () => starts.push(performance.now()), { limiter: { max: 2, duration: 30_000 } });
  await queue.add('first', {});
  await eventually('the first start', () => starts.length === 1);
  await sleep(starts[0] + 29_850 - performance.now());
  await retried.promote();
  await eventually('all starts', () => starts.length === 2);
  expect(starts[1] - starts[0]).toBeLessThan(30_000);
});

test('a third attempt within the limiter still pauses, to separate jobs that crash together', async () => {
  const { start } = await failTwice([1_000]);
  await sleep(2_000);
  const [createdAt, starts] = [performance.now(), [] as number[]];
  start().worker(async () => starts.push(performance.now()), { limiter: { max: 1, duration: 60_000 } });
  await eventually('the start', () => starts.length === 1);
  expect(starts[0] - createdAt).toBeGreaterThan(300);
});
