// @module-tag no-server
import dns from 'node:dns';
import { Cluster, Redis } from 'ioredis';
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { importIoRedis, openClient, plainClient } from '../../../lib/backends/redis/open-client.js';
import { redisSettings } from '../../../lib/backends/redis/redis.options.js';
import { Sockets } from '../../../lib/backends/redis/sockets.js';

const host = 'queue.test';
const url = `redis://${host}`;
const node = { host, port: 6379 };
/** Managed clusters with TLS need this, so that each connection looks up the name itself. */
const dnsLookup = (name: string, done: (error: null, address: string) => void) => done(null, name);
const defaults = Reflect.get(Redis, 'defaultOptions');
const { family: installedDefault } = defaults;

/** The family of the first lookup. No name resolves, so nothing is contacted. */
let asked: Promise<number>;
beforeEach(() => {
  // As in ioredis 5.4.
  defaults.family = 4;
  asked = new Promise((resolve) => {
    vi.spyOn(dns, 'lookup').mockImplementation(((_name, { family }, done) => {
      resolve(family ?? 0);
      process.nextTick(done, Object.assign(new Error('not found'), { code: 'ENOTFOUND' }));
    }) as never);
  });
});
afterEach(() => {
  defaults.family = installedDefault;
  vi.restoreAllMocks();
});

const CASES: [string, () => object, number][] = [
  ['a URL', () => ({ url }), 0],
  ['a host', () => ({ host }), 0],
  ['an undefined family', () => ({ options: { host, family: undefined } }), 0],
  ['sentinels', () => ({ options: { sentinels: [node], name: 'main' } }), 0],
  ['a cluster', () => ({ cluster: { nodes: [node], options: { dnsLookup } } }), 0],
  ['a Cluster client', () => ({ client: new Cluster([node], { dnsLookup, lazyConnect: true }) }), 0],
  ['a family in the URL', () => ({ url: `${url}?family=4` }), 4],
  ['a family in the options', () => ({ url, options: { family: 6 } }), 6],
  ['the family of a sentinel', () => ({ options: { sentinels: [{ ...node, family: 4 }], name: 'main' } }), 4],
  [
    'the family of a node',
    () => ({ cluster: { nodes: [{ ...node, family: 6 }], options: { dnsLookup } } }),
    6,
  ],
  [
    'the family of a cluster',
    () => ({ cluster: { nodes: [node], options: { dnsLookup, redisOptions: { family: 4 } } } }),
    4,
  ],
  ['the family of a client', () => ({ client: new Redis({ host, family: 4, lazyConnect: true }) }), 4],
];

describe.each(['the queue', "BullMQ's queue.client"])('%s', (owner) => {
  test.each(CASES)('with %s looks up the right kind of address', async (_, options, family) => {
    const [ioredis, sockets] = [await importIoRedis(), new Sockets(1_000)];
    const { source } = redisSettings(options());
    const client =
      owner === 'the queue' ? openClient(ioredis, source, sockets) : plainClient(ioredis, source);
    onTestFinished(() => (client.disconnect(), sockets.close()));
    client.on('error', () => undefined);
    client.ping().catch(() => undefined);
    expect(await asked).toBe(family);
  });
});
