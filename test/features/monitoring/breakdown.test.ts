// @module-tag no-server
import { expect, test } from 'vitest';
import { MAX_STATE_BYTES } from '../../../lib/contract/index.js';
import {
  activityOf,
  byDimension,
  DAY_MS,
  encodeBreakdown,
  mergedActivity,
  RowCounter,
  sumOfBreakdowns,
} from '../../../lib/features/monitoring/index.js';
import { range } from '../../support/worker/client.js';

test('a small tenant that fails stays among thousands that succeed, and the total stays exact', () => {
  const counter = new RowCounter();
  for (const n of range(10_000)) {
    counter.rowOf(`tenant-${n}`).succeeded += 50;
    if (n % 1_000 === 0) counter.rowOf('acme').failed += 1;
  }
  expect(counter.largest()[0]).toMatchObject({ value: 'acme', failed: 10 });
  expect(counter.total).toMatchObject({ succeeded: 500_000, failed: 10 });
});

test('a week of ever new and long values fits in a record, and a repeated merge counts once', () => {
  const now = 100 * DAY_MS;
  const ages = range(120).map((n) => Math.round(7 * DAY_MS * 0.91 ** (n + 1)));
  let record = null;
  for (const [index, age] of [8 * DAY_MS, ...ages].entries()) {
    const counter = new RowCounter();
    for (const n of range(30)) counter.rowOf(`${index}-${n}`.padEnd(60, '語')).failed += 1;
    const breakdown = encodeBreakdown({ ...byDimension(() => counter.largest()), total: counter.total });
    const report = { worker: 'a', tallies: [{ at: now - age, serial: index + 1, breakdown }] };
    record = mergedActivity(mergedActivity(record, [report], now - age), [report], now - age);
  }
  expect(Buffer.byteLength(JSON.stringify(record))).toBeLessThan(MAX_STATE_BYTES);
  expect(sumOfBreakdowns(activityOf(record).periods).total.failed).toBe(ages.length * 30);
});
