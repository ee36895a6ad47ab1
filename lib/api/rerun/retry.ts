// Retries a failed job under its id. The backend replaces its body in the same operation, and only if it has not failed again.
import { isDeepStrictEqual } from 'node:util';
import {
  type FailedJobsBackend,
  MAX_BODY_BYTES,
  type QueuedJob,
  QueueNotAdministrableException,
  replacesBodies,
  type RetryOutcome,
  type StoredFailedJob,
} from '../../contract/index.js';
import { Batches, memberArguments } from '../../features/batches/index.js';
import { Keys } from '../../features/keys/index.js';
import { RetriedChildren, Steps, whyArgumentsAreFixed } from '../../features/steps/index.js';
import { Tracker, trackingFailedJobs } from '../../features/tracking/index.js';
import { jobTooLarge } from '../../jobs/index.js';
import { assertFitsRecord, jobIn, type QueueConnection } from '../../queue/index.js';
import { encodeTemplate, type JobTemplate, newJobOf } from '../../state/index.js';
import {
  type ArgumentChanges,
  assertSameGroup,
  changesKey,
  mergeArguments,
  type MergedArguments,
} from './arguments.js';
import { keyTaken, rejected } from './rejected.js';

/** The backend writes this before the envelope of a failed row. */
const INBOX_ROW = '{"inboxRow":';

/** Returns the id of the job. */
export async function retry(
  connection: QueueConnection,
  stored: StoredFailedJob,
  changes: ArgumentChanges,
): Promise<string> {
  const { id, body } = stored;
  const job = typeof body === 'string' && body.startsWith(INBOX_ROW) ? null : jobIn(stored);
  // Neither tells the id that will run.
  if (job === null)
    throw rejected(
      'unsupported',
      id,
      'is a row of the inbox, or cannot be decoded. Use admin.failed.retry().',
    );
  const merged = Object.keys(changes).length === 0 ? null : mergeArguments(connection, job.body, changes);
  const outcome = merged?.isChanged
    ? await retryWithArguments(connection, stored, job, merged)
    : await retryThrough(connection, connection.backend as FailedJobsBackend, stored, job);
  if (outcome === 'duplicate') throw keyTaken(id);
  if (outcome === 'missing')
    throw rejected('unfinished', id, 'has just been retried or deleted by another call.');
  return job.id;
}

/** Does what `failed.retry()` does to keys, statuses and parents. `requeuer` moves the job. */
async function retryThrough(
  connection: QueueConnection,
  requeuer: Pick<FailedJobsBackend, 'retryFailed'>,
  { id, queue }: StoredFailedJob,
  { header: { serial } }: QueuedJob,
): Promise<RetryOutcome> {
  if (!connection.hasStateStore) return requeuer.retryFailed(id, queue, serial);
  const backend = connection.backend as FailedJobsBackend;
  const children = new RetriedChildren(connection.feature(Steps));
  const tracking = trackingFailedJobs(backend, connection.feature(Tracker), children.add, requeuer);
  const outcome = await connection.feature(Keys).withKeys(backend, tracking).retryFailed(id, queue, serial);
  await children.warn();
  return outcome;
}

async function retryWithArguments(
  connection: QueueConnection,
  stored: StoredFailedJob,
  job: QueuedJob,
  merged: MergedArguments,
): Promise<RetryOutcome> {
  const { backend, description, hasStateStore } = connection;
  if (!replacesBodies(backend)) {
    throw new QueueNotAdministrableException(
      `rerun(): ${description} cannot change the arguments of a failed job. Push a new job, and delete this one.`,
    );
  }
  await assertCanChange(connection, stored.id, job, merged);
  const changed = encodeTemplate(job.queue, { ...job.body, ...merged.stored }, job.header);
  const replacement = { v: changed.header.v, body: bodyOf(changed, merged) };
  const copy = hasStateStore
    ? await memberArguments(connection.feature(Batches).records, changed)
    : undefined;
  if (copy === 'unreported')
    throw rejected(
      'unfinished',
      job.id,
      'has failed, but its batch has yet to record that. Try again in a minute.',
    );
  const retryFailed = async (): Promise<RetryOutcome> => {
    // The copy goes first. Once the job has left the failed jobs, a retry of the batch may push that copy in its place.
    await copy?.replace();
    const outcome = await backend.retryFailedWith(stored.id, job.queue, job.header.serial, replacement);
    // This call has its outcome, so an error must not hide that.
    await (outcome === 'retried' ? copy?.confirm() : copy?.restore())?.catch(() => undefined);
    return outcome;
  };
  const outcome = await retryThrough(connection, { retryFailed }, stored, job);
  if (outcome === 'retried' && hasStateStore) await hideNewSecrets(connection.feature(Tracker), changed);
  return outcome;
}

async function assertCanChange(
  connection: QueueConnection,
  id: string,
  job: QueuedJob,
  merged: MergedArguments,
): Promise<void> {
  const fixed = (reason: string) =>
    rejected('args-fixed', id, `cannot get these arguments, because ${reason}.`);
  const { header, body } = job;
  if (id !== job.id) throw fixed(`it is a second message of job ${job.id}. Rerun that job`);
  if (body.completed !== undefined)
    throw fixed('it has committed complete(), so its handler will not run. Push a new job');
  if (changesKey(merged, header.uniqueKey ?? body.key ?? null))
    throw fixed('they would give it another unique key. Push a new job, and delete this one');
  assertSameGroup(merged, body);
  const reason = (body.steps ?? body.parent) && (await whyArgumentsAreFixed(connection.feature(Steps), body));
  if (reason) throw fixed(reason);
}

function bodyOf(changed: JobTemplate, { definition }: MergedArguments): string {
  const { body } = newJobOf(changed);
  if (Buffer.byteLength(body) > MAX_BODY_BYTES) throw jobTooLarge(definition);
  const { batch, steps, chain } = changed.body;
  if (batch || steps || chain.some((link) => link.steps))
    assertFitsRecord(
      { call: 'rerun()', definition },
      { body },
      'for a member of a batch or a job with steps',
    );
  return body;
}

/** The group or the metadata of the status may quote a new secret. After an error, the job's next delivery hides it. */
async function hideNewSecrets(tracker: Tracker, { body }: JobTemplate): Promise<void> {
  if (body.track === undefined) return;
  await tracker.records
    .update(body.id, (record) => {
      const hidden = record?.state === 'waiting' ? tracker.redacted(record, body) : record;
      const isSame = hidden?.group === record?.group && isDeepStrictEqual(hidden?.metadata, record?.metadata);
      return isSame ? undefined : hidden;
    })
    .catch(() => undefined);
}
