import { describe, expect, it, onTestFinished } from 'vitest';
import { memory } from '../../lib/backends/memory/memory.js';
import type { FailedJobsOption, QueueBackend } from '../../lib/contract/index.js';
import { sleep } from '../../lib/internal/time.js';
import { newJob, SETTLEMENTS } from '../support/backends/jobs.js';
import { waitFor } from '../support/eventually.js';
import { newPrefix, openRedis } from '../support/redis/queue.js';
import { isTested } from '../support/servers.js';
import { backendContext, openBackend } from '../support/sql/files.js';
import { describeOnEachDatabase, migratedDatabase } from '../support/sql/state.js';

const FAILED_JOBS: FailedJobsOption = {
  maxAgeSeconds: 0.001,
  queues: { few: { maxAgeSeconds: 3_600, maxCount: 2 }, long: { maxAgeSeconds: 3_600 }, none: false },
};

function suite(open: (failedJobs: FailedJobsOption) => Promise<QueueBackend>): void {
  it('follow the limits of their own queue', async () => {
    const backend = await open(FAILED_JOBS);
    const queues = ['few', 'long', 'none', 'other'];
    for (let round = 0; round < 3; round += 1) {
      await sleep(5);
      await backend.store(queues.map((queue) => newJob({ queue })));
      const items = await backend.reserve(queues, queues.length);
      await backend.settle(items.map(({ receipt }) => SETTLEMENTS.fail(receipt)));
    }
    const counts = () => Promise.all(queues.map((queue) => backend.count(queue)));
    await waitFor('the old jobs to go', async () => Number((await backend.count('other')).failed) <= 1);
    expect((await counts()).map(({ failed }) => failed ?? 0).slice(0, 3)).toEqual([2, 3, 0]);
    expect(await counts()).toMatchObject(queues.map(() => ({ ready: 0, reserved: 0 })));
    // The conformance cases of a missing optional method pass.
    for (const method of ['findByKey', 'rescheduleJob', 'clearMatching', 'flushFailedBefore'])
      expect(backend).toHaveProperty(method);
  });
}

describe.runIf(isTested('memory'))('failed jobs (memory)', () => {
  suite(async (failedJobs) => {
    const backend = await memory({ failedJobs })(backendContext());
    onTestFinished(() => backend.close());
    return backend;
  });
});

describeOnEachDatabase('failed jobs', (driver) => {
  suite(async (failedJobs) =>
    openBackend({ connection: (await migratedDatabase(driver)).connection, failedJobs }),
  );
});

describe.runIf(isTested('redis'))('failed jobs (redis)', () => {
  suite((failedJobs) => openRedis({ prefix: newPrefix().prefix, failedJobs }));
});
