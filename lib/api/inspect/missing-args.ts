// Why a job is shown without its arguments, and what to do about it.
import { canBrowse } from '../../contract/index.js';
import type { QueueConnection } from '../../queue/index.js';
import { bullMqIdOf, type JobSummary } from './job-summary.js';

const UNREGISTERED =
  "This application does not register the job's class, so it cannot tell which arguments are sensitive. Add the class to " +
  'provideJobs(…) in this application. If its handle() needs providers that this application lacks, first move that method to ' +
  'a provider with @JobHandler(). The option showArgs also shows the arguments, but does not redact the sensitive ones.';
const IN_CLI =
  'The CLI cannot tell which arguments are sensitive. Add --show-args to show them all, including the sensitive ones.';
const NOT_KEPT = 'A finished job keeps its arguments only with `track: { args: true }`.';
const NOT_READABLE = 'Arguments cannot be read while a job is in RabbitMQ or SQS, or not yet in its queue.';

/** Whether a decodable job is shown without its arguments, because this process cannot tell which are sensitive. */
export function hidesArgs({ registry }: QueueConnection, job: JobSummary, showArgs = false): boolean {
  return !showArgs && job.name !== null && !registry?.().find(job.name) && bullMqIdOf(job) === null;
}

/** Returns the reasons why the `args` of a decodable job are null. An unknown class hides whether they are stored at all. */
export function whyNoArgs(connection: QueueConnection, job: JobSummary, showArgs = false): string[] {
  const { registry, backend } = connection;
  const isFinished = job.state !== 'waiting' && job.state !== 'running';
  const notStored = isFinished ? NOT_KEPT : NOT_READABLE;
  if (!hidesArgs(connection, job, showArgs)) return [notStored];
  const hidden = registry === undefined ? IN_CLI : UNREGISTERED;
  const isUsuallyStored = isFinished ? job.state === 'failed' : canBrowse(backend);
  return isUsuallyStored ? [hidden] : [hidden, notStored];
}
