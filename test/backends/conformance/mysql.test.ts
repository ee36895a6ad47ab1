import { afterAll } from 'vitest';
import { runConformance } from '../../support/conformance/run-conformance.js';
import { openSqlServerHarness } from '../../support/conformance/sql-server-harness.js';
import { isTested } from '../../support/servers.js';
import { mysqlServer } from '../../support/sql/servers.js';

if (isTested('mysql')) {
  const { harness, close } = await openSqlServerHarness(mysqlServer);
  afterAll(close);
  runConformance(harness, { lacks: ['disconnect', 'refuse'] });
}
