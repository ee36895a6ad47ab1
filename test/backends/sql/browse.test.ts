import { expect, test } from 'vitest';
import { describeOnEachSite } from '../../support/feature-sites.js';
import { newJob, openClient, range } from '../../support/worker/client.js';

describeOnEachSite(
  'browsing',
  (servers) => {
    test('small pages list the same jobs as one large page, however far apart their rows are', async () => {
      const { client, push } = await openClient(servers);
      const Job = newJob();
      const { queue } = Job;
      for (const _ of range(2)) {
        for (const options of [{}, { group: 'a' }, { priority: 1 }, { group: 'b' }])
          for (const delaySeconds of [0, 600]) await push(Job, range(6), { ...options, delaySeconds });
        await push(newJob(), range(100));
      }
      await servers.jobs.reserve([queue], 24);
      for (const state of ['ready', 'delayed', 'reserved'] as const) {
        const list = (options: object) => client.admin.browse.list({ queue, state, limit: 2, ...options });
        let page = await list({});
        const jobs = [...page.jobs];
        while (page.cursor !== null) jobs.push(...(page = await list({ cursor: page.cursor })).jobs);
        expect(jobs.length).toBeGreaterThan(6);
        expect(jobs).toEqual((await list({ limit: 100 })).jobs);
      }
    });
  },
  (backend) => ['sqlite', 'postgres', 'mariadb', 'mysql'].includes(backend),
);
