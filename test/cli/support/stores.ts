import { describe } from 'vitest';
import { redis } from '../../../lib/redis.js';
import { migrateSqlQueue, sql } from '../../../lib/sql.js';
import { newPrefix } from '../../support/redis/queue.js';
import { redisTestUrl } from '../../support/redis/servers.js';
import { isTested } from '../../support/servers.js';
import { connectionTo, driverNamed, newDatabase } from '../../support/sql/servers.js';
import { named, opened, sqliteStore, type Store, tablePrefix } from './sqlite-store.js';

export async function serverStore(name: 'postgresql' | 'mariadb', connection = 'default'): Promise<Store> {
  const driver = driverNamed(name);
  const to = connectionTo(driver, await newDatabase(driver));
  await migrateSqlQueue(to);
  const { host = '', port = 0, user = '', password, database = '' } = to;
  const db = named(connection, 'DB');
  const env = {
    [`${named(connection, 'QUEUE')}_CONNECTION`]: 'sql',
    [`${db}_DRIVER`]: name,
    [`${db}_HOST`]: host,
    [`${db}_PORT`]: String(port),
    [`${db}_USER`]: user,
    [`${db}_DATABASE`]: database,
    ...(password === undefined ? {} : { [`${db}_PASSWORD`]: password }),
    ...tablePrefix(connection),
  };
  return opened(env, sql({ connection: to }));
}

export async function redisStore(connection = 'default'): Promise<Store> {
  const { prefix } = newPrefix();
  const url = redisTestUrl().href;
  const env = {
    [`${named(connection, 'QUEUE')}_CONNECTION`]: 'redis',
    [`${named(connection, 'REDIS')}_URL`]: url,
    [`${named(connection, 'QUEUE')}_PREFIX`]: prefix,
  };
  return opened(env, redis({ url, prefix }));
}

/** Opens an empty store, described as a connection of that name ("default" without one). */
export type OpenStore = (connection?: string) => Promise<Store>;

/** The stores that this run tests the commands on. */
export const STORES: readonly (readonly [name: string, open: OpenStore])[] = [
  ...(isTested('sqlite') ? [['sqlite', sqliteStore] as const] : []),
  ...(isTested('postgres') ? [['postgres', serverStore.bind(null, 'postgresql')] as const] : []),
  ...(isTested('mariadb') ? [['mariadb', serverStore.bind(null, 'mariadb')] as const] : []),
  ...(isTested('redis') ? [['redis', redisStore] as const] : []),
];

/**
 * Describes a suite for each of `STORES`. A command's logic is the same on all of them, and every-command.test.ts runs each command
 * on each server. So only the release tier repeats the suite on servers.
 */
export function describeOnEachStore(title: string, suite: (name: string, open: OpenStore) => void): void {
  for (const [name, open] of STORES)
    describe(title.replace('%s', name), { tags: name === 'sqlite' ? [] : ['release'] }, () => {
      suite(name, open);
    });
}
