import { afterAll, describe, expect, test } from 'vitest';
import { openSqsHarness } from '../../support/conformance/sqs-harness.js';
import { runConformance } from '../../support/conformance/run-conformance.js';
import { isTested } from '../../support/servers.js';
import { actionOf, documentedPolicies } from '../../support/sqs/policies.js';

describe.each(['sqs'].filter(isTested))('%s', async () => {
  const { harness, gateway, close } = await openSqsHarness();
  afterAll(close);
  runConformance(harness, { lacks: ['disconnect', 'silenceAck'] });

  test('the documented policy of a worker allows every call of the suite, and nothing else', () => {
    const allowed = documentedPolicies().worker.flatMap(({ Action }) => Action);
    expect(new Set(gateway.calls.map(actionOf))).toEqual(new Set(allowed));
  });
});
