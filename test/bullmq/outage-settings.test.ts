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

test('queues that share their sockets each wait as long as their own inline retryStrategy says', async () => {
  const server = createServer((socket) => socket.resetAndDestroy()).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const waits = [null, 10];
  const [hasty, patient] = waits.map((_, n) => {
    const connection = {
      port: server.address().port,
      maxRetriesPerRequest: null,
      retryStrategy: () => waits[n],
    };
    return new Queue('a', { connection }).on('error', () => undefined);
  });
  onTestFinished(() => Promise.all([hasty.close(), patient.close()]).then(() => void server.close()));
  let hasEnded = false;
  const waiting = patient.add('a', {}).catch(() => (hasEnded = true));
  for (let call = 0; call < 3; call += 1) await expect(hasty.add('a', {})).rejects.toThrow(ConnectionFailed);
  expect(hasEnded).toBe(false);
  waits[1] = null;
  await waiting;
});
