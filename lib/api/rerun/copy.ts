// Pushes a new job from the status of a finished one.
import { ENCRYPTED } from '../../contract/index.js';
import { isDeletedError, type JobRecord, TRACE_KEYS, Tracker } from '../../features/tracking/index.js';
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
  classOf,
  mergeArguments,
  type SourceJob,
} from './arguments.js';
import { keyTaken, rejected } from './rejected.js';
import { standInFor } from './stand-in.js';

/** Returns the id of the copy. */
export async function pushCopy(
  connection: QueueConnection,
  id: string,
  record: JobRecord,
  changes: ArgumentChanges,
): Promise<string> {
  const push = await checkCopy(connection, id, record, changes);
  // The new trace context also replaces that of a propagator with other keys.
  const copyId = await connection.pusher.storeOne([push], (each, span) =>
    encodePush({ ...each, metadata: { ...push.metadata, ...carrierOf(span) } }, span),
  );
  if (copyId === null) throw keyTaken(id);
  return copyId;
}

/** Throws if the job cannot be copied. It changes nothing. */
export async function checkCopy(
  connection: QueueConnection,
  id: string,
  record: JobRecord,
  changes: ArgumentChanges = {},
): Promise<CheckedPush> {
  const source = sourceIn(id, record);
  await assertOwn(connection, id, record);
  const usesClass = classOf(connection, source) !== null || Object.keys(changes).length > 0;
  const merged = usesClass ? mergeArguments(connection, source, changes) : null;
  const { group = null, metadata, args, undefinedArgs } = source;
  if (merged?.isChanged) assertSameGroup(merged, source);
  const { job, definition, options } = merged ? { ...merged, options: {} } : standInFor(id, record);
  const { retentionSeconds } = record;
  const track = { args: true, ...(retentionSeconds !== undefined && { retentionSeconds }) };
  // It captures no metadata, which would be that of the operator's request.
  const checked = checkPush(
    { job, definition, call: 'rerun()', options: { ...options, queue: record.queue, group, track } },
    connection,
  );
  const oldKey = record.keyHash ?? record.uniqueKey ?? null;
  const isNewKey = oldKey === null || (merged?.isChanged && changesKey(merged, oldKey));
  const uniqueKey = isNewKey ? checked.uniqueKey : oldKey;
  const isKeyInStateStore = uniqueKey !== null && keepsKeysInStateStore(connection.backend);
  return {
    ...checked,
    stored: merged?.stored ?? { args, undefinedArgs },
    metadata,
    uniqueKey,
    isKeyInStateStore,
  };
}

/** Connections that share a state store find each other's statuses. No worker may ever read a copy on the wrong connection. */
async function assertOwn(
  connection: QueueConnection,
  id: string,
  { queue, state }: JobRecord,
): Promise<void> {
  const { records } = connection.feature(Tracker);
  if ((await records.list(records.groupOf(queue, state), 1)).views.length > 0) return;
  throw rejected(
    'unsupported',
    id,
    `is not in the history of the stored name "${connection.storedName}". Use the connection and the stored name that have pushed it.`,
  );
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
