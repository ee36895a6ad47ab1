// The job schedulers and flows of the BullMQ classes.
import { FlowProducer, Queue, UnrecoverableError, Worker } from '../../../lib/bullmq.js';
import { sleep } from '../clock.js';
import type { Drill } from './drill.js';

function startWorker(drill: Drill, onJob?: (job) => Promise<unknown>) {
  const processor = async (job) => {
    await onJob?.(job);
    return drill.work(job.data).catch(() => Promise.reject(new UnrecoverableError('Planned.')));
  };
  return drill.start(
    async (process) =>
      new Worker('bull', processor, { connection: drill.connections(process), concurrency: 5 }),
  );
}

/** A scheduler is changed, loses its next job and is removed. */
export async function repeaters(drill: Drill) {
  const queue = new Queue('bull', { connection: drill.connections() });
  const { admin } = await drill.connect();
  const upsert = (label: string, every: number) =>
    queue.upsertJobScheduler('tick', { every }, { data: { label } });
  const gapsOf = (label: string) =>
    drill
      .runsOf(label)
      .flatMap(({ at }, index, runs) => (index > 1 ? Math.round((at - runs[index - 1].at) / 1_000) : []));
  await Promise.all([startWorker(drill), startWorker(drill)]);
  for (const [index, seconds] of drill.sample([2, 3, 4], 2).entries()) {
    const label = `version${index}`;
    await upsert(label, seconds * 1_000);
    await sleep(500);
    const earlier = drill.runs.length - drill.runsOf(label).length;
    await drill.expectSoon(`The gaps of ${label}`, () => gapsOf(label), [seconds], 4 * seconds * 1_000);
    await sleep(500);
    const [next] = await queue.getDelayed();
    drill.expect('The delayed job', next.data, { label });
    const { jobs } = await admin.browse.list({ queue: 'bull', state: 'delayed' });
    drill.expect('The cancellation of that job', await admin.cancel(jobs[0].job.id), true);
    await drill.expectSoon('The gaps after that', () => gapsOf(label).length, 2, 2 * seconds * 1_000);
    drill.expect('The runs of the earlier version', drill.runs.length - drill.runsOf(label).length, earlier);
    await sleep(500);
  }
  await upsert('last', 3_000);
  await sleep(3_000);
  await drill.expectSoon('The delayed jobs', () => queue.getDelayedCount(), 1);
  drill.expect('The removal', await queue.removeJobScheduler('tick'), true);
  await sleep(500);
  const count = drill.runs.length;
  await sleep(7_000);
  drill.expect(
    'The runs and delayed jobs after it',
    [drill.runs.length - count, await queue.getDelayedCount()],
    [0, 0],
  );
}

const ON_FAILURE = [
  undefined,
  'failParentOnFailure',
  'ignoreDependencyOnFailure',
  'removeDependencyOnFailure',
];

function treeOf(drill: Drill, label: string, depth: number, hasIds: boolean) {
  const children =
    depth > 0 ? drill.some(1, 3, (index) => treeOf(drill, `${label}.${index}`, depth - 1, hasIds)) : [];
  const rule = label.includes('.') ? drill.pick(ON_FAILURE) : undefined;
  const data = { label, ms: drill.pick([30, 400]), failures: Number(depth === 0 && drill.chance(0.3)) };
  const opts = { ...(rule && { [rule]: true }), ...(hasIds && { jobId: label }) };
  return { name: label, queueName: 'bull', data, opts, children, rule };
}

const nodesOf = (node) => [node, ...node.children.flatMap(nodesOf)];

/** The state in which a job comes to rest. */
function stateOf({ data, children }): string {
  const failed = children.filter((child) => stateOf(child) === 'failed');
  if (failed.some(({ rule }) => rule === 'failParentOnFailure')) return 'failed';
  if (failed.some(({ rule }) => !rule) || children.some((child) => stateOf(child) === 'waiting-children'))
    return 'waiting-children';
  return data.failures > 0 ? 'failed' : 'completed';
}

/** Children fail, with each rule for their parents. One tree is removed before it starts. */
export async function trees(drill: Drill) {
  const connection = drill.connections();
  const [queue, producer] = [new Queue('bull', { connection }), new FlowProducer({ connection })];
  const planned = drill.some(2, 3, (index) =>
    treeOf(drill, `tree${index}`, drill.integer(1, 2), drill.chance(0.5)),
  );
  const added = await producer.addBulk(planned);
  const doomed = await producer.add(treeOf(drill, 'doomed', 2, drill.chance(0.5)));
  drill.expect('The removal of a tree', await queue.remove(doomed.job.id), 1);
  const jobsOf = ({ job, children = [] }) => [job, ...children.flatMap(jobsOf)];
  const jobs = new Map(added.flatMap(jobsOf).map((job) => [job.name, job]));
  const inputs = new Map<string, unknown[]>();
  const readInputs = async (job) => inputs.set(job.name, Object.values(await job.getChildrenValues()).sort());
  await Promise.all([startWorker(drill, readInputs), startWorker(drill, readInputs)]);
  await sleep(6_000);

  const nodes = planned.flatMap(nodesOf);
  for (const node of nodes) {
    const { name, children } = node;
    const job = await queue.getJob(jobs.get(name).id);
    drill.expect(`The state of ${name}`, await job.getState(), stateOf(node));
    drill.expect(
      `The runs of ${name}`,
      drill.runsOf(name).length,
      Number(stateOf(node) === 'completed' || children.length === 0),
    );
    if (stateOf(node) !== 'completed') continue;
    const values = children
      .filter((child) => stateOf(child) === 'completed')
      .map((child) => `result of ${child.name}`);
    drill.expect(`The inputs of ${name}`, inputs.get(name), values);
    const ignored = children.filter(
      (child) => stateOf(child) === 'failed' && child.rule.startsWith('ignore'),
    );
    drill.expect(
      `The ignored children of ${name}`,
      Object.keys(await job.getIgnoredChildrenFailures()).length,
      ignored.length,
    );
  }
  drill.expect(
    'The runs of the removed tree',
    drill.labels.filter((label) => label.startsWith('doomed')),
    [],
  );
  const shown = await producer.getFlow({ id: added[0].job.id, queueName: 'bull' });
  drill.expect('The root that getFlow() finds', shown.job.name, 'tree0');

  const mayRecover = (root) =>
    nodesOf(root).every((node) => stateOf(node) !== 'failed' || node.rule !== 'failParentOnFailure');
  for (const root of planned.filter((each) => stateOf(each) === 'waiting-children' && mayRecover(each))) {
    for (const { name } of nodesOf(root).filter((node) => stateOf(node) === 'failed' && !node.rule))
      await (await queue.getJob(jobs.get(name).id)).retry();
    await drill.expectSoon(
      `${root.name} after the retry of its children`,
      () => queue.getJobState(jobs.get(root.name).id),
      'completed',
    );
  }
}
