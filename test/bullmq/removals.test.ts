import { describe, expect, test } from 'vitest';
import { sleep } from '../../lib/internal/time.js';
import { deferred, waitFor } from '../support/eventually.js';
import { LONG } from '../support/long.js';
import { isTested } from '../support/servers.js';
import { node } from './support/flow-scenarios.js';
import { type Site, useSite } from './support/program.js';

/** Leaves the queue's job as a killed worker would, once its lease has ended. */
async function stall(queue): Promise<void> {
  const { backend } = await queue.withStore(({ connection }) => connection);
  const [{ receipt }] = await backend.reserve([queue.nativeName], 1);
  await backend.settle([{ operation: 'extend', receipt, seconds: 0.001 }]);
  await waitFor('the end of the lease', async () => (await queue.getWaitingCount()) === 1);
}

for (const site of ['memory', 'sqlite', 'postgres', 'mariadb', 'mysql', 'redis'] satisfies Site[]) {
  describe.runIf(isTested(site))(`removing jobs (${site})`, () => {
    const { run } = useSite(site);

    test.for([
      ['obliterate', {}],
      ['obliterate', { removeOnComplete: true }],
      ['remove', { removeOnComplete: true }],
    ] as const)('%s() removes a stalled job with %j', ([call, opts]) =>
      run(async ({ queue }) => {
        const job = await queue.add('a', {}, opts);
        await stall(queue);
        await (call === 'remove' ? job.remove() : queue.obliterate());
        expect(await queue.getJobCountByTypes()).toBe(0);
      }),
    );

    test('remove() of a tree that workers are starting removes all of it or nothing', () =>
      run(async (p) => {
        const flows = p.closeLater(new p.lib.FlowProducer(p.options));
        let [runs, mayEnd] = [0, deferred()];
        const worker = p.worker(() => mayEnd.promise.then(() => (runs += 1)), { concurrency: 4 }, 'stalled');
        const unfinished = () => p.queue.getJobCountByTypes('waiting-children', 'waiting', 'active');
        for (let round = 0; round < (LONG ? 150 : 4); round += 1) {
          await worker.pause();
          [runs, mayEnd] = [0, deferred()];
          const named = (id, children?) => node(`${id}-${round}`, children);
          const { job } = await flows.add(named('r', [named('p', [named('a'), named('b')]), named('c')]));
          const [answer] = await Promise.all([
            p.queue.remove(job.id),
            sleep((round * 7) % 30).then(() => worker.resume()),
          ]);
          mayEnd.resolve();
          await waitFor('an empty queue', async () => (await unfinished()) === 0);
          expect(runs).toBe(answer === 1 ? 0 : 5);
        }
        expect(p.seen).toEqual([]);
      }));
  });
}
