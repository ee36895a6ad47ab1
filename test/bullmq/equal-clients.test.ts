import { inspect } from 'node:util';
import { Cluster, Redis } from 'ioredis';
import { describe, expect, onTestFinished, test } from 'vitest';
import { Queue, Worker } from '../../lib/bullmq.js';
import { EqualClients } from '../../lib/bullmq/connection/equal-clients.js';
import { waitFor } from '../support/eventually.js';
import type { PrivateRedis } from '../support/redis/private-server.js';
import { clientOf, privateCluster, privateRedis } from '../support/redis/queue.js';
import { startSentinel } from '../support/redis/sentinel.js';
import { isTested } from '../support/servers.js';

const LOGIN = { username: 'app', password: 'secret-1' };

/** Gives the servers a user, and returns what changes its passwords and closes its connections. */
async function addUser(...servers: readonly PrivateRedis[]) {
  const admins = servers.map(clientOf);
  const accept = async (...passwords: string[]): Promise<void> => {
    const rules = passwords.map((each) => `>${each}`);
    for (const admin of admins)
      await admin.acl('SETUSER', 'app', 'reset', 'on', ...rules, '~*', '&*', '+@all');
    for (const admin of admins) await admin.client('KILL', 'USER', 'app');
  };
  await accept(LOGIN.password);
  const sockets = async () => String(await admins[0].client('LIST')).match(/ user=app /g)?.length ?? 0;
  return { accept, sockets };
}

async function setUp(count = 2) {
  const server = await privateRedis();
  const user = await addUser(server);
  // These never connect, so every socket of the user is one of the queues'.
  const clients = Array.from({ length: count }, () => new Redis(server.url, { ...LOGIN, lazyConnect: true }));
  return { ...user, server, clients, ...queuesOn(clients) };
}

function queuesOn(clients: readonly (Redis | Cluster)[]) {
  const errors: unknown[] = [];
  const queues = clients.map((connection, n) => new Queue(`q${n}`, { connection }));
  for (const queue of queues) {
    queue.on('error', (error) => errors.push(error));
    onTestFinished(() => queue.close());
  }
  return { queues, errors, addToAll: () => Promise.all(queues.map((queue) => queue.add('a', {}))) };
}

// A queue would connect to these servers, which do not exist.
describe('ioredis clients', { tags: ['no-server'] }, () => {
  const retryStrategy = () => 1;
  const lazy = (options = {}) => new Redis({ lazyConnect: true, ...options });
  const cluster = (port = 1, redisOptions = {}) =>
    new Cluster([{ port }], { lazyConnect: true, redisOptions });
  const sentinel = (name = 'main', port = 1) => ({ name, sentinels: [{ port }] });

  function groupOf(client): EqualClients {
    const group = EqualClients.join(client);
    onTestFinished(() => group.leave(client));
    return group;
  }

  test.for(
    Object.entries({
      server: () => lazy({ db: 1, ...LOGIN, tls: { ca: [Buffer.from('a')] }, retryStrategy }),
      sentinels: () => lazy(sentinel()),
      'inline functions': () => lazy({ retryStrategy: () => 1, reconnectOnError: () => true }),
      'inline in a cluster': () => new Cluster([], { lazyConnect: true, clusterRetryStrategy: () => 1 }),
      cluster: () => cluster(1, { ...LOGIN }),
    }),
  )('are equal with the same settings: %s', ([, build]) => {
    expect(groupOf(build())).toBe(groupOf(build()));
  });

  test.for(
    Object.entries({
      host: (n) => lazy({ host: `redis-${n}.invalid` }),
      database: (n) => lazy({ db: n }),
      user: (n) => lazy({ username: `u${n}`, password: 'p' }),
      password: (n) => lazy({ password: `p${n}` }),
      TLS: (n) => lazy({ tls: n ? {} : undefined }),
      'a certificate that may be renewed': () => lazy({ tls: { cert: 'a', key: 'b' } }),
      keyPrefix: (n) => lazy({ keyPrefix: n ? 'a:' : '' }),
      'a function that chooses the server': (n) => lazy({ natMap: () => ({ host: 'a', port: n }) }),
      'another retryStrategy': (n) => lazy({ retryStrategy: n ? () => 1 : () => null }),
      class: () => new (class extends Redis {})({ lazyConnect: true }),
      master: (n) => lazy(sentinel(`m${n}`)),
      sentinels: (n) => lazy(sentinel('main', n + 1)),
      sentinelPassword: (n) => lazy({ ...sentinel(), sentinelPassword: `p${n}` }),
      'cluster nodes': (n) => cluster(n + 1),
      'cluster password': (n) => cluster(1, { password: `p${n}` }),
    }),
  )('are not equal with other settings: %s', ([, build]) => {
    expect(groupOf(build(0))).not.toBe(groupOf(build(1)));
  });

  test('stay together after a rotation, and a client with the old password does not join them', () => {
    const renewed = lazy({ password: 'old' });
    const first = groupOf(renewed);
    renewed.options.password = 'new';
    const later = [renewed, lazy({ password: 'new' }), lazy({ password: 'old' })];
    expect(later.map((client) => groupOf(client) === first)).toEqual([true, true, false]);
  });
});

describe.runIf(isTested('redis'))('ioredis clients with equal settings', () => {
  test('share the sockets of their queues and workers, until the last of those closes', async () => {
    const { clients, queues, addToAll, sockets } = await setUp(5);
    const workers = clients.map(
      (client, n) => new Worker(`q${n}`, async () => n, { connection: client.duplicate() }),
    );
    for (const job of await addToAll()) await waitFor('the job', () => job.isCompleted());
    expect(await sockets()).toBeLessThanOrEqual(2);
    await Promise.all([...queues, ...workers].map((each) => each.close()));
    await waitFor('the sockets to close', async () => (await sockets()) === 0);
  });

  test.for([[[0]], [[1]], [[0, 1]]])(
    'log in with a new password that the clients %j have',
    async ([which]) => {
      const { clients, addToAll, accept } = await setUp();
      await addToAll();
      for (const password of ['secret-2', 'secret-3']) {
        for (const index of which) clients[index].options.password = password;
        await accept(password);
        await addToAll();
      }
    },
  );

  test.for([0, 1])('keep working if the client %i gets a wrong password', async (index) => {
    const { clients, addToAll, accept, sockets } = await setUp();
    await addToAll();
    clients[index].options.password = 'secret-wrong';
    await accept(LOGIN.password);
    await addToAll();
    await waitFor('the probes to close', async () => (await sockets()) === 1);
  });

  test('outlive the client that came first, and no longer use its credentials', async () => {
    const { clients, queues, addToAll, accept } = await setUp();
    await addToAll();
    await queues[0].close();
    clients[0].disconnect();
    clients[1].options.password = 'secret-2';
    await accept('secret-2');
    await queues[1].add('a', {});
    clients[0].options.password = 'secret-3';
    await accept('secret-3');
    await expect(queues[1].add('a', {})).rejects.toThrow(Error);
  });

  test('share nothing with a client of another database', async () => {
    const { clients, queues, addToAll } = await setUp(1);
    const other = queuesOn([clients[0].duplicate({ db: 1 })]);
    await addToAll();
    expect([await queues[0].count(), await other.queues[0].count()]).toEqual([1, 0]);
  });

  test('stay in their database if one of them is changed to another', async () => {
    const { clients, server, addToAll } = await setUp();
    clients[0].options.db = 1;
    await addToAll();
    expect(await clientOf(server).info('keyspace')).not.toContain('db1');
  });

  test('show no password in an error if the server accepts none', async () => {
    const { clients, queues, errors, addToAll, accept } = await setUp();
    await addToAll();
    clients[1].options.password = 'secret-2';
    await accept('secret-3');
    const error = await queues[0].add('a', {}).catch((thrown: unknown) => thrown);
    expect(error).toBeInstanceOf(Error);
    expect(inspect([error, errors], { depth: 12 })).not.toContain('secret-');
  });

  test('log in with the new password of one of them behind Sentinel', async () => {
    const server = await privateRedis();
    const [{ accept }, { options }] = [await addUser(server), await startSentinel(server.port)];
    const clients = [0, 1].map(() => new Redis({ ...options, ...LOGIN, lazyConnect: true }));
    const { addToAll } = queuesOn(clients);
    await addToAll();
    clients[1].options.password = 'secret-2';
    await accept('secret-2');
    await addToAll();
  });
});

describe.runIf(isTested('redis-cluster'))('equal clients of a cluster', { tags: ['release'] }, () => {
  test('log in with the new password of one of them', async () => {
    const { nodes, servers } = await privateCluster();
    const { accept } = await addUser(...servers);
    const clients = [0, 1].map(
      () => new Cluster([...nodes], { redisOptions: { ...LOGIN }, lazyConnect: true }),
    );
    const { addToAll } = queuesOn(clients);
    await addToAll();
    clients[1].options.redisOptions.password = 'secret-2';
    await accept('secret-2');
    await addToAll();
  });
});
