import { afterEach, describe, expect, test, vi } from 'vitest';
import { type ConformanceHarness, planConformance } from '../../../lib/testing.js';
import { openRedisHarness } from '../../support/conformance/redis-harness.js';
import { openSqlServerHarness } from '../../support/conformance/sql-server-harness.js';
import { isTested } from '../../support/servers.js';
import { driverNamed } from '../../support/sql/servers.js';

/** Backends whose server keeps the time; on the others it is the process's own machine that does. */
const servers: readonly {
  readonly name: string;
  open(): Promise<{ readonly harness: ConformanceHarness; close(): Promise<void> }>;
}[] = [
  { name: 'postgres', open: () => openSqlServerHarness(driverNamed('postgresql')) },
  { name: 'mariadb', open: () => openSqlServerHarness(driverNamed('mariadb')) },
  { name: 'redis', open: openRedisHarness },
];

const HOUR_MS = 3_600_000;

afterEach(() => {
  vi.useRealTimers();
});

const tested = servers.filter(({ name }) => isTested(name));

describe.each(tested)('the time of $name', { tags: ['release', 'versions'] }, ({ open }) => {
  test.each([
    ['an hour ahead', HOUR_MS],
    ['an hour behind', -HOUR_MS],
  ])('is the same for a process whose clock is %s', async (_what, skewMs) => {
    const { harness, close } = await open();
    try {
      const cases = planConformance(harness).applicable.filter(({ needs }) =>
        needs.facilities?.includes('clock'),
      );
      expect(cases).not.toEqual([]);
      vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + skewMs, shouldAdvanceTime: true });
      for (const { run } of cases) await run(harness);
    } finally {
      vi.useRealTimers();
      await close();
    }
  });
});
