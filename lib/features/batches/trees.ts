// A tree is a flow whose jobs are all held at first, so that one write starts all of it. The BullMQ classes create them.
import { newId, type QueueConnection } from '../../queue/index.js';
import { NodeReader } from './batch-nodes.js';
import { batchIn } from './batch-record.js';
import { Batches } from './batches.js';
import { readResults } from './flow-results.js';

/** The id of a tree ends like this. A member has its number in place of the last four digits, so it needs no index. */
const ID_END = 'f10fffff';

export function newTreeId(): string {
  return newId().slice(0, -ID_END.length) + ID_END;
}

export function memberIdOf(treeId: string, index: number): string {
  return treeId.slice(0, -4) + index.toString(16).padStart(4, '0');
}

/** The id of another job can have this form by chance. Its tree is then unknown. */
export function placeOf(jobId: string): { readonly id: string; readonly index: number } | null {
  const id = `${jobId.slice(0, -4)}ffff`;
  return id.endsWith(ID_END) ? { id, index: Number.parseInt(jobId.slice(-4), 16) } : null;
}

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
