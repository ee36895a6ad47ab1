import { COPY_WITHOUT_CLASS, QueueAdmin } from '../../api/index.js';
import { NAME, RerunRejectedException, UnknownJobException } from '../../contract/index.js';
import { usageError } from '../../module/configuration/flags.js';
import { inCliWords } from '../cli-words.js';
import { command, exitCodeOf } from '../command.js';
import { CONNECTION, IDS } from '../options.js';
import { explainEmpty } from '../unsearched.js';

/** `runs` is the id that will run. It is null if the job was rejected. */
interface Rerun {
  readonly id: string;
  readonly runs: string | null;
  readonly reason?: string;
  readonly message?: string;
}

export const jobRerunCommand = command({
  details: [
    'A failed job is retried under its id. A job that has succeeded or was cancelled runs as a copy, which needs',
    '`track: { args: true }`. New arguments need the class of the job, so call admin.rerun() in the application for those.',
  ],
  positional: IDS.flag,
  options: {
    connection: CONNECTION,
    ids: IDS,
    queue: {
      schema: NAME,
      flag: 'queue',
      takes: 'name',
      summary: 'The queue of the jobs. It shortens the search, and RabbitMQ needs it for an untracked job.',
      defaultText: 'all queues',
    },
  },
  async run({ ids, queue: named }, context) {
    const { terminal, connections, stop } = context;
    if (ids === undefined) throw usageError('Name the job, as in `job rerun <id>`.');
    const queue = await connections.openFor({ ids, queues: [named ?? 'default'] });
    const admin = new QueueAdmin(queue);
    const jobs: Rerun[] = [];
    try {
      for (const id of ids) {
        if (stop.aborted) break;
        const job: Rerun = await admin.rerun(id, { queue: named }).then(
          (runs) => ({ id, runs }),
          (error: unknown) => rejectionOf(id, error),
        );
        jobs.push(job);
        terminal.note(
          job.message ?? `Job ${id} ${job.runs === id ? 'was retried' : 'runs again as a copy'}.`,
        );
        if (job.runs !== null) terminal.print(job.runs);
      }
      if (jobs.some(({ id, runs }) => runs !== null && runs !== id)) terminal.note(COPY_WITHOUT_CLASS);
      if (jobs.some(({ reason }) => reason === 'unknown')) explainEmpty(context, 'jobs', { queues: named });
      if (jobs.length < ids.length)
        terminal.note('Interrupted by a signal. The later jobs were not run again.');
    } finally {
      // After an error too, because a second call for the earlier jobs would push more copies.
      terminal.printJson({ connection: queue.name, jobs });
    }
    return jobs.length === ids.length && jobs.every(({ runs }) => runs !== null) ? 0 : 1;
  },
});

/** Throws an error that is not about this one job. */
function rejectionOf(id: string, error: unknown): Rerun {
  const reason =
    error instanceof RerunRejectedException
      ? error.reason
      : error instanceof UnknownJobException
        ? 'unknown'
        : exitCodeOf(error) === 1 && 'unsupported';
  if (!reason) throw error;
  return { id, runs: null, reason, message: inCliWords((error as Error).message) };
}
