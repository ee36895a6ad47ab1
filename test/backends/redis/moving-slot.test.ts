import type { Cluster, Redis } from 'ioredis';
import { describe, expect, it } from 'vitest';
import { queueKey } from '../../../lib/backends/redis/keyspace.js';
import type { NewJob } from '../../../lib/contract/index.js';
import { waitFor } from '../../support/eventually.js';
import { idOf, newJob, openRedis, privateCluster } from '../../support/redis/queue.js';
import { documentedPermissions } from '../../support/redis/servers.js';
import { isTested } from '../../support/servers.js';

interface Move {
  readonly slot: number;
  readonly from: Redis;
  readonly to: Redis;
  readonly toId: string;
}

/** Begins to move the slot of a queue to another node; its keys stay where they are. */
async function beginMove(cluster: Cluster, queue: string): Promise<Move> {
  const slot = (await cluster.cluster('KEYSLOT', queueKey('kinetis_queue', queue, 'pending'))) as number;
  const masters = cluster.nodes('master');
  const from = masters.find(
    ({ options }) => cluster.slots[slot]?.[0] === `127.0.0.1:${options.port}`,
  ) as Redis;
  const to = masters.find((node) => node !== from) as Redis;
  const [fromId, toId] = await Promise.all(
    [from, to].map((node) => node.call('cluster', 'myid') as Promise<string>),
  );
  await to.call('cluster', 'setslot', slot, 'importing', fromId ?? '');
  await from.call('cluster', 'setslot', slot, 'migrating', toId ?? '');
  return { slot, from, to, toId: toId ?? '' };
}

async function endMove({ slot, from, to, toId }: Move): Promise<void> {
  const keys = (await from.call('cluster', 'getkeysinslot', slot, 100)) as string[];
  const { host = '', port = 0 } = to.options;
  if (keys.length > 0) await from.call('migrate', host, port, '', 0, 5_000, 'keys', ...keys);
  for (const node of [to, from]) await node.call('cluster', 'setslot', slot, 'node', toId);
}

describe.runIf(isTested('redis-cluster'))('a queue whose slot moves to another node', () => {
  it('accepts plain pushes from a user with ASKING, rejects others, and continues on the new node', async () => {
    const cluster = await privateCluster();
    const rules = documentedPermissions().onCluster;
    for (const node of cluster.client.nodes('master')) {
      await node.acl('SETUSER', 'queue', ...rules);
      await node.acl('SETUSER', 'shy', ...rules, '-asking');
    }
    const openAs = (username: string) => {
      const redisOptions = { username, password: 'hunter2' };
      return openRedis({ cluster: { nodes: cluster.nodes, options: { redisOptions } } });
    };
    const [backend, shy] = [await openAs('queue'), await openAs('shy')];
    const [first, second] = [newJob(), newJob()];
    for (const own of [backend, shy]) await own.store([newJob({ queue: 'other' })]);
    await backend.store([first]);
    // The old node redirects the commands for a queue that has no keys.
    const moves = [await beginMove(cluster.client, 'mail'), await beginMove(cluster.client, 'empty')];
    const statuses = async (own: typeof backend, jobs: readonly NewJob[]) =>
      (await own.store(jobs)).map(({ status }) => status);
    const onTheWay = newJob();
    expect(await statuses(backend, [onTheWay, newJob({ queue: 'empty' })])).toEqual(['applied', 'applied']);
    expect(await statuses(shy, [newJob({ queue: 'empty' })])).toEqual(['refused']);
    // A job with a priority needs several keys, and some have moved by now.
    for (const own of [backend, shy]) {
      expect(await statuses(own, [newJob({ priority: 1 })])).toEqual(['refused']);
    }
    for (const move of moves) await endMove(move);
    await waitFor('a push to the other node', async () => {
      return (await backend.store([second]))[0]?.status === 'applied';
    });
    expect((await backend.reserve(['mail'], 5)).map(idOf)).toEqual([first.id, onTheWay.id, second.id]);
    expect(await moves[0]?.to.zcard(queueKey('kinetis_queue', 'mail', 'leased'))).toBe(3);
    const denied = await Promise.all(cluster.client.nodes('master').map((node) => node.acl('LOG')));
    expect(
      denied
        .flatMap((log) => log as unknown[])
        .map(String)
        .filter((entry) => entry.includes('queue')),
    ).toEqual([]);
  });
});

describe.runIf(isTested('redis-cluster'))(
  'a shard of the state store whose slot moves to another node',
  () => {
    it('rejects writes during the move, and has its records afterwards', async () => {
      const cluster = await privateCluster();
      const store = (await openRedis({ cluster: { nodes: cluster.nodes } })).stateStore();
      const write = async (ifVersion: string | null, version: string) =>
        (await store.write([{ kind: 'k', name: 'a', ifVersion, put: { version, value: '' } }]))[0]?.status;
      expect(await write(null, 'v1')).toBe('applied');
      // The record is in shard 0, which has the hash tag of a queue of that name.
      const move = await beginMove(cluster.client, '0');
      expect(await write('v1', 'v2')).toBe('refused');
      await endMove(move);
      await waitFor('a write to the other node', async () => (await write('v1', 'v2')) === 'applied');
    });
  },
);
