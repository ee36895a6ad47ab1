import { afterAll } from 'vitest';
import { runConformance } from '../../support/conformance/run-conformance.js';
import { openSqlServerHarness } from '../../support/conformance/sql-server-harness.js';
import { isTested } from '../../support/servers.js';
import { driverNamed } from '../../support/sql/servers.js';

if (isTested('postgres')) {
  const { harness, close } = await openSqlServerHarness(driverNamed('postgresql'));
  afterAll(close);
  runConformance(harness, { lacks: ['disconnect', 'refuse'] });
}
