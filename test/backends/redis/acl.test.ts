import { Redis } from 'ioredis';
import { describe, expect, it, onTestFinished } from 'vitest';
import { Queue } from '../../../lib/bullmq.js';
import { ConnectionFailed } from '../../../lib/contract/index.js';
import { waitFor } from '../../support/eventually.js';
import { LazyQueue } from '../../support/lazy-jobs.js';
import {
  clientOf,
  idOf,
  newJob,
  openRedis,
  privateRedis,
  privateCluster,
} from '../../support/redis/queue.js';
import { startSentinel } from '../../support/redis/sentinel.js';
import { documentedPermissions } from '../../support/redis/servers.js';
import { isTested } from '../../support/servers.js';

describe.runIf(isTested('redis'))('a user with the permissions that docs/backends/redis.md lists', () => {
  it('can do everything that the queue does, and nothing to another prefix', async () => {
    const server = await privateRedis();
    const client = clientOf(server);
    await client.acl('SETUSER', 'queue', ...documentedPermissions().rules);
    const url = server.url.replace('//', '//queue:hunter2@');
    const backend = await openRedis({ url });
    await backend.connect();
    const large = newJob({ args: { text: 'x'.repeat(5_000) }, uniqueKey: 'a'.repeat(64), priority: 1 });
    await backend.store([large, newJob(), newJob({ delaySeconds: 60 })]);
    const [item, other] = await backend.reserve(['mail'], 2);
    expect(item === undefined ? null : idOf(item)).toBe(large.id);
    const failure = { cause: 'fatal', error: 'Error', message: '', stack: null } as const;
    await backend.settle([
      { operation: 'extend', receipt: item?.receipt, seconds: 5 },
      { operation: 'fail', receipt: item?.receipt, failure },
      { operation: 'release', receipt: other?.receipt, changes: {}, delaySeconds: 0 },
    ]);
    expect((await backend.listFailed({ limit: 10 })).jobs.map(({ id }) => id)).toEqual([large.id]);
    expect(await backend.retryAllFailed()).toEqual({ retried: 1, duplicates: 0 });
    await backend.pauseQueue('mail');
    await backend.pauseFor('mail', 'acme', 60);
    const { pauses } = await backend.limitControls().interventions.read('mail');
    expect(pauses).toMatchObject([{ since: expect.any(Date) }, { since: expect.any(Date) }]);
    await backend.resumeQueue('mail');
    expect(await backend.queues()).toEqual(['mail']);
    expect((await backend.listJobs({ queue: 'mail', state: 'ready', limit: 10 })).jobs).toHaveLength(2);
    expect(await backend.removeJob('mail', large.id)).toBe(true);
    expect(await backend.count('mail')).toMatchObject({ ready: 1, delayed: 1 });
    await backend.waitForWork(['mail'], { timeoutMs: 1, limit: 1, signal: AbortSignal.timeout(1) });
    await waitFor(
      'the subscriber',
      async () => Number(((await client.pubsub('NUMSUB', 'kinetis_queue:hints')) as unknown[])[1]) === 1,
    );
    const more = Array.from({ length: 60 }, () => newJob());
    await backend.store(more);
    expect((await Array.fromAsync(backend.scanJobs(null).pages())).flat()).toHaveLength(62);
    const ids = more.map(({ id }) => id);
    expect(await backend.removeJobs('mail', ids)).toHaveLength(60);
    expect(await backend.clear('mail')).toBe(2);
    const elsewhere = await openRedis({ url, prefix: 'elsewhere' });
    await expect(elsewhere.reserve(['mail'], 1)).rejects.toThrow('NOPERM');
    const log = (await client.acl('LOG')) as unknown[];
    expect(log.map(String).filter((entry) => !entry.includes('elsewhere'))).toEqual([]);
  });

  it('can run, read, cancel and trim tracked jobs that have no record', async (context) => {
    const server = await privateRedis();
    const client = clientOf(server);
    const { rules, forState } = documentedPermissions();
    await client.acl('SETUSER', 'queue', ...rules, ...forState);
    const backend = await openRedis({ url: server.url.replace('//', '//queue:hunter2@') });
    const queue = new LazyQueue(backend, context, { history: { maxCount: 2 } });
    const [cancelled, crashed] = [await queue.push(), await queue.push('job', { maxAttempts: 2 })];
    const running = await queue.begin();
    expect(await cancelled.cancel()).toBe(true);
    await running.finish();
    await queue.expireLease((await queue.begin()).process);
    const jobs = [
      crashed,
      await queue.push(),
      await queue.push('job', { group: 'acme' }),
      await queue.push(),
    ];
    expect(await jobs[3]?.reschedule({ delaySeconds: 0 })).toBe(true);
    const results = Promise.all(jobs.map((job) => job.result()));
    const worker = queue.start(() => 'done', {}, queue.process({ history: {} }));
    expect(await results).toEqual(Array(4).fill('done'));
    await worker.stop();
    expect(await queue.homesOf(jobs.map(({ id }) => id))).toEqual(['record', 'outcome', 'outcome', 'record']);
    expect((await queue.admin.history.list({ queue: queue.name })).jobs).toHaveLength(4);
    queue.start();
    await waitFor('the trim', async () => (await queue.admin.history.counts(queue.name)).succeeded === 2);
    expect(await queue.admin.history.clear({ queue: queue.name, state: 'succeeded' })).toBe(2);
    expect(((await client.acl('LOG')) as unknown[]).map(String)).toEqual([]);
  });

  it.for(['options', 'client', 'sentinels'])('is denied nothing at a login with %s', async (way) => {
    const server = await privateRedis();
    const admin = clientOf(server);
    const { rules, forState } = documentedPermissions();
    await admin.acl('SETUSER', 'queue', ...rules, ...forState);
    const sentinel = way === 'sentinels' ? await startSentinel(server.port) : undefined;
    const options = {
      ...(sentinel?.options ?? { port: server.port }),
      username: 'queue',
      password: 'hunter2',
    };
    const client = way === 'client' ? new Redis({ ...options, lazyConnect: true }) : undefined;
    // A server that does not know a subcommand rejects it without an entry in the log of the ACL.
    const rejections = async () => [
      /errorstat_ERR:.*/.exec(await admin.info('errorstats'))?.[0],
      /total_error_replies:.*/.exec((await sentinel?.admin.info('stats')) ?? '')?.[0],
    ];
    const before = await rejections();
    const backend = await openRedis(client ? { client } : { options });
    await backend.connect();
    await backend.waitForWork(['mail'], { timeoutMs: 1, limit: 1, signal: AbortSignal.timeout(1) });
    await waitFor('the subscriber', async () => (await admin.pubsub('CHANNELS', 'kinetis*')).length > 0);
    const queue = new Queue('mail', { connection: client ?? options });
    onTestFinished(() => queue.close());
    await queue.getJobCounts();
    await (await queue.client).ping();
    expect(await admin.acl('LOG')).toEqual([]);
    expect(await rejections()).toEqual(before);
  });

  it('gets an error for a wrong password that does not show it', async () => {
    const server = await privateRedis();
    await clientOf(server).config('SET', 'requirepass', 'right');
    const backend = await openRedis({ url: server.url.replace('//', '//:hunter2@') });
    const reaching = backend.connect();
    await expect(reaching).rejects.toThrow('WRONGPASS');
    await expect(reaching).rejects.not.toThrow(/hunter2/);
    await expect(reaching).rejects.toBeInstanceOf(ConnectionFailed);
  });
});

describe.runIf(isTested('redis-cluster'))('a user of a cluster', () => {
  it('can work with the permissions that docs/backends/redis.md adds for a cluster', async () => {
    const cluster = await privateCluster();
    for (const node of cluster.client.nodes('master')) {
      await node.acl('SETUSER', 'queue', ...documentedPermissions().onCluster);
    }
    const redisOptions = { username: 'queue', password: 'hunter2' };
    const backend = await openRedis({ cluster: { nodes: cluster.nodes, options: { redisOptions } } });
    await backend.connect();
    const queues = ['a', 'b', 'c', 'd'];
    await backend.store(queues.map((queue) => newJob({ queue })));
    const items = await backend.reserve(queues, 10);
    const acks = items.map(({ receipt }) => ({ operation: 'ack', receipt, followUps: [] }) as const);
    expect(await backend.settle(acks)).toEqual(queues.map(() => ({ status: 'applied' })));
    await backend.waitForWork(queues, { timeoutMs: 1, limit: 1, signal: AbortSignal.timeout(1) });
    const logs = await Promise.all(cluster.client.nodes('master').map((node) => node.acl('LOG')));
    expect(logs.flatMap((log) => log as unknown[]).map(String)).toEqual([]);
  });
});
