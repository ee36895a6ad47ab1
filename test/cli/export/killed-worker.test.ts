// @module-tag release
// @module-tag versions
// The tests kill a worker, and wait for its leases.
import { describe, expect, test } from 'vitest';
import { connectQueue, defineJob } from '../../../lib/index.js';
import { waitFor } from '../../support/eventually.js';
import { isTested } from '../../support/servers.js';
import { closing, HOUR } from '../import/fixture.js';
import { STORES } from '../support/stores.js';
import { exportFixture, idsOf, many } from './fixture.js';

const Native = defineJob('native');

describe.runIf(isTested('redis'))('export bullmq after a worker was killed', () => {
  test.for(STORES)('the jobs with expired leases leave %s, even if the queue is paused', async ([, open]) => {
    const { ours, ourOptions, old, run, work, backend, queue } = await exportFixture({ open: () => open() });
    const native = closing(await connectQueue(ourOptions.connection, { logger: false })).queue;
    await ours.setGlobalConcurrency(10);
    await ours.add('leased', {});
    await backend.reserve([queue], 1);
    const jobs = [
      await ours.upsertJobScheduler('hourly', { every: HOUR }),
      ...(await ours.addBulk([...many(1, { jobId: 'own' }), ...many(1, { removeOnComplete: true })])),
    ];
    const prioritized = await ours.add('prioritized', {}, { priority: 5 });
    await native.push(new Native({}), { queue });
    const items = await backend.reserve([queue], 5);
    await backend.settle(items.map(({ receipt }) => ({ operation: 'extend', receipt, seconds: 0.001 })));
    await waitFor('the leases to expire', async () => (await backend.count(queue)).ready === 5);
    jobs.push(await ours.add('waiting', {}));
    await ours.pause();

    const tally = { total: 7, exported: 4, scheduled: 1, mayRunTwice: 0, left: { active: 1, native: 1 } };
    for (const flags of [['--dry-run'], []]) expect(await run(flags)).toMatchObject({ code: 0, tally });
    expect(await run()).toMatchObject({ code: 0, tally: { total: 2, left: tally.left } });
    await Promise.all([old.resume(), ours.resume()]);
    expect(idsOf(await work())).toEqual(idsOf([...jobs, prioritized]));
    expect(await backend.reserve([queue], 5)).toMatchObject([{ header: { attempts: 1 } }]);
  });

  test('a scheduler stays while its next job is leased', async () => {
    const { ours, old, run, backend, queue } = await exportFixture();
    await ours.upsertJobScheduler('hourly', { every: HOUR });
    await backend.reserve([queue], 1);
    expect(await run()).toMatchObject({ code: 1, tally: { left: { active: 1 }, schedulers: { left: 1 } } });
    expect(await old.count()).toBe(0);
  });
});
