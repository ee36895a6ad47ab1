import type { RetryOutcome } from '../../contract/index.js';
import { usageError } from '../../module/configuration/flags.js';
import { SWITCH } from '../../module/configuration/option.js';
import { type FailedJobs, type Queue, QueueAdmin } from '../../api/index.js';
import { command, type CommandContext, CommandRefusedException } from '../command.js';
import { CONNECTION, FORCE, queuesOption, required } from '../options.js';
import { Progress } from '../progress.js';
import { warnOfEmptyQueues } from '../queue-counts.js';
import { formatJobs } from '../terminal.js';
import { quoted } from '../../module/connections.js';
import { assertQueueNamed, BY_ID_OPTIONS, inQueue } from './failed-inspect.js';

const PAGE_SIZE = 100;

const RETRY_OUTCOMES: Readonly<Record<RetryOutcome, string>> = {
  retried: 'requeued',
  missing: 'no such failed job',
  duplicate: 'not requeued, because another job has its unique key',
};

export const failedRetryCommand = command({
  name: 'failed retry',
  summary: 'Requeues failed jobs and resets their attempts.',
  options: {
    connection: CONNECTION,
    queues: queuesOption('all queues'),
    ids: BY_ID_OPTIONS.ids,
    all: { ...SWITCH, flag: 'all', summary: 'Retry all failed jobs of the selected queues.' },
  },
  async run({ queues, ids, all }, context) {
    if (all === (ids !== undefined)) throw usageError('Select the jobs with either --id or --all.');
    if (!all && queues !== undefined && queues.length > 1)
      throw usageError('--id works with only one --queue.');
    const { terminal, connections } = context;
    const queue = await connections.open();
    const { failed } = new QueueAdmin(queue);
    assertQueueNamed(queue, queues);
    if (ids !== undefined) {
      const jobs: { id: string; outcome: RetryOutcome }[] = [];
      for (const id of ids) {
        const outcome = await failed.retry(id, inQueue(queues?.[0]));
        jobs.push({ id, outcome });
        terminal.print(`${id}: ${RETRY_OUTCOMES[outcome]}`);
      }
      terminal.printJson({ jobs });
      return jobs.every(({ outcome }) => outcome === 'retried') ? 0 : 1;
    }
    const total = { retried: 0, duplicates: 0 };
    const isComplete = await forEachQueue(queue, queues, context, async (name) => {
      const { retried, duplicates } = await failed.retryAll({ queue: name });
      total.retried += retried;
      total.duplicates += duplicates;
    });
    terminal.printJson(total);
    terminal.print(`requeued ${formatJobs(total.retried)}`);
    if (total.duplicates === 0) return isComplete ? 0 : 1;
    terminal.print(`skipped ${formatJobs(total.duplicates)}, because other jobs have the same unique keys`);
    return 1;
  },
});

export const failedForgetCommand = command({
  name: 'failed forget',
  summary: 'Deletes failed jobs by id.',
  options: BY_ID_OPTIONS,
  async run({ queue: name, ids }, { terminal, connections }) {
    const wanted = required('id', ids);
    const queue = await connections.open();
    const { failed } = new QueueAdmin(queue);
    assertQueueNamed(queue, name);
    const jobs: { id: string; forgotten: boolean }[] = [];
    for (const id of wanted) {
      const forgotten = await failed.forget(id, inQueue(name));
      jobs.push({ id, forgotten });
      terminal.print(`${id}: ${forgotten ? 'deleted' : 'no such failed job'}`);
    }
    terminal.printJson({ jobs });
    return jobs.every(({ forgotten }) => forgotten) ? 0 : 1;
  },
});

export const failedFlushCommand = command({
  name: 'failed flush',
  summary: 'Deletes all failed jobs of queues.',
  options: { connection: CONNECTION, queues: queuesOption('all queues'), force: FORCE },
  async run({ queues, force }, context) {
    const { terminal, connections } = context;
    const queue = await connections.open();
    const { failed } = new QueueAdmin(queue);
    if (!force) {
      throw new CommandRefusedException(
        `This would permanently delete the failed jobs of ${queues === undefined ? 'every queue' : quoted(queues)}. ` +
          'Nothing was changed. Add --force to confirm.',
      );
    }
    assertQueueNamed(queue, queues);
    let flushed = 0;
    const isComplete = await forEachQueue(queue, queues, context, async (name) => {
      flushed += await failed.flush({ queue: name });
    });
    terminal.printJson({ connection: queue.name, flushed });
    terminal.print(`deleted ${formatJobs(flushed)}`);
    return isComplete ? 0 : 1;
  },
});

/** Processes the failed jobs of one queue after another, and shows the progress. Returns false if a signal stopped it. */
async function forEachQueue(
  queue: Queue,
  names: readonly string[] | undefined,
  { terminal, stop }: CommandContext,
  action: (name: string) => Promise<void>,
): Promise<boolean> {
  const finished: string[] = [];
  for await (const name of names ?? queuesWithFailures(new QueueAdmin(queue).failed)) {
    if (stop.aborted) {
      terminal.noteInterrupted(finished);
      return false;
    }
    const remaining = async (): Promise<number | null> => (await queue.counts(name)).failed;
    const counts = await queue.counts(name);
    if (names !== undefined) await warnOfEmptyQueues(queue, [{ queue: name, ...counts }], terminal);
    await new Progress(terminal, name, counts.failed ?? 0).track(action(name), remaining);
    finished.push(name);
  }
  return true;
}

/**
 * Pages through the failed jobs, newest first, and yields each queue once. A job that fails in the meantime is newer than
 * the cursor, so it cannot keep the command running.
 */
async function* queuesWithFailures(failed: FailedJobs): AsyncGenerator<string> {
  const seen = new Set<string>();
  let page = await failed.list({ limit: PAGE_SIZE });
  for (;;) {
    for (const { queue } of page.jobs) {
      if (!seen.has(queue)) yield queue;
      seen.add(queue);
    }
    if (page.cursor === null) return;
    page = await failed.list({ limit: PAGE_SIZE, cursor: page.cursor });
  }
}
