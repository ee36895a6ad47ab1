// A worker shares a queue with an application that is down, and whose jobs pile up there.
import { defineJob } from '../../../lib/index.js';
import { sleep } from '../clock.js';
import { type Drill, Task } from './drill.js';

const Foreign = defineJob<{ number: number }>('foreign');

/** The worker gets to its own jobs, and the other application gets all of its jobs when it is back. */
export async function crowds(drill: Drill) {
  // A slow network crowds a worker with a backlog that is small enough to simulate.
  Object.assign(drill.ledger.settings, { jitterMs: 150, workerLagMs: undefined });
  const { queue } = await drill.connect();
  const backlog = drill.some(400, 600, (number) => new Foreign({ number }));
  await queue.pushMany(backlog);
  const push = (label: string) => queue.push(new Task({ label }), { queue: drill.pick(['default', 'low']) });
  await push('first');
  await drill.worker({ queues: ['default', 'low'], concurrency: drill.integer(1, 2) });
  await drill.expectSoon('The jobs behind the backlog that have run', () => drill.labels, ['first'], 20_000);
  await sleep(drill.integer(0, 10_000));
  await push('later');
  await drill.expectSoon('The jobs that have run later', () => drill.labels, ['first', 'later'], 15_000);

  const done = new Set<number>();
  await drill.worker({ concurrency: 50, handlers: [[Foreign, ({ data }) => void done.add(data.number)]] });
  await drill.expectSoon('The jobs that their owner has run', () => done.size, backlog.length, 180_000);
}
