import type { Redis } from 'ioredis';
import { describe, expect, it, onTestFinished } from 'vitest';
import { STATE_SCRIPTS } from '../../../lib/backends/redis/scripts.generated.js';
import {
  ServerRefused,
  type StatePut,
  type StateStore,
  type StateWrite,
} from '../../../lib/contract/index.js';
import { waitFor } from '../../support/eventually.js';
import { mentions } from '../../support/mentions.js';
import { freePorts } from '../../support/network/free-port.mjs';
import { TcpProxy } from '../../support/network/tcp-proxy.js';
import { clientOf, newPrefix, openRedis, privateRedis, privateCluster } from '../../support/redis/queue.js';
import { openRecordedRedis } from '../../support/redis/recording.js';
import { documentedPermissions, keysOf, redisTestUrl } from '../../support/redis/servers.js';
import { isTested } from '../../support/servers.js';

const PAST = { at: 1 };
const LATER = { inMs: 3_600_000 };
const LEASE = { limit: 100, leaseMs: 60_000 };
const listed = (position: number) => ({ listed: { group: 'g', position } });

function write(name: string, ifVersion: string | null, put: Partial<StatePut> | null = {}): StateWrite {
  return { kind: 'k', name, ifVersion, put: put && { version: 'v1', value: name, ...put } };
}

function numbered(count: number): string[] {
  return Array.from({ length: count }, (_, index) => `r${index}`);
}

async function statuses(store: StateStore, writes: readonly StateWrite[]): Promise<string[]> {
  return (await store.write(writes)).map(({ status }) => status);
}

async function create(
  store: StateStore,
  count: number,
  put: (index: number) => Partial<StatePut>,
): Promise<void> {
  const writes = numbered(count).map((name, index) => write(name, null, put(index)));
  expect(new Set(await statuses(store, writes))).toEqual(new Set(['applied']));
}

async function openStore() {
  const { prefix, client } = newPrefix();
  const backend = await openRedis({ prefix });
  return { prefix, client, backend, store: backend.stateStore() };
}

/** Runs every script, and leaves the store empty. */
async function useEverything(store: StateStore): Promise<void> {
  await store.connect();
  await create(store, 40, (index) => ({ ...listed(index), due: PAST, expires: index < 30 ? LATER : PAST }));
  await removeEverything(store);
}

async function removeEverything(store: StateStore): Promise<void> {
  expect((await store.claimDue('k', LEASE)).records).toHaveLength(30);
  const writes = [write('r0', 'v1', { ...listed(-1), value: 'x'.repeat(10_000) }), write('r1', 'v1', null)];
  expect(await statuses(store, writes)).toEqual(['applied', 'applied']);
  expect(await store.removeExpired(100)).toBe(10);
  expect((await store.list('k', 'g', { limit: 100 })).records).toHaveLength(29);
  expect(await store.trim('k', 'g', { keep: 0, limit: 100 })).toBe(29);
}

async function deniedCommands(nodes: readonly Redis[]): Promise<string[]> {
  return (await Promise.all(nodes.map((node) => node.acl('LOG')))).flat().map(String);
}

describe.runIf(isTested('redis'))('the Redis state store', () => {
  it('keeps its stored format, and is not mistaken for a queue', async () => {
    const { prefix, client, backend, store } = await openStore();
    const put = { value: 'a\nb', due: { at: 5 }, expires: { at: 9e12 }, ...listed(-2) };
    const [outcome] = await store.write([
      write('a', null, put),
      ...[...'bcdefgh'].map((name) => write(name, null)),
    ]);
    const now = outcome?.status === 'applied' && outcome.now;
    const key = (shard: number, name: string): string => `${prefix}:state:{${shard}}:${name}`;
    const fields = await Promise.all([0, 1, 2, 3].map((shard) => client.hkeys(key(shard, 'records'))));
    expect(fields.map((each) => each.toSorted().join('').replaceAll('k\t', ''))).toEqual([
      'ae',
      'bf',
      'cg',
      'dh',
    ]);
    expect(await client.hget(key(0, 'records'), 'k\ta')).toBe(
      `0000000000000005\n0009000000000000\n${now}\ng\t-9007199254740990\nv1\na\nb`,
    );
    expect(await client.zrange(key(0, 'due'), '0', '-1')).toEqual(['k\t0000000000000005\ta']);
    expect(await client.zrange(key(0, 'listed'), '0', '-1')).toEqual(['k\tg\t-9007199254740990\ta']);
    expect(Number(await client.zscore(key(0, 'expiry'), 'k\ta'))).toBe(9e12);
    expect(await keysOf(client, prefix)).toHaveLength(7);
    expect(await backend.queues()).toEqual([]);
  });

  it('leaves no key behind when its records are gone', async () => {
    const { prefix, client, store } = await openStore();
    await useEverything(store);
    expect(await keysOf(client, prefix)).toEqual([]);
  });

  it('needs one request for a batch or an idle poll, whatever the number of records', async () => {
    const { backend, recordScripts } = await openRecordedRedis(newPrefix().prefix);
    const store = backend.stateStore();
    for (const call of [
      () => create(store, 9_000, (index) => ({ ...listed(index), due: LATER, expires: LATER })),
      () => store.read('k', numbered(9_000)),
      () => store.claimDue('k', LEASE),
      () => store.removeExpired(1_000),
      () => store.trim('k', 'g', { keep: 9_000, limit: 1_000 }),
    ]) {
      const scripts = recordScripts();
      await call();
      expect(scripts()).toHaveLength(1);
    }
  });

  it('leases the earliest records of all shards first', async () => {
    const { store } = await openStore();
    await create(store, 40, (index) => ({ due: { at: index + 1 } }));
    const { records, nextDueAt } = await store.claimDue('k', { ...LEASE, limit: 7 });
    expect([records.map(({ name }) => name).toSorted(), nextDueAt]).toEqual([numbered(7), 8]);
  });

  it('finds a record that was created again with the due time of its expired predecessor', async () => {
    const { store } = await openStore();
    await create(store, 1, () => ({ due: PAST, expires: PAST }));
    expect(await store.claimDue('k', LEASE)).toMatchObject({ records: [], nextDueAt: null });
    await create(store, 1, () => ({ due: PAST }));
    expect((await store.claimDue('k', LEASE)).records).toHaveLength(1);
  });

  it('keeps the start of a group when several processes trim it at once', async () => {
    const { prefix, store } = await openStore();
    const stores = [store, (await openRedis({ prefix })).stateStore(), store];
    await create(store, 500, listed);
    const deleted = await Promise.all(stores.map((each) => each.trim('k', 'g', { keep: 100, limit: 1_000 })));
    expect(deleted.reduce((sum, count) => sum + count)).toBe(400);
    expect((await store.list('k', 'g', { limit: 500 })).records.map(({ name }) => name)).toEqual(
      numbered(100),
    );
  });

  it('treats a malformed record as absent, and removes its index entries', async () => {
    const { prefix, client, store } = await openStore();
    await create(store, 20, (index) => ({ ...listed(index), due: PAST }));
    for (const key of await keysOf(client, prefix)) {
      if (key.endsWith(':records') && (await client.hexists(key, 'k\tr19')))
        await client.hset(key, 'k\tr19', '{}');
    }
    expect((await store.read('k', ['r19'])).records).toEqual([null]);
    expect((await store.claimDue('k', LEASE)).records).toHaveLength(19);
    await store.trim('k', 'g', { keep: 19, limit: 5 });
    expect(await store.count('k', 'g')).toBe(19);
    expect(await statuses(store, [write('r19', null)])).toEqual(['applied']);
  });

  it('writes nothing if one of its keys holds other data', async () => {
    const { prefix, client, store } = await openStore();
    await client.set(`${prefix}:state:{3}:listed`, 'other');
    const writes = numbered(20).map((name) => write(name, null, listed(0)));
    expect(new Set(await statuses(store, writes))).toEqual(new Set(['refused']));
    expect(await keysOf(client, prefix)).toHaveLength(1);
    await expect(store.connect()).rejects.toBeInstanceOf(ServerRefused);
  });

  it.each([
    ['lost', false],
    ['stalled', true],
  ])('reports a write with a %s reply as unknown, and does not send it again', async (_, silently) => {
    const { prefix, store: direct } = await openStore();
    await create(direct, 1, () => ({}));
    let sent = 0;
    const reader = () => (chunk: Buffer) => {
      const writes = chunk.includes(STATE_SCRIPTS.write.sha);
      sent += Number(writes);
      return { writes, commits: writes };
    };
    const url = redisTestUrl();
    const proxy = await TcpProxy.open({ host: url.hostname, port: Number(url.port) || 6379, reader });
    onTestFinished(() => proxy.close());
    url.host = `127.0.0.1:${proxy.port}`;
    const store = (await openRedis({ url: url.href, prefix, commandTimeoutMs: 1_000 })).stateStore();
    const read = async () => (await store.read('k', ['r0']).catch(() => null))?.records[0]?.version;
    await waitFor('the connection', read);
    void proxy.lose('answer', { silently });
    expect(await statuses(store, [write('r0', 'v1', { version: 'v2' })])).toEqual(['unknown']);
    await waitFor('the write to show', async () => (await read()) === 'v2');
    expect(sent).toBe(1);
  });

  it('rejects only new records on a full server', async () => {
    const server = await privateRedis();
    const store = (await openRedis({ url: server.url })).stateStore();
    await create(store, 40, (index) => ({ ...listed(index), due: PAST, expires: index < 30 ? LATER : PAST }));
    await clientOf(server).config('SET', 'maxmemory', '1');
    expect(
      await store.write([
        write('new', null),
        write('r2', null),
        write('r3', 'v1', { ...listed(3), due: PAST }),
      ]),
    ).toMatchObject([
      { status: 'refused', error: { code: 'QUEUE_SERVER_REFUSED', message: expect.stringContaining('OOM') } },
      { status: 'conflict' },
      { status: 'applied' },
    ]);
    await removeEverything(store);
  });

  it('works with the documented permissions, and names each extra one that is missing', async () => {
    const server = await privateRedis();
    const client = clientOf(server);
    const { rules, forState } = documentedPermissions();
    await client.acl('SETUSER', 'queue', ...rules, ...forState);
    const store = (await openRedis({ url: server.url.replace('//', '//queue:hunter2@') })).stateStore();
    await useEverything(store);
    expect(await deniedCommands([client])).toEqual([]);
    for (const permission of forState.filter((rule) => rule.startsWith('+'))) {
      await client.acl('SETUSER', 'queue', ...forState, permission.replace('+', '-'));
      await expect(store.connect()).rejects.toThrow(mentions(permission));
    }
  });
});

describe.runIf(isTested('redis-cluster'))('the state store on a cluster', () => {
  it('spreads over the nodes, works with the documented permissions, and fails only on a lost node', async () => {
    const cluster = await privateCluster(['--cluster-require-full-coverage', 'no']);
    const nodes = cluster.client.nodes('master');
    const { onCluster, forState } = documentedPermissions();
    for (const node of nodes) await node.acl('SETUSER', 'queue', ...onCluster, ...forState);
    const options = { redisOptions: { username: 'queue', password: 'hunter2' } };
    const store = (await openRedis({ cluster: { nodes: cluster.nodes, options } })).stateStore();
    await useEverything(store);
    expect(await deniedCommands(nodes)).toEqual([]);
    await create(store, 40, () => ({}));
    for (const node of nodes) expect(await node.dbsize()).toBeGreaterThan(0);
    await cluster.kill(0);
    const outcomes = await statuses(
      store,
      numbered(40).map((name) => write(name, 'v1', null)),
    );
    expect(outcomes).toContain('applied');
    expect(outcomes.some((status) => status === 'refused' || status === 'unknown')).toBe(true);
  });

  it('works on a cluster behind one address, which rejects a script for several shards', async () => {
    const [bus] = await freePorts(1);
    const server = await privateRedis(['--cluster-enabled', 'yes', '--cluster-port', String(bus)]);
    const client = clientOf(server);
    await client.call('cluster', 'addslotsrange', 0, 16_383);
    await waitFor('the cluster', async () => (await client.cluster('INFO')).includes('cluster_state:ok'));
    const backend = await openRedis({ url: server.url });
    expect(await backend.commit({ writes: [write('a', null)] })).toEqual({ status: 'unsupported' });
    await useEverything(backend.stateStore());
  });
});
