import { expect, test } from 'vitest';
import { describeOnEachSite } from '../../support/feature-sites.js';
import { newJob, openClient, range } from '../../support/worker/client.js';

describeOnEachSite(
  'browsing',
  (servers) => {
    test.each([undefined, 'a'])(
      'pages of any size list each job once, however far apart the rows are (group: %s)',
      async (group) => {
        const { client, push } = await openClient(servers);
        const Job = newJob();
        const { queue } = Job;
        for (const _ of range(2)) {
          for (const options of [{}, { group }, { priority: 1 }, { priority: -1 }])
            for (const delaySeconds of [0, 600]) await push(Job, range(6), { ...options, delaySeconds });
          await push(newJob(), range(100));
        }
        await servers.jobs.reserve([queue], 24);
        await client.admin.pause(queue);
        const [waiting] = (await client.admin.browse.list({ queue })).jobs;
        expect((await client.admin.explain(waiting!.id)).job?.reasons[0]).toMatchObject({ code: 'paused' });
        expect(await client.queue.counts(queue)).toMatchObject({ ready: 24, delayed: 48, reserved: 24 });
        for (const state of ['ready', 'delayed', 'reserved'] as const) {
          const list = (options: object) => client.admin.browse.list({ queue, state, limit: 2, ...options });
          let page = await list({});
          const jobs = [...page.jobs];
          while (page.cursor !== null) jobs.push(...(page = await list({ cursor: page.cursor })).jobs);
          expect(jobs.length).toBe(state === 'delayed' ? 48 : 24);
          expect(jobs).toEqual((await list({ limit: 100 })).jobs);
        }
      },
    );
  },
  (backend) => ['sqlite', 'postgres', 'mariadb', 'mysql'].includes(backend),
);
