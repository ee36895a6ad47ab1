import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { SqlClient } from '../../lib/backends/sql/sql-client.js';
import { isTested } from '../support/servers.js';
import { node } from './support/flow-scenarios.js';
import { useSite } from './support/program.js';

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
