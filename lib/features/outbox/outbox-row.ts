import { createHash } from 'node:crypto';
import * as v from 'valibot';
import {
  canBrowse,
  FEATURES_VERSION,
  isName,
  NAME,
  newHeader,
  type NewJob,
  type QueueBackend,
  type ReservedItem,
} from '../../contract/index.js';

const QUEUE_PREFIX = 'kinetis-outbox-';

/**
 * Begins every row. No worker supports the feature `relay`, so a worker that watches the outbox requeues the row. A line
 * break follows the route, and then the job's own body, which a relay passes on without parsing it.
 */
const START = '{"requires":["relay"],"route":';
const BEFORE_JOB = ',"job":\n';

const COUNTER = v.pipe(v.number(), v.safeInteger(), v.minValue(0));

/** What `NewJob` has besides its body. `at` is when the job was pushed, by the producer's clock. */
const ROUTE = v.object({
  id: v.string(),
  queue: NAME,
  at: v.number(),
  delaySeconds: v.pipe(v.number(), v.minValue(0)),
  group: v.optional(v.string()),
  header: v.looseObject({
    v: COUNTER,
    serial: COUNTER,
    attempts: COUNTER,
    deferrals: COUNTER,
    graceRounds: COUNTER,
    leaseSeconds: v.nullable(v.number()),
    priority: v.number(),
    rank: v.number(),
    uniqueKey: v.nullable(v.string()),
  }),
});

/** A job as it was pushed, and the time of the push in milliseconds since 1970. */
export interface OutboxEntry extends NewJob {
  readonly at: number;
}

/** Returns the queue that holds the outbox of a connection. A name that would be too long ends in a hash. */
export function outboxQueueOf(storedName: string): string {
  const name: string = QUEUE_PREFIX + storedName;
  const hash = (): string => createHash('sha256').update(storedName).digest('hex').slice(0, 16);
  return isName(name) ? name : `${(QUEUE_PREFIX + storedName).slice(0, 63)}-${hash()}`;
}

/** The name is not proof, because an application may have given it to a queue of its own. */
export function isNamedLikeOutbox(queue: string): boolean {
  return queue.startsWith(QUEUE_PREFIX);
}

/** Whether a queue has rows of an outbox. It is for tools, which may not know the connection that owns it. */
export async function hasOutboxRows(backend: QueueBackend, queue: string): Promise<boolean> {
  if (!isNamedLikeOutbox(queue) || !canBrowse(backend)) return false;
  for (const state of ['ready', 'delayed', 'reserved'] as const) {
    const { jobs } = await backend.listJobs({ queue, state, limit: 1 });
    if (jobs.some((row) => entryOf(row) !== null)) return true;
  }
  return false;
}

/** Wraps a job in a row of the outbox queue. The row has no unique key, because only the target can decide about that. */
export function rowOf(job: NewJob, outboxQueue: string, waitsInOutbox: boolean): NewJob {
  const { id, queue, header, body, delaySeconds, group } = job;
  const route = JSON.stringify({ id, queue, at: Date.now(), delaySeconds, group, header });
  return {
    id,
    queue: outboxQueue,
    header: {
      ...newHeader({ leaseSeconds: null, priority: header.priority, uniqueKey: null }),
      v: FEATURES_VERSION,
    },
    body: `${START}${route}${BEFORE_JOB}${body}}`,
    delaySeconds: waitsInOutbox ? delaySeconds : 0,
  };
}

/** Returns the job in a row, or null if this is not a row of an outbox. */
export function entryOf({ body }: Pick<ReservedItem, 'body'>): OutboxEntry | null {
  if (typeof body !== 'string' || !body.startsWith(START)) return null;
  const end = body.indexOf(BEFORE_JOB);
  try {
    const route = v.parse(ROUTE, JSON.parse(body.slice(START.length, end)));
    return Object.assign(route, { body: body.slice(end + BEFORE_JOB.length, -1) });
  } catch {
    return null;
  }
}

/** Gives a row of an outbox the header and body of its job, so that it can be shown. Other jobs stay as they are. */
export function unwrapped<Stored extends Pick<ReservedItem, 'header' | 'body'>>(stored: Stored): Stored {
  const entry = entryOf(stored);
  return entry === null ? stored : { ...stored, header: entry.header, body: entry.body };
}
