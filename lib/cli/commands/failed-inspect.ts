import { NAME, QueueConfigurationException } from '../../contract/index.js';
import { usageError } from '../../module/configuration/flags.js';
import { SWITCH } from '../../module/configuration/option.js';
import { type FailedJob, type Queue, QueueAdmin } from '../../api/index.js';
import { command } from '../command.js';
import { CONNECTION, IDS, pageOptions, pageQuery, queuesOption, required } from '../options.js';
import { warnOfSimilarQueues } from '../queue-counts.js';
import { formatCount, formatErrorLine, formatFields, formatTable, UNKNOWN } from '../terminal.js';

const MAX_ERROR_WIDTH = 60;

/** The flags of the commands that select failed jobs by id. */
export const BY_ID_OPTIONS = {
  connection: CONNECTION,
  queue: {
    schema: NAME,
    flag: 'queue',
    takes: 'name',
    summary: 'The queue that the jobs belong to. Required on RabbitMQ.',
    defaultText: 'all queues',
  },
  ids: IDS,
};

/** Rejects a command without `--queue` if the backend can read the failed jobs of only one queue at a time. */
export function assertQueueNamed({ connection: { backend, name } }: Queue, flag: unknown): void {
  if (flag !== undefined || backend.capabilities.failedJobs !== 'scan') return;
  throw new QueueConfigurationException(
    `The ${backend.driver} backend of the connection "${name}" stores failed jobs per queue. Name the queue, as in --queue=mail.`,
  );
}

export function inQueue(queue: string | undefined): { readonly queue?: string } {
  return queue === undefined ? {} : { queue };
}

export const failedListCommand = command({
  name: 'failed list',
  summary: 'Lists failed jobs, newest first.',
  details: [
    'Job arguments are not shown. On RabbitMQ, --queue is required and the oldest jobs are listed first.',
  ],
  options: {
    connection: CONNECTION,
    queues: queuesOption('all queues'),
    ...pageOptions('jobs', ', per queue if --queue is set'),
  },
  async run({ queues, ...flags }, { terminal, connections }) {
    const hasSeveralQueues = queues !== undefined && queues.length > 1;
    if (flags.cursor !== undefined && hasSeveralQueues)
      throw usageError('--cursor works with only one --queue.');
    const queue = await connections.openJobs();
    const { failed } = new QueueAdmin(queue);
    assertQueueNamed(queue, queues);
    const jobs: FailedReport[] = [];
    let cursor: string | null = null;
    for (const name of queues ?? [undefined]) {
      const page = await failed.list({ ...pageQuery(flags), ...inQueue(name) });
      jobs.push(...page.jobs.map(reportOf));
      if (!hasSeveralQueues) cursor = page.cursor;
    }
    terminal.printJson({ connection: queue.name, jobs, cursor });
    const titles = ['id', 'queue', 'class', 'attempts', 'failed at', 'cause', 'error'];
    terminal.print(
      jobs.length === 0 ? 'no failed jobs' : formatTable([titles, ...jobs.map(rowOf)], ['attempts']),
    );
    if (jobs.length === 0) await warnOfSimilarQueues(queue, queues, terminal);
    terminal.noteNextPage(cursor);
    return 0;
  },
});

function rowOf(job: FailedReport): string[] {
  const error = formatErrorLine(job.error, job.message, MAX_ERROR_WIDTH);
  return [job.id, job.queue, job.class ?? UNKNOWN, formatCount(job.attempts), job.failedAt, job.cause, error];
}

export const failedShowCommand = command({
  name: 'failed show',
  summary: 'Shows the details of failed jobs by id.',
  details: [
    'By default only the names and sizes of arguments are shown. The CLI does not load your job classes, so',
    'it cannot tell which arguments are marked @Sensitive().',
  ],
  options: {
    ...BY_ID_OPTIONS,
    showArgs: { ...SWITCH, flag: 'show-args', summary: 'Show argument values, including sensitive ones.' },
  },
  async run({ queue: name, ids, showArgs }, { terminal, connections }) {
    const wanted = required('id', ids);
    const queue = await connections.openJobs();
    const { failed } = new QueueAdmin(queue);
    assertQueueNamed(queue, name);
    const jobs: object[] = [];
    for (const id of wanted) {
      const job = await failed.find(id, inQueue(name));
      if (job === null) terminal.note(`${id}: no such failed job`);
      else jobs.push({ ...reportOf(job), ...(showArgs && payloadOf(job)) });
    }
    terminal.printJson({ connection: queue.name, jobs });
    for (const job of jobs) terminal.print(`${formatFields(job)}\n`);
    return jobs.length === wanted.length ? 0 : 1;
  },
});

type FailedReport = ReturnType<typeof reportOf>;

/** Describes a failed job without its argument values. The fields of its envelope are null if it cannot be decoded. */
function reportOf({ id, queue, job, body, failure, failedAt }: FailedJob) {
  const sizes = Object.entries(job?.args ?? {}).map(([name, value]) => [
    name,
    Buffer.byteLength(JSON.stringify(value)),
  ]);
  return {
    id,
    queue,
    class: job?.class ?? null,
    attempts: job?.attempts ?? null,
    maxAttempts: job?.maxAttempts ?? null,
    priority: job?.priority ?? null,
    pushedAt: job?.pushedAt.toISOString() ?? null,
    failedAt: failedAt.toISOString(),
    ...failure,
    metadata: job?.metadata ?? null,
    bodyBytes: Buffer.byteLength(body),
    argumentBytes: job === null ? null : Object.fromEntries(sizes),
  };
}

/** Returns the arguments, or the raw body if it cannot be decoded. */
function payloadOf({ job, body }: FailedJob): object {
  if (job !== null) return { args: job.args };
  return typeof body === 'string' ? { body } : { bodyBase64: Buffer.from(body).toString('base64') };
}
