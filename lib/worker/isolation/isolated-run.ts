import {
  DeferJobException,
  JobCrashedException,
  type JobCrashReason,
  LeaseLostException,
} from '../../contract/index.js';
import { LONGEST_TIMER_MS, setDeadline } from '../../internal/deadline.js';
import { decryptedIn } from '../../jobs/index.js';
import { exactResultOf, type HeldDelivery, UnstorableResult } from '../../queue/index.js';
import { describeJob, type WorkerLog } from '../report/log.js';
import type { ChildPool } from './child-pool.js';
import type { Child, Exit, RunListener } from './child-process.js';
import type { RunOutcome, RunRequest } from './protocol.js';
import { MAX_COPY_MB, unpack } from './transfer.js';

/** The grace after a lost lease or a forced stop. It is short, because another worker may get the job. */
const SHORT_GRACE_MS = 500;
/** A child that has not started its job by then is blocked by other code. */
const START_MS = 5_000;
/** A child whose last job has ended within this time is taken to be free of such code. */
const JUST_ENDED_MS = 20;
/** The attempt ends with its process. It is abandoned only if it is still open this long after the kill was due. */
export const KILL_SECONDS = 10;
const NO_CHILD_DELAY_SECONDS = 5;

const ADVICE: Readonly<Record<JobCrashReason, string>> = {
  memory: 'Make the job use less memory, or raise maxMemoryMb.',
  heap: 'Make the job use less memory, or start the worker with a higher --max-old-space-size.',
  signal:
    'SIGKILL often means that the machine ran out of memory, and SIGSEGV or SIGABRT that native code crashed.',
  exit: 'Throw an error instead of calling process.exit().',
  'unhandled-rejection': 'Await every promise that the job starts, or catch its error.',
  'uncaught-exception': 'Catch the errors of callbacks, and listen for the errors of streams.',
};

/** What a run needs of its `Delivery`. */
type Holder = Omit<HeldDelivery, 'instance'> &
  RunListener['delivery'] & {
    instance: object | null;
    readonly connection: string;
    readonly abortReason: Error | null;
    readonly isForcedToStop: boolean;
    readonly lease: { restore(): Promise<void> | undefined } | null;
    reschedule(): void;
    pauseClocks(): void;
    resumeClocks(now: number): void;
  };

interface Context {
  readonly pool: ChildPool;
  readonly log: WorkerLog;
  /** A listener gets the results of jobs. */
  readonly copiesResult: boolean;
  readonly options: { readonly name: string; readonly timeoutGraceSeconds: number };
}

type HandlerEnd = Extract<RunOutcome, { type: 'returned' | 'returnedUnstorable' | 'threw' }>;
type Crash = Exclude<RunOutcome, HandlerEnd> | Exit;

/** One delivery's use of a child. It ends only when the job's code has stopped, so nothing else can overlap with that code. */
export class IsolatedRun {
  readonly #delivery: Holder;
  readonly #context: Context;
  /** Null once the pool has it back. */
  #child: Child | null;
  #hasStarted = false;
  #kill: { readonly at: number; readonly timer: NodeJS.Timeout } | undefined;

  constructor(delivery: Holder, context: Context, child: Child) {
    this.#delivery = delivery;
    this.#context = context;
    this.#child = child;
  }

  /** Runs the middleware and the handler in the child, and settles as they do. */
  async handle(carrier: RunRequest['carrier']): Promise<unknown> {
    try {
      await this.#delivery.lease?.restore();
      return this.#resultOf(await this.#run(this.#child as Child, carrier));
    } finally {
      // A handler can return at the abort and leave its work running, as with `Promise.race()`.
      if (this.#delivery.abortReason !== null && this.#hasStarted) await this.#child?.close();
      this.release();
    }
  }

  /** Returns the child to the pool. It is safe to repeat. */
  release(): void {
    const child = this.#child;
    this.#child = null;
    clearTimeout(this.#kill?.timer);
    if (child !== null) this.#context.pool.release(child);
  }

  /** An earlier job may have caused the crash of a reused child, so the job then runs again in a fresh one. */
  async #run(child: Child, carrier: RunRequest['carrier']): Promise<HandlerEnd> {
    const { job, timeLimit } = this.#delivery;
    const { pool, log } = this.#context;
    const { isFresh } = child;
    this.#throwIfAborted();
    // Each run is a step without a name, so that its output is an attempt of its own, and its waits end with it.
    const run = { name: '', isSensitive: false, hasEnded: false };
    this.#delivery.runningStep = () => run;
    const outcome = await this.#send(child, carrier);
    run.hasEnded = true;
    timeLimit?.pause();
    if (hasHandlerEnded(outcome)) return outcome;

    await (outcome.type === 'tooLarge' ? child.close() : child.kill());
    this.#throwIfAborted();
    if (isFresh && !this.#hasStarted) throw noChild();
    const isOwnFault = isFresh || (outcome.type === 'unhandled' && outcome.isOwn);
    if (isOwnFault) throw this.#errorOf(outcome);

    const reason = this.#hasStarted ? causeOf(outcome).description : 'did not start the job';
    log.job('warn', 'job.child-replaced', job, null, { reason: `The process ${reason}.` });
    const fresh = (this.#child = pool.replace(child));
    this.#delivery.pauseClocks();
    const isReady = await pool.boot(fresh);
    this.#delivery.resumeClocks(performance.now());
    if (isReady) return this.#run(fresh, carrier);
    this.#throwIfAborted();
    throw noChild();
  }

  /** The timeout counts from when the child starts the job. */
  #send(child: Child, carrier: RunRequest['carrier']): Promise<RunOutcome | Exit> {
    const delivery = this.#delivery;
    const { connection, maxAttempts, timeLimit } = delivery;
    const { queue, header, body, args, leaseSeconds } = delivery.job;
    // The confirmation is a third of an empty job's messages, so it is left out where little depends on it.
    const confirmsStart = timeLimit !== null || performance.now() - child.idleSince > JUST_ENDED_MS;
    const cancelDeadline = confirmsStart ? setDeadline(START_MS, () => void child.kill()) : undefined;
    const onStarted = (): void => {
      this.#hasStarted = true;
      cancelDeadline?.();
      timeLimit?.restart();
      delivery.reschedule();
    };
    this.#hasStarted = !confirmsStart;
    timeLimit?.pause();
    const worker = this.#context.options.name;
    const maxMemoryMb = this.#maxMemoryMb;
    const request = {
      connection,
      worker,
      queue,
      header,
      // The child stores nothing of this body, so it gets the decrypted arguments.
      body: args === body.args ? body : { ...body, args },
      decrypted: decryptedIn(args),
      leaseSeconds,
      maxAttempts,
      maxMemoryMb,
      confirmsStart,
      copiesResult: this.#context.copiesResult,
      carrier,
    };
    return child.run(request, { delivery, onStarted }).finally(cancelDeadline);
  }

  get #maxMemoryMb(): number | undefined {
    return this.#delivery.definition?.isolated?.maxMemoryMb;
  }

  #resultOf(end: HandlerEnd): unknown {
    if (end.type === 'returned') return exactResultOf(this.#delivery.job.class, end.result);
    if (end.type === 'returnedUnstorable') {
      if (end.copy === null && this.#context.copiesResult)
        this.#context.log.job('warn', 'job.result-not-copied', this.#delivery.job, null, {
          maxMb: MAX_COPY_MB,
        });
      return new UnstorableResult(end.copy === null ? undefined : unpack(end.copy), unpack(end.error));
    }
    // The child may have other code than the worker. A job without an instance waits for a deploy.
    if (!end.isRebuilt) this.#delivery.instance = null;
    throw unpack(end.error);
  }

  #errorOf(crash: Crash): JobCrashedException {
    const { reason, description } = causeOf(crash);
    const limit = reason === 'memory' ? ` (maxMemoryMb is ${this.#maxMemoryMb})` : '';
    return new JobCrashedException(
      reason,
      `${describeJob(this.#delivery.job)} crashed, because its process ${description}${limit}. ${ADVICE[reason]}`,
      crash.type === 'unhandled' ? { cause: unpack(crash.error) } : undefined,
    );
  }

  #throwIfAborted(): void {
    const { abortReason } = this.#delivery;
    if (abortReason !== null) throw abortReason;
  }

  /** A later reason can shorten the grace. */
  readonly onAbort = (reason: Error): void => {
    const isUrgent = reason instanceof LeaseLostException || this.#delivery.isForcedToStop;
    const graceMs = Math.min(
      this.#context.options.timeoutGraceSeconds * 1_000,
      isUrgent ? SHORT_GRACE_MS : LONGEST_TIMER_MS,
    );
    const at = performance.now() + graceMs;
    if (this.#child === null || at >= (this.#kill?.at ?? Infinity)) return;
    this.#child.abort(reason);
    clearTimeout(this.#kill?.timer);
    this.#kill = { at, timer: setTimeout(() => this.#killNow(), graceMs) };
  };

  #killNow(): void {
    if (this.#child === null || this.#child.wasEndedByWorker) return;
    const { job, durationMs } = this.#delivery;
    this.#context.log.job('warn', 'job.child-killed', job, durationMs, { childPid: this.#child.pid });
    void this.#child.kill();
  }
}

function hasHandlerEnded(outcome: RunOutcome | Exit): outcome is HandlerEnd {
  return outcome.type === 'returned' || outcome.type === 'returnedUnstorable' || outcome.type === 'threw';
}

function causeOf(crash: Crash): Omit<Exit, 'type'> {
  if (crash.type === 'exit') return crash;
  if (crash.type === 'tooLarge')
    return {
      reason: 'memory',
      description: `already used ${crash.memoryMb} MB of memory before the job started`,
    };
  return crash.origin === 'unhandledRejection'
    ? { reason: 'unhandled-rejection', description: 'had an unhandled rejection' }
    : { reason: 'uncaught-exception', description: 'had an uncaught exception' };
}

/** A deferral spends no attempt. */
function noChild(): Error {
  return new DeferJobException(NO_CHILD_DELAY_SECONDS, 'No process could be started for the isolated job.');
}
