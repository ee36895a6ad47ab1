// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { hostAndPort } from '../../../lib/backends/rabbitmq/address.js';
import { rabbitMqSettings } from '../../../lib/backends/rabbitmq/rabbitmq.options.js';
import { QueueConfigurationException } from '../../../lib/contract/index.js';
import { rabbitmq, type RabbitMqOptions } from '../../../lib/rabbitmq.js';
import { expectLazyConnection, expectNeedsPackage } from '../../support/backends/factory.js';
import { testBackendContext } from '../../../lib/testing/conformance/harness.js';

const refused: readonly [why: string, options: { readonly [option: string]: unknown }, names: RegExp][] = [
  ['a URL with another scheme', { url: 'http://user:hunter2@host' }, /\burl\b/],
  ['a URL without a host', { url: 'amqp://user:hunter2@' }, /\burl\b/],
  ['an array with one invalid URL', { url: ['amqp://a', 'user:hunter2@b'] }, /\burl\b/],
  ['a host list with an empty entry', { url: 'amqp://user:hunter2@a,,b' }, /\burl\b/],
  ['a password with a stray percent sign', { url: 'amqp://user:hunter2%@a' }, /\burl\b/],
  ['a list with another scheme', { url: 'amqp://a,http://b' }, /\burl\b/],
  ['an empty URL', { url: '' }, /\burl\b/],
  ['an empty array of URLs', { url: [] }, /\burl\b/],
  ['a URL that is not a string', { url: 7 }, /\burl\b/],
  ['TLS options that are not an object', { tls: 'yes' }, /\btls\b/],
  ['TLS options with an unencrypted URL', { url: 'amqp://a', tls: { key: 'hunter2' } }, /tls.*amqps/],
  ['empty TLS options with an unencrypted URL', { url: 'amqp://a', tls: {} }, /tls.*amqps/],
  ['a connect timeout of 0', { connectTimeoutMs: 0 }, /\bconnectTimeoutMs\b/],
  ['a timeout that is too long for a timer', { confirmTimeoutMs: 3e9 }, /\bconfirmTimeoutMs\b/],
  ['a heartbeat of 0', { heartbeatSeconds: 0 }, /heartbeatSeconds.*65,?535/],
  ['an empty connection name', { connectionName: '' }, /\bconnectionName\b/],
  ['a retention of no failed jobs', { failedJobs: { maxCount: 0 } }, /\bfailedJobs\.maxCount\b/],
  ['a misspelled limit of a queue', { failedJobs: { queues: { a: { max: 1 } } } }, /\bqueues\.a\.max\b/],
  ['failedJobs as a string', { failedJobs: 'false' }, /\bfailedJobs\b/],
  ['a prefix with a dot', { queuePrefix: 'shop.' }, /queuePrefix/],
];

const addresses: readonly [text: string, hosts: readonly string[]][] = [
  ['amqp://host', ['guest@host:5672/']],
  ['amqp://user:p%40ss@host:5673/shop', ['user:p@ss@host:5673/shop']],
  ['amqps://host', ['guest@host:5671/']],
  ['amqp://[::1]:5673', ['guest@::1:5673/']],
  ['amqp://user:pw@a,b:5673,c/shop', ['user:pw@a:5672/shop', 'user:pw@b:5673/shop', 'user:pw@c:5672/shop']],
  ['amqp://a/one,amqps://b/two', ['guest@a:5672/one', 'guest@b:5671/two']],
  [' amqp://u:a,b@a, amqp://b, c\r', ['u:a,b@a:5672/', 'guest@b:5672/', 'guest@c:5672/']],
];

describe('rabbitmq()', () => {
  it.each(refused)('rejects %s', (_why, options, names) => {
    const call = (): unknown => rabbitmq(options as RabbitMqOptions);
    expect(call).toThrow(QueueConfigurationException);
    expect(call).toThrow(names);
    expect(call).not.toThrow(/hunter2/);
  });

  it.each(addresses)('parses the URL %j', (text, hosts) => {
    const read = rabbitMqSettings({ url: text }).addresses.map(
      ({ protocol, hostname, port, username, password, vhost }) => {
        const user = username === undefined ? 'guest' : `${username}:${password}`;
        return `${user}@${hostname}:${port ?? (protocol === 'amqps' ? 5671 : 5672)}/${vhost}`;
      },
    );
    expect(read).toEqual(hosts);
  });

  it.each([
    ['amqp://ada:hunter2@[::1]:5673', '[::1]:5673'],
    ['amqp://ada:hunter2@host', 'host:5672'],
    ['amqps://ada:hunter2@host', 'host:5671'],
  ])('shows %s in errors as %s', (url, shown) => {
    expect(rabbitMqSettings({ url }).addresses.map(hostAndPort)).toEqual([shown]);
  });

  it('names amqplib if it cannot be loaded', () => expectNeedsPackage('amqplib', rabbitmq()));

  it('makes no connection before the first use', () =>
    expectLazyConnection((host) =>
      rabbitmq({ url: `amqp://user:hunter2@${host}`, connectTimeoutMs: 40_000 }),
    ));

  it.each<[RabbitMqOptions, names: string[]]>([
    [{ url: 'amqp://ada:pw@a,b/shop?frameMax=4096&password=hunter2&heartbeat=5' }, ['frameMax', 'password']],
    [{ url: ['amqp://a?locale=en', 'amqp://b?channelMax=9'] }, ['locale', 'channelMax']],
    [{ url: 'amqp://a?heartbeat=0' }, []],
    [{ url: 'amqp://a?heartbeat=soon' }, ['heartbeat']],
    [{ url: 'amqp://a?heartbeat=5', heartbeatSeconds: 10 }, ['heartbeat']],
  ])('warns once about each ignored URL parameter of %j', async (options, names) => {
    const warnings: string[] = [];
    await rabbitmq(options)(testBackendContext('default', (warning) => warnings.push(warning)));
    expect(warnings).toEqual(names.map((name) => expect.stringContaining(`"${name}"`)));
    expect(warnings.join()).not.toContain('hunter2');
  });

  it.each([
    'url',
    'connectTimeoutMs',
    'confirmTimeoutMs',
    'queuePrefix',
    'queueType',
    'delays',
    'maxPriority',
    'messageTtl',
    'holdGranularityMs',
  ])('uses the default for %s: null', (option) => {
    expect(rabbitMqSettings({ [option]: null })).toEqual(rabbitMqSettings({}));
  });

  it.each([
    [{ url: undefined }, 1],
    [{ url: null }, 1],
    [{}, 0],
    [{ url: 'AMQP://127.0.0.1,localhost' }, 0],
  ])('warns only if a URL that is missing by mistake leads to localhost: %o', async (options, count) => {
    const warnings: string[] = [];
    await rabbitmq(options as RabbitMqOptions)(
      testBackendContext('default', (warning) => warnings.push(warning)),
    );
    expect(warnings).toEqual(Array(count).fill(expect.stringMatching(/\burl\b.*localhost/)));
  });

  it('accepts any key of tls', () => {
    expect(rabbitmq({ url: 'amqps://host', tls: { servername: 'host' } })).toBeTypeOf('function');
  });
});
