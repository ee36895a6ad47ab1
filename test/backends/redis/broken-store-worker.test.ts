import type { ChainableCommander, Redis } from 'ioredis';
import { describe, expect, it, onTestFinished } from 'vitest';
import { queueKey } from '../../../lib/backends/redis/keyspace.js';
import { Work } from '../../support/apps/work.job.js';
import { waitFor } from '../../support/eventually.js';
import { clientOf, LONG_TIMEOUT, openRedis, privateRedis } from '../../support/redis/queue.js';
import { ServerWorkers } from '../../support/processes/server-workers.js';
import { queueOver } from '../../support/sql/server-queue.js';
import { isTested } from '../../support/servers.js';

const DELAYED = queueKey('kinetis_queue', 'work', 'delayed');
const PENDING = queueKey('kinetis_queue', 'work', 'pending');

const troubles: readonly {
  readonly what: string;
  readonly code: string;
  begin(transaction: ChainableCommander): ChainableCommander;
  end(client: Redis): Promise<unknown>;
}[] = [
  {
    what: 'a key of the wrong type',
    code: 'WRONGTYPE',
    begin: (transaction) => transaction.sadd(PENDING, 'a stranger'),
    end: (client) => client.del(PENDING),
  },
  {
    what: 'too few replicas',
    code: 'NOREPLICAS',
    begin: (transaction) => transaction.config('SET', 'min-replicas-to-write', '1'),
    end: (client) => client.config('SET', 'min-replicas-to-write', '0'),
  },
];

describe.runIf(isTested('redis'))('a worker process', () => {
  it('survives a broken key, and runs the due jobs after the fix', async () => {
    const server = await privateRedis(['--appendonly', 'yes']);
    const client = clientOf(server);
    const queue = queueOver(await openRedis({ url: server.url }));
    const fixture = new ServerWorkers({ driver: 'redis', url: server.url, ...LONG_TIMEOUT }, 90);
    onTestFinished(() => fixture.close());
    const worker = fixture.startWorker();
    await queue.push(new Work(0, 'quick'));
    await fixture.history.seen('JobSucceeded', 1);
    for (const [index, { what, code, begin, end }] of troubles.entries()) {
      await queue.push(new Work(index + 1, 'quick'), { delaySeconds: 3_600 });
      // The job becomes due and the store breaks in one transaction, so the worker cannot get in between.
      const [member = ''] = await client.zrangeBuffer(DELAYED, '0', '0');
      await begin(client.multi().zadd(DELAYED, 'XX', 1, member)).exec();
      await waitFor(`the worker to meet ${what}`, () =>
        fixture.logged('error').some((line) => JSON.stringify(line).includes(code)),
      );
      expect(await client.zcard(DELAYED), 'it is where it was').toBe(1);
      expect(fixture.history.count('start')).toBe(index + 1);
      await end(client);
      await fixture.history.seen('JobSucceeded', index + 2);
    }
    expect(worker.child.exitCode).toBeNull();
    expect(await fixture.stop()).toEqual([0]);
    expect(fixture.history.of('start').map(({ n, attempt }) => [n, attempt])).toEqual([
      [0, 1],
      [1, 1],
      [2, 1],
    ]);
    expect(fixture.printed()).toEqual([]);
  });
});
