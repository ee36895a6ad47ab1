import { randomBytes } from 'node:crypto';
import { MikroORM } from '@mikro-orm/postgresql';
import { Redis } from 'ioredis';
import { requireBackends } from '../../test-backends.mjs';

const uniqueName = () => `kinetis_test_${randomBytes(6).toString('hex')}`;

/** Keys of our own on the server of the tests. */
function redis() {
  const url = process.env.KINETIS_TEST_REDIS_URL || 'redis://127.0.0.1:6379';
  const prefix = uniqueName();
  return {
    name: 'redis',
    env: { REDIS_URL: url, QUEUE_PREFIX: prefix },
    async close() {
      const client = new Redis(url);
      const keys = await client.keys(`${prefix}:*`);
      if (keys.length > 0) await client.del(keys);
      client.disconnect();
    },
  };
}

/** A database of our own on the server of the tests. */
async function postgres() {
  const url = new URL(process.env.KINETIS_TEST_POSTGRES_URL || 'postgresql://postgres@127.0.0.1:5432');
  const name = uniqueName();
  const orm = await MikroORM.init({
    clientUrl: url.href,
    dbName: 'postgres',
    entities: [],
    discovery: { warnWhenNoEntities: false },
  });
  const execute = (statement) => orm.em.getConnection().execute(statement);
  await execute(`create database ${name}`);
  url.pathname = `/${name}`;
  return {
    name: 'postgres',
    env: { DB_URL: url.href },
    async close() {
      await execute(`drop database ${name} with (force)`);
      await orm.close(true);
    },
  };
}

const open = { redis, postgres };

export const serverNames = Object.keys(open);

/** The servers that the page names: `{ name, env, close }`, `env` being what is other than on the page. */
export async function openServers() {
  await requireBackends(serverNames);
  return Promise.all(serverNames.map((name) => open[name]()));
}
