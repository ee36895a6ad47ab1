// One measurement of one library. It prints its result as the last line.
import { EventEmitter, once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { Client } from 'pg';
import { LIBRARIES } from './libraries.mjs';

const url = process.env.BENCH_URL;
const open = (body) => LIBRARIES[process.argv[2]](url, body);
const events = new EventEmitter();

async function fill(library, count) {
  for (let from = 0; from < count; from += 100)
    await Promise.all(
      Array.from({ length: Math.min(100, count - from) }, (_, index) => library.push(from + index)),
    );
  const client = new Client(url);
  await client.connect();
  await client.query('analyze').finally(() => client.end());
}

const TASKS = {
  /** The first third of the jobs warms the process up. */
  async drain({ steps, count }) {
    const ends = [];
    const library = await open(async (input, { run }) => {
      for (let index = 0; index < steps; index += 1)
        await run(`step-${index}`, async () => ({ input, index }));
      if (ends.push(performance.now()) === count) events.emit('drained');
    });
    await fill(library, count);
    await Promise.all([once(events, 'drained'), library.start()]);
    const warm = Math.floor(count / 3);
    return ((count - warm) * 1_000) / (ends[count - 1] - ends[warm - 1]);
  },

  async signal({ count }) {
    const library = await open(async (_, { run, wait }) => {
      await run('before', async () => events.emit('waiting'));
      await wait();
      await run('after', async () => events.emit('continued'));
    });
    await library.start();
    const times = [];
    for (let index = 0; index < count; index += 1) {
      const [, id] = await Promise.all([once(events, 'waiting'), library.push(index)]);
      // The job needs a moment to begin its wait. The random part keeps the signal out of step with a poll.
      await sleep(400 + Math.random() * 200);
      const start = performance.now();
      await Promise.all([
        once(events, 'continued').then(() => times.push(performance.now() - start)),
        library.signal(id),
      ]);
    }
    return times.sort((a, b) => a - b)[count >> 1];
  },
};

const task = JSON.parse(process.argv[3]);
process.stdout.write(`\n${JSON.stringify(await TASKS[task.name](task))}\n`, () => process.exit(0));
