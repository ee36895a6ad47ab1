// @module-tag no-server
import { once } from 'node:events';
import { createServer } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { Queue } from '../../lib/bullmq.js';
import { ConnectionFailed } from '../../lib/index.js';

test.for([
  { enableOfflineQueue: false },
  { maxRetriesPerRequest: 2, retryStrategy: () => 10 },
  { maxRetriesPerRequest: null, retryStrategy: (times) => (times < 3 ? 10 : null) },
  { maxRetriesPerRequest: null, commandTimeout: 50 },
])('a call gives up on a Redis server that stays away, with %j', async (settings) => {
  const server = createServer((socket) => socket.resetAndDestroy()).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const queue = new Queue('a', {
    connection: { host: '127.0.0.1', port: server.address().port, ...settings },
  });
  onTestFinished(() => queue.close().then(() => void server.close()));
  await expect(queue.on('error', () => undefined).add('a', {})).rejects.toThrow(ConnectionFailed);
});
