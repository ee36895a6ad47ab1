import * as v from 'valibot';
import { QueueConfigurationException } from '../../contract/index.js';
import { option } from '../../module/configuration/option.js';
import { command } from '../command.js';
import { CONNECTION_OPTION, COUNT, queuesOption, SECONDS } from '../options.js';
import { sampleOf } from './queue-stats.js';
import { statsTable } from './stats-table.js';
import { watchStats } from './watch-stats.js';

const DEFAULT_INTERVAL_SECONDS = 2;

export const statsCommand = command({
  name: 'stats',
  summary: 'Shows job counts per queue.',
  remarks: [
    'Delayed jobs that are due and jobs with an expired lease count as ready. A dash means that the backend',
    'cannot report the value. With --watch, waiting/s is the change per second in ready and delayed jobs,',
    'and failed/s is the change per second in failed jobs.',
  ],
  options: {
    ...CONNECTION_OPTION,
    queues: queuesOption('all queues that have jobs or recent failures'),
    watch: option({
      flag: 'watch',
      summary: 'Keep refreshing the counts, and show rates.',
      expected: 'no value',
      fallback: false,
      otherwise: 'off',
      schema: v.boolean(),
    }),
    intervalSeconds: option({
      ...SECONDS,
      flag: 'interval',
      summary: 'Seconds between refreshes with --watch.',
      otherwise: String(DEFAULT_INTERVAL_SECONDS),
    }),
    rounds: option({
      ...COUNT,
      flag: 'rounds',
      summary: 'Stop --watch after this many refreshes.',
      otherwise: 'no limit',
    }),
  },
  async run({ connection, queues, watch = false, intervalSeconds, rounds }, run) {
    if (!watch && (intervalSeconds ?? rounds) !== undefined) {
      const flag = intervalSeconds === undefined ? 'rounds' : 'interval';
      throw new QueueConfigurationException(`--${flag}: expected --watch beside it, came none.`);
    }
    const queue = await run.open(connection);
    if (watch) {
      const options = {
        queues,
        intervalSeconds: intervalSeconds ?? DEFAULT_INTERVAL_SECONDS,
        rounds: rounds ?? Infinity,
      };
      await watchStats(queue, options, run);
      return 0;
    }
    const sample = await sampleOf(queue, await run.queuesOf(queue, queues));
    if (run.json)
      run.terminal.printJson({ connection: queue.name, queues: sample.queues, total: sample.total });
    else run.terminal.print(statsTable(sample, null));
    return 0;
  },
});
