import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { deferred, waitFor } from '../../support/eventually.js';
import { MANUAL_TIMEOUT_MS, manualTimeouts } from '../../support/manual-timeouts.js';
import { newJob } from '../../support/backends/jobs.js';
import { drain, openRabbitMq, openWire, settleOne, useVhost } from '../../support/rabbitmq/queue.js';
import { isTested } from '../../support/servers.js';
import { TcpProxy } from '../../support/network/tcp-proxy.js';

describe.runIf(isTested('rabbitmq'))('close()', () => {
  const vhost = useVhost();

  it('sends every ack first, and requeues unsettled jobs', async () => {
    const another = await openRabbitMq(vhost.url, { queuePrefix: 'test-acks-' });
    const jobs = Array.from({ length: 301 }, () => newJob({ queue: 'q' }));
    await another.store(jobs);
    // Has nothing to wait for when it is closed.
    const backend = await openRabbitMq(vhost.url, { queuePrefix: 'test-acks-' });
    const items = await backend.reserve(['q'], jobs.length);
    await backend.settle(
      items.slice(1).map(({ receipt }) => ({ operation: 'ack', receipt, followUps: [] }) as const),
    );
    await backend.close();
    expect(items[0]?.lost?.aborted).toBe(true);
    expect([...(await drain(another, 'q')).keys()]).toEqual([jobs[0]?.id]);
  });

  it('sends the last ack of a stopped consumer first', async () => {
    const another = await openRabbitMq(vhost.url, { queuePrefix: 'test-stopped-' });
    await another.store([newJob({ queue: 'q' })]);
    const backend = await openRabbitMq(vhost.url, { queuePrefix: 'test-stopped-' });
    const { promise: receipt, resolve: onItem } = deferred<unknown>();
    const consumption = await backend.consume('q', {
      prefetch: 1,
      onItem: (item) => onItem(item.receipt),
      onLost: () => undefined,
    });
    const held = await receipt;
    await consumption.stop();
    const acknowledged = settleOne(backend, { operation: 'ack', receipt: held, followUps: [] });
    await backend.close();
    expect(await acknowledged).toEqual({ status: 'applied' });
    expect(await drain(another, 'q')).toEqual(new Map());
  });

  it('lets operations in flight finish', async () => {
    const backend = await openRabbitMq(vhost.url, { queuePrefix: 'test-way-' });
    const held = newJob({ queue: 'q' });
    await backend.store([held]);
    const [item] = await backend.reserve(['q'], 1);
    const jobs = Array.from({ length: 500 }, (_, index) =>
      newJob({ queue: `q${index % 5}`, delaySeconds: index % 2 }),
    );
    const storing = backend.store(jobs);
    const settling = settleOne(backend, {
      operation: 'release',
      receipt: item?.receipt,
      changes: { attempts: 1 },
      delaySeconds: 0,
    });
    await backend.close();
    expect(new Set((await storing).map(({ status }) => status))).toEqual(new Set(['applied']));
    expect(await settling).toEqual({ status: 'applied' });
    const another = await openRabbitMq(vhost.url, { queuePrefix: 'test-way-' });
    expect([...(await drain(another, 'q')).keys()]).toEqual([held.id]);
  });

  it('rejects later calls until connect() is called again', async () => {
    const backend = await openRabbitMq(vhost.url, { queuePrefix: 'test-behind-' });
    await backend.close();
    await backend.close();
    const [refused] = await backend.store([newJob({ queue: 'q' })]);
    expect(refused).toMatchObject({ status: 'refused', error: { code: 'QUEUE_CONNECTION_FAILED' } });
    await backend.connect();
    expect(await backend.store([newJob({ queue: 'q' })])).toEqual([{ status: 'applied' }]);
  });

  it('ends a wait for work', async () => {
    const backend = await openRabbitMq(vhost.url, { queuePrefix: 'test-wait-' });
    const { signal } = new AbortController();
    const waiting = backend.waitForWork(['q'], { timeoutMs: 60_000, limit: 1, signal });
    await backend.close();
    expect(await waiting).toEqual([]);
  });

  it.each(['channel.close', 'connection.close'] as const)(
    'ends at once if the connection is cut at its %s',
    async (method) => {
      const wire = await openWire(vhost.url);
      const backend = await openRabbitMq(wire.through(vhost.url), {
        queuePrefix: 'test-cut-',
        confirmTimeoutMs: MANUAL_TIMEOUT_MS,
      });
      await backend.reserve(['q'], 1);
      const cut = wire.script({ from: 'client', method, fate: 'cut' });
      await expect(backend.close()).resolves.toBeUndefined();
      await cut;
    },
  );

  it('ends a handshake that gets no response, and tries no further host', async () => {
    const wire = await TcpProxy.open({ host: vhost.url.hostname, port: Number(vhost.url.port) || 5_672 });
    onTestFinished(() => wire.close());
    wire.dropAnswers();
    const url = `amqp://127.0.0.1:${wire.port}`;
    const backend = await openRabbitMq([url, url], { connectTimeoutMs: MANUAL_TIMEOUT_MS });
    const connecting = backend.connect().catch((error: unknown) => error);
    await waitFor('the socket', () => wire.connections === 1);
    await backend.close();
    expect(await connecting).toMatchObject({ code: 'QUEUE_CONNECTION_FAILED' });
    await waitFor('the socket to close', () => wire.connections === 0);
  });

  it('stops the heartbeat timers of a connection that went silent', async () => {
    const timeouts = manualTimeouts();
    const [started, stopped] = [vi.spyOn(globalThis, 'setInterval'), vi.spyOn(globalThis, 'clearInterval')];
    onTestFinished(() => void vi.restoreAllMocks());
    const wire = await openWire(vhost.url);
    const backend = await openRabbitMq(wire.through(vhost.url), {
      confirmTimeoutMs: MANUAL_TIMEOUT_MS,
      heartbeatSeconds: 600,
    });
    await backend.connect();
    const heartbeats = started.mock.results.map(({ value }) => value as unknown);
    const silent = wire.script({ from: 'client', method: 'connection.close', fate: 'hold' });
    const closing = backend.close();
    await silent;
    timeouts.expire();
    await closing;
    expect(heartbeats).not.toEqual([]);
    await waitFor('the timers to stop', () =>
      heartbeats.every((timer) => stopped.mock.calls.some(([cleared]) => cleared === timer)),
    );
  });
});
