import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import type { Redis } from 'ioredis';
import {
  afterAll,
  afterEach,
  beforeAll,
  beforeEach,
  describe,
  expect,
  onTestFinished,
  test,
  vi,
} from 'vitest';
import {
  getQueueToken,
  KinetisQueueModule,
  provideJobs,
  QueueConfigurationException,
} from '../../lib/index.js';
import type { Queue } from '../../lib/api/index.js';
import { readRedis } from '../../lib/module/configuration/redis-variables.js';
import { Variables } from '../../lib/module/configuration/variables.js';
import { inspectEnvironment } from '../../lib/module/configuration/inspect-environment.js';
import { PrivateRedis } from '../support/redis/private-server.js';
import { keysOf, plainClient } from '../support/redis/servers.js';
import { isTested } from '../support/servers.js';
import { Eavesdropper } from '../backends/security/support/eavesdropper.js';
import { Journal, Note } from './support/jobs.js';
import { LogLines } from '../support/log-lines.js';
import { start } from './support/run.js';
import { mentions } from '../support/mentions.js';

beforeEach(() => {
  for (const name of Object.keys(process.env)) {
    if (/^(QUEUE|DB|REDIS)_/.test(name)) vi.stubEnv(name, undefined);
  }
});

afterEach(() => vi.unstubAllEnvs());

function stub(variables: Record<string, string>): void {
  for (const [name, value] of Object.entries(variables)) vi.stubEnv(name, value);
}

function application() {
  @Module({ imports: [KinetisQueueModule.forRoot()], providers: [Journal, ...provideJobs(Note)] })
  class AppModule {}
  return AppModule;
}

describe('a server that the environment describes', { tags: ['no-server'] }, () => {
  const read = (variables: Record<string, string>) => readRedis(new Variables(variables));

  test.each<[string, Record<string, string>, unknown]>([
    ['this machine, where nothing is said', { REDIS_URL: '' }, {}],
    [
      'its parts',
      {
        REDIS_HOST: 'h',
        REDIS_PORT: '6380',
        REDIS_USERNAME: 'u',
        REDIS_PASSWORD: 'p://w',
        REDIS_DB: '0',
        REDIS_TLS: 'true',
      },
      { options: { host: 'h', port: 6380, username: 'u', password: 'p://w', db: 0, tls: {} } },
    ],
    [
      'the idle poll',
      { REDIS_URL: 'redis://h', REDIS_IDLE_POLL_SECONDS: '30' },
      { url: 'redis://h', idlePollSeconds: 30 },
    ],
    ['no TLS', { REDIS_HOST: '::1', REDIS_TLS: 'FALSE' }, { options: { host: '::1' } }],
    ['a URL as it is', { REDIS_URL: 'redis://u:p@h/1?family=6' }, { url: 'redis://u:p@h/1?family=6' }],
    [
      'a URL whose parts are overridden',
      {
        REDIS_URL: 'redis://u:p@h:1/2?family=6',
        REDIS_HOST: '::1',
        REDIS_PORT: '6380',
        REDIS_USERNAME: 'a@b',
        REDIS_PASSWORD: 'p:/%@w',
        REDIS_DB: '3',
        REDIS_TLS: 'true',
      },
      { url: 'rediss://a%40b:p%3A%2F%25%40w@[::1]:6380/3?family=6' },
    ],
    [
      'a URL with TLS, and a user for it',
      { REDIS_URL: 'rediss://h', REDIS_USERNAME: 'u', REDIS_PASSWORD: 'p' },
      { url: 'rediss://u:p@h' },
    ],
    [
      'a URL without a host is this machine',
      { REDIS_URL: 'redis://', REDIS_PASSWORD: 'p' },
      { url: 'redis://:p@localhost' },
    ],
    [
      "a platform's port is none",
      { REDIS_HOST: 'h', REDIS_PORT: 'tcp://10.0.0.1:6379' },
      { options: { host: 'h' } },
    ],
  ])('%s', (_, variables, server) => {
    expect(read(variables)).toEqual(server);
  });

  test.each<[Record<string, string>, string[]]>([
    [{ REDIS_URL: 'http://user:pass-word@host' }, ['REDIS_URL']],
    [{ REDIS_URL: 'REDISS://user:pass-word@host', REDIS_TLS: 'false' }, ['REDIS_URL']],
    [{ REDIS_URL: 'redis:pass-word@host' }, ['REDIS_URL']],
    [{ REDIS_URL: 'redis://user:pass-word%zz@host' }, ['REDIS_URL']],
    [{ REDIS_URL: 'redis://user:pass-word@host/shop' }, ['REDIS_URL']],
    [{ REDIS_URL: 'redis://user:pass-word@host:port' }, ['REDIS_URL']],
    [{ REDIS_URL: 'rediss://user:pass-word@host', REDIS_TLS: 'false' }, ['REDIS_TLS', 'REDIS_URL']],
    [{ REDIS_HOST: 'redis://user:pass-word@host' }, ['REDIS_HOST', 'REDIS_URL']],
    [{ REDIS_HOST: 'host:6379' }, ['REDIS_HOST', 'port']],
    [{ REDIS_PORT: '6379a' }, ['REDIS_PORT', '6379a']],
    [{ REDIS_PORT: '65536' }, ['REDIS_PORT', '65536']],
    [{ REDIS_DB: '-1' }, ['REDIS_DB', '-1']],
    [{ REDIS_DB: 'shop' }, ['REDIS_DB', 'shop']],
    [{ REDIS_TLS: 'yes' }, ['REDIS_TLS', 'yes']],
  ])('%j is rejected, and no secret is shown', (variables, facts) => {
    expect(() => read(variables)).toThrow(QueueConfigurationException);
    expect(() => read(variables)).toThrow(mentions(...facts));
    expect(() => read(variables)).not.toThrow('pass-word');
  });

  test('the variables of a connection carry its name, in errors too; it takes none of another', () => {
    const environment = { QUEUE_BIG_LEDGER_CONNECTION: 'redis', REDIS_URL: 'redis://h', REDIS_PORT: 'any' };
    expect(readRedis(new Variables(environment, 'big-ledger'))).toEqual({});
    expect(() =>
      readRedis(new Variables({ ...environment, REDIS_BIG_LEDGER_PORT: 'any' }, 'big-ledger')),
    ).toThrow('REDIS_BIG_LEDGER_PORT');
  });
});

describe('the report on Redis variables', { tags: ['no-server'] }, () => {
  const remarks = (variables: Record<string, string>) => inspectEnvironment(variables, ['default', 'ledger']);

  test('they are named as used only where a connection has the driver', () => {
    const variables = { REDIS_URL: 'redis://secret', REDIS_LEDGER_HOST: 'h' };
    expect(remarks(variables).used).toEqual([]);
    expect(remarks({ ...variables, QUEUE_CONNECTION: 'memory' }).used).toEqual(['QUEUE_CONNECTION']);
    expect(remarks({ ...variables, QUEUE_LEDGER_CONNECTION: 'redis' }).used).toEqual([
      'QUEUE_LEDGER_CONNECTION',
      'REDIS_LEDGER_HOST',
    ]);
    expect(remarks({ ...variables, QUEUE_CONNECTION: 'redis' }).used).toEqual([
      'QUEUE_CONNECTION',
      'REDIS_URL',
    ]);
  });

  test("a platform's port is ignored", () => {
    expect(remarks({ QUEUE_CONNECTION: 'redis', REDIS_PORT: 'tcp://10.0.0.1:6379' })).toEqual({
      used: ['QUEUE_CONNECTION'],
      warnings: [],
      ignored: ['REDIS_PORT'],
    });
  });
});

describe.runIf(isTested('redis'))('Redis from the environment', () => {
  /** A database that is not the first, so that a test sees whether its number is heeded. */
  const DATABASE = '1';

  let server: PrivateRedis;
  beforeAll(async () => void (server = await PrivateRedis.start()));
  afterAll(() => server.remove());

  interface HandedOver {
    readonly client: Redis;
    readonly prefix: string;
    /** A user of the server who may touch nothing but the prefix, with the password "pass-word". */
    readonly user: string;
  }

  async function handedOver(): Promise<HandedOver> {
    const prefix = 'shop';
    const client = plainClient(new URL(`${server.url}/${DATABASE}`));
    await client.acl('SETUSER', prefix, 'on', '>pass-word', `~${prefix}:*`, `&${prefix}:*`, '+@all');
    onTestFinished(async () => {
      await client.acl('DELUSER', prefix);
      await client.flushdb();
      client.disconnect();
    });
    return { client, prefix, user: prefix };
  }

  /** The variables of a server, for a connection with this word. */
  function serverOf(form: string, word: string, user: string): Record<string, string> {
    const { hostname, port } = new URL(server.url);
    if (form === 'a URL') {
      return { [`REDIS_${word}URL`]: `redis://${user}:pass-word@${hostname}:${port}/${DATABASE}` };
    }
    return {
      [`REDIS_${word}HOST`]: hostname,
      [`REDIS_${word}PORT`]: port,
      [`REDIS_${word}USERNAME`]: user,
      [`REDIS_${word}PASSWORD`]: 'pass-word',
      [`REDIS_${word}DB`]: DATABASE,
      [`REDIS_${word}TLS`]: 'false',
    };
  }

  test.each([
    ['default', 'parts'],
    ['default', 'a URL'],
    ['ledger', 'parts'],
    ['ledger', 'a URL'],
  ])('a worker of "%s" runs what was pushed; the server is given as %s', async (connection, form) => {
    const { client, prefix, user } = await handedOver();
    const isDefault = connection === 'default';
    const others: Record<string, string> = isDefault
      ? { QUEUE_CONNECTION: 'redis' }
      : { QUEUE_CONNECTIONS: 'default,ledger', QUEUE_CONNECTION: 'memory', QUEUE_LEDGER_CONNECTION: 'redis' };
    stub({ ...others, ...serverOf(form, isDefault ? '' : 'LEDGER_', user), QUEUE_PREFIX: prefix });
    const keys: string[] = [];
    const argv = ['--once', `--connection=${connection}`, '--queue=default'];
    const run = start(application(), argv, async (worker) => {
      await worker.get<Queue>(getQueueToken(connection)).push(new Note('stored'));
      keys.push(...(await keysOf(client, prefix)));
    });
    expect(await run.ended).toBe(0);
    expect((await run.app).get(Journal, { strict: false }).lines).toEqual(['stored']);
    expect(keys).toContain(`${prefix}:{default}:pending`);
    expect(JSON.stringify(run.log.lines)).not.toContain('pass-word');
  });

  test('the lease of a delivery is the one of the environment', async () => {
    const { prefix, user } = await handedOver();
    stub({ QUEUE_CONNECTION: 'redis', ...serverOf('parts', '', user), QUEUE_PREFIX: prefix });
    stub({ QUEUE_VISIBILITY_TIMEOUT_SECONDS: '7.5' });
    const app = await NestFactory.createApplicationContext(application(), { logger: false });
    onTestFinished(() => app.close());
    const queue = app.get<Queue>(getQueueToken('default'));
    await queue.push(new Note('stored'));
    const reserved = await queue.connection.backend.reserve(['default'], 1);
    expect(reserved).toMatchObject([{ leaseSeconds: 7.5 }]);
  });

  test('boot says which variables it read, and shows no value of them', async () => {
    stub({ QUEUE_CONNECTION: 'redis', ...serverOf('a URL', '', 'secret-user'), DB_DATABASE: 'a' });
    const log = new LogLines();
    const app = await NestFactory.createApplicationContext(application(), {
      logger: log,
      abortOnError: false,
    });
    await app.close();
    const lines = log.lines.map(({ message }) => String(message));
    expect(lines).toContainEqual(expect.stringMatching(mentions('QUEUE_CONNECTION', 'REDIS_URL')));
    expect(lines.join('\n')).not.toContain('DB_DATABASE');
    expect(lines.join('\n')).not.toMatch(/pass-word|secret-user/);
  });

  test.each(['parts', 'a URL'])('a password that is rejected is not shown; given as %s', async (form) => {
    const { prefix, user } = await handedOver();
    stub({ QUEUE_CONNECTION: 'redis', ...serverOf(form, '', `${user}_gone`), QUEUE_PREFIX: prefix });
    const run = start(application(), ['--max-connection-failures=1']);
    expect(await run.ended).not.toBe(0);
    expect(JSON.stringify(run.log.lines)).not.toContain('pass-word');
    expect(run.log.event('worker.stopped')).toHaveLength(1);
  });
});

test('REDIS_TLS=true asks for TLS, and does not go on without it', { tags: ['no-server'] }, async () => {
  const server = await Eavesdropper.listen({ answer: () => '-ERR this server speaks no TLS\r\n' });
  onTestFinished(() => server.close());
  const url = `redis://:pass-word@127.0.0.1:${server.port}`;
  stub({ QUEUE_CONNECTION: 'redis', REDIS_URL: url, REDIS_TLS: 'true' });
  const run = start(application(), ['--once', '--max-connection-failures=1']);
  expect(await run.ended).toBe(69);
  expect(JSON.stringify(run.log.lines)).not.toContain('pass-word');
  // A TLS handshake record.
  expect(server.heard.subarray(0, 2)).toEqual(Buffer.of(0x16, 0x03));
  expect(server.heard.includes('pass-word')).toBe(false);
});
