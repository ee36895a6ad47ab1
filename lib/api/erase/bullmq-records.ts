// The records in which the BullMQ classes keep a job's data. `lib/bullmq/connection/queue-binding.ts` defines them.
import * as v from 'valibot';
import type { ScannedRecord, WireValue } from '../../contract/index.js';
import { orUndefined } from '../../internal/or-undefined.js';
import type { QueueConnection } from '../../queue/index.js';
import { Records, type RecordType } from '../../state/index.js';
import { fieldsOf } from '../inspect/index.js';
import type { Target } from './selection.js';
import { type Sighting, SOME_DAY } from './sightings.js';

/** A job of `keepLastIfActive` that waits for an active job. It has no id yet. */
export const SUCCESSOR_KIND = 'bullmq-successor';
const NOTES_KIND = 'bullmq-notes';
const EVENTS_KEPT_MS = 60_000;

interface EventPage {
  readonly at: number;
  readonly outcomes: readonly (readonly [
    state: string,
    id: string,
    text: string | null,
    ...rest: unknown[],
  ])[];
  readonly events: readonly (readonly [
    name: string,
    id: string | null,
    args: object | null,
    ...rest: unknown[],
  ])[];
}

/** Returns a successor, or a job with the data of `updateData()`. The names of both records begin with the queue. */
export function sightingOfBullMq({ kind, name, value }: ScannedRecord): Sighting | null {
  if (kind !== SUCCESSOR_KIND && kind !== NOTES_KIND) return null;
  const stored = orUndefined(() => JSON.parse(value) as { name?: string; data?: WireValue });
  const [queue = '', id = ''] = name.split(':');
  if (kind === NOTES_KIND && stored?.data === undefined) return null;
  const fields = { name: stored?.name ?? null, args: { data: stored?.data ?? null }, runAt: SOME_DAY };
  return { job: { ...fieldsOf(id, queue), ...fields }, links: { isTracked: true, hasNotes: true } };
}

export async function deleteSuccessor(connection: QueueConnection, name: string): Promise<void> {
  await recordsOf(connection, SUCCESSOR_KIND).update(name, () => null);
}

/** Deletes the notes of jobs, and their results and errors in the pages of `QueueEvents`. */
export async function eraseBullMqRecords(
  connection: QueueConnection,
  targets: readonly Target[],
): Promise<void> {
  const notes = recordsOf(connection, NOTES_KIND);
  await Promise.all(targets.map(({ queue, id }) => notes.update(`${queue}:${id}`, () => null)));
  for (const [queue, jobs] of Map.groupBy(targets, (target) => target.queue)) {
    const ids = new Set<string | null>(jobs.map(({ id, bullMqId = id }) => bullMqId));
    const pages = recordsOf<EventPage>(connection, 'bullmq-outcomes', ({ at }) => ({
      expires: { at: at + EVENTS_KEPT_MS },
      listed: { group: queue, position: -at },
    }));
    await pages.forEach(queue, (name, view) => pages.update(name, (page) => withoutJobs(page, ids), view));
  }
}

function withoutJobs(page: EventPage | null, ids: ReadonlySet<string | null>): EventPage | undefined {
  if (!page || ![...page.outcomes, ...page.events].some(([, id]) => ids.has(id))) return undefined;
  return {
    ...page,
    outcomes: page.outcomes.map(([state, id, text, ...rest]) => [
      state,
      id,
      ids.has(id) ? null : text,
      ...rest,
    ]),
    events: page.events.map(([name, id, args, ...rest]) => [name, id, ids.has(id) ? null : args, ...rest]),
  };
}

function recordsOf<Value>(
  connection: QueueConnection,
  kind: string,
  storage: RecordType<Value>['storage'] = () => null,
): Records<Value> {
  return new Records(() => connection.state('erase()'), { kind, schema: v.object({}), storage });
}
