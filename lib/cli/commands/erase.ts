import { type EraseResult, type JobFilter, type Queue, QueueAdmin } from '../../api/index.js';
import { canBrowse } from '../../contract/index.js';
import { usageError } from '../../module/configuration/flags.js';
import { quoted } from '../../module/connections.js';
import { inCliWords } from '../cli-words.js';
import { assertForced, command, type CommandContext } from '../command.js';
import { reachRecords } from '../erasure-reach.js';
import { SEARCH_OPTIONS, searchFilterOf } from '../filter-flags.js';
import { CONNECTION, FORCE } from '../options.js';
import { Progress } from '../progress.js';
import { warnOfSimilarQueues } from '../queue-counts.js';
import { formatFirst, formatJobs, type Terminal } from '../terminal.js';
import { printable } from '../../internal/describe.js';
import { DRY_RUN } from './failed-matching.js';

const MAX_LISTED_IDS = 10;

/** An erasure always compares the arguments, and never shows them. */
const { showArgs: _, ...FILTER } = SEARCH_OPTIONS;

export const jobEraseCommand = command({
  details: [
    'It needs one of --metadata, --group, --key, --name or --text. It exits with code 1 while anything remains,',
    'such as a running job, so repeat it until it exits with code 0. See docs/guides/erasing.md.',
  ],
  options: {
    connection: CONNECTION,
    ...FILTER,
    queues: { ...FILTER.queues, defaultText: 'all queues' },
    text: {
      ...FILTER.text,
      summary: 'Select the jobs that have this text in their id, name, group, metadata, arguments or error.',
    },
    dryRun: { ...DRY_RUN, summary: 'Only count the selected jobs, and exit with code 0.' },
    force: FORCE,
  },
  async run({ dryRun: isOnlyCounting, force, ...flags }, context) {
    const { terminal, connections, stop } = context;
    const filter = searchFilterOf({ ...flags, showArgs: false });
    assertSelective(filter);
    const dryRun = isOnlyCounting || !force;
    const queue = await connections.openJobs();
    const result = await erase(queue, filter, dryRun, context).catch((error: unknown) => {
      if (stop.aborted && error === stop.reason) return null;
      throw error;
    });
    if (result === null) {
      terminal.note('Interrupted by a signal during the search. Run the command again.');
      return 1;
    }
    const { erased, remaining, otherStoredNames } = result;
    const isComplete =
      (dryRun ? erased : 0) + remaining.length + otherStoredNames.length === 0 && !stop.aborted;
    terminal.printJson({ connection: queue.name, dryRun, ...result, isComplete });
    terminal.print(`${dryRun ? 'would erase' : 'erased'} ${formatJobs(erased)}`);
    printRemaining(result, dryRun, terminal);
    if (erased + remaining.length === 0) await warnOfSimilarQueues(queue, flags.queues, terminal);
    if (otherStoredNames.length > 0) {
      terminal.note(
        `The state store also has matching records of other stored names, which stay: ${quoted(otherStoredNames)}. ` +
          'Run the command with the connection of each.',
      );
    }
    if (stop.aborted) terminal.note('Interrupted by a signal. Run the command again to continue.');
    if (isOnlyCounting) return otherStoredNames.length > 0 || stop.aborted ? 1 : 0;
    // A script that lacks --force must not take this for an erasure.
    if (erased + remaining.length > 0) assertForced(force, 'the matching jobs and all their data');
    return isComplete ? 0 : 1;
  },
});

/** An unset shell variable leaves an empty value, and an erasure that then matches nothing would look complete. */
function assertSelective({ metadata, group, key, name, text }: JobFilter): void {
  const values = {
    metadata: Object.values(metadata ?? {}),
    group: [group],
    key: [key],
    name: [name],
    text: [text],
  };
  for (const [flag, given] of Object.entries(values))
    if (given.some((value) => value?.trim() === ''))
      throw usageError(`--${flag} has an empty value. If it comes from a variable, check that this is set.`);
  if ((metadata ?? group ?? key ?? name ?? text) === undefined)
    throw usageError(
      'Say whose jobs to erase, with --metadata=<key=value>, --group, --key, --name or --text.',
    );
}

async function erase(queue: Queue, filter: JobFilter, dryRun: boolean, context: CommandContext) {
  const { terminal, stop } = context;
  const { connection } = queue;
  let otherStoredNames: string[] = [];
  // `erase()` rejects a broker, whatever its state store is.
  if (canBrowse(connection.backend)) {
    terminal.note('Searching all jobs and records. In a large store, this takes a while.');
    otherStoredNames = await reachRecords(connection, filter, context);
  }
  let progress: Progress | undefined;
  const onProgress = (done: number, total: number): void =>
    (progress ??= new Progress(terminal, 'erase', total)).update(done);
  const result = await new QueueAdmin(queue)
    .erase(filter, { dryRun, onProgress, signal: stop })
    .finally(() => progress?.end());
  return { ...result, otherStoredNames };
}

function printRemaining({ remaining }: EraseResult, dryRun: boolean, terminal: Terminal): void {
  if (remaining.length > 0)
    terminal.print(`${dryRun ? 'would remain' : 'remaining'}: ${formatJobs(remaining.length)}`);
  for (const [reason, jobs] of Map.groupBy(remaining, (job) => job.reason)) {
    // The id of an unreadable record or of a row of the inbox may be any text.
    const ids = jobs.map(({ id }) => printable(id));
    terminal.print(`\n${reason} (${formatJobs(jobs.length)}): ${inCliWords(jobs[0]?.message ?? '')}`);
    terminal.print(
      `  ${formatFirst(ids, MAX_LISTED_IDS)}${ids.length > MAX_LISTED_IDS ? ' (--json lists all)' : ''}`,
    );
  }
}
