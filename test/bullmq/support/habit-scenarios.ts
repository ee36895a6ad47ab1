import { once } from 'node:events';
import { plainClient } from '../../support/redis/servers.js';
import { fail } from './job-scenarios.js';
import { ended, HOUR, type Scenario } from './program.js';

export const habitScenarios: Record<string, Scenario> = {
  async 'numbers may be strings from the environment'(p) {
    const backoff = { type: 'exponential', delay: '10' };
    await p.queue.add('a', {}, { delay: '10', attempts: '2', backoff } as never);
    await p.work(2, fail, { limiter: { max: '2', duration: '60000' } }, '');
    p.see(await p.queue.getJobCounts(), (await p.queue.getRateLimitTtl(2)) > 0);
  },

  async 'a job is rebuilt from its JSON'(p) {
    await p.queue.add('a', { to: 'Ada' }, { jobId: 'a' });
    await p.work(1, async () => ({ sent: true }));
    const job = p.lib.Job.fromJSON(p.queue, (await p.queue.getJob('a'))?.asJSON() as never);
    p.see(job.id, job.name, job.data, job.opts, job.returnvalue, job.attemptsMade, await job.getState());
  },

  async 'the first job sees the window of a global rate limit'(p) {
    await p.queue.setGlobalRateLimit(1, HOUR);
    await p.queue.add('a', {});
    await p.work(1, async () => (await p.queue.getRateLimitTtl()) > 0);
  },

  async 'maximumRateLimitDelay bounds the wait after a limit is removed'(p) {
    await p.queue.addBulk(['a', 'b'].map((name) => ({ name, data: {} })));
    const options = { concurrency: 2, limiter: { max: 1, duration: HOUR }, maximumRateLimitDelay: 50 };
    const worker = p.worker(async () => undefined, options, '');
    await once(worker, 'completed');
    await Promise.all([ended(worker, 1), p.queue.removeRateLimitKey()]);
  },

  async 'a job that is due can be promoted before a worker has seen it'(p) {
    const job = await p.queue.add('a', {}, { delay: 10, timestamp: Date.now() - 1_000 });
    p.see(await job.promote(), await job.getState());
  },
};

export const clientScenarios: Record<string, Scenario> = {
  async 'calls work after close(), until the shared client has ended'(p) {
    const connection = plainClient();
    const queue = new p.lib.Queue('closed', { ...p.options, connection: connection as never });
    try {
      const job = await queue.add('a', {});
      await queue.close();
      p.see(await job.getState(), await queue.obliterate());
    } finally {
      await Promise.all([once(connection, 'end'), connection.disconnect()]);
    }
    await p.attempt(() => queue.count());
  },
};
