import { assertCanFilter, ClearableQueue, QueueAdmin } from '../../api/index.js';
import type { QueueCounts } from '../../contract/index.js';
import { oneOf } from '../../internal/options.js';
import { assertForced, command, type CommandContext } from '../command.js';
import {
  CONNECTION,
  describeAge,
  FORCE,
  olderThanOption,
  queuesOption,
  REQUIRED,
  required,
} from '../options.js';
import { Progress } from '../progress.js';
import { countQueues, waitingJobs, warnOfEmptyQueues } from '../queue-counts.js';
import { formatJobs } from '../terminal.js';

const options = { connection: CONNECTION, queues: queuesOption(REQUIRED) };

export const pauseCommand = command({
  name: 'pause',
  summary: 'Pauses queues for all workers.',
  details: ['Running jobs finish, and producers can still push. A queue stays paused across restarts.'],
  options,
  run: ({ queues }, context) => pauseOrResume('pause', required('queue', queues), context),
});

export const resumeCommand = command({
  name: 'resume',
  summary: 'Resumes paused queues.',
  options,
  run: ({ queues }, context) => pauseOrResume('resume', required('queue', queues), context),
});

async function pauseOrResume(
  action: 'pause' | 'resume',
  names: readonly string[],
  { terminal, connections }: CommandContext,
): Promise<0> {
  const state = action === 'pause' ? 'paused' : 'resumed';
  const queue = await connections.openJobs();
  const admin = new QueueAdmin(queue);
  // The counts are only for the warning, so they neither delay nor prevent a pause.
  const count = () => countQueues(queue, names).catch(() => []);
  const before = action === 'resume' ? await count() : null;
  for (const name of names) {
    await admin[action](name);
    terminal.print(`"${name}": ${state}`);
  }
  terminal.printJson({ connection: queue.name, [state]: names });
  await warnOfEmptyQueues(
    queue,
    before ?? (await count()).map((row) => ({ ...row, paused: false })),
    terminal,
  );
  return 0;
}

export const clearCommand = command({
  name: 'clear',
  summary: 'Deletes the ready and delayed jobs of queues.',
  details: ['Running jobs and failed jobs are kept. To delete failed jobs, use `failed flush`.'],
  options: {
    ...options,
    state: {
      schema: oneOf('ready', 'delayed'),
      flag: 'state',
      takes: 'state',
      summary: 'Delete only the ready or only the delayed jobs.',
      defaultText: 'both',
    },
    olderThan: olderThanOption('were pushed'),
    force: FORCE,
  },
  async run({ queues, state, olderThan, force }, { terminal, connections, stop }) {
    const names = required('queue', queues);
    const queue = await connections.openJobs();
    // Schedules learn of the deleted jobs through the state store, but the command also works without it.
    await connections.openStateStore(queue.connection).catch(() => undefined);
    const clearable = new ClearableQueue(queue);
    const filter = { state, olderThanSeconds: olderThan?.seconds };
    assertCanFilter(queue.connection, filter);
    const inState = (counts: QueueCounts): number =>
      state === undefined ? waitingJobs(counts) : (counts[state] ?? 0);
    const rows = await countQueues(queue, names);
    await warnOfEmptyQueues(queue, rows, terminal);
    const counted = rows.map((row) => `${formatJobs(inState(row), state)} from "${row.queue}"`).join(', ');
    assertForced(
      force,
      olderThan ? `the jobs${describeAge('were pushed', olderThan)}, out of ${counted}` : counted,
    );
    const cleared: { queue: string; removed: number }[] = [];
    for (const row of rows) {
      if (stop.aborted) break;
      // Jobs are not counted by age, so there is then no total.
      const progress = new Progress(terminal, row.queue, olderThan ? 0 : inState(row));
      const removed = await progress.track(clearable.clear(row.queue, filter), async () =>
        inState(await queue.counts(row.queue)),
      );
      cleared.push({ queue: row.queue, removed });
      const kept = row.reserved ? `, and kept ${formatJobs(row.reserved)} that workers have reserved` : '';
      terminal.print(`"${row.queue}": deleted ${formatJobs(removed, state)}${kept}`);
    }
    terminal.printJson({ connection: queue.name, cleared });
    if (cleared.length === rows.length) return 0;
    terminal.noteInterrupted(names.slice(0, cleared.length));
    return 1;
  },
});
