import * as v from 'valibot';
import {
  describeStop,
  type ExplainedJob,
  formatStartCount,
  type JobQuery,
  monitoredFleet,
  type Queue,
  QueueAdmin,
  stalledAmong,
  START_OUTCOMES,
  startNotes,
  stateNameOf,
} from '../../api/index.js';
import { DELAY_SECONDS, NAME, UNIQUE_KEY } from '../../contract/index.js';
import type { JobStartHistory, TrackedJob } from '../../features/tracking/index.js';
import { must } from '../../internal/options.js';
import { usageError } from '../../module/configuration/flags.js';
import { numeric, type Settings, SWITCH } from '../../module/configuration/option.js';
import { command, type CommandContext } from '../command.js';
import { SEARCH_OPTIONS, searchFilterOf } from '../filter-flags.js';
import { CONNECTION, IDS, pageOptions, SHOW_ARGS } from '../options.js';
import { warnOfSimilarQueues } from '../queue-counts.js';
import {
  formatCount,
  formatErrorLine,
  formatFields,
  formatJobs,
  formatMs,
  formatTable,
  UNKNOWN,
} from '../terminal.js';
import { explainEmpty } from '../unsearched.js';
import { timelineFields } from './steps.js';

const ONLY_TRACKED = 'A job that has succeeded is kept only if it is tracked, and until its retention ends.';

const SCAN_ALL = { ...SWITCH, flag: 'scan-all', summary: 'Search to the end, however long the queues are.' };

const options = {
  connection: CONNECTION,
  ids: IDS,
  keys: {
    // A key may contain commas.
    parse: (text: string) => [text],
    schema: v.array(UNIQUE_KEY),
    flag: 'key',
    takes: 'key',
    summary: 'The unique key of a job, instead of its id. Can be repeated.',
    repeatable: true,
  },
  queue: {
    schema: NAME,
    flag: 'queue',
    takes: 'name',
    summary: 'The queue of the keys. For an id, it shortens the search.',
    defaultText: 'default',
  },
};

/** A job that the command line names. `job` is null if no job has the key. */
interface Selected {
  /** The id, or which `--key` it was. A key is application data, so it is never printed. */
  readonly label: string;
  readonly query: JobQuery;
  readonly job:
    | (Pick<TrackedJob, 'id' | 'cancel' | 'reschedule'> & {
        status(): Promise<{ readonly state: string } | null>;
      })
    | null;
  /** Says that the job was not found, and what was not searched. */
  reportUnknown(): void;
}

function assertSelects({ ids, keys }: Settings<typeof options>): void {
  if (ids === undefined && keys === undefined) throw usageError('--id or --key is required.');
}

async function* select(
  from: Queue,
  { ids = [], keys = [], queue: named }: Settings<typeof options>,
  context: CommandContext,
): AsyncGenerator<Selected> {
  const { terminal } = context;
  const reporting = (note: string, queues: string | undefined) => (): void => {
    terminal.note(note);
    terminal.addUnsearched([ONLY_TRACKED]);
    explainEmpty(context, 'jobs', { queues });
  };
  for (const id of ids) {
    const admin = new QueueAdmin(from);
    const query = { id, queue: named };
    const job: Selected['job'] = {
      id,
      async status() {
        const { job: found, notes } = await admin.explain(query);
        if (found === null) terminal.addUnsearched(notes);
        return found;
      },
      cancel: () => admin.cancel(id, { queue: named }),
      reschedule: (time) => admin.reschedule(id, time, { queue: named }),
    };
    const note = `${id}: no such job. For a short id or a BullMQ id, use \`job search --text\`.`;
    yield { label: id, query, job, reportUnknown: reporting(note, named) };
  }
  const queue = named ?? 'default';
  for (const [index, key] of keys.entries()) {
    const job = await from.find(key, { queue });
    const label = job?.id ?? `--key${keys.length > 1 ? ` number ${index + 1}` : ''}`;
    const note = `${label}: no job of the queue "${queue}" has this key. For another queue, pass --queue.`;
    yield { label, query: { key, queue }, job, reportUnknown: reporting(note, queue) };
  }
}

export const jobShowCommand = command({
  details: [
    'A tracked job also has its progress, result, starts, log and output. A key finds the job that has it, or else the',
    'last tracked job that had it. The CLI cannot tell which arguments are sensitive, so it shows none by default.',
  ],
  options: { ...options, showArgs: SHOW_ARGS, scanAll: SCAN_ALL },
  async run({ showArgs, scanAll, ...given }, context) {
    const { terminal, connections } = context;
    assertSelects(given);
    const queue = await connections.openFor({ ids: given.ids, queues: [given.queue ?? 'default'] });
    const jobs: (ExplainedJob & { readonly notes: readonly string[] })[] = [];
    let isAnyUnknown = false;
    for await (const { query, reportUnknown } of select(queue, given, context)) {
      const { job, notes } = await new QueueAdmin(queue).explain({ ...query, showArgs, scanAll });
      if (job === null) {
        reportUnknown();
        terminal.addUnsearched(notes);
      } else {
        jobs.push({ ...job, notes });
        terminal.print(`${describeJob(job, notes)}\n`);
      }
      isAnyUnknown ||= job === null;
    }
    terminal.printJson({ connection: queue.name, jobs });
    return isAnyUnknown ? 1 : 0;
  },
});

function describeJob(job: ExplainedJob, notes: readonly string[]): string {
  const {
    id,
    name,
    queue,
    state: _,
    reasons,
    startHistory,
    lastRun,
    log,
    output,
    failure,
    chain,
    isTracked: _isTracked,
    metadata,
    timeline,
    ...rest
  } = job;
  const state = stateNameOf(job);
  const lines = log?.lines.map(({ at, attempt, text }) => [at.toISOString(), `#${attempt}`, text]);
  const fields = {
    id,
    name,
    queue,
    state,
    why: [...reasons.map(({ message }) => message), ...notes].join('\n'),
    ...rest,
    appVersion: lastRun?.appVersion ?? null,
    metadata: Object.keys(metadata).length > 0 ? metadata : null,
    ...failure,
    chain: chain.map((link) => `${link.name} (${link.id})`).join('\n'),
    ...(timeline && timelineFields(timeline)),
    starts: startHistory ? formatStartCount(startHistory) : null,
    history: startHistory
      ? describeStarts(startHistory)
      : 'Starts and logs are kept only for jobs with `track: true`.',
    log:
      (log?.dropped ? `(${formatCount(log.dropped)} earlier lines were dropped)\n` : '') +
      formatTable(lines ?? []),
    output: output.map(({ step, text }) => (step === null ? text : `(${step})\n${text}`)).join('\n'),
  };
  return formatFields(
    Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== null && value !== '')),
  );
}

function describeStarts(history: JobStartHistory): string {
  const rows = history.starts.map(
    ({ attempt, worker, appVersion, startedAt, finishedAt, outcome, error }) => [
      `#${attempt}`,
      startedAt.toISOString(),
      formatMs(finishedAt && Math.max(Number(finishedAt) - Number(startedAt), 0)),
      worker ?? UNKNOWN,
      appVersion ?? UNKNOWN,
      START_OUTCOMES[outcome],
      error ? formatErrorLine(error.name, error.message, 100) : '',
    ],
  );
  return [formatTable(rows), ...startNotes(history)].join('\n').trim();
}

/** Without --scan-all, a search that has found nothing yet goes on for this long. */
const SEARCH_MS = 5_000;

export const jobSearchCommand = command({
  details: ['It reads running, failed, finished, delayed and then ready jobs, and says where it stopped.'],
  options: {
    connection: CONNECTION,
    ...SEARCH_OPTIONS,
    scanAll: SCAN_ALL,
    ...pageOptions('jobs'),
  },
  async run({ scanAll, limit, cursor, ...flags }, context) {
    const { terminal, connections, stop } = context;
    const { queues, states } = flags;
    const query = searchFilterOf(flags);
    const queue = await connections.openFor({ queues });
    const admin = new QueueAdmin(queue);
    const endsAt = performance.now() + SEARCH_MS;
    const goesOn = (found: number): boolean =>
      !stop.aborted && (scanAll ? found < limit : found === 0 && performance.now() < endsAt);
    let page = await admin.search({ ...query, limit, cursor });
    while (page.cursor !== null && goesOn(page.jobs.length)) {
      const next = await admin.search({ ...query, limit: limit - page.jobs.length, cursor: page.cursor });
      const notes = [...new Set([...page.notes, ...next.notes])];
      page = { ...next, jobs: [...page.jobs, ...next.jobs], scanned: page.scanned + next.scanned, notes };
    }
    terminal.addUnsearched([...page.notes, ...describeStop(page)]);
    if (page.jobs.length === 0) explainEmpty(context, 'jobs', { queues, states, cursor });
    terminal.printJson({ connection: queue.name, ...page });
    const fleet = terminal.isJson ? null : await monitoredFleet(queue.connection).catch(() => null);
    const stalled = await stalledAmong(queue.connection, page.jobs, fleet).catch(() => null);
    const rows = page.jobs.map((job) => [
      job.id,
      job.queue,
      job.name ?? UNKNOWN,
      stalled?.includes(job.id) ? 'stalled' : stateNameOf(job),
      job.group ?? '',
      job.pushedAt?.toISOString() ?? UNKNOWN,
      job.error ? formatErrorLine(job.error.name, job.error.message, 60) : '',
    ]);
    const titles = ['id', 'queue', 'name', 'state', 'group', 'pushed at', 'error'];
    terminal.printTable([titles, ...rows], `no match among ${formatJobs(page.scanned)}`);
    if (rows.length === 0) await warnOfSimilarQueues(queue, queues, terminal);
    terminal.noteNextPage(page.cursor);
    return 0;
  },
});

export const jobCancelCommand = command({
  details: [
    'A waiting job never runs. The signal of a running tracked job aborts, and the job is not retried.',
  ],
  options,
  async run(given, context) {
    const { terminal, connections } = context;
    assertSelects(given);
    const queue = await connections.openFor({ ids: given.ids, queues: [given.queue ?? 'default'] });
    const jobs: { id: string | null; state: string | null }[] = [];
    for await (const { label, job, reportUnknown } of select(queue, given, context)) {
      const state = (await job?.cancel()) ? 'cancelled' : ((await job?.status())?.state ?? null);
      jobs.push({ id: job?.id ?? null, state });
      if (state === 'cancelled') terminal.print(`${label}: cancelled`);
      else if (state === null) reportUnknown();
      else terminal.note(`${label}: not cancelled, because ${reasonOf(state)}.`);
    }
    terminal.printJson({ connection: queue.name, jobs });
    return jobs.every(({ state }) => state === 'cancelled') ? 0 : 1;
  },
});

/** A time without an offset would depend on the machine's time zone. */
const TIME = /^\d{4}-\d\d-\d\dT\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:\d\d)$/;

export const jobRescheduleCommand = command({
  details: ['Pass --delay=0 to run a delayed job now.'],
  options: {
    ...options,
    runAt: {
      parse: (text: string) => (TIME.test(text) && !Number.isNaN(Date.parse(text)) ? new Date(text) : text),
      schema: must('a time with an offset, such as 2030-01-31T09:00:00Z', v.date()),
      flag: 'run-at',
      takes: 'time',
      summary: 'The new due time, with an offset.',
    },
    delaySeconds: {
      ...numeric(DELAY_SECONDS, 'seconds'),
      flag: 'delay',
      summary: 'The new delay, counted from now.',
    },
  },
  async run({ runAt, delaySeconds, ...given }, context) {
    const { terminal, connections } = context;
    assertSelects(given);
    if ((runAt === undefined) === (delaySeconds === undefined))
      throw usageError('Pass either --run-at or --delay.');
    const queue = await connections.openFor({ ids: given.ids, queues: [given.queue ?? 'default'] });
    const jobs: { id: string | null; rescheduled: boolean }[] = [];
    for await (const { label, job, reportUnknown } of select(queue, given, context)) {
      const rescheduled =
        (await job?.reschedule(runAt ? { runAt } : { delaySeconds: delaySeconds ?? 0 })) ?? false;
      jobs.push({ id: job?.id ?? null, rescheduled });
      const state = rescheduled ? null : (await job?.status())?.state;
      if (rescheduled) terminal.print(`${label}: rescheduled`);
      else if (state) terminal.note(`${label}: not rescheduled, because ${reasonOf(state)}.`);
      else reportUnknown();
    }
    terminal.printJson({ connection: queue.name, jobs });
    return jobs.every(({ rescheduled }) => rescheduled) ? 0 : 1;
  },
});

function reasonOf(state: string): string {
  if (state === 'waiting' || state === 'running') return 'a worker holds it';
  return state === 'cancelled' ? 'it was cancelled' : `it has ${state}`;
}
