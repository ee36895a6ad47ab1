import { inspect } from 'node:util';
import { describe, expect, it, onTestFinished } from 'vitest';
import { ConnectionFailed, ServerRefused, type StoreOutcome } from '../../../lib/contract/index.js';
import { waitFor } from '../../support/eventually.js';
import { freePorts } from '../../support/network/free-port.mjs';
import type { PrivateRedis } from '../../support/redis/private-server.js';
import {
  clientOf,
  idOf,
  newJob,
  openRedis,
  privateRedis,
  privateCluster,
} from '../../support/redis/queue.js';
import { isTested } from '../../support/servers.js';
import { TcpProxy } from '../../support/network/tcp-proxy.js';

function errorOf(outcome: StoreOutcome | undefined): Error | null {
  return outcome !== undefined && 'error' in outcome ? outcome.error : null;
}

const everythingOf = (value: unknown): string =>
  inspect(value, { depth: Infinity, maxArrayLength: null, maxStringLength: null, showHidden: true });

/** A proxy that drops requests of one command; the target may be changed for later connections. */
async function wireTo({ port }: PrivateRedis, losing = '') {
  const target = { host: '127.0.0.1', port };
  const reader = () => (chunk: Buffer) => {
    const writes = chunk.toString('latin1').toLowerCase().includes(`\r\n${losing}\r\n`);
    return { writes, commits: writes };
  };
  const options = Object.assign(target, { reader });
  const wire = await TcpProxy.open(options);
  onTestFinished(() => wire.close());
  return { wire, options, url: `redis://127.0.0.1:${wire.port}` };
}

describe.runIf(isTested('redis'))('the queue', () => {
  it('leaves a master that became a replica for the one that has its address now', async () => {
    const [first, second] = [await privateRedis(), await privateRedis()];
    const { options, url } = await wireTo(first);
    const backend = await openRedis({ url });
    await backend.store([newJob()]);
    await clientOf(first).call('replicaof', '127.0.0.1', second.port);
    options.port = second.port;
    const [outcome] = await backend.store([newJob()]);
    expect(errorOf(outcome)).toBeInstanceOf(ServerRefused);
    const job = newJob();
    await waitFor(
      'a push to the new master',
      async () => (await backend.store([job]))[0]?.status === 'applied',
    );
    expect((await backend.reserve(['mail'], 5)).map(idOf)).toEqual([job.id]);
  });

  it('also leaves that master while it is idle, and moves its subscription', async () => {
    const [first, second] = [await privateRedis(), await privateRedis()];
    const { options, url } = await wireTo(first);
    const backend = await openRedis({ url });
    const subscribed = (server: PrivateRedis) => {
      const client = clientOf(server);
      return waitFor('the subscription', async () => (await client.pubsub('CHANNELS')).length === 1);
    };
    await backend.reserve(['mail'], 1);
    await backend.waitForWork(['mail'], { timeoutMs: 1, limit: 1, signal: new AbortController().signal });
    await subscribed(first);
    // It follows a master that does not exist, so it never sees a job again.
    await clientOf(first).call('replicaof', '127.0.0.1', ...(await freePorts(1)));
    options.port = second.port;
    await expect(backend.reserve(['mail'], 1)).rejects.toBeInstanceOf(ServerRefused);
    await (await openRedis({ url: second.url })).store([newJob()]);
    await waitFor('the job', async () => (await backend.reserve(['mail'], 1).catch(() => []))[0]);
    await subscribed(second);
  });

  it('connects again by itself when the given options let ioredis give up', async () => {
    const server = await privateRedis();
    const backend = await openRedis({ url: server.url, options: { retryStrategy: () => null } });
    await backend.store([newJob()]);
    await server.kill();
    // A push that is sent before the loss is noticed has an unknown outcome.
    await waitFor(
      'a rejected push',
      async () => errorOf((await backend.store([newJob()]))[0]) instanceof ConnectionFailed,
    );
    await server.start();
    await waitFor('a push', async () => (await backend.store([newJob()]))[0]?.status === 'applied');
  });

  it('reports a push as not sent if registering its queue got no response', async () => {
    const server = await privateRedis();
    const { wire, url } = await wireTo(server, 'sadd');
    const backend = await openRedis({ url });
    await backend.connect();
    const lost = wire.lose('answer');
    const [outcome] = await backend.store([newJob()]);
    await lost;
    expect(outcome?.status).toBe('refused');
    expect(errorOf(outcome)).toBeInstanceOf(ConnectionFailed);
    expect(await backend.queues()).toEqual([]);
  });
});

describe.runIf(isTested('redis'))('an error, including its causes, does not contain', () => {
  it('a payload', async () => {
    const server = await privateRedis();
    const backend = await openRedis({ url: server.url });
    await backend.store([newJob()]);
    await clientOf(server).config('SET', 'maxmemory', '1');
    const [outcome] = await backend.store([newJob({ args: { token: 'hunter2' } })]);
    expect(everythingOf(outcome)).toMatch(/OOM/);
    expect(everythingOf(outcome)).not.toMatch(/hunter2/);
  });
});

describe.runIf(isTested('redis-cluster'))('the queue on a cluster', () => {
  it('reports a push to a cluster that is down as refused, not as unknown', async () => {
    const cluster = await privateCluster();
    // The client retries a cluster that is down until the timeout.
    const backend = await openRedis({ cluster: { nodes: cluster.nodes }, commandTimeoutMs: 5_000 });
    const queues = Array.from({ length: 12 }, (_, index) => `q${index}`);
    await backend.store(queues.map((queue) => newJob({ queue })));
    for (const node of cluster.client.nodes('master')) {
      await node.flushall();
      await node.call('cluster', 'flushslots');
    }
    const outcomes = await backend.store(queues.map((queue) => newJob({ queue })));
    for (const outcome of outcomes) {
      expect(errorOf(outcome)).toBeInstanceOf(ServerRefused);
      expect(errorOf(outcome)?.message).toMatch(/CLUSTERDOWN/);
    }
  });
});

describe.runIf(isTested('redis-cluster'))(
  'an error of a cluster, including its causes, does not contain',
  () => {
    it('a password', async () => {
      const cluster = await privateCluster();
      for (const node of cluster.client.nodes('master')) await node.config('SET', 'requirepass', 'right');
      const redisOptions = { password: 'hunter2' };
      const backend = await openRedis({ cluster: { nodes: cluster.nodes, options: { redisOptions } } });
      const error = await backend.connect().catch((thrown: unknown) => thrown);
      expect(everythingOf(error)).toMatch(/WRONGPASS/);
      expect(everythingOf(error)).not.toMatch(/hunter2/);
    });
  },
);
