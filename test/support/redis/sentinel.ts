import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Redis } from 'ioredis';
import { onTestFinished } from 'vitest';
import { waitFor } from '../eventually.js';
import { freePort } from '../network/free-port.mjs';
import { temporaryFolder } from '../sql/sqlite-queue.js';

/** Starts a private sentinel for the master `main`, which is removed when the test ends. */
export async function startSentinel(masterPort: number, settings: readonly string[] = []) {
  const [port, folder] = [await freePort(), temporaryFolder()];
  const file = join(folder.path, 'sentinel.conf');
  const common = [`port ${port}`, 'bind 127.0.0.1', `sentinel monitor main 127.0.0.1 ${masterPort} 1`];
  writeFileSync(file, [...common, ...settings].join('\n'));
  const child = spawn('redis-server', [file, '--sentinel'], { stdio: 'ignore' });
  const ended = once(child, 'exit');
  const admin = new Redis(port, '127.0.0.1', { maxRetriesPerRequest: null }).on('error', () => undefined);
  onTestFinished(async () => {
    admin.disconnect();
    child.kill('SIGKILL');
    await ended;
    folder.remove();
  });
  await admin.ping();
  return { admin, options: { sentinels: [{ host: '127.0.0.1', port }], name: 'main' } };
}

export async function knowsReplica(sentinel: Redis, master: string): Promise<void> {
  await waitFor('Sentinel to know the replica', async () =>
    String(await sentinel.call('sentinel', 'replicas', master)).includes('master-link-status,ok'),
  );
}
