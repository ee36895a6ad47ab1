// @module-tag no-server
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { createServer, globalAgent } from 'node:https';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connectQueue, defineJob, FailJobException, memory } from '@kinetis/nestjs-queue';
import { migrateSqlQueue } from '@kinetis/nestjs-queue/sql';
import { expect, onTestFinished, test, vi } from 'vitest';
import { makeCertificate } from '../../../backends/security/support/certificates.js';
import { scaleWorkers } from './scale-workers.js';
import { WebhookClient } from './webhook-client.js';

test('the serverless function stores a job for each request', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'kinetis-recipes-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const url = `sqlite:${join(folder, 'queue.sqlite')}`;
  await migrateSqlQueue({ url });
  vi.stubEnv('DATABASE_URL', url);
  onTestFinished(() => void vi.unstubAllEnvs());
  const { client, handler } = await import('./serverless.js');
  onTestFinished(() => client.close());

  await handler({ orderId: 1 });
  await handler({ orderId: 2 });

  expect(await client.queue.size('mail')).toBe(2);
});

test.for([
  { jobs: 0, replicas: 0 },
  { jobs: 11, replicas: 2 },
  { jobs: 300, replicas: 20 },
])('the scaler asks for $replicas workers for $jobs jobs', async ({ jobs, replicas }) => {
  const Mail = defineJob('mail', { queue: 'mail' });
  const client = await connectQueue(memory(), { logger: false });
  onTestFinished(() => client.close());
  await client.queue.pushMany(Array.from({ length: jobs }, () => new Mail()));
  const setReplicas = vi.fn<(count: number) => Promise<void>>();

  await scaleWorkers(client.admin, setReplicas);

  expect(setReplicas).toHaveBeenCalledWith(replicas);
});

/** A server on this machine with a trusted certificate for `localhost`. */
async function startReceiver() {
  const folder = await mkdtemp(join(tmpdir(), 'kinetis-recipes-'));
  const { cert, key } = makeCertificate(folder, 'receiver', ['DNS:localhost']);
  const received: unknown[] = [];
  const server = createServer({ cert, key }, (request, response) => {
    received.push(request.headers['idempotency-key']);
    response.writeHead(204, { connection: 'close' }).end();
  }).listen(0, '127.0.0.1');
  globalAgent.options.ca = cert;
  onTestFinished(() => {
    delete globalAgent.options.ca;
    server.close();
    return rm(folder, { recursive: true });
  });
  await once(server, 'listening');
  return { port: (server.address() as AddressInfo).port, received };
}

test('a webhook to a private address fails permanently, however the URL spells it', async () => {
  const { port, received } = await startReceiver();
  for (const start of ['https://localhost', 'https://127.0.0.1', 'https://2130706433', 'http://localhost']) {
    const posting = new WebhookClient().post(new URL(`${start}:${port}`), '{}', {});
    await expect(posting).rejects.toThrow(FailJobException);
  }
  expect(received).toEqual([]);
});

test('only public IPv4 addresses count as public', () => {
  const addresses = ['10.1.2.3', '172.31.0.1', '192.168.0.1', '169.254.1.1', '0.0.0.0', '::1', '203.0.113.7'];
  expect(addresses.filter((address) => new WebhookClient().isPublic(address))).toEqual(['203.0.113.7']);
});

test('a webhook to a public address is sent with its headers, and returns the status', async () => {
  const { port, received } = await startReceiver();
  const client = Object.assign(new WebhookClient(), { isPublic: () => true });
  const headers = { 'idempotency-key': 'first' };

  expect(await client.post(new URL(`https://localhost:${port}`), '{}', { headers })).toBe(204);
  expect(received).toEqual(['first']);
});
