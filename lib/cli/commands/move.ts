import { randomBytes } from 'node:crypto';
import type { Queue } from '../../api/index.js';
import { canBrowse, canPause, NAME, type QueueBackend, type QueueCounts } from '../../contract/index.js';
import { hasOutboxRows } from '../../features/outbox/index.js';
import { usageError } from '../../module/configuration/flags.js';
import { quoted } from '../../module/connections.js';
import { command, type CommandContext, CommandRefusedException } from '../command.js';
import { Destination } from '../move/destination.js';
import { moveAllReady, moveListed } from '../move/move-jobs.js';
import { MoveTally } from '../move/move-tally.js';
import { queuesOption, REQUIRED, required } from '../options.js';
import { Progress } from '../progress.js';
import { countQueues, waitingJobs, warnOfEmptyQueues } from '../queue-counts.js';
import { printTallies } from '../transfer.js';
import { explainEmpty } from '../unsearched.js';
import { noteWaitingJobs } from './steps.js';

const CONNECTION_NAME = { schema: NAME, takes: 'name', defaultText: REQUIRED };

export const moveCommand = command({
  details: [
    'Moves ready jobs, and delayed jobs if the source can list them. Jobs keep their id, attempts, push time,',
    'metadata and arguments if the destination supports them. Each job is stored at the destination before',
    'it is removed from the source, so an interrupted move loses no jobs. Run it again to continue.',
  ],
  options: {
    from: { ...CONNECTION_NAME, flag: 'from', summary: 'The source connection.' },
    to: { ...CONNECTION_NAME, flag: 'to', summary: 'The destination connection.' },
    queues: queuesOption('all queues of the source'),
  },
  async run({ from, to, queues }, context) {
    const { terminal, connections, stop } = context;
    if (required('from', from) === required('to', to)) {
      throw usageError(`--from and --to must be different connections, but both are "${to}".`);
    }
    const source = await connections.openJobs(from);
    const { backend, settings } = source.connection;
    const { backend: destination, stateStoreName, eviction } = (await connections.openJobs(to)).connection;
    if (await isSameStorage(backend, destination)) {
      throw new CommandRefusedException(
        `The connections "${from}" and "${to}" store their jobs in the same place. Nothing was changed.`,
      );
    }
    await eviction.checkBackend();
    // A queue with only parked jobs has nothing to move, but its name is not misspelled.
    if (queues !== undefined) await connections.tryStateStore(source);
    const counted = await countQueues(source, queues);
    await warnOfEmptyQueues(source, counted, terminal);
    const isOutbox = await Promise.all(counted.map((row) => hasOutboxRows(backend, row.queue)));
    const rows = counted.filter((_, index) => !isOutbox[index]);
    if (rows.length < counted.length)
      terminal.note('An outbox is not moved. The workers of its connection relay it.');
    if (settings.outbox !== undefined) {
      terminal.note(
        `Jobs in the outbox of "${from}" are not moved. Keep a worker for it until the outbox is empty.`,
      );
    }
    await noteWaitingJobs(source, queues, context);
    const paused = rows.filter((row) => row.paused).map((row) => row.queue);
    if (paused.length > 0) {
      throw new CommandRefusedException(
        `These queues are paused and cannot be moved: ${quoted(paused)}. Nothing was changed. Resume them, or select the others with --queue.`,
      );
    }
    for (const warning of limitations(backend, destination)) terminal.note(warning);
    if (![null, stateStoreName].includes(source.connection.stateStoreName)) {
      terminal.note(
        `The connection "${to}" does not use the state store of "${from}", so moved tracked jobs lose their status, and ` +
          'cancelled ones may run. Without a state store, its workers do not run tracked jobs. Give both the same stateStore.',
      );
    }
    if (rows.every((row) => waitingJobs(row) === 0)) explainEmpty(context, 'movable', { queues });
    const tallies: MoveTally[] = [];
    try {
      for (const row of rows) {
        if (stop.aborted) break;
        const tally = new MoveTally(row.queue);
        tallies.push(tally);
        await moveQueue(source, destination, tally, row, context);
      }
    } finally {
      printTallies(context, { from, to }, tallies);
    }
    return stop.aborted || tallies.some((tally) => tally.skipped > 0) ? 1 : 0;
  },
});

/**
 * Connects both backends and checks whether they share their storage, where removing a job from the source would lose it. It
 * pauses a made-up queue through one backend and reads its state through the other.
 */
async function isSameStorage(source: QueueBackend, destination: QueueBackend): Promise<boolean> {
  await source.connect();
  await destination.connect();
  if (source.driver !== destination.driver || !canPause(source)) return false;
  const probe = `kinetis-move-probe-${randomBytes(8).toString('hex')}`;
  await source.pauseQueue(probe);
  try {
    return (await destination.count(probe)).paused;
  } finally {
    await source.resumeQueue(probe);
  }
}

function* limitations(source: QueueBackend, { driver, capabilities: to }: QueueBackend): Generator<string> {
  const from = source.capabilities;
  if (from.unique && !to.unique) yield `The ${driver} backend has no unique keys, so moved jobs lose theirs.`;
  if (from.priorityLevels !== 'none' && to.priorityLevels === 'none') {
    yield `The ${driver} backend has no priorities, so moved jobs lose theirs.`;
  }
  if (from.freeDeferral && !to.freeDeferral) {
    yield `The ${driver} backend counts attempts itself, so the attempts of moved jobs are reset.`;
  }
  if (!canBrowse(source)) {
    yield `The ${source.driver} backend cannot list delayed jobs, so they stay at the source. Move them when they are due.`;
  }
}

async function moveQueue(
  source: Queue,
  destination: QueueBackend,
  tally: MoveTally,
  before: QueueCounts,
  { terminal, stop }: CommandContext,
): Promise<void> {
  const { backend } = source.connection;
  const movable = (counts: QueueCounts): number => (canBrowse(backend) ? waitingJobs(counts) : counts.ready);
  const progress = new Progress(terminal, tally.queue, movable(before));
  const move = { tally, stop, onBatch: () => progress.update(tally.processed) };
  try {
    // Delayed jobs go first, so that a job that becomes due in the meantime is moved with the ready ones.
    if (canBrowse(backend))
      await moveListed(backend, new Destination(source.connection, destination, tally), move, 'delayed');
    // The limit ends the move even if producers push as fast as jobs are moved.
    const limit = backend.capabilities.exactCounts ? (await backend.count(tally.queue)).ready : Infinity;
    await moveAllReady(backend, new Destination(source.connection, destination, tally), move, limit);
  } finally {
    progress.end();
  }
  const after = await source.counts(tally.queue);
  tally.held = after.reserved ?? 0;
  tally.left = movable(after);
}
