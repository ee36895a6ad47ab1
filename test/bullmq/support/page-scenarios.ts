import { fail } from './job-scenarios.js';
import { HOUR, type Scenario } from './program.js';

export const bulkOf = (length: number, optionsOf: (index: number) => object = () => ({})) =>
  Array.from({ length }, (_, data) => ({ name: 'a', data, opts: optionsOf(data) }));

export const pageScenarios: Record<string, Scenario> = {
  async 'jobs with one timestamp and delay keep the order of adding'(p) {
    const opts = { timestamp: Date.now(), delay: HOUR };
    for (let n = -12; n < 0; n += 1) await p.queue.add('a', n, opts);
    await p.queue.addBulk(bulkOf(60, (n) => ({ ...opts, ...(n % 2 && { jobId: `j${n}` }) })));
    p.see((await p.queue.getDelayed()).map(({ data }) => data));
  },
  async 'pages count from either end of plain and tracked jobs'(p) {
    for (const { data } of bulkOf(14)) await p.queue.add('a', data, { removeOnComplete: data % 3 > 0 });
    await p.queue.addBulk(bulkOf(14, (n) => ({ priority: 1 + (n % 3) })));
    await p.queue.addBulk(bulkOf(14, (n) => ({ delay: (20 - n) * HOUR })));
    for (const state of ['waiting', 'prioritized', 'delayed'] as const)
      for (const start of [0, 4, 9, 12, 14, -3, -6])
        for (const asc of start < 0 ? [false] : [true, false]) {
          const jobs = await p.queue.getJobs(state, start, start + 2, asc);
          p.see(state, start, asc, ...jobs.map(({ data }) => data));
        }
  },
  async 'one of several retries wins'(p) {
    const job = await p.queue.add('a', {});
    for (const state of ['failed', 'completed'] as const) {
      await p.work(1, state === 'failed' ? fail : async () => 1, {}, '');
      const results = await Promise.allSettled([1, 2, 3].map(() => job.retry(state)));
      p.see(results.map(({ status }) => status).sort(), await p.queue.getJobCounts());
      p.see((await p.queue.getJob(job.id)).timestamp === job.timestamp);
    }
  },
};
