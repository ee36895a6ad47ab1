import { mkdirSync, rmdirSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { newJob } from '../support/backends/jobs.js';
import { waitFor } from '../support/eventually.js';
import { clientOf, openRedis, privateCluster, privateRedis } from '../support/redis/queue.js';
import { documentedPermissions } from '../support/redis/servers.js';
import { isTested } from '../support/servers.js';
import { mentions } from '../support/mentions.js';
import { findingsOf } from './support/findings.js';

async function findingsOn(url: string, topic: string) {
  const { code, about } = await findingsOf({ QUEUE_CONNECTION: 'redis', REDIS_URL: url });
  return { code, findings: about(topic) };
}

const usedBytes = async (client) => Number(/used_memory:(\d+)/.exec(await client.info('memory'))[1]);

async function fillMemory(client, share) {
  for (let n = 0; (await usedBytes(client)) < share * 20 * 2 ** 20; n += 1)
    await client.set(`filler:${n}`, 'x'.repeat(100_000));
}

/** What no script asks for: the way in, and what serves warnings alone. */
const NOT_ASKED = ['hello', 'info', 'config|get', 'select', 'evalsha', 'eval', 'ping', 'time'];

describe.runIf(isTested('redis'))('doctor on Redis', () => {
  test('reports eviction and a server that keeps nothing, with a fix for each', async () => {
    const server = await privateRedis(['--maxmemory', '100mb', '--maxmemory-policy', 'allkeys-lru']);
    const { code, findings } = await findingsOn(server.url, 'settings');
    expect(code).toBe(1);
    expect(findings).toMatchObject([
      {
        level: 'problem',
        message: expect.stringMatching(mentions('maxmemory-policy', 'allkeys-lru')),
        mend: expect.stringContaining('noeviction'),
      },
      {
        level: 'warning',
        message: expect.stringMatching(mentions('appendonly', 'save')),
        mend: expect.stringContaining('appendonly yes'),
      },
    ]);
  });

  test('warns of a server that has only snapshots', async () => {
    const server = await privateRedis(['--save', '3600 1']);
    expect((await findingsOn(server.url, 'settings')).findings).toMatchObject([{ level: 'warning' }]);
  });

  test('finds a server that evicts nothing and keeps all as it should be', async () => {
    const server = await privateRedis(['--appendonly', 'yes']);
    expect((await findingsOn(server.url, 'settings')).findings).toMatchObject([{ level: 'ok' }]);
  });

  test.each(['--maxmemory', '--min-replicas-to-write'])(
    'reports a server that rejects pushes because of %s',
    async (flag) => {
      const { url } = await privateRedis([flag, '1']);
      expect(await findingsOn(url, 'server')).toMatchObject({
        code: 1,
        findings: [{ level: 'ok' }, { cause: 'rejecting' }],
      });
    },
  );

  test('warns once of a nearly full server, which still accepts a small write', async () => {
    const server = await privateRedis(['--maxmemory', '20mb']);
    expect((await findingsOn(server.url, 'server')).findings).toMatchObject([{ level: 'ok' }]);
    await fillMemory(clientOf(server), 0.92);
    const { code, findings } = await findingsOn(server.url, 'server');
    expect([code, findings.filter(({ level }) => level !== 'ok')]).toMatchObject([
      0,
      [{ cause: 'rejecting', message: expect.stringMatching(/9\d %.*maxmemory/) }],
    ]);
  });

  test('reports a server that pushes have filled, although a small write still passes', async () => {
    const server = await privateRedis(['--maxmemory', '4mb']);
    const backend = await openRedis({ url: server.url });
    const push = async () =>
      (await backend.store([newJob({ args: { text: 'x'.repeat(20_000) } })]))[0].status;
    while ((await push()) === 'applied');
    expect((await backend.checkServer()).write).toMatchObject({ status: 'rejecting' });
  });

  test('reports a server that cannot save, and its pushes name the disk', async () => {
    const server = await privateRedis(['--save', '3600 1']);
    const [backend, client] = [await openRedis({ url: server.url }), clientOf(server)];
    // A snapshot cannot take the place of a folder.
    const [, folder] = await client.config('GET', 'dir');
    mkdirSync(join(folder, 'dump.rdb'));
    onTestFinished(() => rmdirSync(join(folder, 'dump.rdb')));
    await client.bgsave();
    await waitFor('the failure', async () => (await client.info()).includes('rdb_last_bgsave_status:err'));
    const naming = { message: expect.stringContaining('disk') };
    expect(await backend.store([newJob()])).toMatchObject([{ status: 'refused', error: naming }]);
    expect(await findingsOn(server.url, 'server')).toMatchObject({
      code: 1,
      findings: expect.arrayContaining([expect.objectContaining({ level: 'problem', ...naming })]),
    });
  });

  test('reports the fullest node of a cluster', { tags: ['release'] }, async () => {
    const { nodes, servers } = await privateCluster(['--maxmemory', '20mb']);
    const backend = await openRedis({ cluster: { nodes } });
    const client = clientOf(servers[1]);
    await client.config('SET', 'maxmemory', Math.round((await usedBytes(client)) / 0.9));
    for (const _ of nodes) expect((await backend.checkServer()).memoryShare).toBeGreaterThan(0.8);
  });

  test("takes a viewer's account for no incident, and names a replica", async () => {
    const server = await privateRedis();
    const client = clientOf(server);
    await client.acl('SETUSER', 'viewer', 'on', '>hunter2', '~*', '&*', '+@all', '-@write');
    const viewer = await findingsOn(server.url.replace('//', '//viewer:hunter2@'), 'writes');
    expect(viewer.findings.at(-1)).toMatchObject({ level: 'ok', cause: 'partly-checked' });
    expect(viewer.code).toBe(0);
    await findingsOn(server.url, 'server');
    expect(await client.dbsize()).toBe(0);
    await client.replicaof('127.0.0.1', new URL((await privateRedis()).url).port);
    expect((await findingsOn(server.url, 'server')).findings.at(-1)?.message).toContain('READONLY');
  });

  test('reports paused writes and a busy script', { tags: ['release'] }, async () => {
    const server = await privateRedis(['--lua-time-limit', '1']);
    const [client, other] = [clientOf(server), clientOf(server)];
    await other.client('PAUSE', 60_000, 'WRITE');
    expect(await findingsOn(server.url, 'server')).toMatchObject({
      code: 1,
      findings: [{ level: 'ok' }, { cause: 'unchecked' }],
    });
    await client.client('UNPAUSE');
    client.eval('while true do end', 0).catch(() => undefined);
    const { read } = await (await openRedis({ url: server.url })).checkServer();
    await other.script('KILL');
    expect(read).toMatchObject({ status: 'rejecting', message: expect.stringContaining('BUSY') });
  });

  test('reports exactly the documented permissions that a user lacks', async () => {
    const server = await privateRedis(['--appendonly', 'yes']);
    const client = clientOf(server);
    const url = server.url.replace('//', '//queue:hunter2@');
    const { rules } = documentedPermissions();
    await client.acl('SETUSER', 'queue', 'reset', ...rules);
    expect((await findingsOn(url, 'grants')).findings).toMatchObject([{ level: 'ok', mend: null }]);
    const commands = rules
      .filter((rule) => rule.startsWith('+'))
      .map((rule) => rule.slice(1))
      .filter((name) => !NOT_ASKED.includes(name));
    expect(commands).not.toEqual([]);
    for (const name of commands) {
      await client.acl('SETUSER', 'queue', 'reset', ...rules, `-${name}`);
      const { code, findings } = await findingsOn(url, 'grants');
      expect(findings).toMatchObject([{ level: 'problem', mend: expect.any(String) }]);
      expect(findings[0]?.message.match(/\+[\w|]+/g)).toEqual([`+${name}`]);
      expect(code).toBe(1);
    }
  });

  test('reports a user that may not run scripts', async () => {
    const server = await privateRedis();
    await clientOf(server).acl(
      'SETUSER',
      'queue',
      'reset',
      ...documentedPermissions().rules,
      '-evalsha',
      '-eval',
    );
    const { findings } = await findingsOn(server.url.replace('//', '//queue:hunter2@'), 'grants');
    expect(findings).toMatchObject([
      { level: 'problem', message: expect.stringMatching(mentions('+eval', '+evalsha')) },
    ]);
  });
});
