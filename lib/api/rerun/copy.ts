// Pushes a new job from the status of a finished one.
import { ENCRYPTED } from '../../contract/index.js';
import { isDeletedError, type JobRecord, TRACE_KEYS } from '../../features/tracking/index.js';
import { REDACTED } from '../../jobs/index.js';
import {
  carrierOf,
  type CheckedPush,
  checkPush,
  encodePush,
  keepsKeysInStateStore,
  type QueueConnection,
} from '../../queue/index.js';
import {
  type ArgumentChanges,
  assertSameGroup,
  changesKey,
  mergeArguments,
  type SourceJob,
} from './arguments.js';
import { keyTaken, rejected } from './rejected.js';

/** Returns the id of the copy. */
export async function pushCopy(
  connection: QueueConnection,
  id: string,
  record: JobRecord,
  changes: ArgumentChanges,
): Promise<string> {
  const source = sourceIn(id, record);
  const merged = mergeArguments(connection, source, changes);
  const { job, definition, stored, isChanged } = merged;
  const { group = null, metadata } = source;
  if (isChanged) assertSameGroup(merged, source);
  const { retentionSeconds } = record;
  const track = { args: true, ...(retentionSeconds !== undefined && { retentionSeconds }) };
  // It captures no metadata, which would be that of the operator's request.
  const checked = checkPush(
    { job, definition, call: 'rerun()', options: { queue: record.queue, group, track } },
    connection,
  );
  const oldKey = record.keyHash ?? record.uniqueKey ?? null;
  const uniqueKey = oldKey === null || (isChanged && changesKey(merged, oldKey)) ? checked.uniqueKey : oldKey;
  const isKeyInStateStore = uniqueKey !== null && keepsKeysInStateStore(connection.backend);
  const push: CheckedPush = { ...checked, stored, metadata, uniqueKey, isKeyInStateStore };
  // The new trace context also replaces that of a propagator with other keys.
  const copyId = await connection.pusher.storeOne([push], (each, span) =>
    encodePush({ ...each, metadata: { ...metadata, ...carrierOf(span) } }, span),
  );
  if (copyId === null) throw keyTaken(id);
  return copyId;
}

/** A status is made for display, so it may lack a part of its job. */
function sourceIn(id: string, record: JobRecord): SourceJob {
  const { name, args, group, metadata: all = {}, forCopy } = record;
  if (isDeletedError(record.error))
    throw rejected('not-kept', id, 'was deleted, together with its arguments. Push a new job.');
  if (args === undefined) {
    const rule =
      'A finished job keeps up to 256 KiB of them with `track: { args: true }`, once it has left its queue.';
    throw rejected('not-kept', id, `has no stored arguments. ${rule} Push a new job.`);
  }
  const metadata = Object.fromEntries(Object.entries(all).filter(([key]) => !TRACE_KEYS.includes(key)));
  const labels = [group ?? '', ...Object.entries(metadata).flat()];
  if (labels.some((text) => text.includes(REDACTED) || text === ENCRYPTED))
    throw rejected(
      'not-kept',
      id,
      'had a secret in its group or metadata, which its status hides. Push a new job.',
    );
  if (forCopy?.lacksMetadata)
    throw rejected('not-kept', id, 'had metadata that its status has not kept. Push a new job.');
  return { id, class: name, args, undefinedArgs: forCopy?.undefinedArgs, group, metadata };
}
