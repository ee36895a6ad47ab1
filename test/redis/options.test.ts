import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { QueueConfigurationException, QueueUnavailableException } from '../../lib/contract/index.js';
import { redis, type RedisOptions } from '../../lib/redis.js';
import { bareContext } from '../support/bare-context.js';
import { connectionCounter } from '../support/connection-counter.js';
import { newJob } from '../support/new-job.js';

const refused: readonly [why: string, options: { readonly [option: string]: unknown }, names: RegExp][] = [
  ['an address of another protocol', { url: 'http://user:hunter2@host' }, /\burl\b/],
  ['no address', { url: 7 }, /\burl\b/],
  ['two ways in', { url: 'redis://host', cluster: { nodes: [{}] } }, /url.*cluster/],
  ['a cluster without nodes', { cluster: { nodes: [] } }, /\bcluster\.nodes\b/],
  ['options beside a cluster', { cluster: { nodes: [{}] }, options: {} }, /\boptions\b/],
  ['options that are none', { options: 'tls' }, /\boptions\b/],
  ['a client of another library', { client: { get: () => null } }, /\bclient\b/],
  ['a prefix that moves the hash tag', { prefix: 'app:{a}' }, /\bprefix\b/],
  ['no lease', { leaseSeconds: 0 }, /\bleaseSeconds\b/],
  ['a timeout that is none', { commandTimeoutMs: Infinity }, /\bcommandTimeoutMs\b/],
  ['a timeout that no timer can hold', { commandTimeoutMs: 3e9 }, /commandTimeoutMs.*2,?147,?483,?647/],
  ['a retention that keeps nothing', { failedJobs: { maxCount: 0 } }, /failedJobs\.maxCount/],
];

describe('redis()', () => {
  it.each(refused)('refuses %s', (_why, options, names) => {
    const call = (): unknown => redis(options as RedisOptions);
    expect(call).toThrow(QueueConfigurationException);
    expect(call).toThrow(names);
    expect(call).not.toThrow(/hunter2/);
  });

  it('names what to install where ioredis is missing', async () => {
    vi.doMock('ioredis', () => {
      throw new Error('Cannot find package');
    });
    try {
      const opening = Promise.resolve(redis()(bareContext()));
      await expect(opening).rejects.toBeInstanceOf(QueueUnavailableException);
      await expect(opening).rejects.toThrow(/npm install ioredis@6/);
    } finally {
      vi.doUnmock('ioredis');
    }
  });

  it('makes no connection before the first use', async () => {
    const [unused, used] = [await connectionCounter(), await connectionCounter()];
    const open = async (host: string) => {
      const backend = await redis({ url: `redis://:hunter2@${host}`, commandTimeoutMs: 40_000 })(
        bareContext(),
      );
      onTestFinished(() => backend.close());
      return backend;
    };
    await open(unused.host);
    // This one is opened later and used, so the first has had the time to connect.
    const [outcome] = await (await open(used.host)).store([newJob()]);
    expect(outcome).toMatchObject({ status: 'refused', error: { code: 'QUEUE_CONNECTION_FAILED' } });
    expect(outcome).toHaveProperty('error.message', expect.not.stringContaining('hunter2'));
    expect(used.connections).toBeGreaterThan(0);
    expect(unused.connections).toBe(0);
  });
});
