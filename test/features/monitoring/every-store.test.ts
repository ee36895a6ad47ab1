import { expect, test } from 'vitest';
import { waitFor } from '../../support/eventually.js';
import { describeOnEachSite } from '../../support/feature-sites.js';
import { newJob, openClient, range } from '../../support/worker/client.js';

describeOnEachSite('monitoring', (servers) => {
  test('another process finds tracked jobs, gets their outcomes and sees exact totals', async () => {
    const { client, push } = await openClient(servers, { monitoring: true, track: true });
    const { admin } = (await openClient(servers)).client;
    const Job = newJob();
    const queues = [Job.queue];
    const events = admin.events({ queues });
    const ids = await push(Job, range(20), { metadata: { order: '4711' } });
    expect((await admin.search({ queues, text: '4711' })).jobs).toHaveLength(20);
    expect((await admin.explain(ids[0]!)).job).toMatchObject({ state: 'waiting' });

    client.handle(Job, ({ data }) => (data.n === 0 ? Promise.reject(new Error('no')) : undefined));
    const workers = await Promise.all(range(3).map(() => client.workers.start({ queues })));
    const outcomes = new Map();
    for await (const event of events)
      if (event.type === 'gap' || outcomes.set(event.job.id, event.type).size === 20) break;
    expect(ids.map((id) => outcomes.get(id))).toEqual(
      range(20).map((n) => (n === 0 ? 'failed' : 'succeeded')),
    );
    await waitFor('the workers', async () => (await client.admin.workers()).length === 3);
    await Promise.all(workers.map((worker) => worker.stop()));
    expect(await admin.workers()).toEqual([]);
    expect((await admin.metrics(Job.queue)).total).toMatchObject({
      succeeded: 19,
      failed: 1,
      waitMs: { p50: expect.any(Number) },
    });
    expect((await admin.search({ states: ['failed'] })).jobs).toMatchObject([{ id: ids[0] }]);
  });
});
