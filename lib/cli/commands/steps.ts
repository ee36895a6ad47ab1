import * as v from 'valibot';
import { describeOwed, type Queue, QueueAdmin, whyWaiting } from '../../api/index.js';
import { NAME, type RetryOutcome, type StepTimeline, UNIQUE_KEY } from '../../contract/index.js';
import { Steps } from '../../features/steps/index.js';
import { usageError } from '../../module/configuration/flags.js';
import { TEXT } from '../../module/configuration/option.js';
import { assertForced, command, type CommandContext } from '../command.js';
import { CONNECTION, FORCE, IDS, pageOptions, REQUIRED, required } from '../options.js';
import { formatErrorLine, formatJobs, formatMs, formatTable } from '../terminal.js';
import { explainEmpty } from '../unsearched.js';

const QUEUE = { schema: NAME, flag: 'queue', takes: 'name', default: 'default' };

export const waitingCommand = command({
  options: {
    connection: CONNECTION,
    queue: { ...QUEUE, summary: 'The queue of the jobs.' },
    ...pageOptions('jobs'),
  },
  async run({ queue, limit, cursor }, context) {
    const { terminal, connections } = context;
    const opened = await connections.open('`job waiting`');
    const { steps } = new QueueAdmin(opened);
    const [page, count] = await Promise.all([steps.waiting({ queue, limit, cursor }), steps.count(queue)]);
    if (page.jobs.length === 0) explainEmpty(context, 'steps', { queues: queue, states: 'parked', cursor });
    terminal.printJson({ connection: opened.name, ...page, count });
    const rows = page.jobs.map((job) => [job.id, job.name, job.since.toISOString(), whyWaiting(job)]);
    terminal.printTable(
      [['id', 'name', 'since', 'why'], ...rows],
      `no job is parked in the queue "${queue}"`,
    );
    terminal.noteNextPage(page.cursor);
    return 0;
  },
});

export const signalCommand = command({
  options: {
    connection: CONNECTION,
    id: { ...TEXT, flag: 'id', takes: 'id', summary: 'The id of the job.' },
    key: {
      schema: UNIQUE_KEY,
      flag: 'key',
      takes: 'key',
      summary: 'The unique key of the job, instead of its id.',
    },
    queue: { ...QUEUE, summary: 'The queue of the key.' },
    name: { ...TEXT, flag: 'name', takes: 'name', summary: 'The name of the signal.', defaultText: REQUIRED },
    data: { schema: v.string(), flag: 'data', takes: 'json', summary: 'The data of the signal, as JSON.' },
    signalKey: {
      schema: UNIQUE_KEY,
      flag: 'signal-key',
      takes: 'key',
      summary: 'Signals with the same key count once.',
    },
  },
  async run({ id, key, queue, signalKey, ...flags }, context) {
    const { terminal, connections } = context;
    if ((id === undefined) === (key === undefined)) throw usageError('Pass either --id or --key.');
    const [name, data] = [required('name', flags.name), parseData(flags.data)];
    const opened = await connections.open('`job signal`');
    const job = key === undefined ? opened.job(id as string) : await opened.find(key, { queue });
    const isKnown = job !== null && (await job.status()) !== null;
    const sent = isKnown && (await job.signal(name, data, { key: signalKey }));
    if (!isKnown) explainEmpty(context, 'steps', { queues: key === undefined ? undefined : queue });
    terminal.printJson({ connection: opened.name, id: job?.id ?? null, sent });
    if (sent) terminal.print(`${job.id}: signal sent`);
    else
      terminal.note(
        `The signal was not sent, because ${isKnown ? 'the job has finished or is stopping, or its wait for this signal is over' : 'there is no such job'}.`,
      );
    return sent ? 0 : 1;
  },
});

export const owingCommand = command({
  options: { connection: CONNECTION, ...pageOptions('jobs') },
  async run({ limit, cursor }, context) {
    const { terminal, connections } = context;
    const opened = await connections.open('`job owing`');
    const page = await new QueueAdmin(opened).steps.owing({ limit, cursor });
    if (page.jobs.length === 0) explainEmpty(context, 'steps', { cursor });
    terminal.printJson({ connection: opened.name, ...page });
    const rows = page.jobs.map(({ id, queue, name, keptUntil, undos }) => [
      id,
      queue,
      name,
      keptUntil.toISOString(),
      describeOwed(undos),
    ]);
    terminal.printTable(
      [['id', 'queue', 'name', 'kept until', 'step'], ...rows],
      'no job has an unfinished undo',
    );
    terminal.noteNextPage(page.cursor);
    return 0;
  },
});

const UNDO_OUTCOMES: Readonly<Record<RetryOutcome, string>> = {
  retried: 'undos retried',
  missing: 'no undo can be run now. `job show` lists the unfinished undos of the job.',
  duplicate: 'undos not retried, because another job has its unique key',
};

export const undoCommand = command({
  details: ['A failed job becomes a cancelled one. To also run the job again, use `failed retry` instead.'],
  options: { connection: CONNECTION, ids: IDS },
  async run({ ids }, context) {
    const { terminal, connections } = context;
    const wanted = required('id', ids);
    const opened = await connections.open('`job undo`');
    const jobs: { id: string; outcome: RetryOutcome }[] = [];
    for (const id of wanted) {
      const outcome = await new QueueAdmin(opened).steps.retryUndos(id);
      jobs.push({ id, outcome });
      terminal.print(`${id}: ${UNDO_OUTCOMES[outcome]}`);
    }
    if (jobs.some(({ outcome }) => outcome === 'missing')) explainEmpty(context, 'steps');
    terminal.printJson({ connection: opened.name, jobs });
    return jobs.every(({ outcome }) => outcome === 'retried') ? 0 : 1;
  },
});

export const forgetCommand = command({
  details: ['The unfinished undos never run, and a retry of a failed job repeats every step.'],
  options: { connection: CONNECTION, ids: IDS, force: FORCE },
  async run({ ids, force }, context) {
    const { terminal, connections } = context;
    const wanted = required('id', ids);
    const opened = await connections.open('`job forget-steps`');
    assertForced(force, `the steps and unfinished undos of ${formatJobs(wanted.length)}`);
    const jobs: { id: string; forgotten: boolean }[] = [];
    for (const id of wanted) {
      const forgotten = await new QueueAdmin(opened).steps.forget(id);
      jobs.push({ id, forgotten });
      terminal.print(
        `${id}: ${forgotten ? 'steps deleted' : 'the job has no stored steps, or has not ended'}`,
      );
    }
    if (jobs.some(({ forgotten }) => !forgotten)) explainEmpty(context, 'steps');
    terminal.printJson({ connection: opened.name, jobs });
    return jobs.every(({ forgotten }) => forgotten) ? 0 : 1;
  },
});

function parseData(text: string | undefined): unknown {
  try {
    return text === undefined ? undefined : JSON.parse(text);
  } catch {
    throw usageError(`--data must be JSON, as in --data='{"approved":true}'.`);
  }
}

/** The fields that `job show` adds for a job with steps. */
export function timelineFields({ steps, signals, deadline, owed = [] }: StepTimeline) {
  const rows = steps.map(({ name, type, state, attempts, startedAt, finishedAt, error, value, childId }) => [
    startedAt.toISOString(),
    formatMs(finishedAt && Math.max(Number(finishedAt) - Number(startedAt), 0)),
    type,
    name,
    attempts > 1 ? `${state} (${attempts} attempts)` : state,
    error ? formatErrorLine(error.name, error.message, 80) : (childId ?? JSON.stringify(value) ?? ''),
  ]);
  return {
    deadline,
    steps: formatTable(rows),
    owedUndos: formatTable(
      owed.map(({ name, error }) => [name, error ? `${error.name}: ${error.message}` : '']),
    ),
    unreadSignals: signals.map(({ name }) => name).join(', '),
  };
}

/** For `move`, which must also work while the state store is down. */
export async function noteWaitingJobs(
  { connection }: Queue,
  named: readonly string[] | undefined,
  { terminal, connections }: CommandContext,
): Promise<void> {
  const find = async (): Promise<string[]> =>
    (await connections.openStateStore(connection)) === null ? [] : connection.feature(Steps).parking.queues();
  for (const queue of await find().catch(() => [])) {
    if (named?.includes(queue) === false) continue;
    terminal.note(
      `Jobs of "${queue}" are parked, and are not moved. Keep a worker for "${connection.name}" until ` +
        `\`job waiting --queue=${queue}\` lists none.`,
    );
  }
}
