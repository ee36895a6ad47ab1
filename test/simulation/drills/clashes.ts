import { defineJob } from '../../../lib/index.js';
import { show } from '../actions.js';
import { sleep } from '../clock.js';
import { type Drill, Task } from './drill.js';

const Other = defineJob('other');

/** Two unrelated classes race for each key. A push is rejected, or else a job of its class runs or is listed as failed. */
export async function clashes(drill: Drill) {
  const clients = [await drill.connect(), await drill.connect()];
  const handlers = [[Other, ({ data }, delivery) => drill.work(data, delivery)]];
  const workers = [await drill.worker({ handlers }), await drill.worker({ handlers })];
  const accepted = new Map<string, (string | null)[]>();
  const rejected = new Set<string>();
  async function push(key: string, isDebounced: boolean) {
    const Class = drill.pick([Task, Other]);
    const job = new Class({ label: `${Class.name} ${key}`, ms: drill.pick([5, 100]) });
    const options = isDebounced
      ? { debounce: { key, seconds: 0.1 } }
      : {
          uniqueKey: key,
          onDuplicate: drill.pick(['drop', 'join', 'replace']),
          delaySeconds: drill.pick([0, 0, 1]),
          track: drill.chance(0.5),
        };
    await sleep(drill.integer(0, drill.pick([5, 200, 1_500])));
    try {
      const id = await drill.pick(clients).queue.push(job, options);
      drill.ledger.note(`pushed ${job.data.label} with ${show(options)}: ${id}`);
      accepted.set(job.data.label, [...(accepted.get(job.data.label) ?? []), id]);
    } catch (error) {
      rejected.add(job.data.label);
      drill.expect('The error of a push', error.code, 'INVALID_QUEUE_ARGUMENT');
    }
  }
  for (const key of drill.some(6, 10, (index) => `key${index}`)) {
    const isDebounced = drill.chance(0.3);
    await Promise.all(drill.some(2, 4, () => push(key, isDebounced)));
  }
  await sleep(15_000);
  const { jobs: failed } = await clients[0].admin.failed.list({ queue: 'default' });
  const ran = new Set(drill.labels);
  drill.expect('The classes that ran although they were rejected', [...ran.difference(accepted)], []);
  for (const [label, ids] of accepted) {
    const statuses = await Promise.all(ids.map((id) => id && clients[0].queue.job(id).status()));
    const hasFailed =
      statuses.some((status) => status?.state === 'failed') || failed.some(({ id }) => ids.includes(id));
    // With a separate store, a push can replace a job of its own class before it finds the clash and throws.
    const isReplaced = rejected.has(label) && statuses.some((status) => status?.state === 'cancelled');
    drill.expect(`Whether ${label} has run or failed`, ran.has(label) || hasFailed || isReplaced, true);
  }
  for (const worker of workers) await worker.stop();
}
