import { Cluster, Redis } from 'ioredis';
import { describe, expect, it, onTestFinished } from 'vitest';
import { redisSettings } from '../../../lib/backends/redis/redis.options.js';
import { ConnectionFailed, QueueConfigurationException } from '../../../lib/contract/index.js';
import { redis, type RedisOptions } from '../../../lib/redis.js';
import { expectLazyConnection, expectNeedsPackage } from '../../support/backends/factory.js';
import { testBackendContext } from '../../../lib/testing/conformance/harness.js';
import { newJob } from '../../support/backends/jobs.js';
import { clientOf, privateRedis } from '../../support/redis/queue.js';
import { isTested } from '../../support/servers.js';

const INVALID: readonly [why: string, options: { readonly [option: string]: unknown }, names: RegExp][] = [
  ['a URL of another protocol', { url: 'http://user:hunter2@host' }, /\burl\b/],
  ['an unencoded password', { url: 'redis://:hunter2/#@host' }, /encodeURIComponent/],
  ['a password with a bare percent sign', { url: 'redis://:hunter2%zz@host' }, /encodeURIComponent/],
  ['a database that is not a number', { url: 'redis://:hunter2@host/undefined' }, /\bdatabase\b/],
  ['a database from a variable that is not set', { options: { db: Number.NaN } }, /\bdb\b/],
  ['a node that is not a URL', { cluster: { nodes: ['hunter2'] } }, /\bcluster\.nodes\b/],
  ['a cluster that is not an object', { cluster: null }, /\bcluster\b/],
  ['a URL that is not a string', { url: 7 }, /\burl\b/],
  ['a URL as the host', { host: 'redis://user:hunter2@host' }, /\bhost\b/],
  ['a port that is not a number', { port: 'tcp://host:6379' }, /\bport\b/],
  ['a negative database', { db: -1 }, /\bdb\b/],
  ['a TLS option that is unclear', { tls: 'yes' }, /\btls\b/],
  ['both a URL and a cluster', { url: 'redis://host', cluster: { nodes: [{}] } }, /url.*cluster/],
  ['a cluster without nodes', { cluster: { nodes: [] } }, /\bcluster\.nodes\b/],
  ['options alongside a cluster', { cluster: { nodes: [{}] }, options: {} }, /\boptions\b/],
  ['options that are not an object', { options: 'tls' }, /\boptions\b/],
  ['a client of another library', { client: { get: () => null } }, /\bclient\b/],
  ['a prefix that moves the hash tag', { prefix: 'app:{a}' }, /\bprefix\b/],
  ['no lease', { leaseSeconds: 0 }, /\bleaseSeconds\b/],
  ['an infinite timeout', { commandTimeoutMs: Infinity }, /\bcommandTimeoutMs\b/],
  ['a timeout that no timer can hold', { commandTimeoutMs: 3e9 }, /commandTimeoutMs.*2,?147,?483,?647/],
  ['a retention that keeps nothing', { failedJobs: { maxCount: 0 } }, /failedJobs\.maxCount/],
];

describe.runIf(isTested('memory'))('redis()', () => {
  it.each(INVALID)('rejects %s', (_why, options, names) => {
    const call = (): unknown => redis(options as RedisOptions);
    expect(call).toThrow(QueueConfigurationException);
    expect(call).toThrow(names);
    expect(call).not.toThrow(/hunter2/);
  });

  it('accepts null for an option with a default, and options that a class provides', async () => {
    const defaults = { prefix: null, leaseSeconds: null, commandTimeoutMs: null };
    expect((await openWith(defaults)).backend.leaseSeconds).toBe(90);
    class Options {
      readonly #seconds = 7;
      get leaseSeconds(): number {
        return this.#seconds;
      }
    }
    expect((await redis(new Options())(testBackendContext())).leaseSeconds).toBe(7);
  });

  it('names ioredis if it cannot be loaded', () => expectNeedsPackage('ioredis', redis()));

  it('makes no connection before the first use', () =>
    expectLazyConnection((host) => redis({ url: `redis://:hunter2@${host}`, commandTimeoutMs: 40_000 })));
});

/** Opens a backend with exactly these options. */
async function openWith(options: object) {
  const warnings: string[] = [];
  const context = testBackendContext('default', (message) => warnings.push(message));
  const backend = await redis({ commandTimeoutMs: 40_000, ...options })(context);
  onTestFinished(() => backend.close());
  return { backend, warnings };
}

describe.runIf(isTested('memory'))('an option of redis() that has no effect', () => {
  const url = 'redis://app:p%40ss@127.0.0.1:7000/2';
  const client = new Redis(url, { lazyConnect: true });
  const sentinel = { sentinels: [{ host: '127.0.0.1' }], name: 'a' };
  const ways = Object.entries<(settings: object) => object>({
    'a URL': (settings) => ({ url, ...settings }),
    'a URL, in options': (options) => ({ url, options }),
    'a URL, as its parameter': (settings) => ({ url: `${url}?${new URLSearchParams({ ...settings })}` }),
    'a client': (settings) => ({ client, ...settings }),
    options: (settings) => ({ options: client.options, ...settings }),
    'a cluster': (settings) => ({ cluster: { nodes: [url] }, ...settings }),
    'a cluster client': (settings) => ({ client: new Cluster([url], { lazyConnect: true }), ...settings }),
  });

  it.each(ways)('is rejected if it conflicts with %s, and accepted if it agrees', async (_way, beside) => {
    const conflicts = { host: 'staging', port: 6379, db: 0, username: 'hunter2', password: 'hunter2' };
    for (const [key, value] of Object.entries(conflicts)) {
      const call = (): unknown => redis(beside({ [key]: value }));
      expect(call).toThrow(QueueConfigurationException);
      expect(call).toThrow(`"${key}"`);
      expect(call).not.toThrow('hunter2');
    }
    const equal = { host: 'localhost', port: '7000', db: 2, username: 'app', password: 'p@ss' };
    expect((await openWith(beside(equal))).warnings).toEqual([]);
  });

  it.each<[object, RegExp]>([
    [{ url: 'redis://127.0.0.1', db: 2 }, /"db"/],
    [{ url: 'redis://127.0.0.1', password: 'hunter2' }, /"password"/],
    [{ url: 'redis://:a@127.0.0.1', options: { username: 'app' } }, /"username"/],
    [{ cluster: { nodes: ['redis://127.0.0.1?db=1'] } }, /"db"/],
    [{ port: Number.NaN }, /\bport\b/],
    [{ url: 'rediss://127.0.0.1', tls: false }, /"tls"/],
    [{ url: 'rediss://127.0.0.1', options: { tls: null } }, /options\.tls/],
    [{ url: 'redis://127.0.0.1?tls=false' }, /"tls"/],
    [{ client, tls: true }, /"tls"/],
    [{ options: { ...sentinel, tls: {}, enableTLSForSentinelMode: false } }, /"tls"/],
  ])('is rejected in case %#', (options, names) => {
    expect(() => redis(options)).toThrow(QueueConfigurationException);
    expect(() => redis(options)).toThrow(names);
  });

  it.each([
    { url: 'redis://127.0.0.1', port: 6379, db: 0, username: 'default', tls: false },
    { url: 'redis://127.0.0.1', options: { port: 7000, db: 2, password: 'a' } },
    { url, options: { password: () => 'token' } },
    { url, port: Number.NaN },
    { client: new Redis('rediss://127.0.0.1', { lazyConnect: true }), tls: true },
    { options: { ...sentinel, password: 'a' }, host: '127.0.0.1', password: 'a' },
  ])('is accepted in case %#', async (options) => {
    expect((await openWith(options)).warnings).toEqual([]);
  });

  it.each([
    [{ url: 'redis://127.0.0.1?ssl=true&ssl_cert_reqs=hunter2' }, ['ssl', 'ssl_cert_reqs']],
    [{ url: 'redis://127.0.0.1?maxRetriesPerRequest=3' }, ['maxRetriesPerRequest']],
    [{ url: 'redis://127.0.0.1?db=2&family=0&password=hunter2&connectionName=a' }, []],
  ])('is named in a warning if it is a URL parameter: %j', async (options, names) => {
    const { warnings } = await openWith(options);
    expect(warnings).toEqual(names.map((name) => expect.stringContaining(`"${name}"`)));
    expect(warnings.join()).not.toContain('hunter2');
  });

  it('is not warned about if it comes from a variable that is not set', async () => {
    const { warnings } = await openWith({
      url: 'redis://127.0.0.1',
      host: undefined,
      password: '',
      db: null,
    });
    expect(warnings).toEqual([]);
  });
});

describe.runIf(isTested('memory'))('the keyPrefix of ioredis', () => {
  const url = 'redis://127.0.0.1';
  const node = { host: '127.0.0.1', port: 6379 };
  const lazy = { lazyConnect: true };
  const keyPrefix = 'staging:';
  const ways = Object.entries({
    options: () => ({ url, options: { keyPrefix } }),
    'the URL': () => ({ url: `${url}?keyPrefix=${keyPrefix}` }),
    'a client': () => ({ client: new Redis(url, { keyPrefix, ...lazy }) }),
    'the options of a cluster': () => ({ cluster: { nodes: [node], options: { keyPrefix } } }),
    'the options of its nodes': () => ({
      cluster: { nodes: [node], options: { redisOptions: { keyPrefix } } },
    }),
    'the URL of a node': () => ({ cluster: { nodes: [`${url}?keyPrefix=${keyPrefix}`] } }),
    'a cluster client': () => ({ client: new Cluster([node], { redisOptions: { keyPrefix }, ...lazy }) }),
  });

  it.each(ways)('in %s is rejected unless the prefix contains it', async (_way, options) => {
    expect(() => redis(options())).toThrow(QueueConfigurationException);
    expect(() => redis({ ...options(), prefix: 'shop' })).toThrow('"keyPrefix"');
    expect((await openWith({ ...options(), prefix: 'staging:shop' })).warnings).toEqual([]);
  });
});

describe.runIf(isTested('memory'))('an option that should name the server', () => {
  it.each([
    [{ url: undefined }, 'url'],
    [{ url: undefined, options: { family: 4 } }, 'url'],
    [{ url: 'redis://' }, 'url'],
    [{ host: undefined, port: '6379' }, 'host'],
    [{ host: '' }, 'host'],
    [{ client: undefined }, 'client'],
    [{ cluster: undefined }, 'cluster'],
    [{ options: undefined }, 'options'],
    [{ options: { host: undefined } }, 'options.host'],
    [{ options: { sentinels: [{ host: undefined }], name: 'a' } }, 'options.sentinels'],
    [{ cluster: { nodes: [{ host: undefined, port: 7000 }] } }, 'cluster.nodes'],
  ])('is named in a warning if it is empty: %o', async (options, name) => {
    expect((await openWith(options)).warnings).toEqual([expect.stringMatching(`${name} .*localhost`)]);
  });

  it.each([
    {},
    { port: 6380 },
    { url: undefined, host: '127.0.0.1' },
    { url: undefined, options: { path: '/a' } },
  ])('gets no warning if it is left out, or another names the server: %o', async (options) =>
    expect((await openWith(options)).warnings).toEqual([]),
  );
});

describe.runIf(isTested('redis'))('the keys that BullMQ users write', () => {
  it('name the server, the user and the database, also as strings', async () => {
    const server = await privateRedis();
    const client = clientOf(server);
    await client.acl('SETUSER', 'app', 'on', '>hunter2', '~*', '&*', '+@all');
    const login = { username: 'app', password: 'hunter2' };
    const { backend, warnings } = await openWith({
      host: '127.0.0.1',
      port: `${server.port}`,
      db: '3',
      tls: false,
      ...login,
    });
    expect(await backend.store([newJob()])).toEqual([{ status: 'applied' }]);
    expect(await client.client('LIST')).toMatch(/db=3 .*user=app/);
    expect(warnings).toEqual([]);
  });

  it('work as URL parameters too, which cannot make the client resend a command', async () => {
    const server = await privateRedis();
    const url = `redis://127.0.0.1:${server.port}?db=3&autoResendUnfulfilledCommands=false`;
    const { backend } = await openWith({ url });
    expect(await backend.store([newJob()])).toEqual([{ status: 'applied' }]);
    expect(await clientOf(server).client('LIST')).toMatch(/db=3 /);
    expect(redisSettings({ url }).source).toMatchObject({ url: `redis://127.0.0.1:${server.port}?db=3` });
  });
});

it.runIf(isTested('redis'))('stores no job in database 0 if the server lacks the chosen one', async () => {
  const server = await privateRedis();
  const { backend } = await openWith({ url: `redis://127.0.0.1:${server.port}/99999` });
  const failure = { code: new ConnectionFailed('').code, message: expect.stringContaining('99999') };
  await expect(backend.count('mail')).rejects.toMatchObject(failure);
  expect(await backend.store([newJob()]).catch((error: unknown) => [{ error }])).toMatchObject([
    { error: failure },
  ]);
  expect(await clientOf(server).dbsize()).toBe(0);
});
