// Vitest's global setup when KINETIS_TEST_SERVER names a conda-forge package, such as `postgresql=18`. A private server
// of that version replaces the shared one, and tests that start their own server use the same programs.
import { delimiter, join } from 'node:path';
import { MikroORM } from '@mikro-orm/postgresql';
import { connect } from 'amqplib';
import { installProgram } from '../../scripts/conda.mjs';
import { newPrivatePostgres } from './sql/private-postgres.js';
import { PrivateRedis } from './redis/private-server.js';
import { started } from './processes/private-server.js';
import { rabbitmqTestUrl } from './rabbitmq/servers.js';
import { plainClient } from './redis/servers.js';

interface Product {
  /** Starts a server from the programs in `bin`, and sets the variables that lead the tests to it. */
  start(bin: string): Promise<{ remove(): Promise<void> }>;
  /** Asks the server that those variables lead to. */
  version(): Promise<string | undefined>;
}

const { env } = process;

const postgresql: Product = {
  async start(bin) {
    env['KINETIS_TEST_POSTGRES_BIN'] = bin;
    const server = await started(await newPrivatePostgres());
    env['KINETIS_TEST_POSTGRES_URL'] = `postgres://postgres@127.0.0.1:${server.port}`;
    return server;
  },
  async version() {
    const orm = await MikroORM.init({
      clientUrl: env['KINETIS_TEST_POSTGRES_URL'],
      dbName: 'postgres',
      discovery: { warnWhenNoEntities: false },
    });
    const [row] = await orm.em.execute('show server_version').finally(() => orm.close(true));
    return row?.['server_version'];
  },
};

const rabbitmq: Product = {
  async start(bin) {
    env['KINETIS_TEST_RABBITMQ_BIN'] = bin;
    // This module reads the variable when it is loaded.
    const { newPrivateRabbitmq } = await import('./rabbitmq/private-server.js');
    const server = await started(await newPrivateRabbitmq());
    Object.assign(env, server.environment, {
      KINETIS_TEST_RABBITMQ_URL: server.url.href,
      KINETIS_TEST_RABBITMQ_NODE: server.environment['RABBITMQ_NODENAME'],
    });
    return server;
  },
  async version() {
    const client = await connect(rabbitmqTestUrl().href);
    await client.close();
    return client.connection.serverProperties.version;
  },
};

/** Valkey's package also installs its server as `redis-server`. `field` is the line of INFO that has the real version. */
const redisLike = (field: string): Product => ({
  async start() {
    const server = await PrivateRedis.start();
    env['KINETIS_TEST_REDIS_URL'] = server.url;
    return server;
  },
  async version() {
    const client = plainClient();
    const info = await client.info('server').finally(() => client.disconnect());
    return new RegExp(`^${field}:(\\S+)`, 'm').exec(info)?.[1];
  },
});

const PRODUCTS: Readonly<Record<string, Product>> = {
  postgresql,
  'rabbitmq-server': rabbitmq,
  'redis-server': redisLike('redis_version'),
  'valkey-server': redisLike('valkey_version'),
};

export default async function setup(): Promise<() => Promise<void>> {
  const spec = env['KINETIS_TEST_SERVER'] ?? '';
  // A test that runs vitest itself must not start another server.
  delete env['KINETIS_TEST_SERVER'];
  const [name = '', wanted] = spec.split('=');
  const product = PRODUCTS[name];
  if (product === undefined || !wanted) {
    const forms = Object.keys(PRODUCTS).map((known) => `${known}=<version>`);
    throw new Error(`KINETIS_TEST_SERVER is "${spec}". Use one of: ${forms.join(', ')}.`);
  }
  const bin = join(await installProgram(spec), 'bin');
  env['PATH'] = `${bin}${delimiter}${env['PATH']}`;
  const server = await product.start(bin);
  try {
    const version = await product.version();
    if (!`${version}.`.startsWith(`${wanted}.`)) {
      throw new Error(`The tests must run on ${spec}, but the server reports version ${version}.`);
    }
    console.log(`Testing on ${name} ${version}, as reported by the server.`);
  } catch (error) {
    await server.remove();
    throw error;
  }
  return () => server.remove();
}
