// @module-tag no-server
// @module-tag release
// Tests the suite rather than the library. variants.test.ts shows that these backends pass when they are not broken.
import { expect, test } from 'vitest';
import { failingCases } from '../../support/conformance/failing-cases.js';
import { mutants, wrappedMemory } from '../../support/conformance/mutants/index.js';
import { rabbitmqHarness, sqsHarness } from '../../support/limited/limited-harness.js';
import { rabbitmqMutants, sqsMutants } from '../../support/limited/mutants.js';

const broken = [
  ...Object.entries(mutants).map(
    ([what, mutant]) => [what, wrappedMemory(what, mutant.break), mutant] as const,
  ),
  ...Object.entries(rabbitmqMutants).map(
    ([what, mutant]) => [what, rabbitmqHarness(mutant.Backend), mutant] as const,
  ),
  ...Object.entries(sqsMutants).map(([what, mutant]) => [what, sqsHarness(mutant.Backend), mutant] as const),
];

test.each(broken)('the suite catches a backend that %s', async (_what, harness, { caughtBy }) => {
  const failed = await failingCases(harness, (title) => caughtBy.includes(title));
  expect(failed.toSorted()).toEqual(caughtBy.toSorted());
});
