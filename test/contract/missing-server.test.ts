// @module-tag no-server
import { once } from 'node:events';
import { createServer } from 'node:net';
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { Queue as BullQueue } from '../../lib/bullmq.js';
import { QueueConfigurationException } from '../../lib/index.js';
import { Variables } from '../../lib/module/configuration/variables.js';
import { readConnection } from '../../lib/module/environment-connections.js';
import { rabbitmq } from '../../lib/rabbitmq.js';
import { redis } from '../../lib/redis.js';
import { sql } from '../../lib/sql.js';
import { testBackendContext } from '../../lib/testing/conformance/harness.js';

const fromVariables = (environment: Record<string, string>) =>
  readConnection(
    new Variables(environment),
    { folder: '/nowhere', hasMikroOrm: false, isCli: false },
    () => {},
  );

// None of these connects.
const MISSING = {
  'the url of Redis': () => redis({ url: undefined }),
  'the host of ioredis': () => redis({ options: { host: undefined } }),
  'the url of RabbitMQ': () => rabbitmq({ url: undefined })(testBackendContext()),
  'the host of a database': () => sql({ connection: { driver: 'mysql', host: undefined, database: 'shop' } }),
};

afterEach(() => vi.unstubAllEnvs());

describe('in production', () => {
  beforeEach(() => void vi.stubEnv('NODE_ENV', 'production'));

  test.each(Object.keys(MISSING))('%s must not be missing', async (name) => {
    await expect(async () => MISSING[name]()).rejects.toBeInstanceOf(QueueConfigurationException);
  });

  test("the host of BullMQ's connection must not be missing", async () => {
    const server = createServer((socket) => socket.destroy()).listen(0, 'localhost');
    onTestFinished(() => void server.close());
    await once(server, 'listening');
    const add = async () => {
      const queue = new BullQueue('mail', {
        connection: { host: undefined, port: server.address().port },
      }).on('error', () => {});
      await queue.add('welcome', {}).finally(() => queue.close());
    };
    await expect(add).rejects.toBeInstanceOf(QueueConfigurationException);
  });

  test('localhost can be named, or be the default of a factory without options and of the variables', () => {
    expect(() => [redis(), redis({ host: 'localhost' })]).not.toThrow();
    expect(() => fromVariables({ QUEUE_CONNECTION: 'redis' })).not.toThrow();
  });
});

test.each(Object.keys(MISSING))('in development, %s may be missing', async (name) => {
  vi.stubEnv('NODE_ENV', undefined);
  await MISSING[name]();
});
