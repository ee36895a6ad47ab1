// A tree is a flow whose jobs are all held at first, so that one write starts all of it. The BullMQ classes create them.
import type { QueueConnection } from '../../queue/index.js';
import { NodeReader } from './batch-nodes.js';
import { batchIn, placeOf } from './batch-record.js';
import { Batches } from './batches.js';
import { readResults } from './flow-results.js';

/** Returns the dependencies of a member without those that were removed or dropped, or null if the tree is unknown. */
export async function readChildren(connection: QueueConnection, jobId: string) {
  const [place, { records }] = [placeOf(jobId), connection.feature(Batches)];
  const batch = place && batchIn(await records.read(place.id));
  if (place === null || batch === null) return null;
  const graph = await records.readGraph(place.id);
  const after = graph[place.index]?.after ?? [];
  const nodes = await new NodeReader(connection, place.id, batch).read(after);
  const results = Object.getOwnPropertyDescriptors(await readResults(records, place.id, after));
  return nodes
    .map((node, at) => ({ ...node, ...graph[after[at] as number], result: results[node.name] }))
    .filter(({ state, onFailure }) => state !== 'cancelled' && (state !== 'failed' || onFailure !== 'drop'));
}
