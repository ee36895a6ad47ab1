import type { QueuedJob } from '../../contract/index.js';
import { formatDuration } from '../../internal/format.js';
import { runningJob, type Secrets } from '../../jobs/index.js';
import { failureOf } from '../../queue/index.js';

/** The message of each log event about a job. It follows the job's name. */
const JOB_MESSAGES = {
  'job.started': 'started',
  'job.succeeded': 'succeeded',
  'job.threw': 'failed and will be retried',
  'job.released': 'is scheduled for a retry',
  'job.failed': 'failed permanently',
  'job.deferred': 'was deferred',
  'job.given-back': 'was requeued without spending an attempt',
  'job.parked': 'is parked, and has freed its slot',
  'job.step-threw': 'had an error in a step',
  'job.undo-failed': 'could not undo a step',
  'job.cancelled': 'was cancelled',
  'job.skipped': 'has already succeeded, so it is not run again',
  'job.already-failed': 'has already failed permanently, so it is not run again',
  'job.threw-after-completion': 'committed complete() and then threw or was stopped, and counts as succeeded',
  'job.result-dropped': 'succeeded, but its result was not stored',
  'job.result-not-copied':
    'returned a value that is too large to leave its process, so listeners get no result',
  'job.progress-dropped': 'continues, but its progress was not stored',
  'job.call-failed': 'did not await a call that failed',
  'job.status-unavailable': 'could not update its status in the state store',
  'job.not-rebuilt': 'cannot be rebuilt by the deployed version',
  'job.reclaimed': 'stalled and was redelivered',
  'job.runs-alone': 'is near its crash limit, so no other job starts in this process for now',
  'job.child-killed': 'did not end after its signal aborted, so its process is killed',
  'job.child-replaced': 'runs again in a new process, because an earlier job may have broken the last one',
  'job.late-error': 'left code running that had an unhandled error, so its process is replaced',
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

/** The words that join a message and its field `delaySeconds`. In words, a delay that was meant as milliseconds stands out. */
const BEFORE_DELAY: Partial<Record<JobLogEvent, string>> = {
  'job.threw': ' in',
  'job.released': ' in',
  'job.deferred': ' for',
  'job.not-rebuilt': ', so it is postponed for',
  'job.step-threw': ', which will be retried in',
};

const WORKER_MESSAGES = {
  'job.malformed': 'A message could not be decoded',
  'inbox.failing': 'Rows cannot be turned into jobs, so they stay in the inbox',
  'inbox.restored': 'Rows of the inbox are turned into jobs again',
  'inbox.postponed': 'A row cannot be turned into a job yet, so it stays in the inbox',
  'outbox.failing': 'Jobs cannot be relayed, so they stay in the outbox',
  'outbox.restored': 'Jobs are relayed from the outbox again',
  'outbox.rejected': 'A job could not be relayed and failed permanently',
  'schedule.fired': 'A schedule pushed its job',
  'schedule.skipped': 'A schedule skipped a due time',
  'schedule.failed': 'A schedule could not push its job',
  'job.undo-failed': 'An unfinished undo has expired',
  'timer.fired': 'A job that waited in the state store was pushed',
  'timer.failed': 'A job that waits in the state store could not be pushed',
  'worker.limits-unavailable': 'The limits of a queue cannot be checked, so its jobs wait',
  'worker.monitoring-failed': 'The monitoring records could not be written, and jobs are not affected',
  'worker.environment': 'The worker read its environment variables',
  'worker.health': 'The health port is open',
  'worker.started': 'The worker started',
  'worker.changed': 'The worker was paused, resumed or given other queues or slots',
  'worker.child-started': 'A process for isolated jobs started',
  'worker.child-not-started': 'A process for isolated jobs could not start, so those jobs wait',
  'worker.child-retired':
    'A process for isolated jobs is replaced, because another such job could exceed its memory limit',
  'worker.child-error': 'A process for isolated jobs had an unhandled error, and is replaced',
  'worker.queue-starved': 'Jobs wait because other queues hold every slot',
  'worker.slots-blocked': 'Every slot is busy while this process waits for jobs that need one',
  'worker.prefetch-off': 'The worker does not prefetch',
  'worker.chunks-exceed-rate':
    'Chunks that wait to fill can exceed the rate of their queue. Set `waitSeconds: 0`, or set `burst` to accept that',
  'worker.queues-paused': 'Some queues are paused',
  'worker.queues-unavailable': 'Some queues cannot be polled, and the worker continues with the others',
  'worker.unwatched-queues': 'Registered jobs use queues that this worker does not watch',
  'worker.unserved-connection': 'A connection has no worker in this process',
  'worker.no-shutdown-hooks':
    'SIGTERM would end this process without waiting for its running jobs. Call app.enableShutdownHooks() in main.ts',
  'worker.killed-early': 'At a stop, PM2 would kill this worker while it waits for its running jobs',
  'worker.connection-lost': 'The server is unavailable',
  'worker.connection-restored': 'The server is available again',
  'worker.stopping': 'The worker received a stop signal',
  'worker.unhandled-rejection':
    'The worker is stopping, because a promise was rejected and nothing awaited it',
  'worker.empty': 'No job runs and none could start, so the worker is stopping',
  'worker.demand-failed': 'The worker cannot tell whether its queues are empty, so it is stopping',
  'worker.draining': 'The worker is waiting for running jobs',
  'worker.forced': 'The worker received a second signal and is stopping now',
  'worker.exited': 'Other code has called process.exit() during the shutdown, so the running jobs stall',
  'worker.stopped': 'The worker stopped',
  'worker.not-started': 'The worker could not start',
  'worker.close-failed': 'The application did not close cleanly',
  'worker.defect': 'An internal or configuration error is stopping the worker',
  'worker.observer-failed': 'A listener, a hook or a background task failed',
  'worker.observable-ignored': 'An Observable was ignored',
} as const;

/** The fields have the whole error. The message has the start of its first line. */
const MAX_DETAIL_LENGTH = 200;

type Level = 'debug' | 'log' | 'warn' | 'error';
type JobLogEvent = keyof typeof JOB_MESSAGES;
type LoggedJob = Pick<QueuedJob, 'id' | 'class' | 'queue' | 'attempts'>;
type Fields = Readonly<Record<string, unknown>>;

/** The part of Nest's `LoggerService` that a worker uses. Its entries are objects. */
export interface WorkerLogger {
  log(message: object): void;
  warn(message: object): void;
  error(message: object): void;
  debug?(message: object): void;
  /** While it is true, the worker does not build the debug entries of its jobs. */
  readonly hidesDebug?: boolean;
}

/** Writes the log entries of a worker. If the logger throws or rejects, the entry is dropped. */
export class WorkerLog {
  readonly #logger: WorkerLogger;
  readonly #connection: string;
  readonly #worker: string;
  readonly #ignoredObservables = new Set<string>();

  constructor(logger: WorkerLogger, connection: string, worker: string) {
    this.#logger = logger;
    this.#connection = connection;
    this.#worker = worker;
  }

  /** Logs about one delivery. `durationMs` is null if the job did not run. */
  job(level: Level, event: JobLogEvent, job: LoggedJob, durationMs: number | null, fields?: Fields): void {
    if (level === 'debug' && this.#logger.hidesDebug === true) return;
    this.#write(level, {
      event,
      msg: `Job ${job.class} ${JOB_MESSAGES[event]}${delayOf(event, fields)}${detailOf(fields)}`,
      job: job.class,
      id: job.id,
      queue: job.queue,
      connection: this.#connection,
      attempts: job.attempts,
      durationMs: durationMs === null ? null : Math.round(durationMs * 10) / 10,
      worker: this.#worker,
      ...fields,
    });
  }

  /** Logs about the worker itself, or about an item that is not a job. */
  worker(level: Level, event: keyof typeof WORKER_MESSAGES, fields?: Fields): void {
    const msg = `${WORKER_MESSAGES[event]}${detailOf(fields)}`;
    this.#write(level, { event, msg, connection: this.#connection, worker: this.#worker, ...fields });
  }

  /** Logs the error of a listener or hook that cannot affect the job. */
  observerFailed(observer: string, error: unknown, job: QueuedJob | null, secrets?: Secrets): void {
    const fields = { observer, ...errorFields(error, secrets?.forDisplay) };
    if (job === null) this.worker('warn', 'worker.observer-failed', fields);
    else this.job('warn', 'worker.observer-failed', job, null, fields);
  }

  /** Each warning is about one place in the code, so it is logged once. */
  observableIgnored(warning: string): void {
    if (this.#ignoredObservables.has(warning)) return;
    this.#ignoredObservables.add(warning);
    this.worker('warn', 'worker.observable-ignored', { warning });
  }

  #write(level: Level, entry: Fields): void {
    try {
      // pino shows `msg` and winston shows `message`. The second is not enumerable, so JSON has the text once.
      Object.defineProperty(entry, 'message', { value: entry['msg'], writable: true, configurable: true });
      const written: unknown = this.#logger[level]?.(entry);
      if (written instanceof Promise) written.catch(() => undefined);
    } catch {
      // There is nowhere left to report this error.
    }
  }
}

function delayOf(event: JobLogEvent, fields: Fields | undefined): string {
  const words = BEFORE_DELAY[event];
  const seconds = fields?.['delaySeconds'];
  return words !== undefined && typeof seconds === 'number' ? `${words} ${formatDuration(seconds)}` : '';
}

function detailOf(fields: Fields | undefined): string {
  const detail = fields?.['error'] ?? fields?.['queues'] ?? fields?.['reason'] ?? fields?.['warning'];
  const text = Array.isArray(detail) ? detail.join(', ') : detail;
  if (typeof text !== 'string') return '';
  const [line = ''] = text.slice(0, MAX_DETAIL_LENGTH).toWellFormed().split('\n', 1);
  return `: ${line}${line.length < text.length ? '…' : ''}`;
}

/** Returns an error as strings, so that a JSON logger shows it. By default, they lack the secrets of the running job. Never throws. */
export function errorFields(error: unknown, redact = runningJob()?.secrets.forDisplay) {
  const failure = failureOf(error, 'fatal', redact);
  return { error: `${failure.error}: ${failure.message}`, stack: failure.stack };
}

/** Begins an error message about a job. */
export function describeJob(job: QueuedJob): string {
  return `Job ${job.class} (${job.id}) on queue "${job.queue}"`;
}
