import { waitFor } from '../../support/eventually.js';
import { LONG } from '../../support/long.js';
import { node } from './flow-scenarios.js';
import type { Program, Scenario } from './program.js';

const ROUNDS = LONG ? 100 : 6;

/** Lists and counts these states until a job has passed through them. `add` adds the job, which fails every attempt. */
const neverMissed =
  (states: any[], add: (p: Program) => Promise<unknown>): Scenario =>
  async (p) => {
    const missed = new Set();
    let hasEnded = false;
    const worker = p.worker(() => Promise.reject(new Error('No.')), {}, 'stalled');
    worker.on('failed', ({ name, finishedOn }) => (hasEnded ||= name === 'a' && Boolean(finishedOn)));
    const isRunning = () => !hasEnded;
    const list = async (types) => {
      while (isRunning()) {
        const found = (await p.queue.getJobs(types)).filter((job) => job?.name === 'a');
        if (found.length !== 1) missed.add(`${found.length} in the list`);
        await new Promise(setImmediate);
      }
    };
    const count = async () => {
      while (isRunning()) {
        if ((await p.queue.getJobCountByTypes(...states)) === 0) missed.add('not counted');
        await new Promise(setImmediate);
      }
    };
    for (let round = 0; round < ROUNDS; round += 1) {
      hasEnded = false;
      await add(p);
      await Promise.all([list(round % 2 ? states : states.toReversed()), count()]);
      await p.queue.clean(0, 0, 'failed');
    }
    p.see([...missed]);
  };

export const movingScenarios: Record<string, Scenario> = {
  'a job that starts and is retried is always in a list': neverMissed(['waiting', 'active', 'failed'], (p) =>
    p.queue.add('a', {}, { attempts: 4, removeOnComplete: true }),
  ),
  'a job with a priority and a backoff is always in a list': neverMissed(
    ['delayed', 'waiting', 'prioritized', 'active', 'failed'],
    (p) => p.queue.add('a', {}, { attempts: 2, priority: 1, backoff: 5 }),
  ),
  'a parent that is released is always in a list': async (p) => {
    const flows = p.closeLater(new p.lib.FlowProducer(p.options));
    const tree = node('a', [node('b', [], { ignoreDependencyOnFailure: true })]);
    await neverMissed(['waiting-children', 'waiting', 'active', 'failed'], () => flows.add(tree))(p);
  },
};

/** Observes the order in which overdue jobs start. */
export const overdueOrder: Scenario = async (p) => {
  const started: string[] = [];
  const delays = Object.entries({ close: 900, remind: 750, open: 600 });
  await p.queue.getJobCounts();
  await p.queue.addBulk(delays.map(([name, delay]) => ({ name, data: {}, opts: { delay } })));
  const dueAt = Date.now() + 900;
  await waitFor('the last due time', () => Date.now() > dueAt);
  await p.work(3, async ({ name }) => started.push(name), {}, 'stalled');
  p.see(...started);
};
