// @module-tag no-server
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { asSqsReceipt, SqsReceipt } from '../../../lib/backends/sqs/receipt.js';

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

function receipt(): SqsReceipt {
  return new SqsReceipt('mail', 'handle', 1_000, { body: '', attributes: {} });
}

it('the signal of a delivery aborts when its time is over', () => {
  const held = receipt();
  held.endsIn(5_000);
  vi.advanceTimersByTime(4_999);
  expect(held.lost.aborted).toBe(false);
  vi.advanceTimersByTime(1);
  expect(held.lost.aborted).toBe(true);
});

it('a receipt of another backend is rejected', () => {
  expect(() => asSqsReceipt({ receiptHandle: 'handle' })).toThrow(TypeError);
});

it.each([
  ['as long as asked for, in whole seconds', 29.2, 0, { seconds: 30, isCapped: false }],
  ['at once', 0, 0, { seconds: 0, isCapped: false }],
  ['12 hours from the receive at most', 43_200, 0, { seconds: 43_195, isCapped: true }],
  ['12 hours from the receive, not from now', 3_600, 43_000, { seconds: 195, isCapped: true }],
  ['for no less than 0 seconds', 60, 43_199, { seconds: 0, isCapped: true }],
])('a message is hidden %s', (_what, wanted, sinceSeconds, expected) => {
  expect(receipt().visibility(wanted, 1_000 + sinceSeconds * 1_000)).toMatchObject(expected);
});

it('a message is not hidden any more after 12 hours', () => {
  expect(receipt().visibility(60, 1_000 + 43_200_000)).toBeNull();
});
