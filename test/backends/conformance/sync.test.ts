// @module-tag no-server
import { expect, test } from 'vitest';
import { planConformance } from '../../../lib/testing.js';
import { conformanceCases } from '../../../lib/testing/conformance/index.js';
import { syncHarness } from '../../support/conformance/sync-harness.js';

const { applicable, inapplicable } = planConformance(syncHarness);

for (const { title, run } of applicable) test(`${title}`, () => run(syncHarness));

test('a backend that runs jobs inside their pushes is asked nothing that needs deliveries', () => {
  expect(applicable).not.toEqual([]);
  const left = new Set(inapplicable.map(({ title }) => title));
  expect(conformanceCases.filter(({ title, needs }) => left.has(title) && needs.delivers !== true)).toEqual(
    [],
  );
});
