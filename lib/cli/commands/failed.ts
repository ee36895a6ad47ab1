import {
  type FailedJob,
  type FailedJobs,
  hasTerms,
  owingJobs,
  pagesOf,
  type Queue,
  QueueAdmin,
} from '../../api/index.js';
import {
  type FailedParent,
  hasDeadLetters,
  MAX_FAILED_SCAN,
  NAME,
  type RetryOutcome,
} from '../../contract/index.js';
import { hideUsualNames, NO_MARKS, Secrets, UNREDACTED } from '../../jobs/index.js';
import { usageError } from '../../module/configuration/flags.js';
import { SWITCH } from '../../module/configuration/option.js';
import { quoted } from '../../module/connections.js';
import { displayed, inOrderOfFailure, isForbidden, withoutUndefined } from '../../queue/index.js';
import { assertForced, command, type CommandContext } from '../command.js';
import { FILTER_OPTIONS, filterOf } from '../filter-flags.js';
import {
  CONNECTION,
  describeAge,
  FORCE,
  IDS,
  olderThanOption,
  pageOptions,
  queuesOption,
  required,
} from '../options.js';
import { Progress } from '../progress.js';
import { warnOfEmptyQueues, warnOfSimilarQueues } from '../queue-counts.js';
import { formatCount, formatErrorLine, formatFields, formatJobs, UNKNOWN } from '../terminal.js';
import { explainEmpty, explainFilter, ONLY_OLDEST } from '../unsearched.js';
import { assertQueueNamed, changeMatching, DRY_RUN, noFailedJobs, reportParents } from './failed-matching.js';

const MAX_ERROR_WIDTH = 60;

const OPTIONS = { connection: CONNECTION, queues: queuesOption('all queues') };

/** The flags of the commands that select failed jobs by id. */
const BY_ID_OPTIONS = {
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

function assertIdsAlone(ids: unknown, hasFilter: boolean): void {
  if (ids !== undefined && hasFilter)
    throw usageError('--id cannot be combined with a filter or with --dry-run.');
}

export const listCommand = command({
  details: [
    'Job arguments are not shown. On RabbitMQ, --queue is required and the oldest jobs are listed first.',
  ],
  options: {
    ...OPTIONS,
    ...FILTER_OPTIONS,
    ...pageOptions('jobs', ', per queue if --queue is set'),
  },
  async run({ queues, limit, ...flags }, context) {
    const { terminal, connections } = context;
    const hasSeveralQueues = queues !== undefined && queues.length > 1;
    if (flags.cursor !== undefined && hasSeveralQueues)
      throw usageError('--cursor works with only one --queue.');
    const queue = await connections.openJobs();
    const { failed } = new QueueAdmin(queue);
    assertQueueNamed(queue, queues);
    const jobs: FailedReport[] = [];
    let cursor: string | null = null;
    for (const name of queues ?? [undefined]) {
      const query = { queue: name, limit, cursor: flags.cursor, filter: filterOf(flags) };
      let page = await failed.list(query);
      while (page.jobs.length === 0 && page.cursor !== null)
        page = await failed.list({ ...query, cursor: page.cursor });
      jobs.push(...page.jobs.map((job) => reportOf(job)));
      const isPartial = hasTerms(query.filter) && queue.connection.backend.capabilities.failedJobs === 'scan';
      if (isPartial && Number((await queue.counts(String(name))).failed) > MAX_FAILED_SCAN)
        terminal.addUnsearched([ONLY_OLDEST]);
      if (!hasSeveralQueues) cursor = page.cursor;
      else if (page.cursor !== null)
        terminal.addUnsearched([
          `The queue "${name}" has more failed jobs. List it alone to page through them.`,
        ]);
    }
    explainFilter(context, filterOf(flags));
    if (jobs.length === 0) explainEmpty(context, 'failed', { queues, cursor: flags.cursor });
    terminal.printJson({ connection: queue.name, jobs, cursor });
    const titles = ['id', 'queue', 'class', 'attempts', 'failed at', 'cause', 'error'];
    terminal.printTable([titles, ...jobs.map(rowOf)], noFailedJobs(filterOf(flags)), ['attempts']);
    if (jobs.length === 0) await warnOfSimilarQueues(queue, queues, terminal);
    terminal.noteNextPage(cursor);
    return 0;
  },
});

function rowOf(job: FailedReport): string[] {
  const error = formatErrorLine(job.error, job.message, MAX_ERROR_WIDTH);
  return [job.id, job.queue, job.class ?? UNKNOWN, formatCount(job.attempts), job.failedAt, job.cause, error];
}

export const showCommand = command({
  details: [
    'By default only the names and sizes of arguments are shown. The CLI does not load your job classes, so',
    'it cannot tell which arguments are marked @Sensitive().',
  ],
  options: {
    ...BY_ID_OPTIONS,
    showArgs: { ...SWITCH, flag: 'show-args', summary: 'Show argument values, including sensitive ones.' },
  },
  async run({ queue: name, ids, showArgs }, context) {
    const { terminal, connections } = context;
    const wanted = required('id', ids);
    const queue = await connections.openJobs();
    const { failed } = new QueueAdmin(queue);
    assertQueueNamed(queue, name);
    const jobs: object[] = [];
    for (const id of wanted) {
      const job = await failed.find(id, { queue: name });
      if (job === null) terminal.note(`${id}: no such failed job`);
      else jobs.push({ ...reportOf(job, showArgs), ...(showArgs && payloadOf(job)) });
    }
    if (jobs.length < wanted.length) explainEmpty(context, 'failedById', { queues: name });
    terminal.printJson({ connection: queue.name, jobs });
    for (const job of jobs) terminal.print(`${formatFields(job)}\n`);
    return jobs.length === wanted.length ? 0 : 1;
  },
});

type FailedReport = ReturnType<typeof reportOf>;

/** Describes a failed job without its argument values. The fields of its envelope are null if it cannot be decoded. */
function reportOf({ id, queue, job, body, failure, failedAt }: FailedJob, showArgs = false) {
  const redact = job === null || showArgs ? UNREDACTED : Secrets.of(NO_MARKS, job.args).forDisplay;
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
    message: redact(failure.message),
    stack: failure.stack && redact(failure.stack),
    metadata: job && displayed(hideUsualNames(job.metadata), redact),
    bodyBytes: Buffer.byteLength(body),
    argumentBytes: job === null ? null : Object.fromEntries(sizes),
  };
}

/** Returns the arguments, or the raw body if it cannot be decoded. */
function payloadOf({ job, body }: FailedJob): object {
  if (job !== null) return { args: job.args };
  return typeof body === 'string' ? { body } : { bodyBase64: Buffer.from(body).toString('base64') };
}

const RETRY_OUTCOMES: Readonly<Record<RetryOutcome, string>> = {
  retried: 'retried',
  missing: 'no such failed job',
  duplicate: 'not retried, because another job has its unique key',
};

export const retryCommand = command({
  details: [
    '--id and --all also retry the unfinished undos of cancelled and deleted jobs.',
    'On SQS, only --all works. It returns the jobs of the dead-letter queue to their own queues.',
    'A failed row of the inbox goes back to the inbox, and its job gets a new id.',
  ],
  options: {
    ...OPTIONS,
    ids: IDS,
    all: { ...SWITCH, flag: 'all', summary: 'Retry all failed jobs of the selected queues.' },
    ...FILTER_OPTIONS,
    dryRun: DRY_RUN,
  },
  async run({ queues, ids, all, dryRun, ...flags }, context) {
    const filter = filterOf(flags);
    assertIdsAlone(ids, hasTerms(filter) || dryRun);
    if (hasTerms(filter) || (all && dryRun))
      return changeMatching('retry', { queues, filter, dryRun }, context);
    if (all === (ids !== undefined))
      throw usageError('Select the jobs with either --id or --all, or with a filter such as --error.');
    if (!all && queues !== undefined && queues.length > 1)
      throw usageError('--id works with only one --queue.');
    const { terminal, connections } = context;
    const queue = await connections.open();
    const { failed } = new QueueAdmin(queue);
    assertQueueNamed(queue, queues);
    const named: FailedParent[] = [];
    if (ids !== undefined) {
      const onFailedParent = (parent: FailedParent): unknown => named.push(parent);
      const jobs: { id: string; outcome: RetryOutcome }[] = [];
      const selected = ids.map((id) => ({ id, queue: queues?.[0] }));
      for (const { id } of await inOrderOfFailure(queue.connection.backend, selected)) {
        const outcome = await failed.retry(id, { queue: queues?.[0], onFailedParent });
        jobs.push({ id, outcome });
        terminal.print(`${id}: ${RETRY_OUTCOMES[outcome]}`);
      }
      if (jobs.some(({ outcome }) => outcome === 'missing')) explainEmpty(context, 'failedById', { queues });
      terminal.printJson({ jobs, ...(await reportParents(queue, named, context)) });
      return jobs.every(({ outcome }) => outcome === 'retried') ? 0 : 1;
    }
    const total = { retried: 0, duplicates: 0 };
    const retry = async (name?: string): Promise<void> => {
      const { retried, duplicates, parents = [] } = await failed.retryAll(withoutUndefined({ queue: name }));
      total.retried += retried;
      total.duplicates += duplicates;
      for (const parent of parents) named.push(parent);
    };
    let isComplete = true;
    // Such a backend cannot say which queues have failed jobs, or how many.
    if (hasDeadLetters(queue.connection.backend)) for (const name of queues ?? [undefined]) await retry(name);
    else {
      const owing = await queuesWithOwedUndos(queue, context);
      isComplete = await forEachQueue(queue, queues, context, retry, { owing });
    }
    if (total.retried + total.duplicates === 0) explainEmpty(context, 'failed', { queues });
    terminal.print(`retried ${formatJobs(total.retried)}`);
    terminal.printJson({ ...total, ...(await reportParents(queue, named, context)) });
    if (total.duplicates === 0) return isComplete ? 0 : 1;
    terminal.print(`skipped ${formatJobs(total.duplicates)}, because other jobs have the same unique keys`);
    return 1;
  },
});

export const forgetCommand = command({
  details: ['A filter needs --force.'],
  options: { ...BY_ID_OPTIONS, ...FILTER_OPTIONS, dryRun: DRY_RUN, force: FORCE },
  async run({ queue: name, ids, dryRun, force, ...flags }, context) {
    const { terminal, connections } = context;
    const filter = filterOf(flags);
    assertIdsAlone(ids, hasTerms(filter) || dryRun);
    if (hasTerms(filter))
      return changeMatching('forget', { queues: name ? [name] : undefined, filter, dryRun, force }, context);
    const wanted = required('id', ids);
    const queue = await connections.open();
    const { failed } = new QueueAdmin(queue);
    assertQueueNamed(queue, name);
    const jobs: { id: string; forgotten: boolean }[] = [];
    for (const id of wanted) {
      const forgotten = await failed.forget(id, { queue: name });
      jobs.push({ id, forgotten });
      terminal.print(`${id}: ${forgotten ? 'deleted' : 'no such failed job'}`);
    }
    if (jobs.some(({ forgotten }) => !forgotten)) explainEmpty(context, 'failedById', { queues: name });
    terminal.printJson({ jobs });
    return jobs.every(({ forgotten }) => forgotten) ? 0 : 1;
  },
});

export const flushCommand = command({
  options: { ...OPTIONS, olderThan: olderThanOption('failed'), force: FORCE },
  async run({ queues, olderThan, force }, context) {
    const { terminal, connections } = context;
    const queue = await connections.open();
    const { failed } = new QueueAdmin(queue);
    const scope = queues === undefined ? 'every queue' : quoted(queues);
    assertForced(force, `the failed jobs of ${scope}${describeAge('failed', olderThan)}`);
    assertQueueNamed(queue, queues);
    let flushed = 0;
    const flush = async (name: string): Promise<void> => {
      flushed += await failed.flush(withoutUndefined({ queue: name, olderThanSeconds: olderThan?.seconds }));
    };
    const isComplete = await forEachQueue(queue, queues, context, flush, { hasTotal: !olderThan });
    if (flushed === 0) explainEmpty(context, 'failed', { queues, olderThan });
    terminal.printJson({ connection: queue.name, flushed });
    terminal.print(`deleted ${formatJobs(flushed)}`);
    return isComplete ? 0 : 1;
  },
});

/** Plain jobs can be retried while the state store is down. */
async function queuesWithOwedUndos(from: Queue, { terminal }: CommandContext): Promise<string[]> {
  if (!from.connection.hasStateStore) return [];
  try {
    return [...new Set((await owingJobs(new QueueAdmin(from).steps)).map(({ queue }) => queue))];
  } catch (error) {
    if (!isForbidden(error))
      terminal.note('warning: The unfinished undos could not be listed. Try again later.');
    return [];
  }
}

/** Processes the failed jobs of one queue after another, and shows the progress. Returns false if a signal stopped it. */
async function forEachQueue(
  queue: Queue,
  names: readonly string[] | undefined,
  { terminal, stop }: CommandContext,
  action: (name: string) => Promise<void>,
  { hasTotal = true, owing = [] }: { hasTotal?: boolean; owing?: readonly string[] } = {},
): Promise<boolean> {
  const finished: string[] = [];
  for await (const name of names ?? queuesWithFailures(new QueueAdmin(queue).failed, owing)) {
    if (stop.aborted) {
      terminal.noteInterrupted(finished);
      return false;
    }
    const remaining = async (): Promise<number | null> => (await queue.counts(name)).failed;
    const counts = await queue.counts(name);
    if (names !== undefined && !owing.includes(name))
      await warnOfEmptyQueues(queue, [{ queue: name, ...counts }], terminal);
    await new Progress(terminal, name, hasTotal ? (counts.failed ?? 0) : 0).track(action(name), remaining);
    finished.push(name);
  }
  return true;
}

/**
 * Pages through the failed jobs, newest first, and yields each queue once. A job that fails in the meantime is newer than
 * the cursor, so it cannot keep the command running.
 */
async function* queuesWithFailures(failed: FailedJobs, first: readonly string[]): AsyncGenerator<string> {
  const seen = new Set(first);
  yield* first;
  for await (const page of pagesOf((query) => failed.list(query))) {
    for (const { queue } of page.jobs) {
      if (!seen.has(queue)) yield queue;
      seen.add(queue);
    }
  }
}
