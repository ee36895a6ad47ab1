// Starts a private Redis server without persistence, and empties it before each measurement.
import { Redis } from 'ioredis';
import { startServer } from '../child-server.mjs';

export async function openTestbed({ detached } = {}) {
  const argsOf = (own) => ['--port', String(own), '--bind', '127.0.0.1', '--save', '', '--appendonly', 'no'];
  const { port, end } = await startServer('redis-server', argsOf, { detached });
  const admin = new Redis({ port, host: '127.0.0.1' });
  const [, version] = /redis_version:(\S+)/.exec(await admin.info('server')) ?? [];
  return {
    settings: `Redis ${version} (no persistence)`,
    address: { protocol: 'redis', host: '127.0.0.1', port },
    admin,
    async fresh() {
      await admin.flushall();
      const redis = { host: '127.0.0.1', port };
      return { redis, ours: { name: 'redis', options: { url: `redis://127.0.0.1:${port}` } } };
    },
    /** The memory of all keys. */
    storedBytes: async () => Number(/^used_memory_dataset:(\d+)/m.exec(await admin.info('memory'))[1]),
    async close() {
      admin.disconnect();
      await end();
    },
  };
}
