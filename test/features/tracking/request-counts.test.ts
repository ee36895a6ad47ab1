import { Client } from 'pg';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { connectQueue, defineJob } from '../../../lib/index.js';
import { sql } from '../../../lib/sql.js';
import { deferred } from '../../support/eventually.js';
import { isTested } from '../../support/servers.js';
import { newQueueDatabase } from '../../support/sql/server-queue.js';
import { driverNamed } from '../../support/sql/servers.js';

class Failing extends defineJob<object>('failing', { track: true }) {}

async function open() {
  const connection = await newQueueDatabase(driverNamed('postgresql'));
  const backend = sql({ connection, stateStore: true, notify: false, monitoring: false });
  const client = await connectQueue(backend, { logger: false });
  onTestFinished(() => client.close());
  const query = vi.spyOn(Client.prototype, 'query');
  onTestFinished(() => query.mockRestore());
  return { client, query };
}

describe.runIf(isTested('postgres'))('a tracked job on PostgreSQL', () => {
  // Notifications are throttled, so their number depends on the machine's speed.
  it('fails in 5 requests, is retried in 5 and is cancelled in 3, apart from notifications', async () => {
    const { client, query } = await open();
    const id = await client.queue.push(new Failing({}));
    const isForJob = (call: unknown) => new RegExp(`${id}|failed_jobs`).test(JSON.stringify(call));
    const requests = () => query.mock.calls.filter(isForJob).length;
    const state = async () => (await client.queue.job(id).status())?.state;

    const started = deferred();
    client.handle(Failing, () => {
      query.mockClear();
      started.resolve();
      throw new Error('No.');
    });
    const worker = await client.workers.start({ concurrency: 1 });
    await started.promise;
    await worker.stop();
    expect([requests(), await state()]).toEqual([5, 'failed']);

    query.mockClear();
    expect(await client.admin.failed.retry(id)).toBe('retried');
    expect([requests(), await state()]).toEqual([5, 'waiting']);

    query.mockClear();
    expect(await client.queue.job(id).cancel()).toBe(true);
    expect([requests(), await state()]).toEqual([3, 'cancelled']);
    expect(await client.queue.counts('default')).toMatchObject({ ready: 0, failed: 0 });
  });

  it('is reserved without a probe right after a failure', async () => {
    const { client, query } = await open();
    await client.queue.pushMany([new Failing({}), new Failing({})]);
    // A probe is valid for a short time only.
    const clock = vi.spyOn(performance, 'now').mockReturnValue(performance.now());
    onTestFinished(() => clock.mockRestore());
    const probes: number[] = [];
    const second = deferred();
    client.handle(Failing, () => {
      const sent = query.mock.calls.filter((call) => JSON.stringify(call).includes('as paused'));
      if (probes.push(sent.length) === 2) second.resolve();
      throw new Error('No.');
    });
    await client.workers.start({ concurrency: 1, prefetch: 0 });
    await second.promise;
    expect(probes[0]).toBeGreaterThan(0);
    expect(probes[1]).toBe(probes[0]);
  });
});
