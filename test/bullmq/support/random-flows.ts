import { deferred, waitFor } from '../../support/eventually.js';
import { Random } from '../../support/random.js';
import { seeEvents } from './call-scenarios.js';
import { node } from './flow-scenarios.js';
import type { Program, Scenario } from './program.js';

const RULES = ['ignoreDependencyOnFailure', 'removeDependencyOnFailure', 'failParentOnFailure'];
const OTHERS = [{}, {}, {}, { attempts: 2 }, { removeOnComplete: true }, { removeOnFail: true }];

/** Returns a tree, and adds the ids of its jobs to `ids`. */
function randomTree(random: Random, id: string, depth: number, ids: string[]) {
  const isRoot = ids.push(id) === 1;
  const width = depth === 0 ? 0 : random.pick(isRoot ? [2, 3] : [0, 1, 2]);
  const children = ['a', 'b', 'c']
    .slice(0, width)
    .map((name) => randomTree(random, id + name, depth - 1, ids));
  const rule = random.pick([{}, ...RULES.map((name) => ({ [name]: true }))]);
  return node(id, children, { ...(!isRoot && rule), ...random.pick(OTHERS) });
}

/** A worker whose attempts last until the scenario ends them. */
function heldWorker(p: Program) {
  const held = new Map<string, ReturnType<typeof deferred<string>>>();
  let [unfinished, changes] = [0, 0];
  const processor = ({ id }) => held.set(id, deferred()).get(id).promise;
  const worker = p.worker(processor, { concurrency: 20 }, 'stalled');
  for (const event of ['active', 'completed', 'failed'])
    worker.addListener(event, () => {
      unfinished += event === 'active' ? 1 : -1;
      changes += 1;
    });
  return {
    held,
    end(id: string, succeeds: boolean) {
      if (succeeds) held.get(id).resolve(id);
      else held.get(id).reject(new Error(`No ${id}.`));
      held.delete(id);
    },
    untilQuiet: (isPaused: boolean) =>
      waitFor('a quiet queue', async () => {
        const before = changes;
        const { waiting, active } = await p.queue.getJobCounts('waiting', 'active');
        return (
          changes === before && unfinished === held.size && active === held.size && (isPaused || !waiting)
        );
      }),
  };
}

async function describeJob(p: Program, id: string): Promise<string> {
  const job = await p.queue.getJob(id);
  if (job === undefined) return `${id} is gone`;
  const { processed, ignored, unprocessed, failed } = await job.getDependencies();
  const children = [Object.entries(processed), Object.entries(ignored), unprocessed, failed];
  const sorted = children.map((list) => list.map(String).toSorted());
  return `${id} ${await job.getState()} ${job.attemptsMade} ${job.failedReason} ${sorted.join(' | ')}`;
}

/** Ends, retries and removes the jobs of random trees, and reads every job after each call. */
export function randomFlows(seed: number, trees: number): Scenario {
  return async (p) => {
    const [random, { queue }] = [new Random(seed), p];
    const flows = p.closeLater(new p.lib.FlowProducer(p.options));
    const { held, end, untilQuiet } = heldWorker(p);
    const see = (value) => p.see(JSON.parse(JSON.stringify(value).replaceAll(`${queue.qualifiedName}:`, '')));
    let isPaused = false;
    const act = async (ids: string[]) => {
      const failed = (await queue.getFailed()).map(({ id }) => id).toSorted();
      const kind = random.pick([
        'succeed',
        'succeed',
        'fail',
        'fail',
        'fail',
        'retry',
        'retry',
        'retry',
        'pause',
        'remove',
      ]);
      const candidates = { retry: failed, remove: ids, pause: ids }[kind] ?? [...held.keys()].toSorted();
      if (candidates.length === 0) return act(ids);
      const id = random.pick(candidates);
      if (kind === 'pause') isPaused = !isPaused;
      if (kind === 'retry') await (await queue.getJob(id)).retry();
      else if (kind === 'pause') await (isPaused ? queue.pause() : queue.resume());
      else if (kind === 'remove')
        see(await queue.remove(id, { removeChildren: random.pick([true, true, false]) }));
      else end(id, kind === 'succeed');
      see([kind, id]);
    };
    const all: string[] = [];
    await seeEvents(p, async () => {
      for (let count = 0; count < trees; count += 1) {
        const ids: string[] = [];
        const tree = randomTree(random, `t${count}`, 2, ids);
        see(JSON.stringify(tree, (key, value) => (/data|ame$/.test(key) ? undefined : value)));
        await flows.add(tree);
        all.push(...ids);
        await untilQuiet(isPaused);
        for (let step = 0; step < 3 * ids.length; step += 1) {
          await act(all);
          await untilQuiet(isPaused);
          see(await Promise.all(all.map((id) => describeJob(p, id))));
        }
      }
    });
    // Only the events of one job have the same order.
    const [heard] = p.seen.pop();
    for (const id of all)
      see(
        heard
          .filter(([, { jobId }]) => jobId === id)
          .map((each) => JSON.stringify([each[0], each[1].prev, id])),
      );
  };
}
