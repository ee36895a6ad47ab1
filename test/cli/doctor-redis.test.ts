import { describe, expect, test } from 'vitest';
import { clientOf, privateRedis } from '../support/redis/queue.js';
import { documentedPermissions } from '../support/redis/servers.js';
import { isTested } from '../support/servers.js';
import { mentions } from '../support/mentions.js';
import { findingsOf } from './support/findings.js';

async function findingsOn(url: string, topic: string) {
  const { code, about } = await findingsOf({ QUEUE_CONNECTION: 'redis', REDIS_URL: url });
  return { code, findings: about(topic) };
}

/** What no script asks for: the way in, and what serves warnings alone. */
const NOT_ASKED = ['hello', 'info', 'config|get', 'select', 'evalsha', 'eval', 'ping', 'time'];

describe.runIf(isTested('redis'))('doctor on Redis', () => {
  test('warns of eviction and of a server that keeps nothing, with a fix for each', async () => {
    const server = await privateRedis(['--maxmemory', '100mb', '--maxmemory-policy', 'allkeys-lru']);
    const { code, findings } = await findingsOn(server.url, 'settings');
    expect(code).toBe(0);
    expect(findings).toMatchObject([
      {
        level: 'warning',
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
