import * as v from 'valibot';
import {
  canComplete,
  type CompletingBackend,
  type CompletionState,
  encodeEnvelope,
  JobNotCompletedException,
  type JoiningStateStore,
  InvalidStepException,
  LeaseLostException,
  MAX_STORED_BODY_LENGTH,
  parseArgument,
  QueueConfigurationException,
  StaleJobHandleException,
  type StoredResult,
  UnserializableResultException,
} from '../../contract/index.js';
import { must } from '../../internal/options.js';
import { backoffMs, sleep } from '../../internal/time.js';
import { cannotComplete, type CompleteOptions } from '../../jobs/index.js';
import type { Feature, HeldDelivery, QueueConnection, Verdict } from '../../queue/index.js';
import { EarlierResult, storedResult } from '../../queue/reported-value.js';
import { describeJob, errorFields, type WorkerLog } from '../report/log.js';
import type { Lease } from './lease.js';
import { requeue, SUCCEED } from './verdict.js';

const OPTIONS = must(
  'an object with the open transaction as `transaction`',
  v.looseObject({ transaction: v.nonNullish(v.unknown()) }),
  { secret: true },
);

/** While the handler runs, an open transaction is checked after this share of the lease, or after `longestMs`. */
const CHECK_AFTER = 1 / 10;
/** The pauses between the checks after the handler has ended. */
const BACKOFF = { firstMs: 10, longestMs: 1_000 };

/** What a completion needs of its `Delivery`. */
interface Completed extends HeldDelivery {
  readonly lease: Lease | null;
  readonly state: string;
  readonly isForcedToStop: boolean;
  isCompleted: boolean;
  handling: Promise<unknown> | null;
}

interface Context {
  readonly connection: QueueConnection;
  readonly features: readonly Feature[];
  readonly log: WorkerLog;
}

/**
 * The calls of `complete()` in one delivery. A call marks the job in the handler's transaction. From then on, that mark
 * decides whether the job has succeeded, whatever the handler does (ADR 0049).
 */
export class Completion {
  /** The error of the last call that could not mark the job. */
  refusal: Error | undefined;
  readonly #delivery: Completed;
  readonly #context: Context;
  readonly #ended = new AbortController();
  #callsInFlight = 0;
  /** The result of the last call that marked the job. An earlier call cannot have committed. */
  #result: StoredResult | null = null;
  /** The last call failed through no fault of the job, so a rollback spends no attempt. */
  #mustRequeue = false;

  constructor(delivery: Completed, context: Context) {
    this.#delivery = delivery;
    this.#context = context;
  }

  async complete(options: CompleteOptions): Promise<void> {
    const { job, definition, lease, signal, state } = this.#delivery;
    if (definition?.isolated !== undefined) throw cannotComplete(job.class);
    parseArgument('complete(): options', OPTIONS, options);
    if (job.body.steps !== undefined) {
      throw new InvalidStepException(
        "complete() cannot end a job that has steps. Store the step's idempotencyKey in the transaction, or call " +
          'complete() in a child job.',
      );
    }
    const backend = this.#backend();
    signal.throwIfAborted();
    if (state !== 'running') throw new StaleJobHandleException('ack', job.queue, job.id);
    const result = storedResult(
      job.class,
      options.result,
      this.#delivery.secrets,
      this.#context.connection.keyring,
    );
    const body = this.#markedBody(result);
    this.#callsInFlight += 1;
    try {
      // The recovery from a stall may bring a new receipt.
      if (lease?.recovery !== undefined) await lease.recovery;
      // A renewal would wait for the row's lock, or fail a transaction under repeatable read.
      await lease?.suspend();
      const outcome = await backend.markCompleted(this.#delivery.job, body, options.transaction);
      if (outcome === true) this.#result = result;
      // The state store may fail, and the job must not fail with it.
      this.#mustRequeue = true;
      await this.#beforeCommit(options.transaction);
      this.#mustRequeue = outcome === 'contested';
      signal.throwIfAborted();
      if (outcome !== true) {
        this.refusal = new LeaseLostException(
          `complete(): ${describeJob(job)} has lost its lease, is being cancelled or was already completed. Let this ` +
            'error roll the transaction back. If leases expire often, raise leaseSeconds.',
        );
        throw this.refusal;
      }
    } finally {
      this.#callsInFlight -= 1;
      if (lease !== null) void this.#resumeAfterTransaction(lease);
    }
  }

  /** Returns the verdict that the job's mark calls for. `proposed` is the one that the end of the handler calls for. */
  async decide(proposed: Verdict): Promise<Verdict> {
    const delivery = this.#delivery;
    const { job } = delivery;
    this.#ended.abort();
    const error = 'error' in proposed ? proposed.error : undefined;
    const hasReturned = proposed.action === 'succeed';
    const state = await this.#finalState(hasReturned ? 'committed' : 'rolled-back');
    const result = this.#result;
    const notCompleted = (problem: string): Error =>
      new JobNotCompletedException(`${describeJob(job)} called complete(), but ${problem}`);
    switch (state) {
      case 'committed':
        // A copy has marked this job. Only the next delivery gets that copy's result.
        if (result === null) return requeue(error);
        delivery.isCompleted = true;
        if (!hasReturned || result.result !== undefined)
          delivery.handling = Promise.resolve(new EarlierResult(result));
        if (!hasReturned) {
          const fields = errorFields(error, delivery.secrets.forDisplay);
          this.#context.log.job('warn', 'job.threw-after-completion', job, delivery.durationMs, fields);
        }
        return SUCCEED;
      case 'rolled-back':
        if (this.#mustRequeue) return requeue(error);
        if (!hasReturned) return proposed;
        return delivery.verdictOn(
          notCompleted(
            'its transaction did not commit. Do not catch the errors of complete() or of the transaction.',
          ),
        );
      // In these two states the job may have succeeded, so it must not fail permanently. Its next delivery knows.
      case 'lost':
        return requeue(error ?? notCompleted('it lost its lease before the worker saw a commit.'));
      case 'open':
        if (delivery.isForcedToStop) return requeue(delivery.signal.reason);
        return {
          action: 'retry',
          delaySeconds: 0,
          error: notCompleted(
            'the worker saw no commit and no rollback within a lease after the handler. Await the transaction in the ' +
              'handler, and check that the database is reachable.',
          ),
        };
    }
  }

  async #beforeCommit(transaction: unknown): Promise<void> {
    const { connection, features } = this.#context;
    const read = async (kind: string, name: string) => {
      const store: JoiningStateStore = connection.state('complete()').store;
      const { now, records } = await (store.readDuring?.(transaction, kind, [name]) ??
        store.read(kind, [name]));
      return { now, record: records[0] ?? null };
    };
    for (const feature of features) await feature.beforeCommit?.(this.#delivery, read);
  }

  #backend(): CompletingBackend {
    const { backend, description } = this.#context.connection;
    if (canComplete(backend)) return backend;
    throw new QueueConfigurationException(
      `complete(): ${description} cannot join a database transaction. Run this job on a sql() connection to your ` +
        'database, or remove the call and make the handler idempotent. In a test, use recordQueues().',
    );
  }

  /** The handler never runs again, so the arguments are left out. That keeps the write small. */
  #markedBody(result: StoredResult): string {
    const { job } = this.#delivery;
    const completed = { attempts: job.attempts, ...result };
    const { body } = encodeEnvelope(
      { ...job.body, args: {}, undefinedArgs: undefined, completed },
      job.header,
    );
    if (body.length <= MAX_STORED_BODY_LENGTH) return body;
    throw new UnserializableResultException(
      `The result of job ${job.class} cannot be stored, because the rest of its chain leaves no room. Make either smaller.`,
    );
  }

  /** No other worker can take a locked job. After a commit or a rollback, a handler that continues needs its lease again. */
  async #resumeAfterTransaction(lease: Lease): Promise<void> {
    const pauseMs = Math.min(lease.lengthMs * CHECK_AFTER, BACKOFF.longestMs);
    while (await sleep(pauseMs, this.#ended.signal)) {
      if ((await this.#state('committed').catch(() => null)) !== 'open') break;
    }
    await lease.resume();
  }

  /** Waits for up to one lease until the transaction has ended. A database that does not respond counts as `open`. */
  async #finalState(assumed: CompletionState): Promise<CompletionState> {
    const delivery = this.#delivery;
    const until = performance.now() + (delivery.lease?.lengthMs ?? 0);
    for (let checks = 1; ; checks += 1) {
      const state = await this.#state(assumed).catch(() => 'open' as const);
      if (state !== 'open' || performance.now() >= until || delivery.isForcedToStop) return state;
      await sleep(backoffMs(checks, BACKOFF));
    }
  }

  /** `assumed` is the state on a stand-in of the test helpers, which cannot see the transaction. */
  async #state(assumed: CompletionState): Promise<CompletionState> {
    const { backend } = this.#context.connection;
    if (!canComplete(backend)) return 'rolled-back';
    // A statement that has not arrived yet holds no lock.
    if (this.#callsInFlight > 0) return 'open';
    return (await backend.completionState?.(this.#delivery.job)) ?? (this.#result ? assumed : 'rolled-back');
  }
}

/** Skips the handler of a job whose worker committed `complete()` and then failed to ack it. Every later phase still runs. */
export function skipCompleted(log: WorkerLog): Feature {
  return {
    beforeRun(delivery) {
      const { completed } = delivery.job.body;
      if (completed === undefined) return undefined;
      delivery.setAttempts(completed.attempts);
      log.job('log', 'job.skipped', delivery.job, null);
      return SUCCEED;
    },
  };
}

export function cannotWriteAndComplete(): Error {
  return new QueueConfigurationException(
    'A job cannot call both write() and complete(), because a crash after the commit would lose its last pieces. Make its ' +
      'writes to the database idempotent, or call complete() in a child job.',
  );
}
