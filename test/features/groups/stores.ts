import { afterAll, beforeAll, describe, onTestFinished } from 'vitest';
import type { QueueBackend, QueueLimits } from '../../../lib/index.js';
import type { ConformanceHarness, OpenedStore } from '../../../lib/testing.js';
import { memoryHarness } from '../../support/conformance/memory-harness.js';
import { openRedisClusterHarness, openRedisHarness } from '../../support/conformance/redis-harness.js';
import { openSqlServerHarness } from '../../support/conformance/sql-server-harness.js';
import { openSqliteHarness } from '../../support/conformance/sqlite-harness.js';
import { isTested } from '../../support/servers.js';
import { driverNamed, mysqlServer } from '../../support/sql/servers.js';

interface Opened {
  readonly harness: ConformanceHarness;
  close(): Promise<void>;
}

const STORES: Record<string, () => Promise<Opened>> = {
  memory: async () => ({ harness: memoryHarness, close: async () => undefined }),
  sqlite: openSqliteHarness,
  postgres: () => openSqlServerHarness(driverNamed('postgresql')),
  mariadb: () => openSqlServerHarness(driverNamed('mariadb')),
  mysql: () => openSqlServerHarness(mysqlServer),
  redis: openRedisHarness,
  'redis-cluster': openRedisClusterHarness,
};

export const LEASE_SECONDS = 300;

type Limits = Record<string, QueueLimits>;

/** Except in memory, a second backend can have other limits. */
type Store = Omit<Required<OpenedStore>, 'second'> & { second(limits?: Limits): Promise<QueueBackend> };

/** Opens the store with these limits until the test ends. Its clock moves with `advance()`. */
export type OpenStore = (limits: Limits) => Promise<Store>;

/** Describes a suite for each backend that has groups. */
export function describeOnEachStore(title: string, suite: (open: OpenStore, name: string) => void): void {
  for (const [name, openHarness] of Object.entries(STORES)) {
    describe.runIf(isTested(name))(`${title} (${name})`, () => {
      let opened: Opened;
      beforeAll(async () => void (opened = await openHarness()));
      afterAll(() => opened.close());
      suite(async (limits) => {
        const store = await opened.harness.open({ leaseSeconds: LEASE_SECONDS, limits });
        onTestFinished(() => store.close());
        return store as Store;
      }, name);
    });
  }
}
