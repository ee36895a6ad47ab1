import { expect, it } from 'vitest';
import { newJob, openBackend } from '../../support/sql/files.js';
import { databaseAt, describeOnEachDatabase } from '../../support/sql/state.js';

describeOnEachDatabase('the count of ready jobs', (driver) => {
  it('agrees with the full count, with groups, due jobs and a pause', async () => {
    const { connection, execute } = await databaseAt(3, driver);
    const backend = await openBackend({ connection });
    expect(await backend.countReady('mail')).toEqual({ ready: 0, oldestReadySeconds: null, paused: false });
    const jobs = () => [0, 0, 600, 7_200].map((delaySeconds) => newJob({ queue: 'mail', delaySeconds }));
    await backend.store([...jobs(), ...jobs().map((job) => ({ ...job, group: 'a' }))]);
    await backend.reserve(['mail'], 1);
    expect(await backend.countReady('mail')).toMatchObject({ ready: 3 });

    await execute('update kinetis_queue_jobs set due_at = due_at - 3600000');
    await backend.pauseQueue('mail');
    const expected = { ready: 6, oldestReadySeconds: expect.closeTo(3_600, -2), paused: true };
    expect(await backend.count('mail')).toMatchObject(expected);
    expect(await backend.countReady('mail')).toEqual(expected);
  });
});
