import { Redis } from 'ioredis';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import type { BackendFactory, DiagnosingBackend } from '../../../lib/contract/index.js';
import { rabbitmq } from '../../../lib/rabbitmq.js';
import { redis } from '../../../lib/redis.js';
import { testBackendContext } from '../../../lib/testing/conformance/harness.js';
import { commandLine } from '../../cli/support/command-line.js';
import { LONG_TIMEOUTS } from '../../support/rabbitmq/queue.js';
import { rabbitmqTestUrl } from '../../support/rabbitmq/servers.js';
import { LONG_TIMEOUT } from '../../support/redis/queue.js';
import { redisTestUrl } from '../../support/redis/servers.js';
import { isTested } from '../../support/servers.js';
import { temporaryFolder } from '../../support/sql/sqlite-queue.js';
import { type Certificate, makeCertificate } from './support/certificates.js';
import { TlsEnd } from './support/tls-end.js';

const ANYBODY = { rejectUnauthorized: false };

let folder: ReturnType<typeof temporaryFolder>;
let certificate: Certificate;
beforeAll(() => {
  folder = temporaryFolder();
  certificate = makeCertificate(folder.path, 'server', ['DNS:localhost']);
});
afterAll(() => folder.remove());

/** Returns the URL of a TLS endpoint in front of a server, without its scheme. */
async function behindTls(server: URL, defaultPort: number): Promise<string> {
  const end = await TlsEnd.open(certificate, {
    host: server.hostname,
    port: Number(server.port) || defaultPort,
  });
  onTestFinished(() => end.close());
  return withoutScheme(Object.assign(new URL(server), { host: `localhost:${end.port}` }));
}

function withoutScheme({ href, protocol }: URL): string {
  return href.slice(protocol.length + 2);
}

/** Connects, and returns the levels of the findings about TLS. */
async function tlsFindings(factory: BackendFactory): Promise<string[]> {
  const backend = (await factory(testBackendContext())) as DiagnosingBackend;
  onTestFinished(() => backend.close());
  await backend.connect();
  return (await backend.diagnose([])).filter(({ topic }) => topic === 'tls').map(({ level }) => level);
}

describe.runIf(isTested('redis'))('the URL of Redis', () => {
  it.each(['REDIS', 'valkey', 'Valkey'])('may start with %s://', async (scheme) => {
    const url = `${scheme}://${withoutScheme(redisTestUrl())}`;
    expect(await tlsFindings(redis({ url, ...LONG_TIMEOUT }))).toEqual([]);
    const env = { QUEUE_CONNECTION: 'redis', QUEUE_PREFIX: 'kinetis_test_scheme', REDIS_URL: url };
    expect(await commandLine(['stats'], { env })).toMatchObject({ code: 0 });
  });

  it.each(['REDISS', 'valkeys', 'VALKEYS'])(
    'turns on TLS with %s://, and verifies the server',
    async (scheme) => {
      const url = `${scheme}://${await behindTls(redisTestUrl(), 6379)}`;
      await expect(tlsFindings(redis({ url, ...LONG_TIMEOUT }))).rejects.toMatchObject({
        cause: { code: 'DEPTH_ZERO_SELF_SIGNED_CERT' },
      });
      const options = { tls: { ca: certificate.cert } };
      expect(await tlsFindings(redis({ url, options, ...LONG_TIMEOUT }))).toEqual([]);
    },
  );

  it('gets a warning from doctor if any certificate is accepted', async () => {
    const url = `rediss://${await behindTls(redisTestUrl(), 6379)}`;
    const client = new Redis(url, { tls: ANYBODY, lazyConnect: true });
    for (const way of [{ url, options: { tls: ANYBODY } }, { client }])
      expect(await tlsFindings(redis({ ...way, ...LONG_TIMEOUT }))).toEqual(['warning']);
    vi.stubEnv('NODE_TLS_REJECT_UNAUTHORIZED', '0');
    onTestFinished(() => void vi.unstubAllEnvs());
    expect(await tlsFindings(redis({ url, ...LONG_TIMEOUT }))).toEqual(['warning']);
    expect(await tlsFindings(redis({ url: redisTestUrl().href, ...LONG_TIMEOUT }))).toEqual([]);
  });
});

describe.runIf(isTested('rabbitmq'))('the URL of RabbitMQ', () => {
  it('may start with AMQPS://, and gets a warning from doctor if any certificate is accepted', async () => {
    const url = `AMQPS://${await behindTls(rabbitmqTestUrl(), 5672)}`;
    expect(await tlsFindings(rabbitmq({ url, tls: { ca: certificate.cert }, ...LONG_TIMEOUTS }))).toEqual([]);
    expect(await tlsFindings(rabbitmq({ url, tls: ANYBODY, ...LONG_TIMEOUTS }))).toEqual(['warning']);
  });
});
