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
  const accepted = new Set<string>();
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
      const id = await drill
        .pick(clients)
        .queue.push(job, { ...options, metadata: { label: job.data.label } });
      drill.ledger.note(`pushed ${job.data.label} with ${show(options)}: ${id}`);
      accepted.add(job.data.label);
    } catch (error) {
      drill.expect('The error of a push', error.code, 'INVALID_QUEUE_ARGUMENT');
    }
  }
  for (const key of drill.some(6, 10, (index) => `key${index}`)) {
    const isDebounced = drill.chance(0.3);
    await Promise.all(drill.some(2, 4, () => push(key, isDebounced)));
  }
  await sleep(15_000);
  const ran = new Set(drill.labels);
  drill.expect('The classes that ran although they were rejected', [...ran.difference(accepted)], []);
  const { admin } = clients[0];
  const { jobs: failed } = await admin.search({ queues: ['default'], states: ['failed'] });
  // A job that never reached its queue is only in the history.
  for (const { id } of (await admin.history.list({ queue: 'default', state: 'failed' })).jobs)
    failed.push(await clients[0].queue.job(id).details());
  const listed = new Set(failed.map(({ metadata }) => metadata.label));
  drill.expect(
    'The classes that were accepted and lost',
    [...accepted.difference(ran).difference(listed)],
    [],
  );
  for (const worker of workers) await worker.stop();
}
