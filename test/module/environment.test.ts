// @module-tag no-server
import { Module } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { afterEach, describe, expect, test, vi } from 'vitest';
import { getQueueToken, KinetisQueueModule, memory, QueueConfigurationException } from '../../lib/index.js';
import { Queue } from '../../lib/api/index.js';
import { environmentNames } from '../../lib/module/environment-connections.js';
import { readWorkerEnvironment } from '../../lib/module/configuration/worker-options.js';
import { inspectEnvironment } from '../../lib/module/configuration/inspect-environment.js';
import { connectionOf } from './support/environment.js';
import { mentions } from '../support/mentions.js';
import { isAboutSlowBoot } from '../support/log-lines.js';

afterEach(() => vi.unstubAllEnvs());

function stub(variables: Record<string, string>): void {
  for (const name of Object.keys(process.env)) if (/^(QUEUE|DB)_/.test(name)) vi.stubEnv(name, undefined);
  for (const [name, value] of Object.entries(variables)) vi.stubEnv(name, value);
}

async function boot(variables: Record<string, string>) {
  stub(variables);
  @Module({ imports: [KinetisQueueModule.forRoot()] })
  class AppModule {}
  const app = await Test.createTestingModule({ imports: [AppModule] }).compile();
  app.useLogger(false);
  return app.init();
}

describe('connections from the environment', () => {
  test.each([
    [{ QUEUE_CONNECTION: 'memory' }, { default: 'memory' }],
    [{ QUEUE_CONNECTION: 'sync' }, { default: 'sync' }],
    [{ QUEUE_CONNECTION: ' memory ', QUEUE_CONNECTIONS: 'default' }, { default: 'memory' }],
    [
      {
        QUEUE_CONNECTION: 'sync',
        QUEUE_CONNECTIONS: 'default, big-ledger',
        QUEUE_BIG_LEDGER_CONNECTION: 'memory',
      },
      { default: 'sync', 'big-ledger': 'memory' },
    ],
  ])('%j', async (variables, drivers) => {
    const app = await boot(variables as Record<string, string>);
    for (const [name, driver] of Object.entries(drivers)) {
      expect(app.get<Queue>(getQueueToken(name)).connection.backend.driver).toBe(driver);
    }
    await app.close();
  });

  test.each([
    ['nothing', {}, ['QUEUE_CONNECTION', 'sync', 'memory', 'sql', 'redis', 'rabbitmq', 'sqs']],
    ['a near miss', { QUEUE_CONECTION: 'memory' }, ['QUEUE_CONECTION', 'QUEUE_CONNECTION']],
    ['an empty text', { QUEUE_CONNECTION: '' }, ['QUEUE_CONNECTION']],
    ['an unknown driver', { QUEUE_CONNECTION: 'kafka' }, ['QUEUE_CONNECTION', 'kafka']],
    [
      'one not described',
      { QUEUE_CONNECTION: 'sync', QUEUE_CONNECTIONS: 'default,a' },
      ['QUEUE_A_CONNECTION'],
    ],
    ['no default', { QUEUE_CONNECTIONS: 'ledger' }, ['QUEUE_CONNECTIONS', 'ledger']],
    ['a name twice', { QUEUE_CONNECTIONS: 'default,a,a' }, ['QUEUE_CONNECTIONS']],
    ['two names, one variable', { QUEUE_CONNECTIONS: 'default,a-b,a_b' }, ['a-b', 'a_b']],
    ['a reserved word', { QUEUE_CONNECTIONS: 'default,redis' }, ['redis', 'reserved']],
    ['a clashing variable', { QUEUE_CONNECTIONS: 'default,sqs-queue' }, ['sqs-queue', 'reserved']],
    [
      'a bad lease',
      { QUEUE_CONNECTION: 'memory', QUEUE_VISIBILITY_TIMEOUT_SECONDS: '1m' },
      ['QUEUE_VISIBILITY_TIMEOUT_SECONDS', '1m'],
    ],
  ])('%s is rejected at boot, and names the variable', async (_, variables, facts) => {
    const booting = boot(variables as Record<string, string>);
    await expect(booting).rejects.toThrow(QueueConfigurationException);
    await expect(booting).rejects.toThrow(mentions(...facts));
  });

  test.each([
    ['Redis', 'redis'],
    ['valkey', 'redis'],
    ['RabbitMQ', 'rabbitmq'],
    ['amqp', 'rabbitmq'],
    ['SQS', 'sqs'],
    ['PostgreSQL', 'sql'],
    ['database', 'sql'],
  ])('QUEUE_CONNECTION=%s means %s', (spelling, backend) => {
    expect(connectionOf({ QUEUE_CONNECTION: spelling }).backend).toBe(backend);
  });

  test('connection names that are loaded after forRoot() fail the boot with the fix', async () => {
    stub({});
    const imports = [KinetisQueueModule.forRoot()];
    stub({ QUEUE_CONNECTIONS: 'default,b', QUEUE_CONNECTION: 'memory', QUEUE_B_CONNECTION: 'memory' });
    await expect(Test.createTestingModule({ imports }).compile()).rejects.toThrow(
      mentions('QUEUE_CONNECTIONS', 'ConfigModule'),
    );
  });

  test.each([
    [{ QUEUE_LEASE_SECONDS: '20' }, 20],
    [{ QUEUE_LEASE_SECONDS: '20', QUEUE_VISIBILITY_TIMEOUT_SECONDS: '30' }, 20],
    [{ QUEUE_LEASE_SECONDS: '20', QUEUE_LEDGER_VISIBILITY_TIMEOUT_SECONDS: '30' }, 30],
    [{ QUEUE_LEDGER_LEASE_SECONDS: '20', QUEUE_VISIBILITY_TIMEOUT_SECONDS: '30' }, 20],
  ])('the lease is read under both of its names: %o', (variables, leaseSeconds) => {
    const environment = { QUEUE_LEDGER_CONNECTION: 'memory', ...variables };
    expect(connectionOf(environment, 'ledger').options).toEqual({ leaseSeconds });
  });

  test('each connection reads its own variables, and shares lease and prefix', () => {
    const environment = {
      QUEUE_CONNECTIONS: 'default,ledger,other',
      QUEUE_CONNECTION: 'memory',
      QUEUE_LEDGER_CONNECTION: 'sql',
      QUEUE_OTHER_CONNECTION: 'sql',
      QUEUE_VISIBILITY_TIMEOUT_SECONDS: '30',
      QUEUE_LEDGER_VISIBILITY_TIMEOUT_SECONDS: '7.5',
      QUEUE_PREFIX: 'shop_',
      DB_DATABASE: 'var/shop.sqlite',
      DB_LEDGER_DATABASE: 'var/ledger.sqlite',
    };
    expect(environmentNames(environment).map((name) => connectionOf(environment, name).options)).toEqual([
      { leaseSeconds: 30 },
      {
        leaseSeconds: 7.5,
        tablePrefix: 'shop_',
        connection: { driver: 'sqlite', file: 'var/ledger.sqlite' },
      },
      { leaseSeconds: 30, tablePrefix: 'shop_', contextName: 'other' },
    ]);
    expect(connectionOf({ ...environment, QUEUE_CONNECTION: 'redis' }).options).toEqual({
      leaseSeconds: 30,
      prefix: 'shop_',
    });
  });
});

describe('a worker from the environment', () => {
  test('every variable is read and checked', () => {
    expect(
      readWorkerEnvironment({
        QUEUE_CONNECTION_NAME: 'ledger',
        QUEUE_CONCURRENCY: '10',
        QUEUE_MAX_ATTEMPTS: '0',
        QUEUE_POLL_TIMEOUT: '0.5',
        QUEUE_RENEW_LEASES: 'false',
        QUEUE_TIMEOUT_GRACE: '2.5',
        QUEUE_CRASH_ALLOWANCE: 'Infinity',
        QUEUE_SCHEMA_GRACE: '0',
      }),
    ).toEqual({
      connection: 'ledger',
      concurrency: 10,
      maxAttempts: 0,
      pollTimeoutSeconds: 0.5,
      renewLeases: false,
      timeoutGraceSeconds: 2.5,
      crashAllowance: Infinity,
      schemaGraceSeconds: 0,
    });
  });

  test.each([
    ['QUEUE_CONCURRENCY', '0'],
    ['QUEUE_CONCURRENCY', '1.5'],
    ['QUEUE_CONCURRENCY', '0x10'],
    ['QUEUE_MAX_ATTEMPTS', '-1'],
    ['QUEUE_POLL_TIMEOUT', '0'],
    ['QUEUE_RENEW_LEASES', 'no'],
    ['QUEUE_TIMEOUT_GRACE', '-1'],
    ['QUEUE_CRASH_ALLOWANCE', '1.5'],
    ['QUEUE_SCHEMA_GRACE', 'Infinity'],
    ['QUEUE_POLL_TIMEOUT', 'Infinity'],
    ['QUEUE_CONNECTION_NAME', 'a b'],
  ])('%s=%s is rejected', (variable, value) => {
    const read = () => readWorkerEnvironment({ [variable]: value });
    expect(read).toThrow(QueueConfigurationException);
    expect(read).toThrow(mentions(variable, value));
  });
});

describe('the report on the environment', () => {
  const remarks = (environment: Record<string, string>) =>
    inspectEnvironment(environment, ['default', 'ledger']);

  test('variables in use are named, without values', () => {
    const found = remarks({
      QUEUE_CONNECTION: 'secret-1',
      QUEUE_LEDGER_CONNECTION: 'sql',
      DB_LEDGER_DATABASE: 'secret-2',
      HOME: '/',
      QUEUE_PREFIX: '',
    });
    expect(found).toEqual({
      used: ['DB_LEDGER_DATABASE', 'QUEUE_CONNECTION', 'QUEUE_LEDGER_CONNECTION'],
      warnings: [],
      ignored: [],
    });
  });

  test.each([
    ['QUEUE_CONCURENCY', 'QUEUE_CONCURRENCY'],
    ['QUEUE_CONECTION', 'QUEUE_CONNECTION'],
    ['QUEUE_POLL_TIMEOUTS', 'QUEUE_POLL_TIMEOUT'],
    ['QUEUE_LEGDER_CONNECTION', 'QUEUE_LEDGER_CONNECTION'],
  ])('%s is asked about: did you mean %s?', (wrong, meant) => {
    expect(remarks({ [wrong]: 'secret' }).warnings).toEqual([expect.stringMatching(mentions(wrong, meant))]);
    expect(remarks({ [wrong]: 'secret' }).warnings.join()).not.toContain('secret');
  });

  test.each(['ARCHIVE', 'A'])('a connection %s that is described and not listed is warned about', (word) => {
    expect(remarks({ [`QUEUE_${word}_CONNECTION`]: 'sql' }).warnings).toEqual([
      expect.stringMatching(mentions(`QUEUE_${word}_CONNECTION`, 'QUEUE_CONNECTIONS')),
    ]);
  });

  test('a listed connection is not warned about if the connections are in code', async () => {
    stub({ QUEUE_CONNECTIONS: 'default,archive', QUEUE_ARCHIVE_CONNECTION: 'sql', QUEUE_CONCURENCY: '1' });
    const warn = vi.fn();
    const imports = [KinetisQueueModule.forRoot({ connections: { default: memory() } })];
    const app = await Test.createTestingModule({ imports })
      .setLogger({ log() {}, error() {}, warn })
      .compile();
    await app.init();
    await app.close();
    // Nest 10 adds a warning of its own when the machine is slow.
    expect(
      warn.mock.calls.map(([message]) => message).filter((message) => !isAboutSlowBoot(message)),
    ).toEqual([expect.stringContaining('QUEUE_CONCURENCY')]);
  });

  test("a platform's variables are ignored", () => {
    const environment = {
      QUEUE_PORT: 'tcp://10.0.0.1:6379',
      QUEUE_PORT_6379_TCP_ADDR: '10.0.0.1',
      QUEUE_SERVICE_HOST: '10.0.0.1',
      QUEUE_SERVICE_PORT_HTTP: '80',
    };
    expect(remarks(environment)).toEqual({
      used: [],
      warnings: [],
      ignored: Object.keys(environment),
    });
  });

  test('thousands of variables are not listed again for each option', () => {
    const ownKeys = vi.fn(Reflect.ownKeys);
    const services = Array.from({ length: 3_000 }, (_, n) => [`SHOP_${n}_SERVICE_HOST`, '10.0.0.1']);
    const environment = { ...Object.fromEntries(services), QUEUE_CONNECTION: 'redis' };
    expect(remarks(new Proxy(environment, { ownKeys })).used).toEqual(['QUEUE_CONNECTION']);
    expect(ownKeys.mock.calls.length).toBeLessThan(10);
  });

  test('other unknown variables are none of our business', () => {
    expect(remarks({ QUEUE_OF_THE_SHOP: '1', DB_HOST: 'x' })).toEqual({
      used: [],
      warnings: [],
      ignored: [],
    });
  });
});
