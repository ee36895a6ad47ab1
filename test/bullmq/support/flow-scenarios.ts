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

/** The child "x" fails, and is retried while its sibling is unfinished. */
const afterRetry =
  (opts: object, retry: (queue: Program['queue']) => Promise<unknown>): Scenario =>
  async (p) => {
    const { flows, see, states, work } = open(p);
    const { job, children } = await flows.add(
      node('p', [node('x', [], opts), node('a', [], { delay: HOUR })], {}, 'other'),
    );
    await work(1);
    await retry(p.queue);
    await children[1].job.remove();
    await states('px');
    see(await job.getDependencies(), await job.getDependenciesCount());
    await work(1);
    await states('px');
    see(await job.getDependencies());
  };

const retryOne = async (queue: Program['queue']) => (await queue.getJob('x')).retry();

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
    see(await p.queue.remove('b'), await p.queue.clean(0, 0, 'active'));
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

  async 'a parent cannot complete while its child is retried'(p) {
    const { flows, states } = open(p);
    await flows.add(node('p', [node('x', [], { ignoreDependencyOnFailure: true })]));
    const processor = async ({ id, attemptsMade }) => {
      if (id === 'p') await retryOne(p.queue);
      else if (attemptsMade === 0) throw new Error('No.');
    };
    // The child waits for the only slot.
    await p.work(3, processor, {}, 'stalled');
    await states('px');
    p.see((await p.queue.getJob('p')).failedReason);
  },

  async 'a retried parent cannot complete before its failed child has'(p) {
    const { flows, see, work } = open(p);
    const { job } = await flows.add(node('p', [node('x', [], { failParentOnFailure: true })]));
    await work(2);
    await job.retry();
    await work(1);
    see((await p.queue.getJob('p')).failedReason);
    await p.queue.retryJobs();
    await work(2);
    see(await job.getState());
  },

  async 'parents emit their events without a worker of their own'(p) {
    const { flows } = open(p);
    const tree = node('r', [node('q', [node('c')]), node('d')]);
    await seeEvents(p, async () => {
      await flows.add(tree);
      await flows.add(tree);
      await p.queue.remove('d');
      await p.queue.remove('r');
      await flows.add(node('p', [node('a', [], {}, 'other')]));
      await flows.add(node('l', [node('b', [], {}, 'other')], { delay: HOUR }));
      await ended(p.closeLater(new p.lib.Worker('other', async () => 1, p.options)), 2);
    });
    const [heard] = p.seen.pop();
    p.see(heard.filter(([name]) => name !== 'waiting'));
    p.see([...'rqpl'].map((id) => heard.filter(([, { jobId }]) => jobId === id)));
  },

  async 'the upper leaves of a tree come first'(p) {
    const { flows } = open(p);
    await flows.add(
      node('r', [node('p', [node('q', [node('a')]), node('b')]), node('c'), node('o', [node('d')])]),
    );
    p.see((await p.queue.getWaiting()).map(({ id }) => id));
  },

  async 'a released parent runs before the waiting jobs'(p) {
    const { flows, work } = open(p);
    const { children } = await flows.add(node('p', [node('c')]));
    await flows.addBulk([node('a'), node('b')]);
    await children[0].job.remove();
    for (const isAscending of [true, false]) p.see(await p.queue.getRanges(['waiting'], 0, 1, isAscending));
    await work(3);
  },

  async 'a child fails its parent although it is retried and removed first'(p) {
    const { flows, see, work } = open(p);
    const { job } = await flows.add(node('p', [node('x', [], { failParentOnFailure: true })], {}, 'other'));
    await work(1);
    await retryOne(p.queue);
    await p.queue.remove('x');
    await ended(p.closeLater(new p.lib.Worker('other', async () => 1, p.options)), 1);
    see(await job.getState());
  },

  async 'the jobs of a tree show their parent and their delay'(p) {
    const { flows, see } = open(p);
    await flows.add(node('p', [node('a')], { delay: HOUR }));
    const { parent, parentKey } = (await p.queue.getJob('a')).asJSON();
    see(parent, parentKey, (await p.queue.getJob('p')).delay);
  },

  async 'the trees of a bulk call keep their order'(p) {
    const { flows } = open(p);
    for (const queueName of ['{mail}', 'other']) {
      const treeOf = (id) => node(id, [node(`${id}1`), node(`${id}2`, [], {}, queueName)]);
      await flows.addBulk([...'abcbd'].map((id) => treeOf(queueName + id)));
    }
    p.see(
      (await p.queue.getWaiting()).map(({ id }) => id),
      await p.queue.getWaitingChildrenCount(),
    );
  },

  'retry() of an ignored child': afterRetry({ ignoreDependencyOnFailure: true }, retryOne),
  'retryJobs() of an ignored child': afterRetry({ ignoreDependencyOnFailure: true }, (queue) =>
    queue.retryJobs(),
  ),
  'retry() of a child that is no longer a dependency': afterRetry(
    { removeDependencyOnFailure: true },
    retryOne,
  ),
  'retry() of a child that has failed its parent': afterRetry({ failParentOnFailure: true }, retryOne),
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
