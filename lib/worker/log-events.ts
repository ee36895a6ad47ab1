/** The message of each log event about a job. It follows the job's name. */
const JOB_MESSAGES = {
  'job.started': 'started',
  'job.succeeded': 'succeeded',
  'job.threw': 'failed and will be retried',
  'job.released': 'is scheduled for a retry',
  'job.failed': 'failed permanently',
  'job.deferred': 'was deferred',
  'job.given-back': 'was requeued because the worker is stopping',
  'job.not-rebuilt': 'cannot be rebuilt by the deployed version',
  'job.reclaimed': 'stalled and was redelivered',
  'job.still-running': 'is still running',
  'job.loop-blocked': 'may lose its lease because the event loop was blocked',
  'job.renewal-failed': 'could not renew its lease',
  'job.lease-lost': 'lost its lease',
  'job.settlement-delayed': 'ended, and the worker keeps trying to store the result',
  'job.settlement-lost': 'ended after its lease was lost, so the result was ignored',
  'job.settlement-unknown': 'ended, but the server did not confirm the result',
  'job.abandoned': 'timed out and is still running',
  'job.abandoned-ended': 'ended after its timeout',
  'job.backoff-refused': 'asked for an invalid delay',
  'job.disposal-failed': 'ended, but one of its providers threw during disposal',
  'worker.observer-failed': 'is unaffected, but a listener or hook threw',
} as const;

const WORKER_MESSAGES = {
  'job.malformed': 'A message could not be decoded',
  'worker.environment': 'The worker read its environment variables',
  'worker.health': 'The health port is open',
  'worker.started': 'The worker started',
  'worker.queues-paused': 'Some queues are paused',
  'worker.unwatched-queues': 'Registered jobs use queues that this worker does not watch',
  'worker.unserved-connection': 'An in-memory connection has no worker',
  'worker.runs-schedules': 'The worker also runs the schedules of @nestjs/schedule',
  'worker.connection-lost': 'The server is unavailable',
  'worker.connection-restored': 'The server is available again',
  'worker.stopping': 'The worker received a stop signal',
  'worker.draining': 'The worker is waiting for running jobs',
  'worker.forced': 'The worker received a second signal and is stopping now',
  'worker.stopped': 'The worker stopped',
  'worker.not-started': 'The worker could not start',
  'worker.close-failed': 'A shutdown hook threw',
  'worker.defect': 'An internal or configuration error is stopping the worker',
  'worker.observer-failed': 'A listener or hook threw',
} as const;

export type JobLogEvent = keyof typeof JOB_MESSAGES;
export type WorkerLogEvent = keyof typeof WORKER_MESSAGES;

/** Any fields beside those that every entry has. */
export type LogFields = Readonly<Record<string, unknown>>;

/** The fields have the whole error. The message has the start of its first line. */
const MAX_DETAIL_LENGTH = 200;

export function jobMessage(event: JobLogEvent, job: string, fields?: LogFields): string {
  return `Job ${job} ${JOB_MESSAGES[event]}${detailOf(fields)}`;
}

export function workerMessage(event: WorkerLogEvent, fields?: LogFields): string {
  return `${WORKER_MESSAGES[event]}${detailOf(fields)}`;
}

function detailOf(fields: LogFields | undefined): string {
  const detail = fields?.['error'] ?? fields?.['queues'] ?? fields?.['reason'] ?? fields?.['warning'];
  const text = Array.isArray(detail) ? detail.join(', ') : detail;
  if (typeof text !== 'string') return '';
  const [line = ''] = text.slice(0, MAX_DETAIL_LENGTH).toWellFormed().split('\n', 1);
  return `: ${line}${line.length < text.length ? '…' : ''}`;
}
