import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import type { RedisOptions } from '../../../lib/redis.js';
import { blockEventLoop } from '../../support/time.js';
import { DEADLINE_MS, waitFor } from '../../support/eventually.js';
import { MANUAL_TIMEOUT_MS, manualTimeouts } from '../../support/manual-timeouts.js';
import { clientOf, newJob, openRedis, privateRedis, privateCluster } from '../../support/redis/queue.js';
import { isTested } from '../../support/servers.js';
import { TcpProxy } from '../../support/network/tcp-proxy.js';

const host = '127.0.0.1';
const BRIEFLY = { timeoutMs: 1, limit: 1, signal: new AbortController().signal };

/** Returns the plain sockets that this process opens from now on. */
function recordSockets(): Socket[] {
  const sockets: Socket[] = [];
  const record = (message: unknown): void => void sockets.push((message as { socket: Socket }).socket);
  subscribe('net.client.socket', record);
  onTestFinished(() => void unsubscribe('net.client.socket', record));
  return sockets;
}

/** A server that accepts connections and never closes one. It sends `reply` once to each, and nothing else. */
async function silentServer(reply = '') {
  const requests: Socket[] = [];
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    socket.on('error', () => undefined);
    socket.once('data', () => requests.push(socket) && socket.write(reply));
  }).listen(0, host);
  await once(server, 'listening');
  onTestFinished(() => {
    server.close();
    for (const socket of requests) socket.destroy();
  });
  return { port: (server.address() as AddressInfo).port, requests };
}

/**
 * Lets a minute pass in an instant, and runs each timer that is then late, as after a blocked event loop. Fake timers would
 * also run the timers that those set, as if they were on time, and would stand still between two blocks.
 */
function fakeBlocks(): () => void {
  const real = { now: performance.now.bind(performance), setTimeout, clearTimeout };
  const pending = new Map<unknown, () => void>();
  let blockedMs = 0;
  const clear = (timer) => {
    pending.delete(timer);
    real.clearTimeout(timer);
  };
  const set = (callback, ms) => {
    const fire = () => {
      clear(timer);
      callback();
    };
    const timer = real.setTimeout(fire, ms);
    pending.set(timer, fire);
    return timer;
  };
  const spies = [
    vi.spyOn(performance, 'now').mockImplementation(() => real.now() + blockedMs),
    vi.spyOn(globalThis, 'setTimeout').mockImplementation(set),
    vi.spyOn(globalThis, 'clearTimeout').mockImplementation(clear),
  ];
  onTestFinished(() => spies.forEach((spy) => spy.mockRestore()));
  return () => {
    blockedMs += 60_000;
    for (const timer of Array.from(pending.keys())) pending.get(timer)?.();
  };
}

describe.runIf(isTested('redis'))('a blocked event loop', () => {
  it('fails no command, whether it blocks the login or the wait for a reply', async () => {
    const proxy = await TcpProxy.open({ host, port: (await privateRedis()).port });
    onTestFinished(() => proxy.close());
    const backend = await openRedis({ url: `redis://${host}:${proxy.port}`, commandTimeoutMs: 20_000 });
    const block = fakeBlocks();
    for (let round = 0; round < 2; round += 1) {
      proxy.stall();
      const storing = backend.store([newJob()]);
      for (let turn = 0; turn < 20; turn += 1) {
        await new Promise(setImmediate);
        block();
      }
      proxy.resume();
      expect(await storing).toEqual([{ status: 'applied' }]);
    }
  });
});

describe.runIf(isTested('redis-cluster'))('on a cluster', () => {
  it('a blocked event loop does not fail the first command', async () => {
    const cluster = await privateCluster();
    const backend = await openRedis({ cluster: { nodes: cluster.nodes.slice(0, 1) } });
    const sockets = recordSockets();
    const storing = backend.store([newJob()]);
    while (sockets.length === 0) await new Promise(setImmediate);
    // Longer than ioredis waits for the slot table.
    blockEventLoop(1_100);
    expect(await storing).toEqual([{ status: 'applied' }]);
  });

  it('close() leaves no socket when every node is frozen', async () => {
    const cluster = await privateCluster();
    const masters = cluster.client.nodes('master');
    const listeners = async () => (await Promise.all(masters.map((node) => node.pubsub('CHANNELS')))).flat();
    await listeners();
    const sockets = recordSockets();
    const backend = await openRedis({ cluster: { nodes: cluster.nodes } });
    await backend.waitForWork(['mail'], BRIEFLY);
    await waitFor('the subscription', async () => (await listeners()).length === 1);
    for (const server of cluster.servers) server.freeze();
    await backend.close();
    expect(sockets.filter(({ destroyed }) => !destroyed)).toEqual([]);
  });
});

describe.runIf(isTested('memory'))('a server that accepts the connection and stays silent', () => {
  it.each<[string, (port: number) => RedisOptions]>([
    ['the login', (port) => ({ options: { host, port } })],
    ['the question to a sentinel', (port) => ({ options: { sentinels: [{ host, port }], name: 'main' } })],
    ['the question for the slots of a cluster', (port) => ({ cluster: { nodes: [{ host, port }] } })],
  ])('during %s keeps no socket open after close()', async (_, optionsOf) => {
    const { port, requests } = await silentServer();
    const sockets = recordSockets();
    const backend = await openRedis(optionsOf(port));
    await backend.waitForWork(['mail'], BRIEFLY);
    await waitFor('a request', () => requests.length > 0);
    await backend.close();
    expect(sockets.length).toBeGreaterThan(0);
    expect(sockets.filter(({ destroyed }) => !destroyed)).toEqual([]);
  });

  it.each<[string, string, (port: number) => RedisOptions]>([
    ['the TLS handshake', '', (port) => ({ options: { host, port, tls: {} } })],
    ['a login, after its first reply', '+OK\r\n', (port) => ({ options: { host, port, db: 1 } })],
    [
      'the question to a sentinel',
      '',
      (port) => ({ options: { sentinels: [{ host, port }], name: 'main' } }),
    ],
  ])('during %s gets a new connection', async (_, reply, optionsOf) => {
    const { port, requests } = await silentServer(reply);
    const timeouts = manualTimeouts();
    const backend = await openRedis({ ...optionsOf(port), commandTimeoutMs: MANUAL_TIMEOUT_MS });
    const connecting = backend.connect().catch((error: unknown) => error);
    await waitFor('a request', () => requests.length === 1);
    await timeouts.expireDuring(waitFor('another connection', () => requests.length > 1));
    expect(await connecting).toMatchObject({ code: 'QUEUE_CONNECTION_FAILED' });
  });
});

describe.runIf(isTested('redis'))('a subscription that is dropped silently', () => {
  it('is replaced', async () => {
    const server = await privateRedis();
    const client = clientOf(server);
    const proxy = await TcpProxy.open({ host, port: server.port });
    onTestFinished(() => proxy.close());
    const timeouts = manualTimeouts();
    const backend = await openRedis({
      url: `redis://${host}:${proxy.port}`,
      commandTimeoutMs: MANUAL_TIMEOUT_MS,
      idlePollSeconds: DEADLINE_MS / 1_000,
    });
    const subscribed = async (): Promise<boolean> => (await client.pubsub('CHANNELS')).length === 1;
    // The reply to SUBSCRIBE ends this wait. If it were still unread, it could cancel the timeout of the renewal below.
    await backend.waitForWork(['mail'], { ...BRIEFLY, timeoutMs: DEADLINE_MS });
    expect(await subscribed()).toBe(true);
    proxy.halfOpen('close');
    await waitFor('its end', async () => !(await subscribed()));
    const spy = vi.spyOn(performance, 'now').mockReturnValue(performance.now() + 60_000);
    await backend.waitForWork(['mail'], BRIEFLY);
    spy.mockRestore();
    timeouts.expire();
    await waitFor('a new subscription', subscribed);
  });
});
