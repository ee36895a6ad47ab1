import { afterAll } from 'vitest';
import { runConformance } from '../../support/conformance/run-conformance.js';
import { openSqlServerHarness } from '../../support/conformance/sql-server-harness.js';
import { isTested } from '../../support/servers.js';
import { driverNamed } from '../../support/sql/servers.js';

if (isTested('mariadb')) {
  const { harness, close } = await openSqlServerHarness(driverNamed('mariadb'));
  afterAll(close);
  runConformance(harness, { lacks: ['disconnect', 'refuse'] });
}
