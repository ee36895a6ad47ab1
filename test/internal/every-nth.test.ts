// @module-tag no-server
import { expect, it } from 'vitest';
import { EveryNth } from '../../lib/internal/every-nth.js';

it.each([
  { events: 1, n: 8, selected: 8 },
  { events: 2, n: 8, selected: 16 },
  { events: 20, n: 8, selected: 64 },
  { events: 0, n: 8, selected: 0 },
  { events: 0, n: 1, selected: 64 },
])('selects $selected of 64 calls with $events events each, at one in $n', ({ events, n, selected }) => {
  const pace = new EveryNth();
  expect(Array.from({ length: 64 }).filter(() => pace.selects(events, n))).toHaveLength(selected);
});
