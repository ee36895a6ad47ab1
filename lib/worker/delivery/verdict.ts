import {
  type Capabilities,
  DeferJobException,
  FailJobException,
  type FailureCause,
  JobReconstructionException,
  MAX_DELAY_SECONDS,
  type QueuedJob,
  type StoredBackoff,
} from '../../contract/index.js';
import { setDeadline } from '../../internal/deadline.js';
import { type Backoff, DEFAULT_BACKOFF, type JobDefinition, rebuildJob } from '../../jobs/index.js';
import { awaitsKey, type HeldDelivery, type Verdict } from '../../queue/index.js';
import type { Postponements } from './postponements.js';
import type { StopSignal } from './stop-signal.js';

/** How long a worker waits for an async backoff function. */
const BACKOFF_WAIT_SECONDS = 10;

interface Circumstances {
  readonly interruption: 'forced-stop' | 'lease-lost' | null;
  readonly capabilities: Capabilities;
  readonly postponements: Postponements;
  /** See `Feature.hasWorkerFor`. */
  readonly hasWorkerFor: (job: QueuedJob) => Promise<boolean> | undefined;
  readonly onForcedStop: OnForcedStop;
  readonly stopSignal?: StopSignal | undefined;
}

/** Registers a function that a forced stop of the worker calls. */
type OnForcedStop = (listener: () => void) => void;

type Delay = { readonly delaySeconds: number; readonly warning: string | null };

/** What a backoff function has returned, or why it has returned nothing. */
type BackoffOutcome = { readonly seconds: unknown } | { readonly problem: string };

interface FailedAttempt {
  /** Starts at 1. */
  readonly attempt: number;
  readonly error: unknown;
  /** Null if the job could not be rebuilt. */
  readonly job: object | null;
}

type Requeue = Extract<Verdict, { action: 'requeue' }>;

export type RequeueOptions = Pick<
  Requeue,
  'delaySeconds' | 'isResent' | 'refundsStart' | 'isRoutine' | 'isInterrupted'
>;

export const SUCCEED: Verdict = { action: 'succeed' };

export function fail(error: unknown, cause: FailureCause): Verdict {
  return { action: 'fail', error, cause };
}

export function requeue(error: unknown, how?: RequeueOptions): Verdict {
  return { action: 'requeue', error, delaySeconds: 0, ...how };
}

/** A delivery raises the serial by two at most, so a higher one shows a delivery that was neither an attempt nor a deferral. */
export function wasRequeued({ header, attempts, deferrals }: QueuedJob): boolean {
  return header.serial > 2 * (attempts + deferrals);
}

/** The retry policy: decides what happens to a job that threw. It waits only for an async backoff, a postponement or a stop signal. */
export function verdictOnError(
  delivery: HeldDelivery,
  error: unknown,
  circumstances: Circumstances,
): Verdict | Promise<Verdict> {
  const { job, definition, maxAttempts } = delivery;
  const { interruption, capabilities, postponements, hasWorkerFor } = circumstances;
  if (error instanceof DeferJobException) {
    const delay = checkedDelay(error.seconds, capabilities.maxReleaseDelaySeconds, 'DeferJobException');
    const delaySeconds = Math.max(delay.delaySeconds, postponements.shortestDeferralSeconds(job));
    return { action: 'defer', error, ...delay, delaySeconds };
  }
  const notRebuilt = interruption === null ? whyNotRebuilt(delivery, error) : null;
  if (notRebuilt === null) {
    const failure = (): Verdict | Promise<Verdict> => verdictOnFailure(delivery, error, circumstances);
    const asking = interruption === 'lease-lost' ? undefined : circumstances.stopSignal?.hasCaused(error);
    return (
      asking?.then((isStop) =>
        isStop ? requeue(error, { delaySeconds: 0, isInterrupted: true }) : failure(),
      ) ?? failure()
    );
  }

  const giveUp = (): Verdict | Promise<Verdict> => {
    if (job.attempts >= maxAttempts) postponements.forget(job);
    return verdictOnFailure(delivery, error, circumstances);
  };
  const postponed = awaitsKey(delivery, error)
    ? postponements.untilKeyOrGrace(job, error)
    : postponements.withinGrace(job, notRebuilt);
  // Workers report only the names of their classes, and not their arguments.
  const asking = postponed === null && definition === null ? hasWorkerFor(job) : undefined;
  const conclude = (verdict: Verdict | null) => (verdict ? postponements.whenDue(job, verdict) : giveUp());
  if (asking === undefined) return conclude(postponed);
  return asking.then((has) => conclude(has ? postponements.beyondGrace(job, notRebuilt) : null));
}

/** The middleware of another application may reject a job of an unknown class in any way. That says nothing about the job. */
function whyNotRebuilt(delivery: HeldDelivery, error: unknown): Error | null {
  const { job, definition, instance } = delivery;
  if (awaitsKey(delivery, error)) return error;
  if (instance === null && error instanceof JobReconstructionException) return error;
  return definition === null ? unknownClass(job) : null;
}

function verdictOnFailure(
  { job, definition, instance, maxAttempts }: HeldDelivery,
  error: unknown,
  { interruption, capabilities, onForcedStop }: Circumstances,
): Verdict | Promise<Verdict> {
  if (error instanceof FailJobException) return fail(error, 'fatal');
  // The worker asked the handler to end, so the error says nothing about the job.
  if (interruption === 'forced-stop') return requeue(error);
  // As after a crash, the attempt is spent and the crash limit decides whether the job runs again.
  if (interruption === 'lease-lost') return { action: 'retry', error, delaySeconds: 0 };
  if (job.attempts >= maxAttempts) {
    const reason = instance === null && error instanceof JobReconstructionException ? error.reason : null;
    return fail(error, reason === 'unknown-class' ? reason : 'exhausted');
  }
  const failed = { attempt: job.attempts, error, job: instance };
  const backoff = job.body.backoff ?? definition?.backoff ?? DEFAULT_BACKOFF;
  const delay = delayAfter(backoff, failed, capabilities.maxReleaseDelaySeconds, onForcedStop);
  if (delay instanceof Promise) return delay.then((awaited) => ({ action: 'retry', error, ...awaited }));
  return { action: 'retry', error, ...delay };
}

/** Returns the delay before a retry. Never throws: if a backoff function gives no usable number, the default backoff applies. */
export function delayAfter(
  backoff: Backoff,
  { attempt, error, job }: FailedAttempt,
  longestSeconds: number,
  onForcedStop?: OnForcedStop,
): Delay | Promise<Delay> {
  const checked = (seconds: number): Delay => checkedDelay(seconds, longestSeconds, 'The backoff');
  if (typeof backoff !== 'function') return checked(secondsAfter(backoff, attempt));
  const byDefault = (): Delay => checked(secondsAfter(DEFAULT_BACKOFF, attempt));
  if (job === null) return byDefault();
  const delayOf = (outcome: BackoffOutcome): Delay => {
    if ('seconds' in outcome && isSeconds(outcome.seconds)) return checked(outcome.seconds);
    const problem = 'problem' in outcome ? outcome.problem : 'must give 0 or more seconds';
    return {
      ...byDefault(),
      warning: `The backoff function ${problem}. The default backoff applies instead.`,
    };
  };
  try {
    const seconds = backoff(attempt, error, job);
    return isThenable(seconds) ? outcomeOf(seconds, onForcedStop).then(delayOf) : delayOf({ seconds });
  } catch {
    return delayOf({ problem: 'threw' });
  }
}

/** The queries of some ORMs are not instances of `Promise`. */
function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof (value as Partial<PromiseLike<unknown>> | null | undefined)?.then === 'function';
}

/** Never rejects, and ends in time even if `seconds` never settles. */
function outcomeOf(seconds: PromiseLike<unknown>, onForcedStop?: OnForcedStop): Promise<BackoffOutcome> {
  return new Promise((resolve) => {
    const cancel = setDeadline(BACKOFF_WAIT_SECONDS * 1_000, () =>
      end({ problem: `did not finish within ${BACKOFF_WAIT_SECONDS} s` }),
    );
    const end = (outcome: BackoffOutcome): void => {
      cancel();
      resolve(outcome);
    };
    onForcedStop?.(() => end({ problem: 'had not finished when the worker was forced to stop' }));
    Promise.resolve(seconds).then(
      (awaited) => end({ seconds: awaited }),
      () => end({ problem: 'threw' }),
    );
  });
}

function secondsAfter(backoff: StoredBackoff, attempt: number): number {
  if (typeof backoff === 'number') return backoff;
  if ('base' in backoff) {
    const { base, factor = 2, max = Infinity, jitter = 0 } = backoff;
    // The power may overflow, and 0 times Infinity is NaN.
    const grown = base === 0 ? 0 : base * factor ** (attempt - 1);
    return Math.min(max, grown) * (1 - jitter * Math.random());
  }
  return backoff[Math.min(attempt, backoff.length) - 1] ?? 0;
}

function isSeconds(value: unknown): value is number {
  return typeof value === 'number' && value >= 0;
}

/** Returns a delay that the backend accepts. `source` begins the warning. */
export function checkedDelay(seconds: unknown, longestSeconds: number, source: string): Delay {
  if (!isSeconds(seconds)) {
    return { delaySeconds: 0, warning: `${source} must give 0 or more seconds. The delay is 0 instead.` };
  }
  // Even a backend without a limit cannot store an infinite delay.
  const longest = Math.min(longestSeconds, MAX_DELAY_SECONDS);
  if (seconds <= longest) return { delaySeconds: seconds, warning: null };
  return { delaySeconds: longest, warning: `${source} was cut to the backend's limit of ${longest} s.` };
}

/** Creates the instance of a job. The `JobReconstructionException` that it may throw is what postpones a job. */
export function rebuild(definition: JobDefinition | null, job: QueuedJob): object {
  if (definition === null) throw unknownClass(job);
  const { args, body } = job;
  return rebuildJob(definition, args === body.args ? body : { args, undefinedArgs: body.undefinedArgs });
}

function unknownClass(job: QueuedJob): JobReconstructionException {
  return new JobReconstructionException(
    'unknown-class',
    `No job with the name or alias "${job.class}" is registered. Add its class to provideJobs(…) or @JobHandler(…) in a module that the ` +
      `worker imports. If the class was renamed, give it @Job({ aliases: ['${job.class}'] }).`,
  );
}

/** Replaces a thrown value that cannot be inspected. A proxy may throw even on `instanceof`, which would stop the worker. */
export function readable(thrown: unknown): unknown {
  try {
    void (thrown instanceof Error);
    return thrown;
  } catch {
    return new Error('The job threw a value that cannot be read.');
  }
}

/** What the job's code threw, which may be `undefined`. Null if it returned. */
export type Thrown = { readonly error: unknown } | null;

export const threw = (error: unknown): Thrown => ({ error });
