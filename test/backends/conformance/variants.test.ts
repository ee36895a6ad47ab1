// @module-tag no-server
// @module-tag release
// Runs the whole suite about 30 more times, on variants of the memory backend. One of them uses real time.
import { expect, test, vi } from 'vitest';
import { planConformance } from '../../../lib/testing.js';
import { failingCases } from '../../support/conformance/failing-cases.js';
import {
  forgetfulMemoryHarness,
  memoryHarness,
  realTimeMemoryHarness,
} from '../../support/conformance/memory-harness.js';
import { wrappedMemory } from '../../support/conformance/mutants/index.js';
import { lackingHarness, rabbitmqHarness, sqsHarness } from '../../support/limited/limited-harness.js';
import { oneLess } from '../../support/limited/profiles.js';

vi.setConfig({ testTimeout: 300_000 });

test.each([
  forgetfulMemoryHarness,
  // The short wait suits mutants. On a busy machine it would end before a case has moved the clock.
  { ...wrappedMemory('memory, wrapped'), waitMs: undefined },
  rabbitmqHarness(),
  sqsHarness(),
  ...Object.keys(oneLess).map(lackingHarness),
])('$name passes the cases that its capabilities allow', async (harness) => {
  expect(await failingCases(harness)).toEqual([]);
});

test.each(['unique', 'clear', 'extend', 'exactCounts', 'listQueues', 'failedJobs: scan'])(
  'a lack of %s brings the cases that say what holds without it',
  (what) => {
    const all = new Set(planConformance(memoryHarness).applicable.map(({ title }) => title));
    const own = planConformance(lackingHarness(what)).applicable.filter(({ title }) => !all.has(title));
    expect(own.length).toBeGreaterThan(0);
  },
);

test('a backend without a movable clock passes too: the suite waits for short leases to end', async () => {
  const timed = /^(delays|attempts|leases|stale|pop|counts|clear|pause|priority): /;
  expect(planConformance(realTimeMemoryHarness).applicable.some(({ title }) => timed.test(title))).toBe(true);
  expect(await failingCases(realTimeMemoryHarness, (title) => timed.test(title))).toEqual([]);
});
