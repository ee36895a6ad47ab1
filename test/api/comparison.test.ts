// @module-tag no-server
import { expect, test } from 'vitest';
import { compare } from '../../lib/api/findings/comparison.js';
import { DIMENSIONS, RowCounter } from '../../lib/features/monitoring/index.js';
import { Random } from '../support/random.js';
import { range } from '../support/worker/client.js';

/** Ten periods of 200 runs, on 20 workers and for 100 tenants of very different sizes. */
function periodsOf(seed, { fails = () => 0.02, ms = () => 100 }) {
  const random = new Random(seed);
  return range(10).map((period) => {
    const counters = DIMENSIONS.map(() => new RowCounter());
    for (const _ of range(200)) {
      const worker = Math.floor(random.next() * 20);
      const run = {
        period,
        worker,
        name: Math.floor(random.next() * 3),
        group: Math.floor(100 ** random.next()),
        version: worker % 2,
      };
      const outcome = random.next() < fails(run) ? 'failed' : 'succeeded';
      const runMs = -Math.log(1 - random.next()) * ms(run);
      for (const [index, dimension] of DIMENSIONS.entries()) {
        const row = counters[index].rowOf(String(run[dimension]));
        row.runs += 1;
        row.runMs += runMs;
        row[outcome] += 1;
      }
    }
    const rows = Object.fromEntries(
      DIMENSIONS.map((dimension, index) => [dimension, counters[index].largest()]),
    );
    return { ...rows, total: counters[0].total, from: period, to: period + 1 };
  });
}

test.each([
  ['failed', 0.002],
  ['failed', 0.3],
  ['runMs', 0],
])('chance rarely makes anything stand out by %s, with a failure rate of %s', (measure, rate) => {
  const noticed = range(40)
    .map((seed) => compare(periodsOf(seed, { fails: () => rate }), measure, 0))
    .filter(({ standouts, before }) => standouts.length > 0 || before.length > 0);
  expect(noticed.length).toBeLessThanOrEqual(1);
});

test.each([
  ['group', [20]],
  ['group', [5, 6]],
  ['worker', [7]],
  ['version', [1]],
  ['name', [2]],
])('the %s %j stands out, by its failures and by its run time', (dimension, values) => {
  const isBad = (run) => values.includes(run[dimension]);
  for (const seed of range(5)) {
    const periods = periodsOf(seed, {
      fails: (run) => (isBad(run) ? 0.9 : 0.002),
      ms: (run) => (isBad(run) ? 3_000 : 100),
    });
    for (const measure of ['failed', 'runMs']) {
      const found = compare(periods, measure, 0).standouts.map((each) => [
        each.dimension,
        each.values.toSorted(),
      ]);
      expect(found).toEqual([[dimension, values.map(String)]]);
    }
  }
});

test.each(['failed', 'runMs'])('a rise of %s is dated, and blames no value', (measure) => {
  const periods = periodsOf(1, {
    fails: ({ period }) => (period < 7 ? 0.01 : 0.4),
    ms: ({ period }) => (period < 7 ? 20 : 900),
  });
  expect(compare(periods, measure, 0)).toMatchObject({ periods: periods.slice(7), standouts: [] });
});
