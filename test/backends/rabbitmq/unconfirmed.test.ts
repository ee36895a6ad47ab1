import { describe, expect, it, onTestFinished, vi } from 'vitest';
import type { RabbitMqBackend } from '../../../lib/backends/rabbitmq/rabbitmq.backend.js';
import type { ReservedItem, Settlement } from '../../../lib/contract/index.js';
import { MANUAL_TIMEOUT_MS, manualTimeouts } from '../../support/manual-timeouts.js';
import { newJob } from '../../support/backends/jobs.js';
import {
  drain,
  drainAll,
  nextItem,
  openRabbitMq,
  openWire,
  plainChannel,
  settleOne,
  useVhost,
} from '../../support/rabbitmq/queue.js';
import { isTested } from '../../support/servers.js';

const failure = { cause: 'fatal', error: 'Error', message: 'no', stack: null } as const;
const operations: readonly [operation: string, make: (item: ReservedItem) => Settlement][] = [
  [
    'release',
    ({ receipt }) => ({ operation: 'release', receipt, changes: { attempts: 1 }, delaySeconds: 0 }),
  ],
  ['defer', ({ receipt }) => ({ operation: 'defer', receipt, changes: { deferrals: 1 }, delaySeconds: 0 })],
  ['fail', ({ receipt }) => ({ operation: 'fail', receipt, failure })],
];
const UNKNOWN = { status: 'unknown', error: { code: 'PUBLISH_NOT_CONFIRMED' } };

describe.runIf(isTested('rabbitmq'))('an unconfirmed publish on a live connection', () => {
  const vhost = useVhost();

  /** What a backend still holds returns to its queue when the backend is closed. */
  async function heldBy(backend: RabbitMqBackend, queuePrefix: string): Promise<string[]> {
    await backend.close();
    return [...(await drain(await openRabbitMq(vhost.url, { queuePrefix }), 'mail')).keys()];
  }

  describe.each(operations)('of a %s', (operation, make) => {
    it('that is rejected redelivers the job once, and nothing stays held', async () => {
      const queuePrefix = `test-full-${operation}-`;
      const backend = await openRabbitMq(vhost.url, { queuePrefix });
      const job = newJob();
      await backend.store([job]);
      const item = await nextItem(backend, 'mail');
      await vhost.setPolicy(`^${queuePrefix}`, { 'max-length': 0, overflow: 'reject-publish' });
      expect(await settleOne(backend, make(item))).toMatchObject(UNKNOWN);
      expect(item.lost?.aborted).toBe(false);
      expect(await drainAll(backend, 'mail', 1)).toEqual(new Map([[job.id, 1]]));
      expect(await backend.listFailed({ queue: 'mail', limit: 10 })).toMatchObject({ jobs: [] });
      expect(await heldBy(backend, queuePrefix)).toEqual([]);
    });

    it('leaves the job with the broker if the worker is lost meanwhile', async () => {
      const queuePrefix = `test-lost-${operation}-`;
      const wire = await openWire(vhost.url);
      const backend = await openRabbitMq(wire.through(vhost.url), { queuePrefix });
      const job = newJob();
      await backend.store([job]);
      const item = await nextItem(backend, 'mail');
      const held = wire.script({ from: 'client', method: 'basic.publish', fate: 'hold' });
      const settling = settleOne(backend, make(item));
      await held;
      const disconnected = wire.disconnect();
      // A closing connection drops the held publish, and needs the broker's reply to close.
      wire.release();
      await disconnected;
      wire.down();
      await settling;
      const other = await openRabbitMq(vhost.url, { queuePrefix });
      expect(await drain(other, 'mail')).toEqual(new Map([[job.id, 1]]));
    });

    it('that times out redelivers the job, and the late confirmation affects no other publish', async () => {
      const timeouts = manualTimeouts();
      const queuePrefix = `test-late-${operation}-`;
      const wire = await openWire(vhost.url);
      const backend = await openRabbitMq(wire.through(vhost.url), {
        queuePrefix,
        confirmTimeoutMs: MANUAL_TIMEOUT_MS,
      });
      const job = newJob();
      await backend.store([job]);
      const item = await nextItem(backend, 'mail');
      const held = wire.script(
        { from: 'client', method: 'basic.publish', fate: 'pass' },
        { from: 'server', method: ['basic.ack', 'basic.nack'], fate: 'hold' },
      );
      const settling = settleOne(backend, make(item));
      await held;
      timeouts.expire();
      expect(await settling).toMatchObject(UNKNOWN);
      wire.release();
      const next = newJob({ queue: 'next' });
      expect(await backend.store([next])).toEqual([{ status: 'applied' }]);
      const copies = operation === 'fail' ? 1 : 2;
      expect(await drainAll(backend, 'mail', copies)).toEqual(new Map([[job.id, copies]]));
      expect(await drain(backend, 'next')).toEqual(new Map([[next.id, 1]]));
      expect(item.lost?.aborted).toBe(false);
      expect(await heldBy(backend, queuePrefix)).toEqual([]);
    });
  });

  it('keeps the delivery if the copy was certainly not stored, so that the settlement can be repeated', async () => {
    const backend = await openRabbitMq(vhost.url, { queuePrefix: 'test-kept-' });
    const channel = await plainChannel(vhost.url);
    await channel.assertQueue('test-kept-mail.dead', { arguments: { 'x-max-length': 1 } });
    await backend.store([newJob()]);
    const { receipt } = await nextItem(backend, 'mail');
    const fail = { operation: 'fail', receipt, failure } as const;
    expect(await settleOne(backend, fail)).toMatchObject({
      status: 'refused',
      error: { code: 'QUEUE_SERVER_REFUSED' },
    });
    await channel.deleteQueue('test-kept-mail.dead');
    expect(await settleOne(backend, fail)).toEqual({ status: 'applied' });
    expect(await backend.count('mail')).toMatchObject({ ready: 0, failed: 1 });
    expect(await heldBy(backend, 'test-kept-')).toEqual([]);
  });

  it('requeues a kept delivery without a copy if it is released unchanged', async () => {
    const wire = await openWire(vhost.url);
    const backend = await openRabbitMq(wire.through(vhost.url), { queuePrefix: 'test-plain-' });
    const job = newJob();
    await backend.store([job]);
    const { receipt } = await nextItem(backend, 'mail');
    // The copy is returned as unroutable.
    wire.rewrite(({ method, bytes }) =>
      method === 'basic.publish'
        ? Buffer.from(bytes.toString('latin1').replace('plain', 'other'), 'latin1')
        : undefined,
    );
    const release = { operation: 'release', receipt, delaySeconds: 0 } as const;
    expect(await settleOne(backend, { ...release, changes: { attempts: 1 } })).toMatchObject({
      status: 'refused',
    });
    expect(await settleOne(backend, { ...release, changes: {} })).toEqual({ status: 'applied' });
    expect(await drainAll(backend, 'mail', 1)).toEqual(new Map([[job.id, 1]]));
  });

  it('waits longer each time before it requeues the same job', async () => {
    const wire = await openWire(vhost.url);
    const backend = await openRabbitMq(wire.through(vhost.url), { queuePrefix: 'test-backoff-' });
    await backend.store([newJob()]);
    const waits: number[] = [];
    for (const _ of [1, 2, 3]) {
      const { receipt } = await nextItem(backend, 'mail');
      void wire.lose('request');
      const timers = vi.spyOn(globalThis, 'setTimeout');
      onTestFinished(() => timers.mockRestore());
      expect(await settleOne(backend, { operation: 'fail', receipt, failure })).toMatchObject(UNKNOWN);
      waits.push(timers.mock.lastCall?.[1] ?? 0);
      timers.mockRestore();
    }
    expect(waits).toEqual([1, 2, 4].map((factor) => factor * Number(waits[0])));
    expect(waits[0]).toBeGreaterThan(0);
  });
});
