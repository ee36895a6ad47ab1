import { describeMissed, QueueSchedules, type Schedule } from '../../api/index.js';
import { NAME_PREFIX } from '../../features/schedules/index.js';
import { pauseAge } from '../../features/limits/index.js';
import { TEXT } from '../../module/configuration/option.js';
import {
  assertForced,
  type Command,
  command,
  type CommandContext,
  CommandRefusedException,
} from '../command.js';
import { CONNECTION, FORCE, pageOptions, REQUIRED, required } from '../options.js';
import { formatErrorLine, formatFields, formatTable, UNKNOWN } from '../terminal.js';
import { explainEmpty } from '../unsearched.js';

const MAX_ERROR_WIDTH = 80;

const options = {
  connection: CONNECTION,
  name: { ...TEXT, flag: 'name', takes: 'name', summary: 'The name of the schedule.', defaultText: REQUIRED },
};

export const listCommand = command({
  details: ['A schedule from code is listed once a worker that declares it has started. Times are in UTC.'],
  options: {
    connection: CONNECTION,
    prefix: {
      schema: NAME_PREFIX,
      flag: 'prefix',
      takes: 'text',
      summary: 'List only the schedules whose names begin with this text.',
    },
    ...pageOptions('schedules'),
  },
  async run({ prefix, limit, cursor }, context) {
    const { terminal } = context;
    const { connection, schedules } = await open(context);
    const page = await schedules.list({ prefix, limit, cursor });
    if (page.schedules.length === 0) explainEmpty(context, 'schedules', { cursor });
    terminal.printJson({ connection, ...page });
    const titles = [
      'name',
      'job',
      'queue',
      'timing',
      'source',
      'next run',
      'last run',
      'outcome',
      'recent runs',
    ];
    const rows = page.schedules.map(rowOf);
    terminal.printTable([titles, ...rows], prefix ? 'no schedules match --prefix' : 'no schedules');
    if (terminal.isJson) return 0;
    for (const { name, error } of page.schedules) if (error !== null) terminal.note(`"${name}": ${error}`);
    terminal.noteNextPage(page.cursor);
    return 0;
  },
});

function rowOf(schedule: Schedule): string[] {
  const { name, job, queue, cron, timeZone, everySeconds, source, pause, nextRunAt, lastRunAt } = schedule;
  const timing = cron === null ? everySeconds && `every ${everySeconds} s` : `${cron} (${timeZone})`;
  const { retired, blocked } = schedule;
  const due = blocked ? `blocked (${blocked.skipped} skipped)` : nextRunAt?.toISOString();
  const paused = pause && `paused ${pauseAge(pause)} (missed ${describeMissed(pause)})`;
  const next = retired ? 'retired' : (paused ?? due);
  const states = schedule.recentRuns.map(({ state }) => state);
  const counts = [...new Set(states)].map(
    (state) => `${states.filter((each) => each === state).length} ${state}`,
  );
  const last = (schedule.recentRuns[0]?.scheduledAt ?? lastRunAt)?.toISOString();
  return [name, job, queue, timing, source, next, last, states[0], counts.join(', ')].map(
    (cell) => cell || UNKNOWN,
  );
}

export const showCommand = command({
  options,
  async run(flags, context) {
    const { terminal } = context;
    const { connection, schedule } = await find(flags.name, context);
    const { recentRuns, ...fields } = schedule;
    terminal.printJson({ connection, schedule });
    terminal.print(formatFields(fields));
    const rows = recentRuns.map(({ id, scheduledAt, state, finishedAt, error }) => [
      scheduledAt.toISOString(),
      id,
      state,
      finishedAt?.toISOString() ?? UNKNOWN,
      error === null ? '' : formatErrorLine(error.name, error.message, MAX_ERROR_WIDTH),
    ]);
    const titles = ['scheduled at', 'id', 'state', 'finished at', 'error'];
    terminal.print(`\n${rows.length === 0 ? 'no runs yet' : formatTable([titles, ...rows])}`);
    return 0;
  },
});

export const pauseCommand = switchCommand('pause');
export const resumeCommand = switchCommand('resume');

function switchCommand(action: 'pause' | 'resume'): Command {
  const state = action === 'pause' ? 'paused' : 'resumed';
  return command({
    options,
    async run(flags, context) {
      const { connection, schedules, name } = await find(flags.name, context);
      await schedules[action](name);
      context.terminal.print(`"${name}": ${state}`);
      context.terminal.printJson({ connection, [state]: name });
      return 0;
    },
  });
}

export const runCommand = command({
  details: [
    'The next due time does not change. For a schedule from code, a worker that declares it pushes the job.',
  ],
  options,
  async run(flags, context) {
    const { connection, schedules, name, schedule } = await find(flags.name, context);
    if (schedule.retired)
      context.terminal.note(`warning: "${name}" is retired. Its job waits until a worker declares it again.`);
    const id = await schedules.runNow(name);
    if (id === null) {
      throw new CommandRefusedException(
        `No job was pushed for "${name}", because another job has the same unique key. Try again when it has ended.`,
      );
    }
    context.terminal.print(
      `"${name}": ${schedule.source === 'code' ? 'a worker will push' : 'pushed'} job ${id}`,
    );
    context.terminal.printJson({ connection, schedule: name, id });
    return 0;
  },
});

export const removeCommand = command({
  options: { ...options, force: FORCE },
  async run(flags, context) {
    const { terminal } = context;
    const { connection, schedules, name, schedule } = await find(flags.name, context);
    if (schedule.source === 'code' && !schedule.retired)
      terminal.note(
        `warning: A worker that still declares "${name}" stores it again. To stop it, pause it instead.`,
      );
    assertForced(flags.force, `the schedule "${name}"`);
    await schedules.remove(name);
    terminal.print(`"${name}": removed`);
    terminal.printJson({ connection, removed: name });
    return 0;
  },
});

async function open({ connections }: CommandContext) {
  const queue = await connections.open('`schedules`');
  return { connection: queue.name, schedules: new QueueSchedules(queue) };
}

/** Rejects the command if there is no such schedule. */
async function find(flag: string | undefined, context: CommandContext) {
  const name = required('name', flag);
  const { connection, schedules } = await open(context);
  const schedule = await schedules.get(name);
  if (schedule !== null) return { connection, schedules, name, schedule };
  explainEmpty(context, 'schedules');
  throw new CommandRefusedException(
    `The connection "${connection}" has no schedule "${name}". Run \`schedules list\` to see the names.`,
  );
}
