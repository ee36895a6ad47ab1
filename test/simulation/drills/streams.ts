// A key is replaced faster than a job can reach a worker.
import { sleep } from '../clock.js';
import { type Drill, Task } from './drill.js';

/** Idle workers run the key meanwhile, one job at a time, and the last push runs last. */
export async function streams(drill: Drill) {
  // If a request took as long as the time between two pushes, a worker would lose every race for the record of the key.
  Object.assign(drill.ledger.settings, { jitterMs: drill.pick([3, 6]), workerLagMs: undefined });
  const { queue } = await drill.connect();
  for (const _ of drill.some(1, 2, String)) await drill.worker();
  const options = { uniqueKey: 'hot', onDuplicate: 'replace', track: drill.pick([true, false]) } as const;
  const pushes: Promise<unknown>[] = [];
  while (drill.runs.length < 2 && pushes.length < 300) {
    pushes.push(queue.push(new Task({ label: 'changing' }), options));
    await sleep(20);
  }
  drill.expect('Whether the key runs while it is replaced', drill.runs.length >= 2, true);
  await Promise.all(pushes);
  await queue.push(new Task({ label: 'last' }), options);
  await sleep(10_000);
  drill.expect('The last run', drill.runs.at(-1)?.label, 'last');
  const overlapping = drill.runs.filter(({ at }, index) => at < (drill.runs[index - 1]?.endedAt ?? 0));
  drill.expect('The runs that overlap', overlapping, []);
}
