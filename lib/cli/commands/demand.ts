import { QueueAdmin } from '../../api/index.js';
import { command } from '../command.js';
import { CONNECTION, queuesOption } from '../options.js';
import { formatCount, formatFirst, formatTable } from '../terminal.js';
import { explainEmpty } from '../unsearched.js';

const COLUMNS = ['total', 'startable', 'running', 'held'] as const;
const MAX_NAMED = 10;

export const demandCommand = command({
  details: [
    'This is the figure for an autoscaler. It includes due schedules, debounced jobs, and outbox and inbox',
    'rows, but not the jobs that a pause or a limit holds back. A dash means that the backend cannot report',
    'the value.',
  ],
  options: { connection: CONNECTION, queues: queuesOption('all queues that have work') },
  async run({ queues }, context) {
    const { terminal, connections } = context;
    const queue = await connections.open();
    const demand = await new QueueAdmin(queue).demand({ queues });
    const { total, background, dueSchedules } = demand;
    if (total === 0) explainEmpty(context, 'demand', { queues });
    terminal.printJson({ connection: queue.name, ...demand });
    const rows = Object.entries(demand.queues).map(([name, row]) => [
      name,
      ...COLUMNS.map((column) => formatCount(row[column])),
    ]);
    if (background > 0) rows.push(['(background)', formatCount(background)]);
    terminal.print(formatTable([['queue', ...COLUMNS], ...rows, ['total', formatCount(total)]], COLUMNS));
    if (dueSchedules.length > 0) terminal.print(`\ndue schedules: ${formatFirst(dueSchedules, MAX_NAMED)}`);
    return 0;
  },
});
