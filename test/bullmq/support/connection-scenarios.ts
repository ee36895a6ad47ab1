import { Redis } from 'ioredis';
import { waitFor } from '../../support/eventually.js';
import { TcpProxy } from '../../support/network/tcp-proxy.js';
import { redisTestUrl } from '../../support/redis/servers.js';
import { ended, type Program, type Scenario } from './program.js';

/** Below the five seconds after which any socket is given up. */
const SOON_MS = 4_000;
const ignore = () => undefined;

export const connectionScenarios: Record<string, Scenario> = {
  async 'objects with equal settings close and open independently'(p) {
    const { connection } = p.options;
    const options = () => ({
      ...p.options,
      connection: typeof connection === 'function' ? { default: connection } : { ...connection },
    });
    const open = () => p.closeLater(new p.lib.Queue(p.queue.name, options()));
    const [first, second] = [open(), open()];
    await first.add('a', 1);
    await Promise.all([first.close(), p.queue.close()]);
    await second.add('b', 2);
    await Promise.all([second.close(), open().add('c', 3)]);
    await ended(
      p.worker(async () => 1, options(), 'completed'),
      3,
    );
  },
};

/** It stores nothing, because Redis settings cannot give the keys a prefix of the test. */
async function failFast(p: Program, settings: object, fault: (proxy: TcpProxy) => void, isClient = false) {
  const url = redisTestUrl();
  const proxy = p.closeLater(await TcpProxy.open({ host: url.hostname, port: Number(url.port || 6379) }));
  const { href } = Object.assign(new URL(url), { host: `127.0.0.1:${proxy.port}` });
  const options = { ...settings, retryStrategy: () => 20 };
  const client = isClient ? new Redis(href, options).on('error', ignore) : undefined;
  p.closeLater({ close: async () => client?.disconnect() });
  const connection = client ?? { url: href, ...options };
  const queue = p.closeLater(new p.lib.Queue('a', { ...p.options, connection }).on('error', ignore));
  await queue.waitUntilReady();
  fault(proxy);
  await waitFor('a connection', () => proxy.connections > 0);
  const startedAt = performance.now();
  const calls = await Promise.allSettled([queue.count(), queue.remove('one'), queue.getJob('one')]);
  p.see(
    calls.map(({ status }) => status),
    performance.now() - startedAt < SOON_MS,
  );
  proxy.heal();
  p.see(await waitFor('a call that works', () => queue.count().catch(ignore)));
}

function stallReconnect(proxy: TcpProxy): void {
  proxy.stall();
  proxy.cut();
}

export const outageScenarios: Record<string, Scenario> = {
  'commandTimeout ends the calls to a stalled server': (p) =>
    failFast(p, { commandTimeout: 1_500 }, (proxy) => proxy.stall()),
  'without an offline queue, calls reject during a reconnect': (p) =>
    failFast(p, { enableOfflineQueue: false }, stallReconnect),
  'without the offline queue of a client, calls reject during a reconnect': (p) =>
    failFast(p, { enableOfflineQueue: false }, stallReconnect, true),
};
