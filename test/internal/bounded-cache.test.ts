// @module-tag no-server
import { expect, it } from 'vitest';
import { BoundedCache } from '../../lib/internal/bounded-cache.js';

function createFullCache() {
  const cache = new BoundedCache<string, number>(2);
  cache.set('a', 1);
  cache.set('b', 2);
  return cache;
}

it('keeps as many entries as its limit', () => {
  const cache = createFullCache();
  expect(['a', 'b', 'c'].map((key) => cache.get(key))).toEqual([1, 2, undefined]);
});

it('keeps only the new entry when it was full', () => {
  const cache = createFullCache();
  cache.set('c', 3);
  expect(['a', 'b', 'c'].filter((key) => cache.has(key))).toEqual(['c']);
});

it('has room again after a delete', () => {
  const cache = createFullCache();
  expect([cache.delete('a'), cache.delete('a')]).toEqual([true, false]);
  cache.set('c', 3);
  expect(['a', 'b', 'c'].filter((key) => cache.has(key))).toEqual(['b', 'c']);
});

it('forgets everything when it is cleared', () => {
  const cache = createFullCache();
  cache.clear();
  expect(['a', 'b'].filter((key) => cache.has(key))).toEqual([]);
});
