import {
  type ClaimingOptions,
  ConnectionFailed,
  decodeItem,
  FEATURES_VERSION,
  InvalidQueueArgumentException,
  isRejection,
  MalformedQueuedJobDataException,
  type NewJob,
  QueueConfigurationException,
  QueueUnavailableException,
  type ReservedItem,
  SchemaOutdatedException,
  type Settlement,
  type StoreOutcome,
} from '../../contract/index.js';
import { backoffMs, sleep } from '../../internal/time.js';
import {
  asError,
  failureOf,
  isInBackend,
  jobIn,
  MAX_REQUEST_LENGTH,
  type QueueConnection,
  requeueOf,
  settleAll,
  splitBySize,
  storeEach,
} from '../../queue/index.js';
import type { Outbox } from './outbox.js';
import { entryOf } from './outbox-row.js';

/** The first batch is small, because the size of the jobs is not known yet. */
const FIRST_BATCH_SIZE = 50;
const MAX_BATCH_SIZE = 500;
const LONGEST_WAIT_MS = 60_000;

/** The longest pause of a relay that cannot reach the target or the outbox. */
export const LONGEST_RELAY_PAUSE_MS = 5_000;
const OUTAGE_BACKOFF = { firstMs: 100, longestMs: LONGEST_RELAY_PAUSE_MS, jitter: true };
/** How long a job is set aside after the target did not take it. */
const JOB_BACKOFF = { firstMs: 1_000, longestMs: 30_000 };
/** The pause after a batch that was set aside entirely. It limits the writes to the outbox. */
const SET_ASIDE_PAUSE_MS = 100;

/** The errors that an operator fixes without changing a job. */
const MISCONFIGURATIONS = [QueueConfigurationException, QueueUnavailableException, SchemaOutdatedException];

/** What a relay reports. `queue` is a queue of the target, or the outbox's own. */
export interface RelayObserver {
  /** A request about the queue succeeded. */
  succeeded(queue: string): void;
  /** A request about the queue failed. Its jobs stay in the outbox. `queue` is null if it is unknown. */
  failed(queue: string | null, error: unknown): void;
  /** A job goes to the failed jobs of the outbox. `id` is null if its row is unreadable. */
  rejected(queue: string, id: string | null, error: Error): void;
}

interface RelayedJob extends NewJob {
  readonly row: ReservedItem;
}

/**
 * Moves the jobs of an outbox to their connection. It reserves rows as a worker does, so any number of relays can run, and
 * a late commit is never skipped. A row is acked only after the target has taken its job.
 */
export class Relay {
  readonly #target: QueueConnection;
  readonly #outbox: Outbox;
  readonly #observer: RelayObserver;
  #batchSize = FIRST_BATCH_SIZE;
  #outages = 0;
  #settling: Promise<unknown> = Promise.resolve();

  constructor(target: QueueConnection, outbox: Outbox, observer: RelayObserver) {
    this.#target = target;
    this.#outbox = outbox;
    this.#observer = observer;
  }

  /**
   * Relays until the signal aborts, and then finishes the batch in flight. It never rejects. While one batch is stored, the
   * next is reserved and the previous one is acked. Batches are stored one at a time, which keeps their order.
   */
  async run(stop: AbortSignal): Promise<void> {
    const { backend, queue } = this.#outbox;
    let storing = Promise.resolve(0);
    while (!stop.aborted) {
      try {
        const rows = await this.#reserve({ isRepeated: true });
        const pauseMs = await storing;
        storing = Promise.resolve(0);
        if (pauseMs > 0 || stop.aborted) {
          await this.#settle(rows.map(({ receipt }) => requeueOf(receipt)));
          // Until the rows are back in their places, a reserve would take later ones first.
          await this.#settling;
          await sleep(pauseMs, stop);
        } else if (rows.length > 0) {
          storing = this.#relay(rows);
        } else {
          this.#outages = 0;
          await backend.waitForWork([queue], { timeoutMs: LONGEST_WAIT_MS, limit: 1, signal: stop });
        }
      } catch (error) {
        this.#observer.failed(queue, error);
        await sleep(backoffMs((this.#outages += 1), OUTAGE_BACKOFF), stop);
      }
    }
    await storing;
    await this.#settling;
  }

  /** Relays one batch. Returns whether more may be due, which is false after a failure. */
  async relayOnce(): Promise<boolean> {
    const rows = await this.#reserve();
    const pauseMs = rows.length === 0 ? Infinity : await this.#relay(rows);
    await this.#settling;
    return pauseMs === 0;
  }

  async #reserve(options?: ClaimingOptions): Promise<readonly ReservedItem[]> {
    const { backend, queue } = this.#outbox;
    const rows = await backend.reserve([queue], this.#batchSize, options);
    this.#observer.succeeded(queue);
    if (rows.length === 0) return rows;
    const averageLength = rows.reduce((sum, { body }) => sum + body.length, 0) / rows.length;
    this.#batchSize = Math.min(Math.ceil(MAX_REQUEST_LENGTH / averageLength), MAX_BATCH_SIZE);
    return rows;
  }

  /** Stores a batch and starts to settle it. Returns how many milliseconds to pause. It never rejects. */
  async #relay(rows: readonly ReservedItem[]): Promise<number> {
    const settlements: Settlement[] = [];
    // Each queue has its own requests, so that a missing or full queue does not fail the jobs of the others.
    const byQueue = new Map<string, RelayedJob[]>();
    for (const row of rows) {
      const job = this.#jobOf(row);
      if (job === null) settlements.push(this.#unreadable(row));
      else byQueue.getOrInsert(job.queue, []).push(job);
    }
    await Promise.all(
      [...byQueue].map(async ([queue, jobs]) => {
        for (const group of splitBySize(jobs)) settlements.push(...(await this.#store(queue, group)));
      }),
    );
    await this.#settle(settlements);
    if (settlements.some(({ operation }) => operation === 'release'))
      return backoffMs((this.#outages += 1), OUTAGE_BACKOFF);
    this.#outages = 0;
    return settlements.every(({ operation }) => operation === 'extend') ? SET_ASIDE_PAUSE_MS : 0;
  }

  /** The target gets the part of the delay that is left. */
  #jobOf(row: ReservedItem): RelayedJob | null {
    const entry = entryOf(row);
    if (entry === null) return null;
    const { id, queue, header, body, group, at } = entry;
    const passedSeconds = this.#outbox.holdsDelayOf(entry) ? Infinity : Math.max(0, Date.now() - at) / 1_000;
    const delaySeconds = Math.max(0, entry.delaySeconds - passedSeconds);
    return { id, queue, header, body, group, delaySeconds, row };
  }

  async #store(queue: string, jobs: readonly RelayedJob[]): Promise<Settlement[]> {
    let outcomes: readonly StoreOutcome[];
    try {
      const checking = this.#target.eviction.checkBackend();
      if (checking !== undefined) await checking;
      for (const feature of this.#target.features) await feature.beforeRelay?.(jobs);
      outcomes = await storeEach(this.#target, jobs);
    } catch (error) {
      outcomes = jobs.map(() => ({ status: 'unknown', error: asError(error) }));
    }
    if (outcomes.every(({ status }) => status === 'applied')) {
      this.#observer.succeeded(queue);
      return jobs.map(ackOf);
    }
    return Promise.all(
      jobs.map((job, index) => {
        const outcome = outcomes[index] as StoreOutcome;
        return this.#settlementOf(job, outcome).catch((error: unknown) => {
          this.#observer.failed(queue, error);
          // A job that is set aside does not hold up the jobs behind it. Without a connection, all of them have to wait.
          const isOutage = 'error' in outcome && outcome.error instanceof ConnectionFailed;
          return isOutage ? requeueOf(job.row.receipt) : setAside(job.row);
        });
      }),
    );
  }

  /** Throws if the job has to stay in the outbox. */
  async #settlementOf(job: RelayedJob, outcome: StoreOutcome): Promise<Settlement> {
    if (outcome.status === 'applied') return ackOf(job);
    if (outcome.status === 'duplicate') {
      // The key may belong to a copy that an earlier relay stored. That cannot always be ruled out, so the status
      // becomes `failed`, which a delivery overrides. `cancelled` would drop the job.
      const hasStatus = this.#target.hasStateStore && job.header.v >= FEATURES_VERSION;
      if (hasStatus && !(await isInBackend(this.#target.backend, job)))
        await this.#recordFailure(job, duplicateError());
      return ackOf(job);
    }
    const { error } = outcome;
    if (!isRejection(outcome) || MISCONFIGURATIONS.some((type) => error instanceof type)) throw error;
    await this.#recordFailure(job, error);
    this.#observer.rejected(job.queue, job.id, error);
    return { operation: 'fail', receipt: job.row.receipt, failure: failureOf(error, 'fatal') };
  }

  /** No worker will see the job, so its status is recorded here. */
  async #recordFailure(stored: NewJob, error: Error): Promise<void> {
    const job = jobIn(stored);
    if (job !== null) await this.#target.recordEnd(job, { state: 'failed', error });
  }

  #unreadable(row: ReservedItem): Settlement {
    if (decodeItem(row).kind === 'newer') {
      this.#observer.failed(
        null,
        new Error('A job needs a newer version of this package. Upgrade the workers.'),
      );
      return setAside(row);
    }
    const error = new MalformedQueuedJobDataException(
      `The queue "${row.queue}" is an outbox, but holds something else. Check whether another program writes to it.`,
    );
    this.#observer.rejected(row.queue, null, error);
    return { operation: 'fail', receipt: row.receipt, failure: failureOf(error, 'undecodable') };
  }

  /** Waits only for the previous settlements. A row whose settlement fails is relayed again when its lease expires. */
  async #settle(settlements: readonly Settlement[]): Promise<void> {
    const { backend, queue } = this.#outbox;
    await this.#settling;
    this.#settling = settleAll(backend, settlements).catch((error: unknown) =>
      this.#observer.failed(queue, error),
    );
  }
}

function ackOf({ row }: RelayedJob): Settlement {
  return { operation: 'ack', receipt: row.receipt, followUps: [] };
}

/**
 * Shortens the row's lease and lets it expire, which counts up the row's attempts but not the job's. A release with a delay
 * would hide the row among the jobs that are not due yet.
 */
function setAside({ receipt, header }: ReservedItem): Settlement {
  const failures = (Number(header?.attempts) || 0) + 1;
  return { operation: 'extend', receipt, seconds: backoffMs(failures, JOB_BACKOFF) / 1_000 };
}

function duplicateError(): Error {
  return new InvalidQueueArgumentException(
    'The job was dropped when it left the outbox, because another job of its queue had the same unique key.',
  );
}
