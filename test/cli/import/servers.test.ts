import { Queue, Worker } from 'bullmq';
import { expect, onTestFinished, test } from 'vitest';
import { startRedisCluster } from '../../support/redis/private-cluster.js';
import { PrivateRedis } from '../../support/redis/private-server.js';
import { plainClient } from '../../support/redis/servers.js';
import { isTested } from '../../support/servers.js';
import { waitFor } from '../../support/eventually.js';
import { commandLine, jsonOf } from '../support/command-line.js';
import { folderWith } from '../support/config-file.js';
import { closing, HOUR, importFixture } from './fixture.js';

test.runIf(isTested('redis'))(
  'a worker counts only in its database, and is found without CLIENT LIST',
  async () => {
    const server = await PrivateRedis.start();
    onTestFinished(() => server.remove());
    const url = `${server.url}/1`;
    const { old, options, add, run } = await importFixture({ url });
    await add(1);
    await closing(
      new Worker(old.name, null, { ...options, connection: { url: server.url } }),
    ).waitUntilReady();
    expect(await run()).toMatchObject({ code: 0, tally: { imported: 1 } });

    const client = plainClient(new URL(url));
    onTestFinished(() => client.disconnect());
    closing(new Worker(old.name, async () => {}, options));
    await waitFor('the worker', async () => (await client.exists(old.toKey('stalled-check'))) === 1);
    await client.acl('SETUSER', 'default', '-client');
    expect(await run()).toMatchObject({ code: 1, out: '' });
    await client.del(old.toKey('stalled-check'));
    expect(await run()).toMatchObject({ code: 0 });
  },
);

test.runIf(isTested('redis-cluster'))(
  'it imports from a cluster and exports to it',
  { tags: ['release'] },
  async () => {
    const cluster = await startRedisCluster();
    onTestFinished(() => cluster.remove());
    const old = closing(new Queue('{mail}', { connection: cluster.client }));
    await old.add('welcome', {}, { delay: HOUR });
    await old.upsertJobScheduler('hourly', { every: HOUR });
    const folder = await folderWith({
      'config.mjs': `
      import { redis } from ${JSON.stringify(`${process.cwd()}/lib/redis.ts`)};
      export default { default: redis(${JSON.stringify({ cluster: { nodes: cluster.nodes }, stateStore: true })}) };`,
    });
    const argv = ['import', 'bullmq', '--queue={mail}', '--config=config.mjs'];
    expect(await jsonOf(argv, { folder })).toMatchObject({ code: 0, json: { queues: [{ imported: 2 }] } });
    expect(await commandLine(argv.with(0, 'export'), { folder })).toMatchObject({ code: 0 });
    expect([await old.count(), await old.getJobSchedulersCount()]).toEqual([3, 1]);
    const { json } = await jsonOf(['doctor', '--queue=_mail_,plain', '--config=config.mjs'], { folder });
    expect(json.findings.filter(({ topic }) => topic === 'bullmq')).toMatchObject([{ level: 'warning' }]);
    closing(new Worker(old.name, async () => {}, { connection: cluster.client }));
    await waitFor('the worker', async () => (await cluster.client.exists(old.toKey('stalled-check'))) === 1);
    expect(await commandLine(argv, { folder })).toMatchObject({ code: 1 });
  },
);
