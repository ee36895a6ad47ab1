// @module-tag no-server
// @module-tag property
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { DEFERRED_RANK } from '../../../../lib/contract/index.js';
import { levelOf } from '../../../../lib/backends/rabbitmq/message.js';

const everyMax = Array.from({ length: 253 }, (_, index) => index + 3);

it('levels rise with the priority and stay below the level of deferred jobs', () => {
  for (const max of everyMax) {
    let last = 0;
    let wrong = 0;
    for (let priority = -100; priority <= 100; priority += 1) {
      const level = levelOf({ rank: priority, priority }, max)!;
      if (!Number.isInteger(level) || level < last || level >= max) wrong += 1;
      last = level;
    }
    expect(wrong).toBe(0);
    expect(levelOf({ rank: -100, priority: -100 }, max)).toBe(0);
    expect(levelOf({ rank: 100, priority: 100 }, max)).toBe(max - 1);
  }
});

it('-100, 0 and 100 never share a level', () => {
  for (const max of everyMax) {
    const [low, middle, high] = [-100, 0, 100].map((priority) => levelOf({ rank: priority, priority }, max)!);
    expect(low! < middle! && middle! < high!).toBe(true);
  }
});

it('with ten levels each level begins at a fixed priority', () => {
  const firsts = [-100, -88, -66, -44, -22, 0, 23, 45, 67, 89];
  for (let priority = -100; priority <= 100; priority += 1) {
    expect(levelOf({ priority }, 10)).toBe(firsts.findLastIndex((first) => first <= priority));
  }
});

it('a deferred job is on the top level, whatever its priority', () => {
  for (const max of everyMax) expect(levelOf({ rank: DEFERRED_RANK, priority: -100 }, max)).toBe(max);
});

it('without levels a message has no priority', () => {
  expect(levelOf({ rank: 100, priority: 100 }, null)).toBe(undefined);
  expect(levelOf({ rank: DEFERRED_RANK, priority: 0 }, null)).toBe(undefined);
});

it('an invalid priority still gets a level', async () => {
  await fc.assert(
    fc.property(fc.anything(), (priority) => {
      const level = levelOf({ priority }, 10)!;
      expect(Number.isInteger(level) && level >= 0 && level < 10).toBe(true);
    }),
  );
});
