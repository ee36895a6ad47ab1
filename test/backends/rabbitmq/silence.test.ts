import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { PublishNotConfirmedException, QueueServerException } from '../../../lib/contract/index.js';
import { MANUAL_TIMEOUT_MS, manualTimeouts } from '../../support/manual-timeouts.js';
import { idOf, newJob } from '../../support/backends/jobs.js';
import { nextItem, openRabbitMq, openWire as openAmqpWire, useVhost } from '../../support/rabbitmq/queue.js';
import { isTested } from '../../support/servers.js';
import { TcpProxy } from '../../support/network/tcp-proxy.js';

const confirmTimeoutMs = MANUAL_TIMEOUT_MS;

describe.runIf(isTested('rabbitmq'))('a broker that stops responding', () => {
  const vhost = useVhost();

  async function openWire(): Promise<{ readonly wire: TcpProxy; readonly url: string }> {
    const { hostname: host, port } = vhost.url;
    const wire = await TcpProxy.open({ host, port: Number(port) || 5_672 });
    onTestFinished(() => wire.close());
    return { wire, url: Object.assign(new URL(vhost.url), { host: `127.0.0.1:${wire.port}` }).href };
  }

  it('does not block a push, a poll, a consumer stop or close()', async () => {
    const { expireDuring } = manualTimeouts();
    const { wire, url } = await openWire();
    const backend = await openRabbitMq(url, { queuePrefix: 'test-silent-', confirmTimeoutMs });
    await backend.store([newJob({ queue: 'q' })]);
    const lost: Error[] = [];
    const consumption = await backend.consume('c', {
      prefetch: 1,
      onItem: () => undefined,
      onLost: (error) => lost.push(error),
    });
    await backend.reserve(['other'], 1);
    wire.stall();
    const [pushed] = await expireDuring(backend.store([newJob({ queue: 'q' })]));
    expect(pushed).toMatchObject({ status: 'unknown', error: expect.any(PublishNotConfirmedException) });
    const [undeclared] = await expireDuring(backend.store([newJob({ queue: 'new' })]));
    expect(undeclared).toMatchObject({ status: 'refused', error: { code: 'QUEUE_CONNECTION_FAILED' } });
    await expect(expireDuring(backend.reserve(['other'], 1))).rejects.toBeInstanceOf(QueueServerException);
    await expect(expireDuring(backend.count('q'))).rejects.toBeInstanceOf(QueueServerException);
    await expireDuring(consumption.stop());
    await expireDuring(backend.close());
    expect(lost).toEqual([]);
  });

  it('responds to a poll after its timeout, and the job is requeued', async () => {
    const timeouts = manualTimeouts();
    const wire = await openAmqpWire(vhost.url);
    const queuePrefix = 'test-late-';
    const late = await openRabbitMq(wire.through(vhost.url), { queuePrefix, confirmTimeoutMs });
    const another = await openRabbitMq(vhost.url, { queuePrefix });
    const job = newJob({ queue: 'q' });
    await another.store([job]);
    const held = wire.script({ from: 'server', method: 'basic.get-ok', fate: 'hold' });
    const reserving = late.reserve(['q'], 1);
    await held;
    timeouts.expire();
    await expect(reserving).rejects.toMatchObject({ code: 'QUEUE_CONNECTION_FAILED' });
    expect(await another.reserve(['q'], 1)).toEqual([]);
    wire.release();
    expect(idOf(await nextItem(another, 'q'))).toBe(job.id);
  });

  it('is not assumed when this process blocks its event loop during a connect, a push and a reserve', async () => {
    const options = { queuePrefix: 'test-blocked-', confirmTimeoutMs, connectTimeoutMs: confirmTimeoutMs };
    const [backend, connecting] = [
      await openRabbitMq(vhost.url, options),
      await openRabbitMq(vhost.url, options),
    ];
    await backend.store([newJob({ queue: 'ready' }), newJob({ queue: 'q' })]);
    await backend.reserve(['q'], 1);
    // After a block, the clock has jumped and every timer that was due fires before any socket is read.
    const timers = vi.spyOn(globalThis, 'setTimeout');
    onTestFinished(() => void vi.restoreAllMocks());
    const requests = Promise.all([
      connecting.connect(),
      backend.store([newJob({ queue: 'q' })]),
      backend.reserve(['ready'], 1),
    ]);
    await new Promise(setImmediate);
    const now = performance.now.bind(performance);
    vi.spyOn(performance, 'now').mockImplementation(() => now() + 2 * confirmTimeoutMs);
    for (const [index, [fire, ms = 0]] of timers.mock.calls.slice().entries()) {
      if (ms < confirmTimeoutMs / 10) continue;
      clearTimeout(timers.mock.results[index]?.value as NodeJS.Timeout);
      fire();
    }
    expect(await requests).toMatchObject([undefined, [{ status: 'applied' }], [{ queue: 'ready' }]]);
  });
});
