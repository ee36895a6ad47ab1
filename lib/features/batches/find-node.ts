import { stateCursorOf } from '../../contract/index.js';
import type { QueueConnection } from '../../queue/index.js';
import { type BatchNode, NodeReader } from './batch-nodes.js';
import { batchIn, type BatchStatus, batchStatusOf, type BatchView } from './batch-record.js';
import { type BatchRecords, timeOfId } from './batch-records.js';
import { Batches } from './batches.js';
import { readLabels } from './member-labels.js';
import { CHUNK_SIZE } from './member-states.js';

/** A flow gets its id just after its jobs get theirs. Only a very large one needs the longer time. */
const WINDOWS_MS = [20, 10_000];
/** The bounds of the search in one window. */
const MAX_LISTED = 500;
const MAX_FLOWS = 100;
const MAX_LABELS = 2 * CHUNK_SIZE;

/** Finds a job among the flows that have not succeeded, also before it is pushed. It reads only flows as old as the job. */
export async function findNode(
  connection: QueueConnection,
  jobId: string,
): Promise<{ readonly batch: BatchStatus; readonly node: BatchNode } | null> {
  if (!connection.hasStateStore || !/^[\da-f]{32}$/.test(jobId)) return null;
  const { records } = connection.feature(Batches);
  const since = timeOfId(jobId);
  const searched = new Set<string>();
  for (const windowMs of WINDOWS_MS) {
    const lists = await Promise.all(
      ['running', 'failed', 'cancelled'].map((state) =>
        listUntil(records, `batch:${state}`, since + windowMs),
      ),
    );
    const flows = lists
      .flat()
      .filter(({ id, value }) => value?.kind === 'flow' && timeOfId(id) >= since && !searched.has(id))
      .sort((a, b) => timeOfId(a.id) - timeOfId(b.id));
    let labelsLeft = MAX_LABELS;
    for (const view of flows.slice(0, MAX_FLOWS)) {
      const batch = batchIn(view);
      if (batch === null || (labelsLeft -= batch.numbered) < 0) continue;
      searched.add(view.id);
      const labels = await readLabels(
        records,
        view.id,
        Array.from({ length: batch.numbered }, (_, at) => at),
      );
      const [index] = [...labels].find(([, { id }]) => id === jobId) ?? [];
      const [node] =
        index === undefined ? [] : await new NodeReader(connection, view.id, batch).read([index]);
      if (node === undefined) continue;
      return {
        batch: batchStatusOf(view.id, batchIn(await records.withDeadline(view.id, view)) ?? batch),
        node,
      };
    }
  }
  return null;
}

/** Returns the newest batches up to a time. A custom store may have its own cursors, and is then read from its start. */
async function listUntil(
  records: BatchRecords,
  group: string,
  time: number,
): Promise<(BatchView & { id: string })[]> {
  let page = await records.list(group, 1);
  if (page.cursor !== null) {
    const { id = '' } = page.views[0] ?? {};
    const canSeek = page.cursor === stateCursorOf([-timeOfId(id), records.nameOf(id)]);
    page = await records.list(
      group,
      MAX_LISTED,
      canSeek ? stateCursorOf([-time, records.nameOf('')]) : undefined,
    );
  }
  return page.views.filter(({ id }) => timeOfId(id) <= time);
}
