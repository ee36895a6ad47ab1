import { describe, expect, it } from 'vitest';
import { redis } from '../../../lib/redis.js';
import { testBackendContext } from '../../../lib/testing/conformance/harness.js';
import { clientOf, LONG_TIMEOUT, privateRedis } from '../../support/redis/queue.js';
import type { PrivateRedis } from '../../support/redis/private-server.js';
import { isTested } from '../../support/servers.js';

async function warningsOn(server: PrivateRedis, user = ''): Promise<string[]> {
  const warnings: string[] = [];
  const url = server.url.replace('//', `//${user}`);
  const backend = await redis({ url, ...LONG_TIMEOUT })(
    testBackendContext('default', (message) => warnings.push(message)),
  );
  await backend.connect();
  await backend.close();
  return warnings;
}

describe.runIf(isTested('redis'))('at start', () => {
  it('a server that persists nothing is warned about', async () => {
    const server = await privateRedis();
    expect(await warningsOn(server)).toEqual([expect.stringMatching(/appendonly/)]);
  });

  it('a server whose eviction may take whole queues is warned about', async () => {
    const server = await privateRedis(['--appendonly', 'yes', '--maxmemory-policy', 'allkeys-lru']);
    expect(await warningsOn(server), 'without a limit nothing is evicted').toEqual([]);
    await clientOf(server).config('SET', 'maxmemory', '100mb');
    expect(await warningsOn(server)).toEqual([expect.stringMatching(/allkeys-lru/)]);
    await clientOf(server).config('SET', 'maxmemory-policy', 'noeviction');
    expect(await warningsOn(server)).toEqual([]);
  });

  it('a server that hides its settings causes no warning', async () => {
    const server = await privateRedis();
    const client = clientOf(server);
    await client.acl('SETUSER', 'shy', 'on', '>secret', '~*', '&*', '+@all', '-info', '-config');
    expect(await warningsOn(server, 'shy:secret@')).toEqual([]);
  });
});
