// @module-tag no-server
import { expect, it } from 'vitest';
import { BULL_BOARD } from '../../lib/bull-board/bull-board-queues.js';
import { isInRange } from '../../lib/internal/peer.js';

it.each([
  ['9.9.0', false],
  ['9.10.1', true],
  ['9.14.0', true],
  ['9.16.3', true],
  ['9.17.0', false],
])('Bull Board %s is supported: %s', (version, expected) => {
  expect(isInRange(version, BULL_BOARD.supported)).toBe(expected);
});
