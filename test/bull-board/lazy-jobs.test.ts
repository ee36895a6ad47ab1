import { expect, test } from 'vitest';
import { provideJobs } from '../../lib/index.js';
import { memoryServers } from '../support/feature-fixture.js';
import { LazyQueue, PlainJob } from '../support/lazy-jobs.js';
import { BoardFixture } from './support/board-fixture.js';

test(
  'the board lists and removes tracked jobs that have no record',
  { tags: ['no-server'] },
  async (context) => {
    const queue = new LazyQueue((await memoryServers()).jobs, context);
    const [done, ...waiting] = [await queue.push(), await queue.push(), await queue.push()];
    const delayed = await queue.push('job', { delaySeconds: 60 });
    await queue.runNext(() => 'done');
    const board = await BoardFixture.open({ default: () => queue.borrowedBackend }, provideJobs(PlainJob), {
      queues: { default: [queue.name] },
    });
    expect(await board.queue(queue.name, 'completed')).toMatchObject({
      counts: { completed: 1 },
      jobs: [{ id: done?.id, returnValue: 'done' }],
    });
    for (const path of [`${waiting[0]?.id}/clean`, 'clean/delayed', 'empty'])
      expect((await board.put(`/queues/${queue.name}/${path}`)).status).toBeLessThan(300);
    for (const job of [...waiting, delayed]) expect(await job.status()).toMatchObject({ state: 'cancelled' });
  },
);
