import { type Queue, queuesWithFailures } from '../api/index.js';
import { canListQueues, QueueConfigurationException, type QueueCounts } from '../contract/index.js';
import { nearMiss } from '../internal/near-miss.js';
import { readEach } from '../queue/index.js';
import type { Terminal } from './terminal.js';

export interface NamedCounts extends QueueCounts {
  readonly queue: string;
}

/** Counts the jobs of the named queues. Without names, it counts all queues that have waiting, running or failed jobs. */
export async function countQueues(
  queue: Queue,
  names: readonly string[] | undefined,
): Promise<NamedCounts[]> {
  return readEach(queue.connection, names ?? (await listQueues(queue, Infinity)), async (name) => ({
    queue: name,
    ...(await queue.counts(name)),
  }));
}

/**
 * Warns of each named queue that shows no sign of use. Queues are not declared anywhere, so a misspelled name is a valid,
 * empty queue.
 */
export async function warnOfEmptyQueues(
  queue: Queue,
  rows: readonly NamedCounts[],
  terminal: Terminal,
  { onlyIfSimilar = false } = {},
): Promise<void> {
  const empty = rows.filter((row) => hasNoJobs(row) && !row.paused);
  const known = empty.length === 0 ? [] : await listQueues(queue).catch(() => []);
  for (const { queue: name } of empty) {
    const meant = known.find((each) => each.toLowerCase() === name.toLowerCase()) ?? nearMiss(name, known);
    if (meant === null && onlyIfSimilar) continue;
    terminal.note(
      `warning: The queue "${name}" has no jobs. ${meant === null ? 'Check its name.' : `Did you mean ${meant}?`}`,
    );
  }
}

/** For a command that only reads, an empty queue is an ordinary result, unless a queue with jobs has a similar name. */
export async function warnOfSimilarQueues(
  queue: Queue,
  names: readonly string[] | undefined,
  terminal: Terminal,
): Promise<void> {
  if (names === undefined || !canListQueues(queue.connection.backend)) return;
  const rows = await countQueues(queue, names).catch(() => []);
  await warnOfEmptyQueues(queue, rows, terminal, { onlyIfSimilar: true });
}

export async function listQueues(
  { connection }: Queue,
  maxFailedScanned?: number,
): Promise<readonly string[]> {
  const { backend, name } = connection;
  if (!canListQueues(backend)) {
    throw new QueueConfigurationException(
      `The ${backend.driver} backend of the connection "${name}" cannot list its queues. Name them, as in --queue=mail,default.`,
    );
  }
  const known = [...(await backend.queues()), ...(await connection.parkedQueues())];
  return [...new Set([...known, ...(await queuesWithFailures(connection, known, maxFailedScanned))])].sort();
}

export function hasNoJobs(counts: QueueCounts): boolean {
  return waitingJobs(counts) === 0 && !counts.reserved && !counts.failed && !counts.parked;
}

export function waitingJobs({ ready, delayed }: Pick<QueueCounts, 'ready' | 'delayed'>): number {
  return ready + (delayed ?? 0);
}
