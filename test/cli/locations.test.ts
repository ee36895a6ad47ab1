// @module-tag no-server
import { MikroORM } from '@mikro-orm/postgresql';
import { Cluster } from 'ioredis';
import mysql from 'mysql2/promise';
import { Pool } from 'pg';
import { describe, expect, onTestFinished, test } from 'vitest';
import { describeBackend } from '../../lib/cli/locations.js';
import { rabbitmq } from '../../lib/rabbitmq.js';
import { redis } from '../../lib/redis.js';
import { sql } from '../../lib/sql.js';
import { sqs } from '../../lib/sqs.js';
import { testBackendContext } from '../../lib/testing.js';
import { freePort } from '../support/network/free-port.mjs';
import { commandLine } from './support/command-line.js';
import { sqliteStore } from './support/sqlite-store.js';

const [host, port, password] = ['127.0.0.1', await freePort(), 'hunter2'];
const server = `ada:${password}@${host}:${port}`;
const ormOptions = { clientUrl: `postgres://${server}/shop`, discovery: { warnWhenNoEntities: false } };

async function locationOf(factory): Promise<string> {
  const backend = await factory(testBackendContext());
  onTestFinished(() => backend.close());
  return describeBackend(backend);
}

describe('the location of a server that is down', () => {
  test.each(
    Object.entries({
      'a PostgreSQL URL': () => sql({ url: `postgres://${server}/db?password=${password}`, schema: 'shop' }),
      'a MySQL URL': () => sql({ url: `mysql://${server}/db`, tablePrefix: 'shop_' }),
      'a pg pool': () => sql({ pool: new Pool({ connectionString: `postgres://${server}/shop` }) }),
      'a mysql2 pool': () => sql({ pool: mysql.createPool(`mysql://${server}/shop`) }),
      MikroORM: () => sql({ orm: new MikroORM(ormOptions) }),
      'a Redis URL': () => redis({ url: `redis://${server}/3`, prefix: 'shop' }),
      Sentinel: () => redis({ options: { sentinels: [{ host, port }], name: 'shop', password } }),
      'a cluster': () =>
        redis({ client: new Cluster([`redis://${server}`], { lazyConnect: true }), prefix: 'shop' }),
      RabbitMQ: () => rabbitmq({ url: `amqp://${server}/shop` }),
      SQS: () => sqs({ endpoint: `http://${server}`, region: 'eu-west-1', queuePrefix: 'shop' }),
    }),
  )('is shown without the login, for %s', async (_, factory) => {
    const location = await locationOf(factory());
    expect(location).toContain(`${host}:${port}`);
    expect(location).toContain('shop');
    expect(location).not.toMatch(/hunter2|ada/);
  });

  test('is not shown if a part of the password was read as its path', async () => {
    expect(await locationOf(sql({ url: `postgres://${host}:${port}/shop&password=hunter2` }))).not.toContain(
      'hunter2',
    );
  });
});

test('a command names the state store that it uses, and no unused connection', async () => {
  const stores = await Promise.all(['default', 'state', 'unused'].map((name) => sqliteStore(name)));
  const env = Object.assign({}, ...stores.map((store) => store.env), {
    QUEUE_CONNECTIONS: 'default,state,unused',
    QUEUE_STATE_STORE: 'state',
  });
  const { locations } = await commandLine(['doctor'], { env });
  expect(locations).toEqual(
    [env.DB_DATABASE, env.DB_STATE_DATABASE].map((file) => expect.stringContaining(file)),
  );
});
