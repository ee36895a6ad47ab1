import { deferred, waitFor } from '../../support/eventually.js';
import { node } from './flow-scenarios.js';
import type { Program, Scenario } from './program.js';

/** A worker reports an error when it finds that its job is gone. */
function quietWorker(p: Program, processor, options = {}) {
  const worker = new p.lib.Worker(p.queue.name, processor, { ...p.options, ...options });
  return p.closeLater(worker.on('error', () => undefined));
}

/** Runs a last job, which is behind any that is left. */
async function seeRest(p: Program, started: string[], jobId = 'last'): Promise<void> {
  const worker = quietWorker(p, async ({ name }) => started.push(name));
  await p.queue.add('last', {}, { jobId, priority: 9 });
  await waitFor('the last job', () => started.includes('last'));
  await worker.close();
  p.see(started, await p.queue.getJobCounts());
}

const obliterated =
  (
    add: (p: Program) => Promise<unknown>,
    endAttempt = (_job, _p: Program) => Promise.reject(new Error('No.')),
  ): Scenario =>
  async (p) => {
    const [started, mayEnd] = [[] as string[], deferred()];
    await add(p);
    const worker = quietWorker(p, async (job) => {
      started.push(job.name);
      await mayEnd.promise;
      return endAttempt(job, p);
    });
    await waitFor('the first attempt', () => started.length > 0);
    await add(p);
    await p.queue.obliterate({ force: true });
    p.see(await p.queue.getJobCounts(), await p.queue.getJob('a'));
    mayEnd.resolve();
    await worker.close();
    await seeRest(p, started, 'a');
  };

const adding = (opts: object) => (p: Program) => p.queue.add('a', {}, { attempts: 3, ...opts });

export const removalScenarios: Record<string, Scenario> = {
  ...Object.fromEntries(
    [
      { jobId: 'a' },
      { removeOnComplete: true },
      { removeOnComplete: true, attempts: 1 },
      { removeOnComplete: true, removeOnFail: true, jobId: 'a', backoff: 1 },
      { deduplication: { id: 'a', keepLastIfActive: true } },
    ].map((opts) => [
      `an obliterated active job with ${JSON.stringify(opts)} is gone`,
      obliterated(adding(opts)),
    ]),
  ),

  'an obliterated job that delays itself is gone': obliterated(
    adding({ removeOnComplete: true }),
    async (job, p) => {
      await job.moveToDelayed(Date.now() + 1, job.token);
      throw new p.lib.DelayedError();
    },
  ),

  'an obliterated parent of an active and a waiting child is gone': obliterated((p) =>
    p.closeLater(new p.lib.FlowProducer(p.options)).add(node('p', [node('a'), node('b')])),
  ),

  async 'the id of an obliterated job is free while its processor hangs'(p) {
    const started: string[] = [];
    await p.queue.add('a', {}, { jobId: 'a' });
    quietWorker(p, ({ name }) => new Promise(() => started.push(name)));
    await waitFor('the first attempt', () => started.length > 0);
    await p.queue.obliterate({ force: true });
    await seeRest(p, started, 'a');
  },

  async 'no child starts once its parent is seen to be removed'(p) {
    const started: string[] = [];
    const children = Array.from({ length: 30 }, (_, index) => node(`c${index}`, [], {}, 'other'));
    await p.closeLater(new p.lib.FlowProducer(p.options)).add(node('r', [node('p', children, {}, 'other')]));
    const other = p.closeLater(new p.lib.Queue('other', p.options));
    const removing = p.queue.remove('r');
    await waitFor('the removal', async () => (await other.getJob('p')) === undefined);
    const options = { ...p.options, concurrency: 10 };
    const worker = p.closeLater(new p.lib.Worker('other', async ({ name }) => started.push(name), options));
    p.see(await removing);
    await waitFor('an empty queue', async () => (await other.getJobCountByTypes('waiting', 'active')) === 0);
    await worker.close();
    p.see(started, await other.getJobCounts());
  },
};
