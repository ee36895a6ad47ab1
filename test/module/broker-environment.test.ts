// @module-tag no-server
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { QueueConfigurationException } from '../../lib/index.js';
import { environmentFactories } from '../../lib/module/environment-connections.js';
import { testBackendContext } from '../../lib/testing.js';
import { inspectEnvironment } from '../../lib/module/configuration/inspect-environment.js';
import { APPLICATION, connectionOf } from './support/environment.js';
import { mentions } from '../support/mentions.js';

type Variables = Record<string, string>;

describe('a broker that the environment describes', () => {
  const read = (variables: Variables, connection = 'default') =>
    connectionOf({ QUEUE_CONNECTION: 'rabbitmq', QUEUE_B_CONNECTION: 'rabbitmq', ...variables }, connection)
      .options;

  test.each<[string, Variables, unknown]>([
    ['this machine, where nothing is said', { QUEUE_RABBITMQ_URL: '' }, {}],
    [
      'a URL as it is',
      { QUEUE_RABBITMQ_URL: 'amqps://u:p@h/v?heartbeat=5' },
      { url: 'amqps://u:p@h/v?heartbeat=5' },
    ],
    [
      'hosts that share the rest',
      { QUEUE_RABBITMQ_URL: 'amqp://u:p@a,b:5673/v' },
      { url: 'amqp://u:p@a,b:5673/v' },
    ],
    ['addresses', { QUEUE_RABBITMQ_URL: 'amqp://a,amqp://b' }, { url: 'amqp://a,amqp://b' }],
    ['the prefix that serves all drivers', { QUEUE_PREFIX: 'shop_' }, { queuePrefix: 'shop_' }],
    ['its own prefix', { QUEUE_PREFIX: 'shop_', QUEUE_RABBITMQ_QUEUE_PREFIX: 'x-' }, { queuePrefix: 'x-' }],
    [
      'how its queues are declared',
      {
        QUEUE_RABBITMQ_QUEUE_TYPE: 'classic',
        QUEUE_RABBITMQ_DELAYS: 'hold',
        QUEUE_RABBITMQ_MAX_PRIORITY: '0',
        QUEUE_RABBITMQ_MESSAGE_TTL: '60000',
      },
      { queueType: 'classic', delays: 'hold', maxPriority: 0, messageTtl: 60_000 },
    ],
  ])('%s', (_, variables, expected) => expect(read(variables)).toEqual(expected));

  test('another connection reads its own variables, and takes the prefix that serves all', () => {
    const variables = {
      QUEUE_RABBITMQ_URL: 'amqp://a',
      QUEUE_RABBITMQ_B_URL: 'amqp://b',
      QUEUE_RABBITMQ_QUEUE_PREFIX: 'x-',
      QUEUE_PREFIX: 'shop_',
    };
    expect(read(variables, 'b')).toEqual({ url: 'amqp://b', queuePrefix: 'shop_' });
  });

  test.each<[string, Variables, string[]]>([
    ['a URL of something else', { QUEUE_RABBITMQ_URL: 'http://u:secret@h' }, []],
    ['an unencoded password', { QUEUE_RABBITMQ_URL: 'amqp://u:secret/x@h' }, ['encodeURIComponent']],
    ['a URL for a prefix', { QUEUE_RABBITMQ_QUEUE_PREFIX: 'amqp://u:secret@h' }, ['QUEUE_RABBITMQ_URL']],
    ['a prefix with a dot', { QUEUE_RABBITMQ_QUEUE_PREFIX: 'a.b' }, ['a.b']],
    ['another type', { QUEUE_RABBITMQ_QUEUE_TYPE: 'stream' }, ['classic', 'quorum', 'stream']],
    ['too few levels', { QUEUE_RABBITMQ_MAX_PRIORITY: '2' }, ['3', '255']],
    ['no time at all', { QUEUE_RABBITMQ_MESSAGE_TTL: '0' }, []],
  ])('rejects %s, and shows no secret', (_, variables, facts) => {
    expect(() => read(variables)).toThrow(QueueConfigurationException);
    expect(() => read(variables)).toThrow(mentions(...Object.keys(variables), ...facts));
    expect(() => read(variables)).not.toThrow('secret');
  });
});

describe('queues of SQS that the environment describes', () => {
  const read = (variables: Variables) =>
    connectionOf({ QUEUE_CONNECTION: 'sqs', ...variables }, 'default').options;

  test.each<[string, Variables, unknown]>([
    ["the SDK's own, where nothing is said", {}, {}],
    ['no dead-letter queue', { QUEUE_SQS_DEAD_LETTER_QUEUE: 'false' }, { deadLetterQueue: false }],
    [
      'all that there is',
      {
        QUEUE_SQS_ENDPOINT: 'http://localhost:4566',
        QUEUE_SQS_REGION: 'eu-central-1',
        QUEUE_SQS_ACCOUNT_ID: '012345678901',
        QUEUE_SQS_QUEUE_PREFIX: 'shop-',
        QUEUE_SQS_DEAD_LETTER_QUEUE: 'dead',
        QUEUE_SQS_MAX_MESSAGE_BYTES: '262144',
        QUEUE_SQS_RETRY_SENDS: 'true',
      },
      {
        endpoint: 'http://localhost:4566',
        region: 'eu-central-1',
        accountId: '012345678901',
        queuePrefix: 'shop-',
        deadLetterQueue: 'dead',
        maxMessageBytes: 262_144,
        retrySends: true,
      },
    ],
  ])('%s', (_, variables, expected) => expect(read(variables)).toEqual(expected));

  test.each<[string, Variables, string[]]>([
    ['an endpoint that is no address', { QUEUE_SQS_ENDPOINT: 'localhost:4566' }, []],
    ['a URL for a region', { QUEUE_SQS_REGION: 'https://sqs.eu' }, ['QUEUE_SQS_ENDPOINT']],
    ['a lease that SQS cannot keep', { QUEUE_VISIBILITY_TIMEOUT_SECONDS: '7.5' }, ['integer', '7.5']],
    ['an account with dashes', { QUEUE_SQS_ACCOUNT_ID: '0123-4567-8901' }, ['12']],
  ])('rejects %s', (_, variables, facts) => {
    expect(() => read(variables)).toThrow(QueueConfigurationException);
    expect(() => read(variables)).toThrow(mentions(...Object.keys(variables), ...facts));
  });
});

test('variables of a broker that no connection has are not listed as used', () => {
  const environment = { QUEUE_CONNECTION: 'memory', QUEUE_RABBITMQ_URL: 'amqp://h', QUEUE_SQS_REGION: 'eu' };
  expect(inspectEnvironment(environment, ['default'])).toEqual({
    used: ['QUEUE_CONNECTION'],
    warnings: [],
    ignored: [],
  });
});

test.each([
  ['rabbitmq', (at: string) => ({ QUEUE_RABBITMQ_URL: `amqp://${at}` })],
  ['sqs', (at: string) => ({ QUEUE_SQS_ENDPOINT: `http://${at}`, QUEUE_SQS_REGION: 'eu-central-1' })],
])('%s from the environment makes no connection before the first use', async (driver, variablesOf) => {
  vi.stubEnv('AWS_ACCESS_KEY_ID', 'test');
  vi.stubEnv('AWS_SECRET_ACCESS_KEY', 'test');
  onTestFinished(() => void vi.unstubAllEnvs());
  let connections = 0;
  const server = createServer((socket) => {
    connections += 1;
    socket.destroy();
  }).listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;

  const factories = environmentFactories(
    { QUEUE_CONNECTION: driver, ...variablesOf(`127.0.0.1:${port}`) },
    APPLICATION,
  );
  const backend = await factories['default']?.(testBackendContext());
  onTestFinished(() => backend?.close());
  expect(backend?.driver).toBe(driver);
  // Connections are accepted in order, so one that the backend opened is counted before this one.
  await once(connect(port, '127.0.0.1').resume(), 'close');
  expect(connections).toBe(1);

  await backend?.count('mail').catch(() => undefined);
  expect(connections).toBeGreaterThan(1);
});
