import { QueueAdmin } from '../../api/index.js';
import {
  type Breakdown,
  DIMENSIONS,
  METRICS_KEPT_MS,
  type MetricsPoint,
  Monitoring,
  type QueueMetrics,
  restOf,
  type RunTotals,
  type WorkerInfo,
} from '../../features/monitoring/index.js';
import { usageError } from '../../module/configuration/flags.js';
import { SWITCH } from '../../module/configuration/option.js';
import { quoted } from '../../module/connections.js';
import { readEach } from '../../queue/index.js';
import { assertForced, command, type CommandContext } from '../command.js';
import { CONNECTION, FORCE, queuesOption, REQUIRED, required } from '../options.js';
import {
  formatAge,
  formatCount,
  formatJobs,
  formatMs,
  formatTable,
  secondsSince,
  UNKNOWN,
} from '../terminal.js';
import { explainEmpty } from '../unsearched.js';

const PERIODS = 6;
const BREAKDOWN_ROWS = 5;

export const workersCommand = command({
  details: [
    'It needs `monitoring`. Each worker reports every 5 to 10 seconds, and a killed worker disappears from the list within a minute.',
  ],
  options: {
    connection: CONNECTION,
    queues: queuesOption('all queues'),
    jobs: { ...SWITCH, flag: 'jobs', summary: 'List the running jobs, longest first.' },
  },
  async run({ queues, jobs }, context) {
    const { terminal, connections } = context;
    const queue = await connections.open();
    const isWanted = (name: string): boolean => queues?.includes(name) ?? true;
    const workers = (await new QueueAdmin(queue).workers()).filter(
      (worker) => !queues || worker.queues.some(({ name }) => isWanted(name)),
    );
    const running = workers
      .flatMap(({ jobs: all, name: worker, seenAt, state }) =>
        all
          .filter((job) => isWanted(job.queue))
          .map((job) => ({ ...job, worker, seenAt, state: state === 'silent' ? 'stalled' : 'running' })),
      )
      .sort((a, b) => Number(a.startedAt) - Number(b.startedAt));
    if ((jobs ? running : workers).length === 0) explainEmpty(context, 'monitoring', { queues });
    terminal.printJson({ connection: queue.name, ...(jobs ? { jobs: running } : { workers }) });
    if (workers.length === 0) terminal.print('no monitored worker');
    else if (!jobs) terminal.print(workersTable(workers));
    else {
      const rows = running.map((job) => [
        job.id,
        job.queue,
        job.name,
        job.state,
        String(job.attempts),
        age(job.startedAt),
        job.worker,
        `${age(job.seenAt)} ago`,
      ]);
      const titles = ['id', 'queue', 'name', 'state', 'attempt', 'running for', 'worker', 'reported'];
      terminal.printTable([titles, ...rows], 'no job was running when the workers last reported', [
        'attempt',
        'running for',
      ]);
      const unlisted = workers.reduce((sum, worker) => sum + worker.running - worker.jobs.length, 0);
      if (unlisted > 0)
        terminal.note(`Workers report their 100 oldest jobs, which leaves out ${formatJobs(unlisted)}.`);
    }
    return 0;
  },
});

const age = (time: Date): string => formatAge(secondsSince(time));

function workersTable(workers: readonly WorkerInfo[]): string {
  const numeric = ['busy slots', 'memory', 'loop delay', 'up', 'reported'];
  const rows = workers.map((each) => [
    each.name,
    each.state,
    each.appVersion ?? UNKNOWN,
    each.packageVersion,
    `${each.busySlots}/${each.slots}`,
    `${formatCount(Math.round(each.memoryBytes / 2 ** 20))} MiB`,
    formatMs(each.eventLoopDelayMs),
    age(each.startedAt),
    `${age(each.seenAt)} ago`,
    each.queues.map(({ name }) => name).join(','),
  ]);
  return formatTable([['worker', 'state', 'version', 'package', ...numeric, 'queues'], ...rows], numeric);
}

/** Runs `stats --since`. */
export async function printHistory(
  names: readonly string[] | undefined,
  sinceSeconds: number,
  context: CommandContext,
): Promise<0> {
  const { terminal, connections } = context;
  if (sinceSeconds * 1_000 > METRICS_KEPT_MS)
    throw usageError('--since must be at most 7d, because older metrics are not kept.');
  const queue = await connections.open();
  await queue.connection.feature(Monitoring).assertOn('--since');
  const admin = new QueueAdmin(queue);
  const queues = await readEach(queue.connection, names ?? (await admin.queues()), (name) =>
    admin.metrics(name, { sinceSeconds, stepSeconds: sinceSeconds / PERIODS }),
  );
  if (queues.every(({ total }) => !total.runMs)) explainEmpty(context, 'monitoring', { queues: names });
  terminal.printJson({ connection: queue.name, queues });
  const tables = queues.flatMap((each) => [
    historyTable(each),
    ...(names && each.breakdown ? breakdownTable(each.breakdown) : []),
  ]);
  terminal.print(tables.join('\n\n') || 'no monitored worker has reported yet');
  return 0;
}

function historyTable({ queue, points, total, stepSeconds, monitoredSince }: QueueMetrics): string {
  if (!total.runMs && total.depth === null && total.failed + total.cancelled === 0)
    return `${queue}: no monitored worker has reported a job in this time`;
  const titles = [
    'succeeded',
    'failed',
    'retried',
    'wait p50',
    'p95',
    'p99',
    'run p50',
    'p95',
    'p99',
    'most ready',
  ];
  const cells = ({ succeeded, failed, retried, waitMs, runMs, depth }: MetricsPoint): string[] => [
    ...[succeeded, failed, retried].map(formatCount),
    ...[waitMs, runMs].flatMap((each) => [each?.p50, each?.p95, each?.p99].map(formatMs)),
    formatCount(depth),
  ];
  const isUnknown = ({ from, runMs }: MetricsPoint): boolean =>
    !runMs && Number(from) + stepSeconds * 1_000 <= Number(monitoredSince);
  const rows = points.map((point) => [
    `${point.from.toISOString().slice(0, 16)}Z`,
    ...(isUnknown(point) ? titles.map(() => UNKNOWN) : cells(point)),
  ]);
  return formatTable([[queue, ...titles], ...rows, ['total', ...cells(total)]], titles);
}

/** Returns no table if there were no runs. */
function breakdownTable(breakdown: Breakdown): string[] {
  const titles = ['succeeded', 'failed', 'retried', 'mean run'];
  const cells = ({ succeeded, failed, retried, runs, runMs }: RunTotals): string[] => [
    ...[succeeded, failed, retried].map(formatCount),
    formatMs(runs === 0 ? null : runMs / runs),
  ];
  const rows = DIMENSIONS.flatMap((dimension) => {
    const shown = breakdown[dimension].slice(0, BREAKDOWN_ROWS);
    const rest = { value: '(others)', ...restOf(breakdown.total, shown) };
    const hasRest = shown.length > 0 && rest.runs + rest.failed > 0;
    return [...shown, ...(hasRest ? [rest] : [])].map((row) => [dimension, row.value, ...cells(row)]);
  });
  return rows.length === 0 ? [] : [formatTable([['by', 'value', ...titles], ...rows], titles)];
}

export const metricsClearCommand = command({
  options: { connection: CONNECTION, queues: queuesOption(REQUIRED), force: FORCE },
  async run({ queues, force }, { terminal, connections }) {
    const names = required('queue', queues);
    const queue = await connections.open('`metrics clear`');
    assertForced(force, `the metrics of ${quoted(names)}`);
    for (const name of names) await new QueueAdmin(queue).clearMetrics(name);
    terminal.printJson({ connection: queue.name, cleared: names });
    terminal.print(`deleted the metrics of ${quoted(names)}`);
    return 0;
  },
});
