import {
  type FailureSummary,
  hasTerms,
  type JobFilter,
  type Queue,
  QueueAdmin,
  retrySummary,
} from '../../api/index.js';
import { type FailedParent, keepsFailedJobs, QueueConfigurationException } from '../../contract/index.js';
import { describeFailedParent } from '../../features/steps/index.js';
import { COUNT, SWITCH } from '../../module/configuration/option.js';
import { DEFAULT_CONNECTION, errorText, withoutUndefined } from '../../queue/index.js';
import { assertForced, command, type CommandContext, type ExitCode } from '../command.js';
import { FILTER_OPTIONS, filterOf } from '../filter-flags.js';
import { CONNECTION, queuesOption } from '../options.js';
import { Progress } from '../progress.js';
import { warnOfSimilarQueues } from '../queue-counts.js';
import { formatAge, formatCount, formatJobs, formatTable, secondsSince, UNKNOWN } from '../terminal.js';
import { explainEmpty, explainFilter, ONLY_OLDEST } from '../unsearched.js';

const MAX_LISTED_PARENTS = 20;

export const DRY_RUN = { ...SWITCH, flag: 'dry-run', summary: 'Only count the selected jobs.' };

export function noFailedJobs(filter: JobFilter): string {
  return hasTerms(filter) ? 'no failed jobs match the filter' : 'no failed jobs';
}

/** Rejects a command without `--queue` if the backend can read the failed jobs of only one queue at a time. */
export function assertQueueNamed({ connection: { backend, name } }: Queue, flag: unknown): void {
  if (flag !== undefined || backend.capabilities.failedJobs !== 'scan') return;
  throw new QueueConfigurationException(
    `The ${backend.driver} backend of the connection "${name}" stores failed jobs per queue. Name the queue, as in --queue=mail.`,
  );
}

export const summaryCommand = command({
  details: ['Pass the signature of a row to `failed list`, `failed retry` or `failed forget`.'],
  options: {
    connection: CONNECTION,
    queues: queuesOption('all queues'),
    ...FILTER_OPTIONS,
    limit: { ...COUNT, flag: 'limit', summary: 'The maximum number of rows to list.', default: 50 },
  },
  async run({ queues, limit, ...flags }, context) {
    const { terminal, connections } = context;
    const queue = await connections.openJobs();
    const { failed } = new QueueAdmin(queue);
    assertQueueNamed(queue, queues);
    const parts: FailureSummary[] = [];
    for (const name of queues ?? [undefined])
      parts.push(await failed.summary({ ...filterOf(flags), queue: name }));
    const groups = parts.flatMap((part) => part.groups).sort((a, b) => b.count - a.count);
    const omitted = groups.splice(limit).length;
    const scanned = parts.reduce((sum, part) => sum + part.scanned, 0);
    const isComplete = parts.every((part) => part.isComplete);
    await connections.tryStateStore(queue);
    // The failed jobs can be listed while the state store is down.
    const retrying = await retrySummary(queue.connection, { ...filterOf(flags), queues }).catch(
      (error: unknown) => ({
        groups: [],
        notes: [`The retrying jobs were not searched. ${errorText(error).message}`],
      }),
    );
    explainFilter(context, filterOf(flags));
    if (!isComplete)
      terminal.addUnsearched([`This covers ${formatJobs(scanned, 'failed')}, and there are more.`]);
    terminal.addUnsearched(retrying.notes);
    if (groups.length === 0) explainEmpty(context, 'jobs', { queues, states: ['failed', 'retrying'] });
    terminal.printJson({ connection: queue.name, groups, omitted, scanned, isComplete, retrying });
    const rows = groups.map((each) => [
      formatCount(each.count),
      each.signature,
      each.queue,
      each.name ?? UNKNOWN,
      `${formatAge(secondsSince(each.lastFailedAt))} ago`,
      each.error,
    ]);
    const titles = ['jobs', 'signature', 'queue', 'name', 'last failure', 'error'];
    terminal.printTable([titles, ...rows], noFailedJobs(filterOf(flags)), ['jobs']);
    if (rows.length === 0) await warnOfSimilarQueues(queue, queues, terminal);
    if (omitted > 0) terminal.note(`${formatCount(omitted)} more rows are not listed. Raise --limit.`);
    const retries = retrying.groups.map((each) => [
      formatCount(each.count),
      each.queue,
      each.name ?? UNKNOWN,
      each.error,
    ]);
    if (retries.length > 0)
      terminal.print(`\n${formatTable([['retrying', 'queue', 'name', 'error'], ...retries], ['retrying'])}`);
    return 0;
  },
});

/** Prints the command for each parent that still needs a retry, and returns the field for the JSON output. */
export async function reportParents(
  from: Queue,
  named: readonly FailedParent[],
  { terminal }: CommandContext,
): Promise<{ parents?: readonly FailedParent[] }> {
  const parents = await new QueueAdmin(from).failed.stillFailed(named);
  const connection = from.name === DEFAULT_CONNECTION ? '' : ` --connection=${from.name}`;
  const hasIds = keepsFailedJobs(from.connection.backend);
  for (const parent of parents.slice(0, MAX_LISTED_PARENTS)) {
    const flags = `${connection} --queue=${parent.queue} ${hasIds ? `--id=${parent.id}` : '--all'}`;
    terminal.print(`${describeFailedParent(parent)} Run: npx kinetis-queue failed retry${flags}`);
  }
  for (const [queue, { length }] of Map.groupBy(parents.slice(MAX_LISTED_PARENTS), (parent) => parent.queue))
    terminal.print(`${formatJobs(length, 'more parent')} in the queue "${queue}" must be retried too.`);
  return parents.length > 0 ? { parents } : {};
}

interface Selection {
  readonly queues: readonly string[] | undefined;
  readonly filter: JobFilter;
  readonly dryRun: boolean;
  readonly force?: boolean;
}

/** Runs `failed retry` or `failed forget` with a filter. */
export async function changeMatching(
  action: 'retry' | 'forget',
  { queues, filter, dryRun, force = true }: Selection,
  context: CommandContext,
): Promise<ExitCode> {
  const { terminal, connections, stop } = context;
  const queue = await connections.open();
  const { failed } = new QueueAdmin(queue);
  assertQueueNamed(queue, queues);
  const total = { matched: 0, changed: 0, duplicates: 0, isComplete: true };
  const named: FailedParent[] = [];
  for (const name of queues ?? [undefined]) {
    let progress: Progress | undefined;
    const onProgress = (done: number, of: number): void =>
      (progress ??= new Progress(terminal, name ?? action, of)).update(done);
    const options = { dryRun: dryRun || !force, onProgress, signal: stop };
    const result = await failed[`${action}Matching`](
      withoutUndefined({ ...filter, queue: name }),
      options,
    ).finally(() => progress?.end());
    for (const key of ['matched', 'changed', 'duplicates'] as const) total[key] += result[key];
    total.isComplete &&= result.isComplete;
    for (const parent of result.parents ?? []) named.push(parent);
  }
  explainFilter(context, filter);
  if (!total.isComplete && !stop.aborted) terminal.addUnsearched([ONLY_OLDEST]);
  if (total.matched === 0) explainEmpty(context, 'failed', { queues });
  assertForced(force || dryRun, formatJobs(total.matched, 'failed'));
  const [verb, done] = action === 'retry' ? ['retry', 'retried'] : ['delete', 'deleted'];
  terminal.print(
    dryRun ? `would ${verb} ${formatJobs(total.matched)}` : `${done} ${formatJobs(total.changed)}`,
  );
  terminal.printJson({
    connection: queue.name,
    dryRun,
    ...total,
    ...(await reportParents(queue, named, context)),
  });
  if (total.duplicates > 0)
    terminal.print(`skipped ${formatJobs(total.duplicates)}, because other jobs have the same unique keys`);
  if (!total.isComplete && stop.aborted)
    terminal.note('Interrupted by a signal. Run the command again to continue.');
  return total.isComplete && total.duplicates === 0 ? 0 : 1;
}
