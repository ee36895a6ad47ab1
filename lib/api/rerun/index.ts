// `admin.rerun()` finds what is left of a job. A failed job is retried, and a status is copied.
import * as v from 'valibot';
import {
  JOB_ID,
  keepsFailedJobs,
  parseArgument,
  QUEUE_OPTION,
  QueueNotAdministrableException,
  type StoredFailedJob,
  UnknownJobException,
} from '../../contract/index.js';
import {
  findOnceSettled,
  isActive,
  type JobRecord,
  stageOfStatus,
  type StatusView,
  Tracker,
} from '../../features/tracking/index.js';
import { type EntriesOf, must, strictOptions } from '../../internal/options.js';
import type { QueueConnection } from '../../queue/index.js';
import { locate } from '../inspect/locate.js';
import { type ArgumentChanges, hasFields } from './arguments.js';
import { pushCopy } from './copy.js';
import { rejected } from './rejected.js';
import { retry } from './retry.js';

/**
 * The options of `admin.rerun()`.
 *
 * @publicApi
 */
export interface RerunOptions {
  /**
   * New values for some of the constructor's arguments, by name. For a job of `defineJob()`, the fields of `data` are merged too. They
   * are validated and encrypted as in a push, so the application needs the job's class and its encryption key.
   */
  readonly args?: Readonly<Record<string, unknown>> | undefined;
  /** Shortens the search for the job. It does not move the job. */
  readonly queue?: string | undefined;
}

const OPTIONS = strictOptions({
  ...QUEUE_OPTION.entries,
  args: v.optional(must('a plain object', v.custom<ArgumentChanges>(hasFields), { secret: true })),
} satisfies EntriesOf<RerunOptions>);

export async function rerun(connection: QueueConnection, id: string, options: RerunOptions): Promise<string> {
  parseArgument('rerun(): id', JOB_ID, id);
  const { args = {}, queue } = parseArgument('rerun()', OPTIONS, options);
  const { status, stored, notes } = await find(connection, id, queue);
  if (stored && 'failure' in stored) return retry(connection, stored, args);
  if (stored || (status && isActive(status)))
    throw rejected('unfinished', id, 'has not finished. Wait for its end, or cancel it first.');
  const record = status?.value;
  if (!record || record.isTemporary) {
    const advice =
      'A job that has succeeded or was cancelled is known only if it was tracked, and until its retention ends.';
    throw new UnknownJobException([`rerun(): job ${id} was not found.`, advice, ...notes].join(' '));
  }
  if (record.state === 'failed') assertDeleted(connection, id, record);
  return pushCopy(connection, id, record, args);
}

/** It looks at the failed jobs first, because the search for an untracked job may scan whole queues. */
async function find(connection: QueueConnection, id: string, given: string | undefined) {
  const tracker = connection.hasStateStore ? connection.feature(Tracker) : undefined;
  const status: StatusView | undefined = await tracker?.records.findEarly(id);
  const { state, queue = given } = status?.value ?? {};
  if (state === 'succeeded' || state === 'cancelled') return { status, stored: null, notes: [] };
  const stored = await findFailed(connection, tracker, id, queue);
  if (stored !== null || (status && isActive(status))) return { status, stored, notes: [] };
  return locate(connection, { id, queue, scanAll: true });
}

async function findFailed(
  { backend }: QueueConnection,
  tracker: Tracker | undefined,
  id: string,
  queue: string | undefined,
): Promise<StoredFailedJob | null> {
  if (!keepsFailedJobs(backend) || (queue === undefined && backend.capabilities.failedJobs === 'scan'))
    return null;
  return tracker ? findOnceSettled(backend, tracker, id, queue) : backend.findFailed(id, queue);
}

/** A failed status is copied only if nothing else can bring its job back. Otherwise both could run. */
function assertDeleted({ backend, description }: QueueConnection, id: string, record: JobRecord): void {
  const { failedJobs } = backend.capabilities;
  if (failedJobs === 'elsewhere') {
    throw new QueueNotAdministrableException(
      `rerun(): ${description} cannot select one failed job. Use admin.failed.retryAll(), or push a new job.`,
    );
  }
  if (record.args === undefined) return;
  // A retry changes the stage before it moves the job, and this status was read after the search.
  if (stageOfStatus(record) !== 'failed')
    throw rejected(
      'unfinished',
      id,
      'is being failed or retried. If its status stays failed, push a new job.',
    );
  const missing = 'was not found among the failed jobs';
  if (record.batch?.index !== undefined)
    throw rejected(
      'unsupported',
      id,
      `${missing}. Retry its batch ${record.batch.id}, which may have a copy.`,
    );
  if (record.parent !== undefined)
    throw rejected(
      'unsupported',
      id,
      `${missing}. Retry its parent ${record.parent}, which pushes it again.`,
    );
  if (record.stepsSeconds !== undefined)
    throw rejected('not-kept', id, `${missing}, and a copy would repeat its finished steps. Push a new job.`);
  if (failedJobs === 'scan')
    throw rejected(
      'not-kept',
      id,
      `${missing}, of which only the oldest can be read. Retry or delete those first.`,
    );
}
