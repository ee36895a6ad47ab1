import { afterAll } from 'vitest';
import { runConformance } from '../../support/conformance/run-conformance.js';
import { openSqliteHarness } from '../../support/conformance/sqlite-harness.js';
import { isTested } from '../../support/servers.js';

if (isTested('sqlite')) {
  const { harness, close } = await openSqliteHarness();
  afterAll(close);

  runConformance(harness, { lacks: ['disconnect', 'silence', 'silenceAck', 'refuse'] });
}
