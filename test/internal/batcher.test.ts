// @module-tag no-server
import { setImmediate as nextIteration } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import {
  Batcher,
  type BatcherOptions,
  Batchers,
  requestsOf,
  resolveAll,
} from '../../lib/internal/batcher.js';

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] }));
afterEach(() => void vi.useRealTimers());

/** Records each batch. With `stalled`, no batch ends before `resume()`. */
function recording(options: Partial<BatcherOptions<string, string>> = {}, stalled = false) {
  const batches: string[][] = [];
  let resume = (): void => undefined;
  const resumed = stalled ? new Promise<void>((resolve) => (resume = resolve)) : undefined;
  const batcher = new Batcher<string, string>({
    canBeTaken: (request) => request.startsWith('ack'),
    async send(requests) {
      batches.push(requests);
      await resumed;
      if (requests.includes('bad')) throw new Error('bad batch');
      return requests.map((request) => request.toUpperCase());
    },
    ...options,
  });
  const add = (...requests: string[]) => Promise.all(requests.map((request) => batcher.add(request)));
  return { batcher, batches, add, resume };
}

describe('batches', () => {
  test('combine the requests of one tick, and each caller gets its own result', async () => {
    const { batches, add } = recording();
    const results = await Promise.all([add('a', 'b'), Promise.resolve().then(() => add('c'))]);
    expect(results).toEqual([['A', 'B'], ['C']]);
    expect(batches).toEqual([['a', 'b', 'c']]);
  });

  test('respect both the count and the size, and an oversized request is sent alone', async () => {
    const { batches, add } = recording({ maxCount: 3, maxSize: 4, sizeOf: ({ length }) => length });
    await add('a', 'b', 'c', 'd', 'eee', 'ff', 'ggggg', 'h');
    expect(batches).toEqual([['a', 'b', 'c'], ['d', 'eee'], ['ff'], ['ggggg'], ['h']]);
  });

  test('are sent before the end of the tick when enough requests wait', async () => {
    const { batches, add } = recording({ earlyCount: 2 });
    const results = add('a', 'b', 'c', 'd', 'e');
    expect(batches.flat()).toEqual(['a', 'b', 'c', 'd']);
    expect(await results).toEqual(['A', 'B', 'C', 'D', 'E']);
  });

  test('never contain a key twice, and keep the order', async () => {
    const { batches, add } = recording({ keyOf: (request) => request });
    await add('a', 'b', 'a', 'c');
    expect(batches).toEqual([
      ['a', 'b'],
      ['a', 'c'],
    ]);
  });

  test('that fail reject their own requests and no others', async () => {
    const { batcher } = recording({ maxCount: 2, overlap: 'never' });
    const results = await Promise.allSettled(['a', 'bad', 'c'].map((request) => batcher.add(request)));
    expect(results.map(({ status }) => status)).toEqual(['rejected', 'rejected', 'fulfilled']);
  });

  test.each([
    ['always', [['a'], ['b', 'c'], ['d']]],
    ['when-full', [['a'], ['b', 'c']]],
    ['never', [['a']]],
  ] as const)('overlap %s', async (overlap, inFlight) => {
    const { batches, add, resume } = recording({ maxCount: 2, overlap }, true);
    const first = add('a');
    await nextIteration();
    const later = add('b', 'c', 'd');
    await nextIteration();
    expect(batches).toEqual(inFlight);
    resume();
    await Promise.all([first, later]);
    expect(batches).toEqual([['a'], ['b', 'c'], ['d']]);
  });

  test('can be completed later by the sender, without delaying the next', async () => {
    const kept: (() => void)[] = [];
    const { add } = recording({
      overlap: 'never',
      maxCount: 1,
      send: async (requests, batch) => void kept.push(() => resolveAll(batch, requests)),
    });
    const results = add('a', 'b');
    await nextIteration();
    expect(kept).toHaveLength(2);
    for (const complete of kept) complete();
    expect(await results).toEqual(['a', 'b']);
  });

  test('are separate for each name, and flush() sends them at once', () => {
    const sent: string[] = [];
    const batchers = new Batchers<number, number>((name) => ({
      send: async (requests) => void sent.push(`${name} ${requests.join()}`),
    }));
    for (const [index, name] of ['mail', 'news', 'mail'].entries()) void batchers.of(name).add(index);
    batchers.flush();
    expect(sent).toEqual(['mail 0,2', 'news 1']);
  });
});

describe('held requests', () => {
  test('wait to be taken, get their results from the taker, and leave no timer', async () => {
    const { batcher, batches, add } = recording();
    batcher.hold();
    const results = add('ack 1', 'ack 2');
    await nextIteration();
    const taken = batcher.take();
    expect(requestsOf(taken)).toEqual(['ack 1', 'ack 2']);
    resolveAll(taken, ['one', 'two']);
    expect(await results).toEqual(['one', 'two']);
    expect([batches, batcher.take(), vi.getTimerCount()]).toEqual([[], [], 0]);
  });

  test('are sent when the last hold ends', async () => {
    const { batcher, batches, add } = recording();
    const [first, second] = [batcher.hold(), batcher.hold()];
    const results = add('ack 1');
    first();
    await nextIteration();
    expect(batches).toEqual([]);
    second();
    expect(await results).toEqual(['ACK 1']);
  });

  test('are sent after 20 ms if the hold does not end', async () => {
    const { batcher, batches, add } = recording();
    batcher.hold();
    const results = add('ack 1');
    await nextIteration();
    vi.advanceTimersByTime(19);
    expect(batches).toEqual([]);
    vi.advanceTimersByTime(1);
    expect(await results).toEqual(['ACK 1']);
  });

  test('are neither held nor taken alongside a request that cannot be taken', async () => {
    const { batcher, batches, add } = recording();
    batcher.hold();
    const results = add('ack 1', 'extend 2');
    expect(batcher.take()).toEqual([]);
    await results;
    expect(batches).toEqual([['ack 1', 'extend 2']]);
  });

  test('are taken one batch at a time, and go first when they are put back', async () => {
    const { batcher, batches, add } = recording({ maxCount: 2 });
    const results = add('ack 1', 'ack 2', 'ack 3');
    const taken = batcher.take();
    expect(requestsOf(batcher.waiting)).toEqual(['ack 3']);
    batcher.putBack(taken);
    await results;
    expect(batches).toEqual([['ack 1', 'ack 2'], ['ack 3']]);
  });
});
