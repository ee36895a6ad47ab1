import { Redis } from 'ioredis';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { Queue } from '../../../lib/bullmq.js';
import { waitFor } from '../../support/eventually.js';
import { freePort } from '../../support/network/free-port.mjs';
import { clientOf, newJob, openRedis, privateRedis } from '../../support/redis/queue.js';
import { knowsReplica, startSentinel } from '../../support/redis/sentinel.js';
import { isTested } from '../../support/servers.js';

async function clientsOf(server: Redis, pattern: RegExp): Promise<string[]> {
  const lines = String(await server.client('LIST')).split('\n');
  return lines.filter((line) => pattern.test(line)).map((line) => line.split(' ')[0] ?? '');
}

const hasListeners = (sentinel: Redis, count: number) =>
  waitFor(`${count} listeners`, async () => (await clientsOf(sentinel, / sub=1 /)).length === count);

async function replicated() {
  const master = await privateRedis(['--repl-diskless-sync-delay', '0']);
  const replica = clientOf(await privateRedis(['--replicaof', '127.0.0.1', String(master.port)]));
  await waitFor('the replica', async () => (await replica.info()).includes('master_link_status:up'));
  return { port: master.port, master: clientOf(master), replica };
}

describe.runIf(isTested('redis'))('behind Sentinel, the queue', () => {
  it('listens for failovers until it is closed, unless that is turned off', async () => {
    const { admin, options } = await startSentinel((await privateRedis()).port);
    await (await openRedis({ options: { ...options, failoverDetector: false } })).connect();
    await (await openRedis({ options, url: 'redis://?failoverDetector=false' })).connect();
    const client = new Redis({ ...options, lazyConnect: true });
    const backends = [await openRedis({ options }), await openRedis({ client })];
    const queue = new Queue('mail', { connection: options });
    onTestFinished(() => queue.close());
    await Promise.all([queue.getJobCounts(), ...backends.map((backend) => backend.connect())]);
    await hasListeners(admin, 3);
    await admin.client('KILL', 'TYPE', 'PUBSUB');
    await hasListeners(admin, 3);
    await Promise.all([queue, ...backends].map((each) => each.close()));
    await hasListeners(admin, 0);
  });

  it('stops listening when its client stops reconnecting', async () => {
    const master = await privateRedis();
    const { admin, options } = await startSentinel(master.port);
    await (await openRedis({ options: { ...options, retryStrategy: () => null } })).connect();
    await hasListeners(admin, 1);
    await master.kill();
    await hasListeners(admin, 0);
  });

  it('names a password function of the sentinels that throws, and connects once it works', async () => {
    const { admin, options } = await startSentinel((await privateRedis()).port);
    await admin.acl('SETUSER', 'app', 'on', '>hunter2', '&*', '+@all');
    const sentinelPassword = vi.fn().mockRejectedValue(new RangeError('secret'));
    const backend = await openRedis({ options: { ...options, sentinelUsername: 'app', sentinelPassword } });
    const error = await backend.connect().catch((thrown) => thrown);
    expect(error.message).toContain('RangeError');
    expect(error.message).not.toContain('secret');
    sentinelPassword.mockResolvedValue('hunter2');
    await waitFor('a push', async () => (await backend.store([newJob()]))[0].status === 'applied');
  });

  it('works quietly if one sentinel is down and another forbids the subscription', async () => {
    const printed = vi.spyOn(console, 'error');
    onTestFinished(() => printed.mockRestore());
    const { admin, options } = await startSentinel((await privateRedis()).port);
    await admin.acl('SETUSER', 'app', 'on', '>hunter2', '&*', '+@all');
    options.sentinels.push({ host: '127.0.0.1', port: await freePort() });
    const login = { sentinelUsername: 'app', sentinelPassword: async () => 'hunter2' };
    const backend = await openRedis({
      options: { ...options, ...login },
    });
    await backend.connect();
    await hasListeners(admin, 1);
    await admin.acl('SETUSER', 'app', 'resetchannels');
    await waitFor('a rejection', async () => String(await admin.acl('LOG')).includes('+switch-master'));
    expect(await backend.store([newJob()])).toEqual([{ status: 'applied' }]);
    expect(printed).not.toHaveBeenCalled();
  });

  it(
    'follows a planned failover at once, and ignores that of another master',
    { tags: ['release'] },
    async () => {
      const [main, other] = [await replicated(), await replicated()];
      const { admin, options } = await startSentinel(main.port, [
        `sentinel monitor other 127.0.0.1 ${other.port} 1`,
      ]);
      const backend = await openRedis({ options: { ...options, connectionName: 'queue' } });
      await backend.connect();
      const before = await clientsOf(main.master, /name=queue/);
      const failOver = async (name: string, port: number): Promise<void> => {
        await knowsReplica(admin, name);
        await admin.call('sentinel', 'failover', name);
        await waitFor(
          'the switch',
          async () => !String(await admin.call('sentinel', 'master', name)).includes(`port,${port}`),
        );
      };
      await failOver('other', other.port);
      await backend.count('mail');
      expect(await clientsOf(main.master, /name=queue/)).toEqual(before);

      await failOver('main', main.port);
      await waitFor('a push', async () => (await backend.store([newJob()]))[0]?.status === 'applied');
      expect(await main.replica.llen('kinetis_queue:{mail}:pending')).toBe(1);
    },
  );
});
