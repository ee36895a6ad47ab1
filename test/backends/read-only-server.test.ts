// A blue/green switch: the old server turns read-only and gets no more changes, and its host name moves to the new one.
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import type { BackendFactory } from '../../lib/contract/index.js';
import { connectQueue, defineJob, memory, type QueueClient } from '../../lib/index.js';
import { redis } from '../../lib/redis.js';
import { migrateSqlQueue, sql } from '../../lib/sql.js';
import { deferred, waitFor } from '../support/eventually.js';
import { freePort } from '../support/network/free-port.mjs';
import { TcpProxy } from '../support/network/tcp-proxy.js';
import { started } from '../support/processes/private-server.js';
import { clientOf, privateRedis } from '../support/redis/queue.js';
import { isTested } from '../support/servers.js';
import { newPrivateMariadb } from '../support/sql/private-mariadb.js';
import { newPrivatePostgres } from '../support/sql/private-postgres.js';
import { newQueueDatabase } from '../support/sql/server-queue.js';
import { administer, driverNamed } from '../support/sql/servers.js';

class Work extends defineJob<string>('Work') {}

/** Returns a backend that reaches a server through a port. */
type Open = (port: number, options?: object) => BackendFactory;

interface Server {
  readonly port: number;
  turnReadOnly(): Promise<unknown>;
  /** The number of connections that wait for notifications. */
  listeners?(): Promise<number>;
}

const openRedis: Open = (port, options) => redis({ url: `redis://127.0.0.1:${port}`, ...options });

async function redisServer(): Promise<Server> {
  const server = await privateRedis();
  const admin = clientOf(server);
  return {
    port: server.port,
    turnReadOnly: async () => admin.call('replicaof', '127.0.0.1', await freePort()),
    listeners: async () => String(await admin.client('LIST')).split(' sub=1 ').length - 1,
  };
}

function sqlTarget(name: 'postgresql' | 'mariadb', readOnly: readonly string[]) {
  const [user, database] = name === 'postgresql' ? ['postgres', 'postgres'] : ['root', 'shop'];
  const connectionOf = (port: number) => ({ driver: name, host: '127.0.0.1', port, user, database });
  const open: Open = (port, options) => sql({ connection: connectionOf(port), ...options });
  async function start(): Promise<Server> {
    const server = await started(await (name === 'postgresql' ? newPrivatePostgres() : newPrivateMariadb()));
    onTestFinished(() => server.remove());
    const shared = driverNamed(name);
    const address = { host: '127.0.0.1', port: server.port, user };
    const driver = { ...shared, open: (options) => shared.open({ ...address, ...options }) };
    if (name === 'mariadb') await administer(driver, 'create database shop');
    await migrateSqlQueue(connectionOf(server.port));
    const orm = await driver.open({ dbName: database });
    onTestFinished(() => orm.close(true));
    const listening = "select 1 from pg_stat_activity where query like 'listen %'";
    const listeners = async () => (await orm.em.getConnection().execute(listening)).length;
    const turnReadOnly = () => administer(driver, readOnly);
    return { port: server.port, turnReadOnly, ...(name === 'postgresql' && { listeners }) };
  }
  return { open, start };
}

async function connect(connections: Parameters<typeof connectQueue>[0]) {
  const events: string[] = [];
  const note = ({ event }) => void events.push(event);
  const client = await connectQueue(connections, { logger: { log: note, warn: note, error: note } });
  onTestFinished(() => client.close());
  return Object.assign(client, { events });
}

/** Starts a worker, and returns whether its `/ready` would pass. */
async function work(client: QueueClient, queue: string, handler: () => unknown = () => undefined) {
  client.handle(Work, handler);
  const { worker } = (await client.workers.start({ queues: [queue], concurrency: 1 })) as any;
  const isReady = (): boolean => worker.status.reached;
  await waitFor(`the worker of "${queue}"`, isReady);
  return isReady;
}

/** Acts as a host name: a new connection goes where it points now, and an open one stays where it is. */
async function nameOf({ port }: Server) {
  const target = { host: '127.0.0.1', port };
  const proxy = await TcpProxy.open(target);
  onTestFinished(() => proxy.close());
  return {
    port: proxy.port,
    cut: () => proxy.cut(),
    moveTo: (server: Server) => (target.port = server.port),
  };
}

/** Returns a function that advances `performance.now()`. Timers are not affected. */
function skippingClock(): (seconds: number) => void {
  const now = performance.now.bind(performance);
  let skippedMs = 0;
  const clock = vi.spyOn(performance, 'now').mockImplementation(() => now() + skippedMs);
  onTestFinished(() => clock.mockRestore());
  return (seconds) => void (skippedMs += seconds * 1_000);
}

const SET_READ_ONLY = 'set default_transaction_read_only = on';
const ofDatabase = sqlTarget('postgresql', [`alter database postgres ${SET_READ_ONLY}`]);
const TARGETS = [
  { title: 'PostgreSQL (a setting of the database)', backend: 'postgres', ...ofDatabase },
  { title: 'PostgreSQL (which drops its connections)', backend: 'postgres', ...ofDatabase, drops: true },
  {
    title: 'PostgreSQL (a setting of the server)',
    backend: 'postgres',
    ...sqlTarget('postgresql', [`alter system ${SET_READ_ONLY}`, 'select pg_reload_conf()']),
  },
  { title: 'MariaDB', backend: 'mariadb', ...sqlTarget('mariadb', ['set global read_only = on']) },
  { title: 'Redis', backend: 'redis', open: openRedis, start: redisServer },
];

for (const { title, backend, open, start, ...target } of TARGETS) {
  const options = { tags: ['release'], timeout: 180_000 };
  it.runIf(isTested(backend))(`every kind of process leaves a read-only ${title}`, options, async () => {
    const [blue, green] = [await start(), await start()];
    const name = await nameOf(blue);
    const tracking = { stateStore: true };
    const [before, after] = [await connect(open(blue.port)), await connect(open(green.port, tracking))];
    const ran: string[] = [];
    const limits = { limited: { concurrency: 2 } };
    const [running, finish] = [deferred(), deferred()];
    await before.admin.pause('paused');
    await before.queue.push(new Work('long'), { queue: 'busy' });
    const idle = await connect(open(name.port, tracking));
    const workers = [
      await work(idle, 'idle', () => ran.push('idle')),
      await work(await connect(open(name.port, { limits })), 'limited', () => ran.push('limited')),
      await work(await connect(open(name.port)), 'paused', () => ran.push('paused')),
      await work(await connect(open(name.port)), 'busy', () => (running.resolve(), finish.promise)),
      await work(
        await connect({ default: memory({ stateStore: 'state' }), state: open(name.port) }),
        'other',
      ),
    ];
    const reader = await connect(open(name.port, tracking));
    onTestFinished(() => finish.resolve());
    await Promise.all([running.promise, reader.queue.counts('unserved')]);

    await blue.turnReadOnly();
    if ('drops' in target) name.cut();
    await waitFor('/ready to fail', () => workers.every((isReady) => !isReady()));
    expect(idle.events).toContain('worker.connection-lost');
    // A reader may have been pointed at a replica on purpose.
    expect(await reader.queue.counts('busy')).toMatchObject({ reserved: 1 });

    name.moveTo(green);
    const id = await after.queue.push(new Work('new'), { queue: 'idle', track: true });
    for (const queue of ['limited', 'paused']) await after.queue.push(new Work('new'), { queue });
    await waitFor('/ready to pass', () => workers.every((isReady) => isReady()));
    await waitFor('the jobs', () => ran.length === 3);
    await waitFor(
      'the status',
      async () => (await reader.queue.job(id as string).status())?.state === 'succeeded',
    );
    await waitFor('the listeners to leave', async () => !(await blue.listeners?.()));
    await waitFor('the log', () => idle.events.includes('worker.connection-restored'));
  });
}

describe.runIf(isTested('redis'))('on a Redis that has become a replica', () => {
  it('a reader keeps getting answers, and none is stale ten seconds after the name has moved', async () => {
    const [blue, green] = [await redisServer(), await redisServer()];
    const name = await nameOf(blue);
    const skip = skippingClock();
    const { queue } = await connect(openRedis(name.port));
    const readReady = async () =>
      (await Promise.all([1, 2, 3].map(() => queue.counts('default')))).map(({ ready }) => ready);
    await queue.push(new Work('old'));
    await blue.turnReadOnly();
    skip(11);
    expect(await readReady()).toEqual([1, 1, 1]);
    name.moveTo(green);
    skip(11);
    expect(await readReady()).toEqual([0, 0, 0]);
  });

  it('a worker is not ready while that server is its state store', async () => {
    const [blue, green] = [await redisServer(), await redisServer()];
    const name = await nameOf(blue);
    const client = await connect({ default: memory({ stateStore: 'state' }), state: openRedis(name.port) });
    const isReady = await work(client, 'default');
    await blue.turnReadOnly();
    await waitFor('/ready to fail', () => !isReady());
    name.moveTo(green);
    await waitFor('/ready to pass', isReady);
  });
});

it.runIf(isTested('postgres'))('an idle worker is not ready while its database is read-only', async () => {
  const driver = driverNamed('postgresql');
  const connection = await newQueueDatabase(driver);
  const skip = skippingClock();
  const isReady = await work(await connect(sql({ connection, idlePollSeconds: 0.05 })), 'default');
  await administer(driver, `alter database ${connection.database} ${SET_READ_ONLY}`);
  await waitFor('/ready to fail', () => !isReady());
  await administer(driver, `alter database ${connection.database} reset all`);
  skip(6);
  await waitFor('/ready to pass', isReady);
});
