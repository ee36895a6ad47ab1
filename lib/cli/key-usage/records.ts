// Tells what a record of the state store is. A record that nothing here knows still counts, as `other`.
import type { ScannedRecord } from '../../contract/index.js';
import { BATCH_PREFIX, Batches, deadlineOf } from '../../features/batches/index.js';
import { DEBOUNCE, type DebounceState } from '../../features/debounce/index.js';
import { KEY_PREFIXES } from '../../features/keys/index.js';
import type { ScheduleState } from '../../features/schedules/schedule-record.js';
import { STEPS_PREFIX, STOPPED_PREFIX } from '../../features/steps/index.js';
import type { Run } from '../../features/steps/run-record.js';
import { FINISHED_STATES } from '../../features/tracking/index.js';
import { orUndefined } from '../../internal/or-undefined.js';
import type { QueueConnection } from '../../queue/index.js';
import { isTimerKind, TIMER_PREFIX, timerPrefix } from '../../state/index.js';
import type { StoredData } from './data-kinds.js';

/** A status and a stored job both have their queue before any argument. */
const QUEUE_FIELD = /"queue":"([^"]+)"/;

export async function dataInRecord(connection: QueueConnection, record: ScannedRecord): Promise<StoredData> {
  const { kind, name, value, expiresAt } = record;
  if (kind === connection.timers.kind)
    return { ...(await dataInTimer(connection, record)), queue: QUEUE_FIELD.exec(value)?.[1] };
  if (isTimerKind(kind)) return { kind: 'foreign' };
  switch (kind) {
    case 'job':
    case 'job-unsettled':
      return dataInStatus(connection, record);
    case 'steps-page':
      return { kind: 'steps', time: expiresAt, mayBeForeign: true };
    case 'steps-child':
      return { kind: 'child', time: expiresAt, mayBeForeign: true };
    case 'output':
      return { kind: 'output', mayBeForeign: true };
    case 'batch-part':
      return dataInBatch(connection, name, expiresAt);
    default:
      return { kind: 'other', time: expiresAt, mayBeForeign: true };
  }
}

function dataInStatus(
  { storedName }: QueueConnection,
  { value, group, expiresAt }: ScannedRecord,
): StoredData {
  if (group !== null && !group.startsWith(`${storedName}:`)) return { kind: 'foreign' };
  const isHistory = FINISHED_STATES.some((state) => group?.endsWith(`:${state}`));
  return {
    kind: isHistory ? 'history' : 'status',
    time: expiresAt,
    queue: QUEUE_FIELD.exec(value)?.[1],
    mayBeForeign: group === null,
  };
}

async function dataInTimer(
  connection: QueueConnection,
  { name, value, expiresAt }: ScannedRecord,
): Promise<StoredData> {
  // A schedule from code has a job only until that is pushed.
  if (!name.startsWith(TIMER_PREFIX))
    return { kind: parsed<ScheduleState>(value)?.template ? 'schedule' : 'other' };
  if (name.startsWith(STOPPED_PREFIX)) return { kind: 'undo' };
  if (KEY_PREFIXES.some((prefix) => name.startsWith(prefix))) return { kind: 'next-job' };
  if (name.startsWith(BATCH_PREFIX))
    return dataInBatch(connection, name.slice(BATCH_PREFIX.length), expiresAt);
  if (name.startsWith(timerPrefix(DEBOUNCE)))
    return { kind: 'debounce', time: parsed<DebounceState>(value)?.waiting?.dueAt };
  if (!name.startsWith(STEPS_PREFIX)) return { kind: 'other', time: expiresAt };
  // Only the record of a parked job never expires, because it is the job's only copy.
  return expiresAt === null
    ? { kind: 'parked', time: parsed<Run>(value)?.deadlineAt }
    : { kind: 'steps-state', time: expiresAt };
}

/** `name` begins with the batch's id. A part is deleted with its batch, which is usually long before it expires. */
async function dataInBatch(
  connection: QueueConnection,
  name: string,
  expiresAt: number | null,
): Promise<StoredData> {
  const { records } = connection.feature(Batches);
  const [id = ''] = name.split(':');
  const batch = await records.read(id).then(
    ({ value }) => value,
    () => null,
  );
  if (batch === null) return { kind: 'batch', time: expiresAt, mayBeForeign: true };
  return batch.state === 'running'
    ? { kind: 'running-batch', time: deadlineOf(batch) }
    : { kind: 'batch', time: Math.min(records.removalAt(batch), expiresAt ?? Infinity) };
}

function parsed<Value>(text: string): Partial<Value> | null | undefined {
  return orUndefined(() => JSON.parse(text) as Partial<Value> | null);
}
