import { afterAll } from 'vitest';
import {
  openRedisClusterHarness,
  openWiredRedisClusterHarness,
} from '../../support/conformance/redis-harness.js';
import { runConformance } from '../../support/conformance/run-conformance.js';
import { isTested } from '../../support/servers.js';

if (isTested('redis-cluster')) {
  const plain = await openRedisClusterHarness();
  const wired = await openWiredRedisClusterHarness();
  afterAll(plain.close);
  afterAll(wired.close);
  runConformance(plain.harness, { lacks: ['disconnect', 'refuse', 'silence', 'silenceAck'] });
  runConformance(wired.harness, { lacks: ['disconnect', 'refuse'] });
}
