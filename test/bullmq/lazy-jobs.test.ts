// The BullMQ classes on native tracked jobs, which have no record (ADR 0094).
import { describe, expect, test, type TestContext } from 'vitest';
import { Queue } from '../../lib/bullmq.js';
import { describeWithLazyJobs, type OpenQueue, WITH_RECORD } from '../support/lazy-jobs.js';

/** Has a completed, a delayed and a waiting job. */
async function filled(open: OpenQueue, context: TestContext, options: object) {
  const native = open(context);
  const completed = await native.push('completed', options);
  await native.runNext(() => 'done');
  const delayed = await native.push('delayed', { ...options, delaySeconds: 3_600 });
  const jobs = [completed, delayed, await native.push('waiting', options)];
  const queue = new Queue(native.name, { connection: () => native.borrowedBackend });
  context.onTestFinished(() => queue.close());
  const ids = jobs.map(({ id }) => id);
  const states = () => Promise.all(jobs.map(async (job) => (await job.status())?.state ?? null));
  return { queue, ids, states };
}

const ACTIONS: Record<string, (queue: Queue, ids: string[]) => Promise<unknown>> = {
  'getJobState()': (queue, ids) => Promise.all(ids.map((id) => queue.getJobState(id))),
  'getState()': (queue, ids) => Promise.all(ids.map(async (id) => (await queue.getJob(id))?.getState())),
  'getCompleted()': async (queue) => (await queue.getCompleted()).map(({ returnvalue }) => returnvalue),
  'queue.remove()': (queue, ids) => Promise.all(ids.map((id) => queue.remove(id))),
  'job.remove()': (queue, ids) => Promise.all(ids.map(async (id) => (await queue.getJob(id))?.remove())),
  'clean()': (queue) =>
    Promise.all(
      (['completed', 'wait'] as const).map(async (state) => (await queue.clean(0, 0, state)).length),
    ),
  'drain()': (queue) => queue.drain(true),
  'obliterate()': (queue) => queue.obliterate(),
};

describeWithLazyJobs('the BullMQ classes', (open, backend) => {
  // Only a removal has statements of its own.
  const actions = Object.entries(ACTIONS).filter(([name]) => backend === 'memory' || name.includes('remove'));

  describe.concurrent('treat a lazy job like one with a record', () => {
    test.for(actions)('in %s', async ([, act], context) => {
      const [lazy, recorded] = await Promise.all(
        [{}, WITH_RECORD].map(async (options) => {
          const { queue, ids, states } = await filled(open, context, options);
          return [await act(queue, ids), await states(), await queue.getJobCounts()];
        }),
      );
      expect(lazy).toEqual(recorded);
    });
  });
});
