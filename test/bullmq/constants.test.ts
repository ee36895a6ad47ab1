// @module-tag no-server
import * as six from 'bullmq';
import * as five from 'bullmq-5';
import { expect, test } from 'vitest';
import * as ours from '../../lib/bullmq.js';

test.for([five, six])("BullMQ's enums and constants are exported (%#)", (real) => {
  const constants = Object.entries(real).filter(
    ([name, value]) => /^[A-Z]/.test(name) && typeof value !== 'function',
  );
  expect(constants).not.toEqual([]);
  expect({ ...ours }).toMatchObject(Object.fromEntries(constants));
});

test('the remaining errors have the names and messages of BullMQ', () => {
  expect(String(new ours.WaitingChildrenError())).toBe(String(new six.WaitingChildrenError()));
  expect(String(new ours.ConnectionClosedError())).toBe(String(new six.ConnectionClosedError()));
});

test('delay() resolves when it is aborted', async () => {
  const controller = new AbortController();
  const waiting = ours.delay(3_600_000, controller);
  controller.abort();
  expect(await waiting).toBeUndefined();
});
