// A job can be stored in several places at once. A sighting is what one of them says about it, with exact values.
import type { JobBody, Membership, StoredFailedJob, StoredJob } from '../../contract/index.js';
import type { StoredResults } from '../../features/batches/index.js';
import type { InboxJob } from '../../features/inbox/index.js';
import type { ErrorSample } from '../../features/monitoring/index.js';
import { type JobRecord, lastStartOf, type StatusView } from '../../features/tracking/index.js';
import { orUndefined } from '../../internal/or-undefined.js';
import type { JobTemplate } from '../../state/index.js';
import { fieldsOf, type JobSummary } from '../inspect/index.js';

/** The time of a job that waits for something other than its due time. */
export const SOME_DAY = new Date(8e15);

/** What leads from a job to its other records. None of it is the application's data. */
export interface Links {
  readonly isTracked?: boolean | undefined;
  readonly hasSteps?: boolean | undefined;
  readonly hasNotes?: boolean | undefined;
  readonly parent?: string | undefined;
  readonly batch?: Pick<Membership, 'id' | 'index'> | undefined;
  readonly schedule?: string | undefined;
  /** The hash of its unique key. */
  readonly key?: string | undefined;
  /** The end of the lease that the erasure has taken from its worker. Until then, its handler may not have noticed. */
  readonly runsUntil?: number | undefined;
}

export interface Sighting {
  /** Its arguments may be encrypted. */
  readonly job: JobSummary;
  readonly links: Links;
  /** The fields that this place cannot tell. */
  readonly unknown?: InboxJob['unknown'] | undefined;
  /** The stored text of a job that cannot be decoded. */
  readonly raw?: string | undefined;
  /** The later jobs of its chain. */
  readonly later?: readonly Sighting[] | undefined;
}

/** The body is parsed without the checks of a worker, which would reject a job of a newer version, and take longer. */
export function sightingOfStored(stored: StoredJob | StoredFailedJob): Sighting {
  const { id, queue, header } = stored;
  const text = typeof stored.body === 'string' ? stored.body : Buffer.from(stored.body).toString();
  const body: unknown = orUndefined(() => JSON.parse(text));
  const fields = 'failure' in stored ? fieldsOfFailed(stored) : fieldsOfQueued(stored);
  if (!isBody(body)) return { job: { ...fieldsOf(id, queue), ...fields }, links: {}, raw: text };
  // A second failed message of a job is listed under another id.
  return sightingOfBody(queue, { ...body, id }, header?.uniqueKey, fields);
}

function fieldsOfFailed({ failure, failedAt, run }: StoredFailedJob): Partial<JobSummary> {
  const error = { name: failure.error, message: failure.message };
  return { state: 'failed', error, finishedAt: failedAt, ...(run && { lastRun: run }) };
}

function fieldsOfQueued({ state, header, dueAt }: StoredJob): Partial<JobSummary> {
  return state === 'reserved'
    ? { state: 'running' }
    : { attempts: Number(header?.attempts) || 0, runAt: dueAt };
}

function isBody(value: unknown): value is JobBody {
  return typeof (value as Partial<JobBody> | null | undefined)?.class === 'string';
}

/** For the copy of a job in a record. */
export function sightingOfTemplate(
  { queue, header, body }: JobTemplate,
  fields?: Partial<JobSummary>,
): Sighting {
  return sightingOfBody(queue, body, header.uniqueKey, { runAt: SOME_DAY, ...fields });
}

function sightingOfBody(
  queue: string,
  body: JobBody,
  uniqueKey: unknown,
  fields: Partial<JobSummary>,
): Sighting {
  const job = Object.assign(fieldsOf(body.id, queue, body), fields);
  const links: Links = {
    isTracked: body.track !== undefined,
    hasSteps: body.steps !== undefined,
    hasNotes: job.metadata['bullmq'] !== undefined,
    parent: body.parent?.id,
    batch: placeIn(body.batch),
    schedule: body.schedule?.name,
    key: typeof uniqueKey === 'string' ? uniqueKey : body.key,
  };
  return {
    job,
    links,
    later: Array.isArray(body.chain) && body.chain.length > 0 ? laterIn(body) : undefined,
  };
}

function laterIn({ chain, pushedAt, metadata: first }: JobBody): Sighting[] {
  let metadata = first;
  return chain.map((link) => {
    metadata = { ...metadata, ...link.metadata };
    return sightingOfBody(link.queue, { ...link, pushedAt, metadata, chain: [] }, null, { runAt: SOME_DAY });
  });
}

function placeIn(batch: Membership | undefined): Links['batch'] {
  return batch && { id: batch.id, index: batch.index };
}

export function sightingOfStatus(id: string, status: JobRecord): Sighting {
  const { name, queue, group = null, metadata = {}, args = null } = status;
  const pushedAt = new Date(status.pushedAt);
  return {
    job: { ...fieldsOf(id, queue), name, group, metadata, args, pushedAt, ...outcomeIn(status) },
    links: {
      isTracked: true,
      hasSteps: status.stepsSeconds !== undefined,
      hasNotes: metadata['bullmq'] !== undefined,
      parent: status.parent,
      batch: placeIn(status.batch),
      schedule: status.schedule?.name,
      key: status.uniqueKey ?? status.keyHash,
    },
  };
}

function outcomeIn(status: JobRecord) {
  const { state, attempts, error = null, finishedAt } = status;
  const { worker, appVersion = null } = lastStartOf(status) ?? {};
  return {
    state,
    attempts,
    error,
    finishedAt: finishedAt === undefined ? null : new Date(finishedAt),
    ...(worker && { lastRun: { worker, appVersion, durationMs: null } }),
  } satisfies Partial<JobSummary>;
}

/** A message or a copy does not say what has happened to its job since. */
export function withStatus(seen: Sighting, { value: status }: StatusView): Sighting {
  return status === null ? seen : { ...seen, job: { ...seen.job, ...outcomeIn(status) } };
}

/** The result of a job in a flow can be all that is left of that job. */
export function sightingsOfResults({ batch, results }: StoredResults): Sighting[] {
  return results.flatMap(([index, { owner }]): Sighting | [] => {
    if (owner === undefined) return [];
    const { id, name, queue, group = null, metadata } = owner;
    const finishedAt = new Date(owner.finishedAt);
    return {
      job: { ...fieldsOf(id, queue), name, group, metadata, state: 'succeeded', finishedAt },
      links: { batch: { id: batch, index }, key: owner.key },
    };
  });
}

/** A failed row has the id, the error and the time of its failed job. */
export function sightingOfRow(row: InboxJob, failed?: StoredFailedJob): Sighting {
  const { rowId, name, queue, group, metadata, args, pushedAt, runAt, key, unknown } = row;
  const fields = { name, group, metadata, args, pushedAt, runAt, ...(failed && fieldsOfFailed(failed)) };
  return {
    job: { ...fieldsOf(failed?.id ?? `inbox:${rowId}`, queue), ...fields },
    links: { key: key ?? undefined },
    unknown,
  };
}

export function sightingOfSample({ id, queue, name, group, error }: ErrorSample): Sighting {
  return {
    job: { ...fieldsOf(id, queue), name, group: group ?? null, error: { name: '', message: error } },
    links: {},
    unknown: ['metadata', 'key', 'args'],
  };
}

/** The application's values, which could have any shape. */
const VALUE_FIELDS = new Set(['signals', 'cursors', 'waits', 'undos', 'result', 'exactResult']);

/** Finds the jobs in a record by their shape, so that it misses none, whichever feature or version has stored them. */
export function templatesIn(value: unknown): JobTemplate[] {
  if (typeof value !== 'object' || value === null) return [];
  if ('header' in value && 'queue' in value && isBody((value as Partial<JobTemplate>).body))
    return [value as JobTemplate];
  return Object.entries(value).flatMap(([field, each]) => (VALUE_FIELDS.has(field) ? [] : templatesIn(each)));
}
