import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { SqlClient } from '../../lib/backends/sql/sql-client.js';
import { findJob } from '../../lib/bullmq/jobs/find-jobs.js';
import { isTested } from '../support/servers.js';
import { node } from './support/flow-scenarios.js';
import { ended, HOUR, useSite } from './support/program.js';

const namesOf = (prefix: string, length: number) => Array.from({ length }, (_, index) => prefix + index);

function counter(target: object, method: string) {
  const spy = vi.spyOn(target, method);
  onTestFinished(() => spy.mockRestore());
  return async (work: () => Promise<unknown>): Promise<number> => {
    spy.mockClear();
    await work();
    return spy.mock.calls.length;
  };
}

describe.runIf(isTested('sqlite'))('the requests of flows', () => {
  const { run } = useSite('sqlite');

  test('do not grow with the trees of a call, or with the children of a tree', () =>
    run(async (p) => {
      const flows = p.closeLater(new p.lib.FlowProducer(p.options));
      const requestsOf = counter(SqlClient.prototype, 'session');
      const treeOf = (id: string, width: number) =>
        node(
          id,
          namesOf(`${id}-`, width).map((name) => node(name)),
        );
      const costsOf = async (size: number) => {
        await flows.add(treeOf('wide', size));
        return {
          remove: await requestsOf(() => p.queue.remove('wide')),
          addBulk: await requestsOf(() => flows.addBulk(namesOf('t', size).map((id) => treeOf(id, 2)))),
          drain: await requestsOf(() => p.queue.drain()),
        };
      };
      const [few, many] = [await costsOf(2), await costsOf(20)];
      for (const call of Object.keys(few)) expect(many[call], call).toBeLessThan(2 * few[call]);
    }));
});

describe.runIf(isTested('redis'))('the requests for a missing job', () => {
  const { run } = useSite('redis');

  test('do not grow with the queues of the server', () =>
    run(async (p) => {
      const { connection, events } = await p.queue.withStore((binding) => binding);
      const job = await p.queue.add('a', {});
      await job.remove();
      await events.flush();
      const requestsOf = counter(connection.backend.redisConnection(), 'send');
      const lookUp = () => requestsOf(() => p.queue.getJob(job.id));
      const alone = await lookUp();
      for (const name of namesOf('tenant', 10)) {
        const other = new p.lib.Queue(name, p.options);
        await other.add('a', {});
        await other.close();
      }
      expect(await lookUp()).toBeLessThan(1.5 * alone);
    }));
});

describe.runIf(isTested('redis'))('the requests of many removals at once', () => {
  const { run } = useSite('redis');
  const COUNT = 300;

  test.for([
    ['waiting', () => ({})],
    ['delayed', () => ({ delay: HOUR })],
    ['prioritized', () => ({ priority: 3 })],
    ['waiting', (id) => ({ jobId: id })],
    ['waiting', (id) => ({ deduplication: { id } })],
    ['completed', () => ({})],
    ['completed', (id) => ({ jobId: id })],
    ['failed', () => ({})],
    ['failed', (id) => ({ jobId: id })],
  ] as const)('are few, and name each job a few times: %s, %#', ([state, optsOf]) =>
    run(async (p) => {
      const jobs = await p.queue.addBulk(namesOf('j', COUNT).map((id) => ({ name: 'a', opts: optsOf(id) })));
      if (state === 'completed' || state === 'failed') {
        const processor = () => (state === 'failed' ? Promise.reject(new Error('No.')) : Promise.resolve());
        const worker = p.worker(processor, { concurrency: 50 }, '');
        await ended(worker, COUNT);
        await worker.close();
      }
      const [last] = await p.queue.getJobs(state, -1, -1);
      const nativeId = await p.queue.withStore(async (binding) => (await findJob(binding, last.id)).nativeId);
      const { connection } = await p.queue.withStore((binding) => binding);
      const send = vi.spyOn(connection.backend.redisConnection(), 'send');
      onTestFinished(() => send.mockRestore());
      await Promise.all(jobs.map((job, index) => (index % 2 ? job.remove() : p.queue.remove(job.id))));
      const requests = send.mock.calls.map(([, args]) => String(args));
      expect(requests.length).toBeLessThan(COUNT / 3);
      // Two reads and a commit. A finished job needs one more request.
      expect(requests.filter((each) => each.includes(nativeId)).length).toBeLessThanOrEqual(4);
      expect(await p.queue.getJobCountByTypes()).toBe(0);
    }),
  );

  test('are few for the oldest jobs without a status', () =>
    run(async (p) => {
      const opts = { removeOnComplete: true };
      const jobs = await p.queue.addBulk(namesOf('j', COUNT).map((name) => ({ name, opts })));
      const { connection } = await p.queue.withStore((binding) => binding);
      const requestsOf = counter(connection.backend.redisConnection(), 'send');
      expect(await requestsOf(() => Promise.all(jobs.map((job) => job.remove())))).toBeLessThan(COUNT / 3);
      expect(await p.queue.count()).toBe(0);
    }));
});
