// Gives an application under test its own database, key prefix or queues on the test servers.
import { randomBytes } from 'node:crypto';
import { connect } from 'amqplib';
import { Redis } from 'ioredis';
import { Client } from 'pg';
import { requireBackends } from '../test-backends.mjs';

const OPEN = {
  redis(prefix) {
    const url = process.env.KINETIS_TEST_REDIS_URL || 'redis://127.0.0.1:6379';
    return {
      env: { REDIS_URL: url, QUEUE_PREFIX: prefix },
      async close() {
        const client = new Redis(url);
        const keys = await client.keys(`${prefix}:*`);
        if (keys.length > 0) await client.del(keys);
        client.disconnect();
      },
    };
  },

  async postgres(database) {
    const url = new URL(process.env.KINETIS_TEST_POSTGRES_URL || 'postgresql://postgres@127.0.0.1:5432');
    url.pathname = '/postgres';
    const client = new Client(url.href);
    await client.connect();
    await client.query(`create database ${database}`);
    url.pathname = `/${database}`;
    return {
      env: { DB_URL: url.href },
      async close() {
        await client.query(`drop database ${database} with (force)`);
        await client.end();
      },
    };
  },

  rabbitmq(prefix) {
    const url = process.env.KINETIS_TEST_RABBITMQ_URL || 'amqp://guest:guest@127.0.0.1:5672';
    return {
      env: { AMQP_URL: url, AMQP_PREFIX: prefix },
      async close() {
        const connection = await connect(url);
        const channel = await connection.createChannel();
        for (const queue of ['default', 'default.dead']) await channel.deleteQueue(prefix + queue);
        await connection.close();
      },
    };
  },
};

/** Calls `body` with `{ name, env }` for each named server, and cleans up afterwards. */
export async function withServers(names, body) {
  await requireBackends(names);
  const unique = `kinetis_test_${randomBytes(6).toString('hex')}`;
  const servers = [];
  try {
    for (const name of names) servers.push({ name, ...(await OPEN[name](unique)) });
    return await body(servers);
  } finally {
    for (const server of servers) await server.close();
  }
}
