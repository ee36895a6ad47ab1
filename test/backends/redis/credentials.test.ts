import { setTimeout as delayed } from 'node:timers/promises';
import { inspect } from 'node:util';
import { Cluster, Redis } from 'ioredis';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { Queue } from '../../../lib/bullmq.js';
import { ConnectionFailed, type QueueBackend } from '../../../lib/contract/index.js';
import { BROKEN_PASSWORDS, hangs } from '../../support/backends/broken-passwords.js';
import { waitFor } from '../../support/eventually.js';
import type { PrivateRedis } from '../../support/redis/private-server.js';
import { clientOf, newJob, openRedis, privateCluster, privateRedis } from '../../support/redis/queue.js';
import { startSentinel } from '../../support/redis/sentinel.js';
import { isTested } from '../../support/servers.js';

/** Creates the only user who may use the queue. `rotate()` replaces its credentials and closes its connections. */
async function expiringUser(...servers: readonly PrivateRedis[]) {
  const admins = servers.map(clientOf);
  const login = { username: 'app', password: 'token' };
  const rotate = async (username = 'app'): Promise<void> => {
    for (const admin of admins) await admin.acl('DELUSER', login.username);
    Object.assign(login, { username, password: `${login.password}+` });
    for (const admin of admins)
      await admin.acl('SETUSER', username, 'on', `>${login.password}`, '~*', '&*', '+@all');
  };
  await rotate();
  for (const admin of admins) await admin.acl('SETUSER', 'default', 'resetkeys', 'resetchannels', '-cluster');
  return { login, rotate, password: async () => login.password };
}

const pushes = (backend: QueueBackend) =>
  waitFor('a push', async () => (await backend.store([newJob()]))[0]?.status === 'applied');

async function expectRecovery(where: object, broken: () => Promise<string>, working: () => Promise<string>) {
  let current = broken;
  const backend = await openRedis({ ...where, username: 'app', password: () => current() });
  const error: unknown = await backend.count('mail').catch((thrown: unknown) => thrown);
  expect(error).toBeInstanceOf(ConnectionFailed);
  expect(String(error)).toContain('password function');
  expect(inspect(error, { depth: 9 })).not.toContain('hunter2');
  current = working;
  await pushes(backend);
}

describe.runIf(isTested('redis'))('renewed Redis credentials', () => {
  it('come from a function or a getter, however the server is named', async () => {
    const server = await privateRedis();
    const { login, rotate, password } = await expiringUser(server);
    const sentinel = await startSentinel(server.port);
    const parts = { host: '127.0.0.1', port: server.port, username: 'app' };
    const url = `redis://app:expired@127.0.0.1:${server.port}`;
    const getter = { get: () => login.password, enumerable: true };
    const ways = [
      { ...parts, password, options: {} },
      { url, password },
      { url, options: { password } },
      { url: server.url, username: 'app', password },
      { options: sentinel.options, username: 'app', password },
      { options: Object.defineProperty({ ...parts }, 'password', getter) },
      { options: Object.assign(Object.create(Object.defineProperty({}, 'password', getter)), parts) },
      { url: url.replace(':expired', ''), options: Object.defineProperty({}, 'password', getter) },
    ];
    const backends = await Promise.all(ways.map(openRedis));
    await Promise.all(backends.map(pushes));
    await rotate();
    await Promise.all(backends.map(pushes));
    expect((await backends[0]?.count('mail'))?.ready).toBe(2 * ways.length);
  });

  it("come from the application's client, also for a subscriber", async () => {
    const server = await privateRedis();
    const { login, rotate } = await expiringUser(server);
    const client = new Redis(server.url, { ...login, lazyConnect: true });
    const backend = await openRedis({ client });
    const subscriber = (await backend.redisConnection().newSubscriber()).on('error', () => undefined);
    onTestFinished(() => subscriber.disconnect());
    await Promise.all([pushes(backend), subscriber.connect()]);
    await rotate('next');
    Object.assign(client.options, login);
    await pushes(backend);
    expect(await waitFor('a login', () => subscriber.acl('WHOAMI').catch(() => false))).toBe('next');
  });

  it.each(['function', 'getter'])('come from a %s in the BullMQ classes and their client', async (way) => {
    const server = await privateRedis();
    const { login, rotate, password } = await expiringUser(server);
    const property = way === 'function' ? { value: password } : { get: () => login.password };
    const parts = { host: '127.0.0.1', port: server.port, username: 'app' };
    const connection = Object.defineProperty(parts, 'password', { ...property, enumerable: true });
    const queue = new Queue('mail', { connection }).on('error', () => undefined);
    onTestFinished(() => queue.close());
    const client = await queue.client;
    await queue.add('welcome', {});
    await rotate();
    await queue.add('welcome', {});
    expect(await waitFor('a login', () => client.acl('WHOAMI').catch(() => false))).toBe('app');
  });
});

describe.runIf(isTested('redis'))('a password function', () => {
  it.each(BROKEN_PASSWORDS)('that %s causes a transient error', async (_how, broken) => {
    const server = await privateRedis();
    await expectRecovery({ url: server.url }, broken, (await expiringUser(server)).password);
  });

  it('that returns an empty token once is called again', async () => {
    const server = await privateRedis();
    await clientOf(server).config('SET', 'requirepass', 'token');
    const password = vi.fn<() => string>(() => 'token').mockReturnValueOnce('');
    await pushes(
      await openRedis({ url: server.url, password, options: { enableReadyCheck: false, protocol: 2 } }),
    );
  });

  it('that hangs causes a transient error', { tags: ['release'] }, async () => {
    const server = await privateRedis();
    await expectRecovery(
      { url: server.url, commandTimeoutMs: 1_000 },
      hangs,
      (await expiringUser(server)).password,
    );
  });

  it('that hangs does not keep a client from ending', async () => {
    const password = vi.fn<typeof hangs>(hangs);
    const backend = await openRedis({ url: (await privateRedis()).url, password, commandTimeoutMs: 600_000 });
    const client = await backend.redisConnection().client();
    client.connect().catch(() => undefined);
    await backend.close();
    await waitFor('the end', () => client.status === 'end');
    expect(password).toHaveBeenCalledOnce();
  });
});

describe.runIf(isTested('redis-cluster'))('on a cluster', { tags: ['release'] }, () => {
  it('renewed credentials reach every connection, also from a slow function', async () => {
    const { nodes, servers } = await privateCluster();
    const { login, rotate, password } = await expiringUser(...servers);
    const client = new Cluster([...nodes], { redisOptions: { ...login }, lazyConnect: true });
    const ways = [
      { client },
      { cluster: { nodes, options: { redisOptions: { username: 'app', password } } } },
      { cluster: { nodes }, username: 'app', password: () => delayed(1_100).then(password) },
    ];
    const backends = await Promise.all(ways.map(openRedis));
    await Promise.all(backends.map(pushes));
    await rotate();
    Object.assign(client.options.redisOptions ?? {}, login);
    for (const backend of backends) {
      await pushes(backend);
      const subscriber = await backend.redisConnection().newSubscriber();
      expect(await subscriber.acl('WHOAMI')).toBe('app');
    }
  });

  it('a broken password function causes a transient error', async () => {
    const { nodes, servers } = await privateCluster();
    const { password } = await expiringUser(...servers);
    for (const broken of [hangs, ...BROKEN_PASSWORDS.map(([, each]) => each)])
      await expectRecovery({ cluster: { nodes }, commandTimeoutMs: 1_000 }, broken, password);
  });
});
