import { waitFor } from '../../support/eventually.js';
import { seeEvents } from './call-scenarios.js';
import { ended, HOUR, type Program, type Scenario } from './program.js';

/** A job whose name is also its id. */
export const node = (name: string, children?: any[], opts = {}, queueName = '{mail}') => ({
  name,
  queueName,
  data: { name },
  opts: { jobId: name, ...opts },
  children,
});

function open(p: Program) {
  const other = p.closeLater(new p.lib.Queue('other', p.options));
  const see = (...values: unknown[]) =>
    p.see(JSON.parse(JSON.stringify(values).replaceAll(p.options.prefix, 'prefix')));
  const shown = (tree) =>
    tree && [
      ...['id', 'name', 'data', 'opts', 'parent', 'parentKey', 'queueName', 'prefix'].map(
        (key) => tree.job[key],
      ),
      tree.children?.map(shown).toSorted((a, b) => a[0].localeCompare(b[0])),
    ];
  return {
    flows: p.closeLater(new p.lib.FlowProducer(p.options)),
    see,
    shown,
    async states(ids: string) {
      for (const id of ids) see(id, await p.queue.getJobState(id), await other.getJobState(id));
      see(await p.queue.getJobCounts(), await p.queue.count());
    },
    /** The first attempt of the job "x" fails. */
    async work(attempts: number) {
      const processor = async (job) => {
        see(shown({ job }), await job.getChildrenValues(), await job.getIgnoredChildrenFailures());
        if (job.name === 'x' && job.attemptsMade === 0) throw new Error('No.');
        return job.name === 'b' ? undefined : job.data;
      };
      const worker = p.worker(processor, {}, 'stalled');
      await ended(worker, attempts);
      await worker.close();
    },
  };
}

const afterFailure =
  (opts: object): Scenario =>
  async (p) => {
    const { flows, see, states, work } = open(p);
    await flows.add(node('p', [node('a'), node('x', [], opts)]));
    await work(3);
    await states('pax');
    const parent = await p.queue.getJob('p');
    see(parent.failedReason, parent.attemptsMade, await parent.getDependencies());
  };

const afterRemoval =
  (remove: (queue: Program['queue']) => Promise<unknown>): Scenario =>
  async (p) => {
    const { flows, states } = open(p);
    await flows.addBulk([
      node('r', [node('p', [node('a'), node('b')])]),
      node('o', [node('q', [node('c')])], {}, 'other'),
      node('s', [node('d'), node('e', [], {}, 'other')]),
    ]);
    await remove(p.queue);
    await states('rpaboqcsde');
  };

export const flowScenarios: Record<string, Scenario> = {
  async 'a tree is read before and after it runs'(p) {
    const { flows, see, shown, states, work } = open(p);
    const tree = node('r', [node('p', [node('a', [], { removeOnComplete: true }), node('b'), node('x')])]);
    const queuesOptions = { '{mail}': { defaultJobOptions: { attempts: 2, backoff: 1 } } };
    const added = await flows.add(tree, { queuesOptions });
    const root = { id: 'r', queueName: '{mail}', prefix: p.options.prefix };
    for (const opts of [{}, { depth: 2 }, { id: 'none' }])
      see(shown(await flows.getFlow({ ...root, ...opts })));
    see(shown(added), await added.job.isWaitingChildren(), await added.job.getDependenciesCount());
    see((await p.queue.getWaitingChildren()).map(({ data }) => data.name).toSorted());
    await states('rpabx');
    const result = added.job.waitUntilFinished(await p.events());
    await work(6);
    see(await result, await added.job.getDependencies({ processed: {} }));
    see(await added.job.getDependenciesCount({ unprocessed: true }));
    await states('rpabx');
  },

  async 'jobs without ids find each other across queues'(p) {
    const { flows, see } = open(p);
    const tree = await flows.add({
      name: 'p',
      queueName: 'other',
      opts: { delay: HOUR },
      children: [{ name: 'a', queueName: '{mail}' }],
    });
    const { id, parent, queueQualifiedName } = tree.children[0].job;
    see(parent.id === tree.job.id, await tree.job.getState());
    await ended(
      p.worker(async () => 7, {}, 'stalled'),
      1,
    );
    see(await tree.job.getState(), (await tree.job.getChildrenValues())[`${queueQualifiedName}:${id}`]);
  },

  async 'a parent waits for the retry of its failed child'(p) {
    const { flows, see, states, work } = open(p);
    const { job, children } = await flows.add(node('p', [node('x'), node('a')]));
    await work(2);
    await states('pax');
    see(await job.getDependencies());
    await children[0].job.retry();
    await work(2);
    await states('pax');
  },

  async 'a tree with ids runs once'(p) {
    const { flows, states, work } = open(p);
    const add = () => flows.add(node('p', [node('a'), node('b')]));
    await Promise.all([add(), add(), add()]);
    await add();
    await p.queue.add('other', {}, { jobId: 'p' });
    await states('pab');
    await work(3);
    await add();
    await states('pab');
    await p.queue.remove('p');
    await add();
    await work(3);
  },

  async 'a failure climbs a tree whose other jobs are pending'(p) {
    const { flows, see, states, work } = open(p);
    const fails = { failParentOnFailure: true, attempts: 1 };
    await p.attempt(() =>
      flows.add(node('p', [node('a', [], { ...fails, ignoreDependencyOnFailure: true })])),
    );
    await flows.add(
      node('r', [node('p', [node('x', [], fails), node('a', [], {}, 'other')], fails)], { attempts: 3 }),
    );
    await work(3);
    await states('rpax');
    see((await p.queue.getJob('r')).failedReason);
  },

  async 'a tree with an active job cannot be removed'(p) {
    const { flows, see, states } = open(p);
    await flows.add(node('p', [node('a'), node('b')]));
    let finish;
    p.worker(() => new Promise((resolve) => (finish = resolve)), {}, 'stalled');
    await waitFor('the first job', () => finish !== undefined);
    see(await p.queue.remove('p'));
    await states('pab');
  },

  async 'obliterate() frees the parent of a failed job'(p) {
    const { flows, states, work } = open(p);
    await flows.add(node('p', [node('x')], {}, 'other'));
    await work(1);
    await p.queue.obliterate();
    await states('px');
  },

  async 'the jobs of a tree reach QueueEvents'(p) {
    const { flows, work } = open(p);
    await seeEvents(p, async () => {
      await flows.add(node('p', [node('b'), node('q', [node('a')])]));
      await work(4);
      await p.queue.remove('p');
    });
    // Only the events of one job have the same order.
    const [heard] = p.seen.pop();
    p.see([...'pqab'].map((id) => heard.filter(([, { jobId }]) => jobId === id)));
  },

  'a child with ignoreDependencyOnFailure': afterFailure({ ignoreDependencyOnFailure: true }),
  'a child with removeDependencyOnFailure': afterFailure({ removeDependencyOnFailure: true }),
  'a child with removeOnFail': afterFailure({ removeOnFail: true }),
  'a removed child with failParentOnFailure': afterFailure({ failParentOnFailure: true, removeOnFail: true }),
  'remove() of children': afterRemoval((queue) => Promise.all([...'abd'].map((id) => queue.remove(id)))),
  'remove() of parents': afterRemoval((queue) => Promise.all([...'rqs'].map((id) => queue.remove(id)))),
  'remove() without the children': afterRemoval((queue) => queue.remove('p', { removeChildren: false })),
  'drain() of flows': afterRemoval((queue) => queue.drain()),
  'clean() of flows': afterRemoval((queue) => queue.clean(0, 0, 'wait')),
  'obliterate() of flows': afterRemoval((queue) => queue.obliterate()),
};
