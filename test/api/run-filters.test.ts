// @module-tag no-server
import { expect, test, vi } from 'vitest';
import { sleep } from '../../lib/internal/time.js';
import { waitFor } from '../support/eventually.js';
import { memoryServers } from '../support/feature-fixture.js';
import { useVirtualTime } from '../support/time.js';
import { newJob, openClient } from '../support/worker/client.js';

useVirtualTime();

test.each([true, false])('jobs are found by worker and version, with track: %s', async (track) => {
  const servers = await memoryServers();
  const Job = newJob({ track });
  const runOn = async (name: string, appVersion: string) => {
    const { client, push, gate } = await openClient(servers, { monitoring: true, appVersion });
    let started = 0;
    client.handle(Job, async ({ data }) => {
      started += 1;
      await (data.n === 3 ? gate.promise : sleep(200));
      if (data.n === 1) throw new Error('no');
    });
    const ids = await push(Job, [1, 2, 3]);
    await client.workers.start({ queues: [Job.queue], concurrency: 1, name });
    await waitFor('the last start', () => started === 3);
    await vi.advanceTimersByTimeAsync(12_000);
    return { admin: client.admin, ids };
  };
  await runOn('old', '1.0');
  const { admin, ids } = await runOn('new', '2.0');
  const [failed, succeeded, running] = ids;
  for (const filter of [{ worker: 'new' }, { appVersion: '2.0' }]) {
    const { jobs, notes } = await admin.search(filter);
    expect(jobs.map(({ id, lastRun }) => [id, lastRun?.durationMs])).toEqual([
      [running, expect.closeTo(12_000, -3)],
      [failed, 200],
      ...(track ? [[succeeded, 200]] : []),
    ]);
    expect(notes).not.toEqual([]);
    expect((await admin.failed.list({ filter })).jobs.map(({ id }) => id)).toEqual([failed]);
  }
  expect((await admin.search({ worker: 'old', appVersion: '2.0' })).jobs).toEqual([]);
  expect(await admin.failed.forgetMatching({ worker: 'old' })).toMatchObject({ changed: 1 });
});
