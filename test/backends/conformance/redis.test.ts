import { afterAll } from 'vitest';
import { openRedisHarness } from '../../support/conformance/redis-harness.js';
import { runConformance } from '../../support/conformance/run-conformance.js';
import { isTested } from '../../support/servers.js';

if (isTested('redis')) {
  const { harness, close } = await openRedisHarness();
  afterAll(close);
  runConformance(harness, { lacks: ['disconnect', 'refuse'] });
}
