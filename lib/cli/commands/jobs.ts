import * as v from 'valibot';
import type { Queue } from '../../api/index.js';
import { DELAY_SECONDS, NAME, UNIQUE_KEY } from '../../contract/index.js';
import type { TrackedJob } from '../../features/tracking/index.js';
import { must } from '../../internal/options.js';
import { usageError } from '../../module/configuration/flags.js';
import { numeric, type Settings } from '../../module/configuration/option.js';
import { command } from '../command.js';
import { CONNECTION, IDS } from '../options.js';
import { formatFields } from '../terminal.js';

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
    summary: 'The queue of the keys.',
    defaultText: 'default',
  },
};

/** A job that the command line names. `job` is null if no job has the key. */
interface Selected {
  /** The id, or which `--key` it was. A key is application data, so it is never printed. */
  readonly label: string;
  readonly job:
    (Pick<TrackedJob, 'id' | 'status' | 'cancel' | 'reschedule'> & { readonly runAt?: Date | null }) | null;
  readonly ifUnknown: string;
}

function assertSelects({ ids, keys, queue }: Settings<typeof options>): void {
  if (ids === undefined && keys === undefined) throw usageError('--id or --key is required.');
  if (queue !== undefined && keys === undefined)
    throw usageError('--queue is only for --key. An id is enough by itself.');
}

async function* select(
  from: Queue,
  { ids = [], keys = [], queue = 'default' }: Settings<typeof options>,
): AsyncGenerator<Selected> {
  for (const id of ids) {
    const ifUnknown = 'no such job. It was not tracked on this connection, or its retention has ended.';
    yield { label: id, job: from.job(id), ifUnknown };
  }
  for (const [index, key] of keys.entries()) {
    const job = await from.find(key, { queue });
    const ifUnknown = `no job of the queue "${queue}" has this key. For another queue, pass --queue.`;
    yield { label: job?.id ?? `--key${keys.length > 1 ? ` number ${index + 1}` : ''}`, job, ifUnknown };
  }
}

export const jobShowCommand = command({
  name: 'job show',
  summary: 'Shows the state, progress and result of jobs by id or unique key.',
  details: [
    'An id finds only a tracked job. A key finds the job that has it, or else the last tracked job that had it.',
    'Job arguments are not shown, and the worker has redacted sensitive values in everything else.',
  ],
  options,
  async run(given, { terminal, connections }) {
    assertSelects(given);
    const queue = await connections.open('`job show`');
    const jobs: object[] = [];
    let isAnyUnknown = false;
    for await (const { label, job, ifUnknown } of select(queue, given)) {
      const status = await job?.status();
      if (status)
        jobs.push({ ...status, result: status.result ?? null, ...(job?.runAt && { runAt: job.runAt }) });
      else terminal.note(`${label}: ${ifUnknown}`);
      isAnyUnknown ||= !status;
    }
    terminal.printJson({ connection: queue.name, jobs });
    for (const job of jobs) terminal.print(`${formatFields(job)}\n`);
    return isAnyUnknown ? 1 : 0;
  },
});

export const jobCancelCommand = command({
  name: 'job cancel',
  summary: 'Cancels jobs by id or unique key.',
  details: [
    'A waiting job never runs. The signal of a running tracked job aborts, and the job is not retried.',
  ],
  options,
  async run(given, { terminal, connections }) {
    assertSelects(given);
    const queue = await connections.open('`job cancel`');
    const jobs: { id: string | null; state: string | null }[] = [];
    for await (const { label, job, ifUnknown } of select(queue, given)) {
      const state = (await job?.cancel()) ? 'cancelled' : ((await job?.status())?.state ?? null);
      jobs.push({ id: job?.id ?? null, state });
      if (state === 'cancelled') terminal.print(`${label}: cancelled`);
      else
        terminal.note(
          `${label}: ${state === null ? ifUnknown : `not cancelled, because ${reasonOf(state)}.`}`,
        );
    }
    terminal.printJson({ connection: queue.name, jobs });
    return jobs.every(({ state }) => state === 'cancelled') ? 0 : 1;
  },
});

/** A time without an offset would depend on the machine's time zone. */
const TIME = /^\d{4}-\d\d-\d\dT\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:\d\d)$/;

export const jobRescheduleCommand = command({
  name: 'job reschedule',
  summary: 'Gives waiting jobs a new due time, by id or unique key.',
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
  async run({ runAt, delaySeconds, ...given }, { terminal, connections }) {
    assertSelects(given);
    if ((runAt === undefined) === (delaySeconds === undefined))
      throw usageError('Pass either --run-at or --delay.');
    const queue = await connections.open('`job reschedule`');
    const jobs: { id: string | null; rescheduled: boolean }[] = [];
    for await (const { label, job, ifUnknown } of select(queue, given)) {
      const rescheduled =
        (await job?.reschedule(runAt ? { runAt } : { delaySeconds: delaySeconds ?? 0 })) ?? false;
      jobs.push({ id: job?.id ?? null, rescheduled });
      const state = rescheduled ? null : (await job?.status())?.state;
      if (rescheduled) terminal.print(`${label}: rescheduled`);
      else terminal.note(`${label}: ${state ? `not rescheduled, because ${reasonOf(state)}.` : ifUnknown}`);
    }
    terminal.printJson({ connection: queue.name, jobs });
    return jobs.every(({ rescheduled }) => rescheduled) ? 0 : 1;
  },
});

function reasonOf(state: string): string {
  if (state === 'waiting' || state === 'running') return 'a worker holds it';
  return state === 'cancelled' ? 'it was cancelled' : `it has ${state}`;
}
