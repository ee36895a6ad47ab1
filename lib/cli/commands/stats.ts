import type { Queue } from '../../api/index.js';
import type { Pause, QueueCounts } from '../../contract/index.js';
import { countInbox, describeRows, failedRowsNote, type InboxStatus } from '../../features/inbox/index.js';
import { pauseAge, queuePauseIn, readQueuePause } from '../../features/limits/index.js';
import type { Outbox } from '../../features/outbox/index.js';
import { sleep } from '../../internal/time.js';
import { usageError } from '../../module/configuration/flags.js';
import { COUNT, SECONDS, SWITCH } from '../../module/configuration/option.js';
import { errorText, isForbidden } from '../../queue/index.js';
import { command } from '../command.js';
import { type LimitedCounts, limitReport, openLimits } from '../limit-report.js';
import { AGE, CONNECTION, queuesOption } from '../options.js';
import { countQueues, hasNoJobs, type NamedCounts, waitingJobs, warnOfEmptyQueues } from '../queue-counts.js';
import { formatAge, formatCount, formatTable, type Terminal, UNKNOWN } from '../terminal.js';
import { explainEmpty } from '../unsearched.js';
import { printHistory } from './monitoring.js';

const DEFAULT_INTERVAL_SECONDS = 2;
const CLEAR_SCREEN = '\x1b[H\x1b[2J';

type Counts = Omit<QueueCounts, 'paused'>;

/** The change per second since the previous sample, or null if it is unknown. */
interface Rates {
  readonly waitingPerSecond: number | null;
  readonly failedPerSecond: number | null;
}

interface Sample {
  readonly atMs: number;
  readonly queues: readonly NamedCounts[];
  readonly total: Counts;
  readonly inbox?: InboxStatus | undefined;
  readonly outbox?:
    | (NamedCounts & { readonly connection: string; readonly pause: Pause | undefined })
    | undefined;
}

export const statsCommand = command({
  details: [
    'Delayed jobs that are due and jobs with an expired lease count as ready. A dash means that the backend',
    'cannot report the value. With --watch, waiting/s is the change per second in ready and delayed jobs,',
    'and failed/s is the change per second in failed jobs. A queue with limits or groups also shows what',
    'holds it back, and its largest groups. Jobs that wait between their steps are in the column "parked", and are not counted for any group.',
  ],
  options: {
    connection: CONNECTION,
    queues: queuesOption('all queues that have jobs, including failed ones'),
    since: {
      schema: AGE,
      flag: 'since',
      takes: 'age',
      summary:
        'Show throughput, failures, and wait and run times for this long, such as 1h or 7d. It needs monitoring.',
      defaultText: 'the current counts',
    },
    watch: { ...SWITCH, flag: 'watch', summary: 'Keep refreshing the counts, and show rates.' },
    interval: {
      ...SECONDS,
      flag: 'interval',
      summary: 'Seconds between refreshes with --watch.',
      defaultText: String(DEFAULT_INTERVAL_SECONDS),
    },
    rounds: {
      ...COUNT,
      flag: 'rounds',
      summary: 'Stop --watch after this many refreshes.',
      defaultText: 'no limit',
    },
  },
  async run({ queues, watch, interval, rounds, since }, context) {
    const { terminal, connections, stop } = context;
    if (since && watch) throw usageError('--since cannot be combined with --watch.');
    if (!watch && (interval ?? rounds) !== undefined) {
      throw usageError(`--${interval === undefined ? 'rounds' : 'interval'} works only with --watch.`);
    }
    if (since) return printHistory(queues, since.seconds, context);
    const queue = await connections.openJobs();
    const source = await connections.openOutbox(queue.connection);
    const withLimits = await openLimits(queue, connections, terminal);
    await connections.tryStateStore(queue);
    const count = async (): Promise<NamedCounts[]> => {
      const [rows, unread] = await Promise.all([countQueues(queue, queues), unreadStore(queue)]);
      terminal.addUnsearched(unread);
      if (rows.every(hasNoJobs)) explainEmpty(context, 'counts', { queues });
      return rows;
    };
    const takeSample = async (): Promise<Sample> => ({
      // It is read first, so that a row that becomes a job in between is not missed.
      inbox: (await countInbox(queue.connection, queues)) ?? undefined,
      ...sampleOf(await withLimits(await count())),
      outbox: source === null ? undefined : await countOutbox(source),
    });
    if (!watch) {
      const { queues: rows, total, outbox, inbox } = await takeSample();
      terminal.printJson({ connection: queue.name, queues: rows, total, outbox, inbox });
      terminal.print(statsTable(rows, total) + outboxLine(outbox) + inboxLine(inbox, queue.name));
      await warnOfEmptyQueues(queue, rows, terminal, { onlyIfSimilar: true });
      return 0;
    }
    let previous: Sample | null = null;
    for (let round = 1; ; round += 1) {
      const sample = await takeSample();
      printWithRates(terminal, queue.name, sample, previous);
      terminal.noteUnsearched();
      previous = sample;
      if (round === rounds || !(await sleep((interval ?? DEFAULT_INTERVAL_SECONDS) * 1_000, stop))) return 0;
    }
  },
});

/** The counts do not fail with the state store, but they then lack the parked jobs. */
async function unreadStore({ connection }: Queue): Promise<string[]> {
  if (connection.stateStoreName === null) return [];
  try {
    await connection.parking?.queues();
    return [];
  } catch (error) {
    return isForbidden(error) ? [] : [`Parked jobs were not counted. ${errorText(error).message}`];
  }
}

async function countOutbox(outbox: Outbox): Promise<Sample['outbox']> {
  const { name: connection, backend, queue } = outbox;
  const counts = await outbox.counts();
  return {
    connection,
    queue,
    ...counts,
    pause: counts.paused ? await readQueuePause(backend, queue) : undefined,
  };
}

function sampleOf(queues: readonly NamedCounts[]): Sample {
  const known = (key: keyof Counts): number[] => queues.flatMap((row) => row[key] ?? []);
  const sum = (key: keyof Counts): number | null =>
    queues.length > 0 && known(key).length === 0
      ? null
      : known(key).reduce((total, count) => total + count, 0);
  const ages = known('oldestReadySeconds');
  const parked = sum('parked');
  const total = {
    ready: sum('ready') ?? 0,
    delayed: sum('delayed'),
    reserved: sum('reserved'),
    failed: sum('failed'),
    ...(parked ? { parked } : {}),
    oldestReadySeconds: ages.length === 0 ? null : Math.max(0, ...ages),
  };
  return { atMs: performance.now(), queues, total };
}

/** The counts of a queue that the previous sample did not list. */
const EMPTY: Counts = { ready: 0, delayed: 0, reserved: 0, failed: 0, oldestReadySeconds: null };

function printWithRates(
  terminal: Terminal,
  connection: string,
  sample: Sample,
  previous: Sample | null,
): void {
  const rates = (now: Counts, before = EMPTY): Rates => {
    if (previous === null) return { waitingPerSecond: null, failedPerSecond: null };
    const seconds = (sample.atMs - previous.atMs) / 1_000;
    return {
      waitingPerSecond: (waitingJobs(now) - waitingJobs(before)) / seconds,
      failedPerSecond:
        now.failed === null || before.failed === null ? null : (now.failed - before.failed) / seconds,
    };
  };
  const earlier = new Map(previous?.queues.map((row) => [row.queue, row]));
  const queues = sample.queues.map((row) => ({ ...row, ...rates(row, earlier.get(row.queue)) }));
  const total = { ...sample.total, ...rates(sample.total, previous?.total) };
  const time = new Date().toISOString();
  terminal.printJson({ time, connection, queues, total, outbox: sample.outbox, inbox: sample.inbox });
  if (terminal.out.isTTY === true && !terminal.isJson) terminal.out.write(CLEAR_SCREEN);
  terminal.print(
    `${connection}, ${time}\n\n${statsTable(queues, total)}${outboxLine(sample.outbox)}${inboxLine(sample.inbox, connection)}\n`,
  );
}

function statsTable(queues: readonly LimitedCounts[], total: Counts): string {
  const titles = [
    'ready',
    'delayed',
    'running',
    'failed',
    ...(total.parked ? ['parked'] : []),
    'oldest ready',
  ];
  if (hasRates(total)) titles.push('waiting/s', 'failed/s');
  const rows = queues.map((row) => [row.queue, ...cellsOf(row, total), pauseCell(row)]);
  return (
    formatTable([['queue', ...titles, ''], ...rows, ['total', ...cellsOf(total, total)]], titles) +
    limitReport(queues)
  );
}

function pauseCell({ paused, interventions }: LimitedCounts): string {
  return paused ? `paused ${pauseAge(interventions && queuePauseIn(interventions))}` : '';
}

function outboxLine(outbox: Sample['outbox']): string {
  if (outbox === undefined) return '';
  const { connection, ready, delayed, failed, oldestReadySeconds, paused } = outbox;
  const oldest = oldestReadySeconds === null ? '' : ` (the oldest for ${formatAge(oldestReadySeconds)})`;
  return (
    `\n\noutbox on "${connection}": ${formatCount(ready)} ready${oldest}, ${formatCount(delayed)} delayed, ` +
    `${formatCount(failed)} failed${paused ? `, paused ${pauseAge(outbox.pause)}` : ''}`
  );
}

function inboxLine(inbox: InboxStatus | undefined, connection: string): string {
  if (inbox === undefined) return '';
  const note = inbox.option === 'off' ? ', but the option inbox is off' : failedRowsNote(inbox, connection);
  return `\n\ninbox on "${inbox.connection}": ${describeRows(inbox)}${note}`;
}

function cellsOf(row: Counts, total: Counts): string[] {
  const counts = [row.ready, row.delayed, row.reserved, row.failed].map(formatCount);
  if (total.parked) counts.push(formatCount(row.parked ?? 0));
  const rates = hasRates(row) ? [row.waitingPerSecond, row.failedPerSecond].map(formatRate) : [];
  return [...counts, formatAge(row.oldestReadySeconds), ...rates];
}

function hasRates(row: Counts): row is Counts & Rates {
  return 'waitingPerSecond' in row;
}

function formatRate(perSecond: number | null): string {
  return perSecond === null ? UNKNOWN : `${perSecond > 0 ? '+' : ''}${perSecond.toFixed(1)}`;
}
