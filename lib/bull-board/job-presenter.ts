import type { AppJobScheduler, QueueJobJson } from '@bull-board/api/dist/types.js';
import type { FailedJob, Schedule } from '../api/index.js';
import { ENCRYPTED, type JobBody } from '../contract/index.js';
import { isLocked } from '../encryption/index.js';
import { entryOf } from '../features/outbox/index.js';
import type { JobStatus } from '../features/tracking/index.js';
import {
  hideUsualNames,
  type JobDefinition,
  type JobRegistry,
  redactArguments,
  Secrets,
} from '../jobs/index.js';
import { truncate, truncateText } from '../queue/truncate.js';
import type { StoredJob } from './board-queue.js';

/** A stack may be this many times as long as `maxTextLength`. */
const STACK_FACTOR = 10;

/** Converts jobs to the JSON that Bull Board shows. Sensitive arguments are redacted, and long values are truncated. */
export class JobPresenter {
  readonly #registry: JobRegistry;
  readonly #showMetadata: boolean;
  readonly #maxTextLength: number;

  constructor(registry: JobRegistry, settings: { showMetadata: boolean; maxTextLength: number }) {
    this.#registry = registry;
    this.#showMetadata = settings.showMetadata;
    this.#maxTextLength = settings.maxTextLength;
  }

  present(stored: StoredJob, status: JobStatus | undefined): QueueJobJson {
    const { id, job, body } = stored;
    const isFailed = stored.state === 'failed';
    const definition = job === null ? null : this.#registry.find(job.class);
    const timestamp = job?.pushedAt.getTime() ?? (isFailed ? stored.failedAt.getTime() : Date.now());
    // Bull Board counts the delay from the push, in milliseconds.
    const delay =
      stored.state === 'delayed' && stored.dueAt !== null
        ? { delay: Math.max(stored.dueAt.getTime() - timestamp, 0) }
        : {};
    return {
      id,
      name: truncateText(job?.class ?? '(malformed)', this.#maxTextLength),
      timestamp,
      ...delay,
      ...(job === null || job.priority === 0 ? {} : { priority: job.priority }),
      // Unless the job has failed, `attempts` includes the current or next attempt.
      attemptsMade: job === null ? 0 : job.attempts - (isFailed ? 0 : 1),
      data:
        job === null
          ? {
              bytes: Buffer.byteLength(body),
              note: 'The message cannot be decoded. It is hidden because it may contain secrets.',
            }
          : truncate(redactArguments(definition, job.args), this.#maxTextLength),
      opts: { ...this.#options(stored, definition), ...delay },
      progress: this.#progress(status),
      ...(stored.state === 'reserved' &&
        status?.state === 'running' && { processedOn: Number(status.startedAt) }),
      returnvalue: null,
      ...(isFailed
        ? this.#failure(stored, definition)
        : { failedReason: '', stacktrace: this.#earlierErrors(stored, status, definition) }),
    };
  }

  /** Presents a job of which only the status is known. The worker redacted it. */
  presentStatus(status: JobStatus): QueueJobJson {
    const { id, name, state, attempts, result, error, pushedAt, startedAt, finishedAt } = status;
    const reason = error === null ? '' : truncateText(`${error.name}: ${error.message}`, this.#maxTextLength);
    const isFailed = state === 'failed';
    return {
      id,
      // Bull Board has no such state, so a cancelled job is listed with the completed ones.
      name: truncateText(name, this.#maxTextLength) + (state === 'cancelled' ? ' (cancelled)' : ''),
      timestamp: pushedAt.getTime(),
      // Bull Board shows a duration from the start to the end, so it gets no end without a start.
      ...(startedAt !== null && { processedOn: startedAt.getTime() }),
      ...(startedAt !== null && finishedAt !== null && { finishedOn: finishedAt.getTime() }),
      attemptsMade: attempts - (state === 'running' ? 1 : 0),
      data: '(not stored with the status)',
      opts: { state, ...(reason === '' || isFailed ? {} : { error: reason }) },
      progress: this.#progress(status),
      returnvalue: this.#shown(result),
      failedReason: isFailed ? reason : '',
      stacktrace: isFailed ? [reason] : [],
    };
  }

  presentSchedule(schedule: Schedule): Omit<AppJobScheduler, 'queueName'> {
    const { name, job, cron, timeZone, everySeconds, nextRunAt, lastRunAt, lastJobId } = schedule;
    const { source, missed, overlap, paused, error } = schedule;
    return {
      id: name,
      // The error is not shown, because it may name a host.
      name: `${job}${paused ? ' (paused)' : ''}${error === null ? '' : ' (last firing failed)'}`,
      ...(cron !== null && { pattern: cron, tz: timeZone ?? 'UTC' }),
      ...(everySeconds !== null && { every: everySeconds * 1_000 }),
      ...(nextRunAt !== null && { next: nextRunAt.getTime() }),
      ...(lastRunAt !== null && { lastRun: lastRunAt.getTime() }),
      ...(lastJobId !== null && { lastRunJobId: lastJobId }),
      template: { opts: { source, missed, overlap } },
    };
  }

  /** Bull Board draws a number as a percentage. */
  #progress(status: JobStatus | undefined): QueueJobJson['progress'] {
    return this.#shown(status?.progress) ?? 0;
  }

  #shown(value: unknown): ReturnType<typeof truncate> {
    return truncate(hideUsualNames(value), this.#maxTextLength);
  }

  #options(stored: StoredJob, definition: JobDefinition | null): Record<string, unknown> {
    const { job } = stored;
    const stateDetails =
      stored.state === 'failed'
        ? { cause: stored.failure.cause, failedAt: stored.failedAt.toISOString() }
        : stored.state === 'reserved' && stored.dueAt !== null
          ? { leaseEndsAt: stored.dueAt.toISOString() }
          : {};
    if (job === null) return stateDetails;
    return {
      ...(job.maxAttempts === null ? {} : { attempts: job.maxAttempts }),
      priority: job.priority,
      deferrals: job.deferrals,
      ...this.#batchOptions(stored),
      ...(job.group === undefined ? {} : { group: { id: isLocked(job.args) ? ENCRYPTED : job.group } }),
      ...stateDetails,
      ...(definition === null
        ? {
            class:
              'Not registered in this application, so all arguments are redacted. Add it to provideJobs(…).',
          }
        : {}),
      ...(this.#showMetadata ? { metadata: this.#shown(job.metadata) } : {}),
    };
  }

  /** Bull Board draws only BullMQ's flows, so the id is shown for use with `batch show`. */
  #batchOptions(stored: StoredJob): Record<string, unknown> {
    const { body } = entryOf(stored) ?? stored;
    const { batch }: JobBody = JSON.parse(typeof body === 'string' ? body : new TextDecoder().decode(body));
    if (batch === undefined) return {};
    if (batch.name !== undefined)
      return { flow: batch.id, node: truncateText(batch.name, this.#maxTextLength) };
    return batch.index === undefined ? { callbackOf: batch.id } : { batch: batch.id };
  }

  /** Only the status of a tracked job has the error of an attempt that is retried. */
  #earlierErrors(
    { job }: StoredJob,
    status: JobStatus | undefined,
    definition: JobDefinition | null,
  ): string[] {
    if (job === null || job.attempts <= 1) return [];
    if (!status?.error) {
      const advice = status === undefined ? ' To see such errors here, set `track: true` on the job.' : '';
      return [`Attempt ${job.attempts - 1} failed or was interrupted. See the worker's log.${advice}`];
    }
    const redact = Secrets.of(definition, job.args).forDisplay;
    const { name, message } = status.error;
    return [truncateText(`${redact(name)}: ${redact(message)}`, this.#maxTextLength)];
  }

  #failure({ job, failure, failedAt }: FailedJob, definition: JobDefinition | null) {
    const { cause, error, message, stack } = failure;
    // The worker redacted the failure when it stored it, but an argument may have been marked as sensitive since then.
    const redact = Secrets.of(definition, job?.args ?? {}).forDisplay;
    const failedReason = truncateText(`${redact(error)}: ${redact(message)}`, this.#maxTextLength);
    const shownStack =
      stack === null ? failedReason : truncateText(redact(stack), this.#maxTextLength * STACK_FACTOR);
    // Bull Board shows the last entry first. The time is not passed as `finishedOn`, because Bull Board would then
    // show the duration of the last attempt, which is not stored.
    return { failedReason, stacktrace: [shownStack, `Failed at ${failedAt.toISOString()} (${cause})`] };
  }
}
