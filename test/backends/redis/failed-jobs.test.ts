import { describe, expect, it, onTestFinished } from 'vitest';
import { memory } from '../../../lib/backends/memory/memory.js';
import type { FailedJobsBackend, FailedJobsOption } from '../../../lib/contract/index.js';
import { redis } from '../../../lib/redis.js';
import { testBackendContext } from '../../../lib/testing/conformance/harness.js';
import { idOf, LONG_TIMEOUT, newJob, newPrefix } from '../../support/redis/queue.js';
import { redisTestUrl } from '../../support/redis/servers.js';
import { isTested } from '../../support/servers.js';

const failure = { cause: 'fatal', error: 'Error', message: 'no', stack: null } as const;

async function failReady(backend: FailedJobsBackend, queue = 'mail'): Promise<void> {
  const items = await backend.reserve([queue], 1_000);
  const outcomes = await backend.settle(
    items.map(({ receipt }) => ({ operation: 'fail', receipt, failure })),
  );
  expect(outcomes).toEqual(items.map(() => ({ status: 'applied' })));
}

for (const name of ['memory', 'redis']) {
  describe.runIf(isTested(name))(`the failed jobs of ${name}`, () => {
    async function failJobs(count: number, failedJobs: FailedJobsOption = {}) {
      const warnings: string[] = [];
      const factory =
        name === 'memory'
          ? memory({ failedJobs })
          : redis({ url: redisTestUrl().href, prefix: newPrefix().prefix, failedJobs, ...LONG_TIMEOUT });
      const backend = (await factory(
        testBackendContext('default', (message) => warnings.push(message)),
      )) as FailedJobsBackend;
      onTestFinished(() => backend.close());
      const jobs = Array.from({ length: count }, () => newJob());
      await backend.store(jobs);
      await failReady(backend);
      return { backend, warnings, ids: jobs.map(({ id }) => id) };
    }

    it('that retention deletes are counted in warnings', async () => {
      const { backend, warnings } = await failJobs(7, { maxCount: 2 });
      expect(warnings).toHaveLength(1);
      await backend.close();
      expect(warnings.reduce((sum, warning) => sum + Number(/\d+/.exec(warning)?.[0]), 0)).toBe(5);
    });

    it('of several queues are each listed once and newest first, however unevenly they are spread', async () => {
      const { backend, ids } = await failJobs(1);
      for (const queue of `abcdefabc${'a'.repeat(25)}${'bc'.repeat(12)}fed`) {
        const job = newJob({ queue });
        await backend.store([job]);
        await failReady(backend, queue);
        ids.unshift(job.id);
      }
      for (const limit of [1, 3, 10, 31, 61, 62, 100]) {
        let page = await backend.listFailed({ limit });
        const listed = [...page.jobs];
        while (page.cursor !== null) {
          expect(page.jobs).toHaveLength(limit);
          page = await backend.listFailed({ limit, cursor: page.cursor });
          listed.push(...page.jobs);
        }
        expect(listed.map(({ id }) => id)).toEqual(ids);
      }
    });

    it('are all kept if both limits are Infinity', async () => {
      const { backend, warnings } = await failJobs(3, { maxCount: Infinity, maxAgeSeconds: Infinity });
      expect((await backend.count('mail')).failed).toBe(3);
      expect(warnings).toEqual([]);
    });

    it('are retried oldest first, however many batches that takes', async () => {
      const { backend, ids } = await failJobs(250);
      await backend.retryAllFailed();
      expect((await backend.reserve(['mail'], 1_000)).map(idOf)).toEqual(ids);
    });

    it('are retried once each, although they fail again meanwhile', async () => {
      const { backend } = await failJobs(450);
      const state = { isRetrying: true };
      const retrying = backend.retryAllFailed('mail').finally(() => (state.isRetrying = false));
      while (state.isRetrying) await failReady(backend);
      expect(await retrying).toEqual({ retried: 450, duplicates: 0 });
    });
  });
}
