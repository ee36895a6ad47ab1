import { assertCanFilter, ClearableQueue, type Queue, QueueAdmin } from '../../api/index.js';
import { type GroupStatus, ONE_GROUP, type QueueCounts } from '../../contract/index.js';
import { describeParked } from '../../features/steps/index.js';
import { oneOf } from '../../internal/options.js';
import { usageError } from '../../module/configuration/flags.js';
import { withoutUndefined } from '../../queue/index.js';
import { assertForced, command, type CommandContext } from '../command.js';
import { mayMissStore } from '../connections.js';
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
import { formatJobs, type Terminal } from '../terminal.js';
import { storeAdvice } from '../unconfigured-store.js';
import { explainEmpty } from '../unsearched.js';

const options = {
  connection: CONNECTION,
  queues: queuesOption(REQUIRED),
  group: {
    schema: ONE_GROUP,
    flag: 'group',
    takes: 'name',
    summary: 'Apply only to this group of each queue.',
    defaultText: 'the whole queue',
  },
};

export const pauseCommand = command({
  details: ['Running jobs finish, and producers can still push. A pause lasts across restarts.'],
  options,
  run: ({ queues, group }, context) => pauseOrResume('pause', required('queue', queues), group, context),
});

export const resumeCommand = command({
  options,
  run: ({ queues, group }, context) => pauseOrResume('resume', required('queue', queues), group, context),
});

async function pauseOrResume(
  action: 'pause' | 'resume',
  names: readonly string[],
  group: string | undefined,
  { terminal, connections }: CommandContext,
): Promise<0> {
  const state = action === 'pause' ? 'paused' : 'resumed';
  const queue = await connections.openJobs();
  const admin = new QueueAdmin(queue);
  if (group !== undefined) {
    for (const name of names) {
      const before = await admin.group(name, group).catch(() => null);
      await admin[`${action}Group`](name, group);
      terminal.print(`${placeOf(name, group)}: ${state}`);
      if (before !== null) warnOfEmptyGroup(name, before, terminal);
    }
    terminal.printJson({ connection: queue.name, group, [state]: names });
    return 0;
  }
  // The counts are only for the warning, so they neither delay nor prevent a pause.
  const count = () => countQueues(queue, names).catch(() => []);
  const before = action === 'resume' ? await count() : null;
  for (const name of names) {
    await admin[action](name);
    terminal.print(`"${name}": ${state}`);
  }
  terminal.printJson({ connection: queue.name, [state]: names });
  await connections.tryStateStore(queue);
  await warnOfEmptyQueues(
    queue,
    before ?? (await count()).map((row) => ({ ...row, paused: false })),
    terminal,
  );
  return 0;
}

export const clearCommand = command({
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
  async run({ queues, state, olderThan, force, group }, context) {
    const { terminal, connections, stop } = context;
    const names = required('queue', queues);
    if (group !== undefined && (state ?? olderThan) !== undefined)
      throw usageError('--group deletes all waiting jobs of the group. Remove --state and --older-than.');
    const opened = await connections.openJobs();
    // Plain jobs can be cleared without the state store.
    await connections.tryStateStore(opened);
    const queue = connections.protect(opened);
    if (group !== undefined) return clearGroup(queue, { names, group, force }, context);
    const clearable = new ClearableQueue(queue);
    const filter = withoutUndefined({ state, olderThanSeconds: olderThan?.seconds });
    assertCanFilter(queue.connection, filter);
    if (mayMissStore(opened.connection) && !opened.connection.backend.capabilities.browse)
      terminal.note(
        `warning: If the application has a state store, it will not learn of the deletion. ${storeAdvice(opened.connection)}`,
      );
    const inState = (counts: QueueCounts): number =>
      state === undefined ? waitingJobs(counts) : (counts[state] ?? 0);
    const rows = await countQueues(queue, names);
    const parked = state === 'ready' ? '' : await describeParked(queue.connection, names, false);
    await warnOfEmptyQueues(queue, rows, terminal);
    const counted =
      rows.map((row) => `${formatJobs(inState(row), state)} from "${row.queue}"`).join(', ') + parked;
    assertForced(
      force,
      olderThan ? `the jobs${describeAge('were pushed', olderThan)}, out of ${counted}` : counted,
    );
    const cleared: { queue: string; removed: number }[] = [];
    for (const row of rows) {
      if (stop.aborted) break;
      // Jobs are not counted by age, so with --older-than the progress may end below 100 %.
      const progress = new Progress(terminal, row.queue, inState(row));
      const removed = await progress.track(clearable.clear(row.queue, filter), async () =>
        inState(await queue.counts(row.queue)),
      );
      cleared.push({ queue: row.queue, removed });
      const kept = row.reserved ? `, and kept ${formatJobs(row.reserved, 'running')}` : '';
      terminal.print(`"${row.queue}": deleted ${formatJobs(removed, state)}${kept}`);
    }
    if (cleared.every(({ removed }) => removed === 0))
      explainEmpty(context, 'waiting', { queues, states: state, olderThan });
    terminal.printJson({ connection: queue.name, cleared });
    if (cleared.length === rows.length) return 0;
    terminal.noteInterrupted(names.slice(0, cleared.length));
    return 1;
  },
});

async function clearGroup(
  queue: Queue,
  {
    names,
    group,
    force,
  }: { readonly names: readonly string[]; readonly group: string; readonly force: boolean },
  context: CommandContext,
): Promise<0 | 1> {
  const { terminal, stop } = context;
  const admin = new QueueAdmin(queue);
  const rows = await Promise.all(names.map(async (name) => ({ name, ...(await admin.group(name, group)) })));
  for (const row of rows) warnOfEmptyGroup(row.name, row, terminal);
  const counted = rows.map(
    (row) =>
      `${row.hasMoreWaiting ? 'more than ' : ''}${formatJobs(row.waiting)} from ${placeOf(row.name, group)}`,
  );
  assertForced(force, counted.join(', ') + (await describeParked(queue.connection, names, true)));
  const cleared: { queue: string; removed: number }[] = [];
  for (const { name, waiting, running, hasMoreWaiting } of rows) {
    if (stop.aborted) break;
    // A very large group is not counted in full, so the progress is then that of its queue.
    const remaining = async () =>
      hasMoreWaiting ? queue.size(name) : (await admin.group(name, group)).waiting;
    const progress = new Progress(terminal, name, hasMoreWaiting ? await remaining() : waiting);
    const removed = await progress.track(admin.clearGroup(name, group), remaining);
    cleared.push({ queue: name, removed });
    const kept = running > 0 ? `, and kept ${formatJobs(running, 'running')}` : '';
    terminal.print(`${placeOf(name, group)}: deleted ${formatJobs(removed)}${kept}`);
  }
  if (cleared.every(({ removed }) => removed === 0))
    explainEmpty(context, 'waiting', { queues: names, group });
  terminal.printJson({ connection: queue.name, group, cleared });
  if (cleared.length === rows.length) return 0;
  terminal.noteInterrupted(names.slice(0, cleared.length));
  return 1;
}

function placeOf(queue: string, group: string): string {
  return `group "${group}" of "${queue}"`;
}

/** Groups are not declared anywhere, so a misspelled name is a valid, empty group. */
function warnOfEmptyGroup(
  queue: string,
  { group, waiting, running, heldBy }: GroupStatus,
  terminal: Terminal,
): void {
  if (waiting + running === 0 && heldBy === null)
    terminal.note(`warning: The ${placeOf(queue, group)} has no jobs. Check both names.`);
}
