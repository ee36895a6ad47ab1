import { afterAll } from 'vitest';
import { runConformance } from '../../support/conformance/run-conformance.js';
import { openSqlServerHarness } from '../../support/conformance/sql-server-harness.js';
import { startPgbouncer } from '../../support/sql/private-pgbouncer.js';
import { isTested } from '../../support/servers.js';
import { driverNamed } from '../../support/sql/servers.js';

if (isTested('pgbouncer')) {
  const pooler = await startPgbouncer();
  const { harness, close } = await openSqlServerHarness({
    ...driverNamed('postgresql'),
    address: pooler.address,
  });
  afterAll(async () => {
    await pooler.remove();
    await close();
  });
  runConformance({ ...harness, name: 'pgbouncer' }, { lacks: ['disconnect', 'refuse'] });
}
