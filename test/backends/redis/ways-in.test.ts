import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Redis } from 'ioredis';
import { describe, expect, it, onTestFinished } from 'vitest';
import { waitFor } from '../../support/eventually.js';
import { freePorts } from '../../support/network/free-port.mjs';
import { idOf, newJob, openRedis, privateRedis } from '../../support/redis/queue.js';
import { knowsReplica, startSentinel } from '../../support/redis/sentinel.js';
import { isTested } from '../../support/servers.js';
import { temporaryFolder } from '../../support/sql/sqlite-queue.js';

function testFolder(): string {
  const folder = temporaryFolder();
  onTestFinished(() => folder.remove());
  return folder.path;
}

/** A self-signed certificate for 127.0.0.1. */
function certificateIn(folder: string): { readonly cert: string; readonly key: string } {
  const [cert, key] = [join(folder, 'cert.pem'), join(folder, 'key.pem')];
  const request = ['req', '-x509', '-newkey', 'rsa:2048', '-nodes', '-days', '1', '-subj', '/CN=localhost'];
  const names = ['-addext', 'subjectAltName=IP:127.0.0.1', '-keyout', key, '-out', cert];
  execFileSync('openssl', [...request, ...names], { stdio: 'ignore' });
  return { cert, key };
}

describe.runIf(isTested('redis'))('the queue', () => {
  it('connects over TLS', async () => {
    const { cert, key } = certificateIn(testFolder());
    const [port = 0] = await freePorts(1);
    const files = ['--tls-cert-file', cert, '--tls-key-file', key, '--tls-ca-cert-file', cert];
    await privateRedis(['--tls-port', String(port), ...files, '--tls-auth-clients', 'no']);
    const url = `rediss://127.0.0.1:${port}`;
    const backend = await openRedis({ url, options: { tls: { ca: readFileSync(cert) } } });
    const job = newJob();
    expect((await backend.store([job]))[0]?.status).toBe('applied');
    expect((await backend.reserve(['mail'], 1)).map(idOf)).toEqual([job.id]);
    const byKeys = await openRedis({ options: {}, host: '127.0.0.1', port, tls: { ca: readFileSync(cert) } });
    expect((await byKeys.count('mail')).reserved).toBe(1);
    const tls = { ca: readFileSync(cert) };
    const plain = url.replace('rediss:', 'redis:');
    for (const options of [
      { url, tls },
      { url, tls: { rejectUnauthorized: false } },
      { url, tls, options: { tls: { minVersion: 'TLSv1.2' } } },
      { url: plain, tls: true, options: { tls } },
      { url: `${plain}?tls=true`, options: { tls } },
    ] as const)
      expect((await (await openRedis(options)).count('mail')).reserved).toBe(1);
    const suspicious = await openRedis({ url });
    expect((await suspicious.store([newJob()]))[0]?.status, 'a stranger’s certificate').toBe('refused');
  });

  // Sentinel decides by real time that a master is down, and suspends failovers after a stall.
  it(
    'finds the master through Sentinel, and the next one after a failover',
    { tags: ['release'] },
    async () => {
      const first = await privateRedis();
      const second = await privateRedis(['--replicaof', '127.0.0.1', String(first.port)]);
      const sentinel = await startSentinel(first.port, [
        'sentinel down-after-milliseconds main 500',
        'sentinel failover-timeout main 2000',
      ]);
      await knowsReplica(sentinel.admin, 'main');
      const backend = await openRedis({
        options: sentinel.options,
        commandTimeoutMs: 1_000,
      });
      const before = newJob();
      await backend.store([before]);
      await waitFor('the replica to have it', async () => {
        const replica = new Redis(second.port);
        const length = await replica.llen('kinetis_queue:{mail}:pending');
        replica.disconnect();
        return length === 1;
      });
      await first.kill();
      const after = newJob();
      await waitFor(
        'a push to the new master',
        async () => (await backend.store([after]))[0]?.status === 'applied',
      );
      expect((await backend.reserve(['mail'], 5)).map(idOf)).toEqual([before.id, after.id]);
    },
  );
});
