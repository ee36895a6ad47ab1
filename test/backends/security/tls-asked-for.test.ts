// @module-tag no-server
import { Redis } from 'ioredis';
import { inspect } from 'node:util';
import { describe, expect, onTestFinished, test } from 'vitest';
import { redisSettings } from '../../../lib/backends/redis/redis.options.js';
import { QueueConfigurationException, type QueueBackend } from '../../../lib/contract/index.js';
import { rabbitmq } from '../../../lib/rabbitmq.js';
import { redis } from '../../../lib/redis.js';
import { migrateSqlQueue, sql, type SqlServerConnectionOptions } from '../../../lib/sql.js';
import { testBackendContext } from '../../../lib/testing/conformance/harness.js';
import { waitFor } from '../../support/eventually.js';
import { readRedis } from '../../../lib/module/configuration/redis-variables.js';
import { Variables } from '../../../lib/module/configuration/variables.js';
import { mentions } from '../../support/mentions.js';
import { Eavesdropper } from './support/eavesdropper.js';

const SECRET = 'pass-word-on-the-wire';
/** A record of TLS that says hello. */
const HELLO = Buffer.of(0x16, 0x03);
/** What PostgreSQL's clients begin with when they ask for TLS. */
const SSL_REQUEST = Buffer.from('0000000804d2162f', 'hex');

type Factory = (port: number) => ReturnType<typeof redis>;

const listening: Eavesdropper[] = [];

async function listen(options: Parameters<typeof Eavesdropper.listen>[0] = {}): Promise<Eavesdropper> {
  const eavesdropper = await Eavesdropper.listen(options);
  listening.push(eavesdropper);
  return eavesdropper;
}

async function open(factory: ReturnType<Factory>): Promise<QueueBackend> {
  const backend = await factory(testBackendContext());
  onTestFinished(async () => {
    // Otherwise the backend waits for the responses that they owe it.
    for (const eavesdropper of listening.splice(0)) await eavesdropper.close();
    await backend.close();
  });
  return backend;
}

/** Answers as a sentinel that knows of one master: each command of a chunk. */
function sentinelOf(port: number): (chunk: Buffer) => string {
  const place = `*2\r\n$9\r\n127.0.0.1\r\n$${String(port).length}\r\n${port}\r\n`;
  return (chunk) => {
    const commands = String(chunk)
      .toLowerCase()
      .split(/\*\d+\r\n/)
      .slice(1);
    return commands
      .map((command) => {
        if (command.includes('get-master-addr')) return place;
        return command.includes('sentinel') ? '*0\r\n' : '+OK\r\n';
      })
      .join('');
  };
}

const connectTimeoutMs = 600_000;
const commandTimeoutMs = 600_000;

const asked: readonly (readonly [how: string, factory: Factory])[] = [
  ['redis, rediss://', (port) => redis({ url: `rediss://:${SECRET}@127.0.0.1:${port}`, commandTimeoutMs })],
  [
    'redis, rediss:// with an empty tls parameter',
    (port) => redis({ url: `rediss://127.0.0.1:${port}?tls=`, commandTimeoutMs }),
  ],
  [
    'redis, tls beside redis://',
    (port) => redis({ url: `redis://:${SECRET}@127.0.0.1:${port}`, options: { tls: {} }, commandTimeoutMs }),
  ],
  ...Object.entries({
    'a URL': (port: number) => ({ url: `redis://:${SECRET}@127.0.0.1:${port}` }),
    'options.host': (port: number) => ({ options: { host: '127.0.0.1', port, password: SECRET } }),
    'a cluster': (port: number) => ({ cluster: { nodes: [`redis://:${SECRET}@127.0.0.1:${port}`] } }),
    'a node without it': (port: number) => ({
      cluster: { nodes: [{ host: '127.0.0.1', port, tls: false }] },
    }),
  }).map(([name, server]): [string, Factory] => [
    `redis, the option tls alongside ${name}`,
    (port) => redis({ ...server(port), tls: true, commandTimeoutMs }),
  ]),
  [
    'redis, options without an address',
    (port) => redis({ options: { host: '127.0.0.1', port, password: SECRET, tls: {} }, commandTimeoutMs }),
  ],
  [
    'redis, nodes of a cluster at rediss://',
    (port) => redis({ cluster: { nodes: [`rediss://:${SECRET}@127.0.0.1:${port}`] }, commandTimeoutMs }),
  ],
  [
    'redis, tls of a cluster',
    (port) =>
      redis({
        cluster: {
          nodes: [{ host: '127.0.0.1', port }],
          options: { redisOptions: { tls: {}, password: SECRET } },
        },
        commandTimeoutMs,
      }),
  ],
  [
    'redis, a client of the application',
    (port) => {
      const client = new Redis(`rediss://:${SECRET}@127.0.0.1:${port}`, { lazyConnect: true });
      return redis({ client, commandTimeoutMs });
    },
  ],
  [
    'redis, from the environment',
    (port) => {
      const environment = {
        QUEUE_CONNECTION: 'redis',
        REDIS_URL: `redis://127.0.0.1:${port}`,
        REDIS_PASSWORD: SECRET,
        REDIS_TLS: 'true',
      };
      return redis({ ...readRedis(new Variables(environment)), commandTimeoutMs });
    },
  ],
  [
    'rabbitmq, amqps://',
    (port) => rabbitmq({ url: `amqps://user:${SECRET}@127.0.0.1:${port}`, connectTimeoutMs }),
  ],
  [
    'rabbitmq, amqps:// with options',
    (port) =>
      rabbitmq({
        url: `amqps://user:${SECRET}@127.0.0.1:${port}`,
        tls: { servername: 'x' },
        connectTimeoutMs,
      }),
  ],
];

describe('where TLS is asked for nothing is sent before it is spoken', () => {
  test.each(asked)('%s', async (_how, factory) => {
    const eavesdropper = await listen();
    const backend = await open(factory(eavesdropper.port));
    void backend.connect().catch(() => undefined);
    await waitFor('the first bytes', () => eavesdropper.heard.length > 2);
    expect(eavesdropper.heard.subarray(0, 2)).toEqual(HELLO);
    expect(eavesdropper.heard.includes(SECRET)).toBe(false);
  });

  test.each([
    { options: { tls: {} } },
    { tls: true },
    { url: 'redis://?tls=true' },
    { options: { tls: {}, enableTLSForSentinelMode: undefined } },
  ])('redis, a master that Sentinel names, with %o', async (given) => {
    const master = await listen();
    const sentinel = await listen({ answer: sentinelOf(master.port) });
    const options = {
      sentinels: [{ host: '127.0.0.1', port: sentinel.port }],
      name: 'main',
      password: SECRET,
      ...given.options,
    };
    const backend = await open(redis({ ...given, options, commandTimeoutMs }));
    void backend.connect().catch(() => undefined);
    await waitFor('the first bytes', () => master.heard.length > 2);
    expect(master.heard.subarray(0, 2)).toEqual(HELLO);
    expect(Buffer.concat([master.heard, sentinel.heard]).includes(SECRET)).toBe(false);
  });

  test('a client that is asked for none does show the password, so that this would be noticed', async () => {
    const eavesdropper = await listen({ answer: () => '+OK\r\n' });
    const backend = await open(
      redis({ url: `redis://:${SECRET}@127.0.0.1:${eavesdropper.port}`, commandTimeoutMs }),
    );
    void backend.connect().catch(() => undefined);
    await waitFor('the password', () => eavesdropper.heard.includes(SECRET));
  });
});

/** How MariaDB greets, with all capabilities but TLS. */
function greetingWithoutTls(): Buffer {
  const capabilities = 0xf7ff & ~0x0800;
  const body = Buffer.concat([
    Buffer.from('\x0a10.11.0-MariaDB\0'),
    Buffer.of(1, 0, 0, 0),
    Buffer.from('abcdefgh\0'),
    Buffer.of(capabilities & 0xff, capabilities >> 8, 45, 2, 0, 0xff, 0x81, 21),
    Buffer.alloc(10),
    Buffer.from('abcdefghijkl\0'),
    Buffer.from('mysql_clear_password\0'),
  ]);
  return Buffer.concat([Buffer.of(body.length, 0, 0, 0), body]);
}

const databases: readonly (readonly [SqlServerConnectionOptions['driver'], Parameters<typeof listen>[0]])[] =
  [
    ['postgresql', { answer: (chunk) => (chunk.equals(SSL_REQUEST) ? 'N' : 'R\0\0\0\x08\0\0\0\x03') }],
    ['mariadb', { greet: greetingWithoutTls() }],
    ['mysql', { greet: greetingWithoutTls() }],
  ];

describe('a database that says it has no TLS, or somebody on the way who says so,', () => {
  test.each(databases)('gets no password: %s', async (driver, options) => {
    const requests = [
      { ssl: true },
      { ssl: { rejectUnauthorized: false } },
      { query: '?sslmode=require' },
      { query: '?ssl=true' },
      { outer: true },
      { outer: true, ssl: false },
    ];
    for (const { ssl, outer, query = '' } of requests) {
      const eavesdropper = await listen(options);
      const url = `${driver}://user:${SECRET}@127.0.0.1:${eavesdropper.port}/shop${query}`;
      const backend = await open(sql({ connection: { driver, url, ssl }, ssl: outer }));
      const failure: unknown = await backend.connect().catch((error: unknown) => error);
      expect(inspect(failure, { depth: 9 })).toMatch(
        /does not support SSL|ER_SERVER_SSL_DISABLED|does not support secure connection/,
      );
      expect(inspect(failure, { depth: 9 })).not.toContain(SECRET);
      expect(eavesdropper.heard).toEqual(driver === 'postgresql' ? SSL_REQUEST : Buffer.alloc(0));
    }
  });
});

test('a migration that gets all options of sql() applies their ssl', async () => {
  const eavesdropper = await Eavesdropper.listen({ answer: () => 'N' });
  onTestFinished(() => eavesdropper.close());
  const connection = { driver: 'postgresql', port: eavesdropper.port, database: 'shop' } as const;
  const options = { connection, ssl: true, schema: 'queue' };
  await expect(migrateSqlQueue(connection, options)).rejects.toThrow(mentions('SSL'));
  const url = `postgres://app@127.0.0.1:${eavesdropper.port}/shop`;
  await expect(migrateSqlQueue({ url, ssl: undefined }, options)).rejects.toThrow(mentions('SSL'));
  expect(eavesdropper.heard).toEqual(Buffer.concat([SSL_REQUEST, SSL_REQUEST]));
});

test.each(['false', '0', 'off', 'No'])('tls: "%s" alongside a Redis URL does not ask for TLS', (tls) => {
  expect(redisSettings({ url: 'redis://cache', tls }).tls).toEqual([false]);
});

describe('options that ask for TLS and would not get it are refused', () => {
  const refused: readonly (readonly [why: string, make: () => unknown, message: RegExp])[] = [
    [
      'tls beside amqp://',
      () => rabbitmq({ url: ['amqps://a', `amqp://u:${SECRET}@b`], tls: { ca: 'x' } }),
      mentions('tls', 'amqps://'),
    ],
    [
      'a cluster of which one node is at rediss://',
      () => redis({ cluster: { nodes: ['rediss://a', `redis://:${SECRET}@b`] } }),
      mentions('cluster.nodes', 'rediss://'),
    ],
    [
      'a cluster of which one node is at REDISS://',
      () => redis({ cluster: { nodes: ['redis://a', `REDISS://:${SECRET}@b`] } }),
      mentions('cluster.nodes'),
    ],
    [
      'REDIS_TLS=false beside rediss://',
      () =>
        readRedis(
          new Variables({
            QUEUE_CONNECTION: 'redis',
            REDIS_URL: `rediss://:${SECRET}@h`,
            REDIS_TLS: 'false',
          }),
        ),
      mentions('REDIS_TLS'),
    ],
  ];

  test.each(refused)('%s', (_why, make, message) => {
    expect(make).toThrow(QueueConfigurationException);
    expect(make).toThrow(message);
    expect(make).not.toThrow(SECRET);
  });
});
