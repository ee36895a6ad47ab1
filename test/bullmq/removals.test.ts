import { describe, expect, test, vi } from 'vitest';
import { classOf } from '../../lib/bullmq/jobs/stored-job.js';
import { Keys } from '../../lib/features/keys/index.js';
import { OutcomeUnknown } from '../../lib/index.js';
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

    /** Lets `around` decide when and how the next commit of the queue's connection is sent. */
    async function atNextCommit(queue, around: (send: () => Promise<unknown>) => Promise<unknown>) {
      const { backend } = await queue.withStore(({ connection }) => connection);
      const { commit } = backend;
      backend.commit = (change) => {
        backend.commit = commit;
        return around(() => commit.call(backend, change));
      };
    }

    test.for([{}, { jobId: 'one' }])('remove() leaves a job with %j that starts before its commit', (opts) =>
      run(async (p) => {
        const [job, started, mayEnd] = [await p.queue.add('a', {}, opts), deferred(), deferred()];
        await atNextCommit(p.queue, async (send) => {
          p.worker(() => (started.resolve(), mayEnd.promise), {}, '');
          return started.promise.then(send);
        });
        expect(await p.queue.remove(job.id)).toBe(0);
        mayEnd.resolve();
        await waitFor('the end', () => job.isCompleted());
      }),
    );

    test('remove() frees the ids of a job and reports it, although the reply to its commit is lost', () =>
      run(async (p) => {
        const add = (data) =>
          p.queue.add('a', data, { jobId: 'one', deduplication: { id: 'a', ttl: 60_000 } });
        const [job, events, removed] = [await add(1), await p.events(), vi.fn()];
        events.on('removed', removed);
        p.queue.on('error', () => undefined);
        const error = new OutcomeUnknown('No reply.');
        await atNextCommit(p.queue, (send) => send().then(() => ({ status: 'unknown', error })));
        await job.remove();
        await add(2);
        expect(await p.queue.getWaiting()).toMatchObject([{ data: 2 }]);
        await waitFor('the event', () => removed.mock.calls.length > 0);
      }));

    test.for(['waiting', 'completed', 'failed'])('remove() leaves no record of a %s job', (state) =>
      run(async (p) => {
        const job = await p.queue.add('a', {}, { jobId: 'one' });
        await job.log('a line');
        const binding = await p.queue.withStore((each) => each);
        const { id } = await binding.client.queue.find('one', { queue: binding.queue });
        if (state !== 'waiting')
          await p.work(1, async () => state === 'failed' && Promise.reject(new Error('No.')), {}, '');
        await job.remove();
        const views = await Promise.all([binding.statuses.read(id), binding.notes.read(id)]);
        expect(views.map(({ record }) => record)).toEqual([null, null]);
        expect(await binding.connection.feature(Keys).lastIdOf(binding.queue, 'one')).toBeUndefined();
        expect(await p.queue.getJobCountByTypes()).toBe(0);
      }),
    );

    test('remove() of a jobId removes the untracked job that has taken its key, and not the completed one', () =>
      run(async (p) => {
        const { client, queue } = await p.queue.withStore((each) => each);
        await p.queue.add('a', {}, { jobId: 'one' });
        await p.work(1, async () => 1, {}, '');
        await client.queue.push(new (classOf('a'))({}), { queue, uniqueKey: 'one', track: false });
        expect([await p.queue.remove('one'), await p.queue.getWaitingCount()]).toEqual([1, 0]);
      }));

    test('only one of two simultaneous removals of a job succeeds', () =>
      run(async (p) => {
        const { browser, queue } = await p.queue.withStore((each) => each);
        const untracked = await p.queue.add('a', {}, { removeOnComplete: true });
        const { id } = await p.queue.add('a', {});
        const answers = await Promise.all(
          [untracked.id, id, id].map((each) => browser.removeJob(queue, each)),
        );
        expect(answers.filter(Boolean)).toHaveLength(2);
      }));

    test('remove() leaves a completed job that its worker has not acked', () =>
      run(async (p) => {
        const { id } = await p.queue.add('a', {});
        const { connection, statuses, queue } = await p.queue.withStore((each) => each);
        await connection.backend.reserve([queue], 1);
        await statuses.update(id, (record) => ({ ...record, state: 'succeeded', finishedAt: Date.now() }));
        expect(await p.queue.remove(id)).toBe(0);
      }));

    test('of many jobs that are removed while a worker takes them, each either runs or is removed', () =>
      run(async (p) => {
        const optsOf = (index: number) => (index % 2 ? { jobId: `j${index}` } : {});
        const jobs = await p.queue.addBulk(
          Array.from({ length: 250 }, (_, index) => ({ name: 'a', data: {}, opts: optsOf(index) })),
        );
        const [started, mayEnd] = [[] as string[], deferred()];
        const worker = p.worker(({ id }) => (started.push(id), mayEnd.promise), { concurrency: 150 }, '');
        await worker.waitUntilReady();
        const answers = await Promise.all(jobs.map(({ id }) => p.queue.remove(id)));
        mayEnd.resolve();
        await waitFor('the end', async () => (await p.queue.getJobCountByTypes('waiting', 'active')) === 0);
        const kept = jobs.filter((_, index) => answers[index] === 0).map(({ id }) => id);
        expect(started.toSorted()).toEqual(kept.toSorted());
      }));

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
