import {
  ConnectionFailed,
  type FailedJobsPage,
  type FailedJobsQuery,
  InvalidQueueArgumentException,
  MAX_FAILED_SCAN,
  type NewBody,
  type RetryAllResult,
  type RetryOutcome,
  ServerRefused,
  type StoredFailedJob,
} from '../../contract/index.js';
import { Batchers } from '../../internal/batcher.js';
import { sleep } from '../../internal/time.js';
import type { Connection } from './connection.js';
import { retriedHeaders } from './dead-letter-message.js';
import {
  type DeadLetter,
  findDeadQueues,
  type NextLetter,
  Reader,
  sum,
  takeOldest,
} from './dead-letter-queues.js';
import { briefTimeoutMs } from './declarations.js';
import { translateErrors } from './errors.js';
import { levelOf, receivedContent } from './message.js';
import { sendMessage } from './publish.js';
import type { Session } from './session.js';
import { deadQueue, workQueueName } from './topology.js';

/** Retrying all jobs publishes this many at once, or fewer if they reach the size. */
const BATCH_JOBS = 200;
const BATCH_BYTES = 4 * 1_024 * 1_024;

const REQUEUE_POLL_MS = 5;

interface Lookup {
  readonly id: string;
  readonly use: ((letter: DeadLetter) => Promise<void>) | undefined;
}

/** Selects the oldest failed jobs: those from before a time, and those that `keep` newer ones follow. */
interface Trim {
  readonly before: number;
  readonly keep: number;
  /** The most jobs to read. */
  readonly limit: number;
}

type Found = Promise<StoredFailedJob | null>;

/**
 * The operations on failed jobs, oldest first. RabbitMQ shows a message only by delivering it, so a scan holds what it has
 * read until it ends. Operations on one queue run one after another, because none can see what another holds.
 */
export class RabbitMqFailedJobs {
  readonly #receiving: Connection;
  readonly #publishing: Connection;
  readonly #onRetried: (queue: string) => void;
  /** For each queue, the end of its last operation. */
  readonly #locks = new Map<string, Promise<unknown>>();
  readonly #lookups = new Batchers<Lookup, Found>((queue) => ({
    overlap: 'never',
    keyOf: ({ id }) => id,
    send: (lookups) => this.#findAll(queue, lookups),
  }));

  constructor(receiving: Connection, publishing: Connection, onRetried: (queue: string) => void) {
    this.#receiving = receiving;
    this.#publishing = publishing;
    this.#onRetried = onRetried;
  }

  async list({ queue, limit }: FailedJobsQuery): Promise<FailedJobsPage> {
    let jobs: StoredFailedJob[] = [];
    await this.#scan(required(queue), async (next) => {
      jobs = (await nextBatch(next, Math.min(limit, MAX_FAILED_SCAN), Infinity)).map(({ job }) => job);
      return jobs.length > 0;
    });
    return { jobs, cursor: null };
  }

  /** Calls `use` with the job of that id and returns the job, or returns null if there is none. */
  async find(id: string, queue?: string, use?: Lookup['use']): Promise<StoredFailedJob | null> {
    return this.#lookups.of(required(queue)).add({ id, use });
  }

  /** Serves concurrent lookups with one scan. An error rejects only the lookups that it concerns. */
  async #findAll(queue: string, lookups: readonly Lookup[]): Promise<Found[]> {
    const missing = new Map(lookups.map((lookup) => [lookup.id, lookup]));
    const found = new Map<string, Found>();
    const scanning = this.#scan(queue, async (next) => {
      for (let read = 0; read < MAX_FAILED_SCAN && missing.size > 0; read += 1) {
        const letter = await next();
        if (letter === null) break;
        const { job } = letter;
        const lookup = missing.get(job.id);
        if (lookup === undefined) continue;
        missing.delete(job.id);
        const using = Promise.resolve(lookup.use?.(letter)).then(() => job);
        found.set(job.id, using);
        await Promise.allSettled([using]);
      }
      return missing.size === 0;
    });
    await Promise.allSettled([scanning]);
    return lookups.map(({ id }) => found.get(id) ?? scanning.then(() => null));
  }

  async retry(id: string, queue?: string, serial?: number, replacement?: NewBody): Promise<RetryOutcome> {
    const isWanted = ({ header }: StoredFailedJob) => serial === undefined || header?.serial === serial;
    const job = await this.find(id, queue, async (letter) => {
      if (isWanted(letter.job)) await this.#republish(letter, replacement);
    });
    return job !== null && isWanted(job) ? 'retried' : 'missing';
  }

  async retryAll(queue?: string, onRetried?: (id: string) => void): Promise<RetryAllResult> {
    let retried = 0;
    await this.#scan(required(queue), async (next) => {
      for (;;) {
        const batch = await nextBatch(next, BATCH_JOBS, BATCH_BYTES);
        if (batch.length === 0) return retried > 0;
        // All of them must end before the scan does, or a job that was published would stay among the failed jobs.
        const results = await Promise.allSettled(batch.map((letter) => this.#republish(letter)));
        for (const result of results) if (result.status === 'rejected') throw result.reason;
        for (const { job } of batch) onRetried?.(job.id);
        retried += batch.length;
      }
    });
    return { retried, duplicates: 0 };
  }

  async forget(id: string, queue?: string): Promise<boolean> {
    return (await this.find(id, queue, (letter) => remove(letter, 'forget()'))) !== null;
  }

  async flush(queue?: string): Promise<number> {
    let purged = 0;
    await this.#withLock(required(queue), async (session, names) => {
      for (const name of names) purged += await session.withPassiveChannel((channel) => channel.purge(name));
      return purged > 0;
    });
    return purged;
  }

  /**
   * Deletes from the oldest job on, and stops at the first one that stays. `keptAt` is when that job failed, or null if the
   * scan did not reach one. Each job is judged by the count that came with it, so concurrent calls never delete too many.
   */
  async trim(queue: string | undefined, { before, keep, limit }: Trim, onDeleted?: (body: Buffer) => void) {
    let deleted = 0;
    let keptAt = null as number | null;
    await this.#scan(required(queue), async (next) => {
      for (let read = 0; read < limit && keptAt === null; read += 1) {
        const letter = await next();
        if (letter === null) break;
        // A message from another program has no time, and may be new.
        const failedAt = letter.job.failedAt.getTime() || null;
        if (letter.newer >= keep || (failedAt ?? Infinity) < before) {
          await remove(letter, 'flush()');
          onDeleted?.(letter.message.content);
          deleted += 1;
        } else keptAt = failedAt;
      }
      return deleted > 0 || keptAt !== null;
    });
    return { deleted, keptAt };
  }

  /** `use` returns whether it found anything. It is called again if a quorum queue was still starting. */
  #scan(queue: string, use: (next: NextLetter) => Promise<boolean>): Promise<void> {
    return this.#withLock(queue, async (session, names) => {
      const workQueue = workQueueName(session.settings.queuePrefix, queue);
      const readers: Reader[] = [];
      try {
        for (const name of names)
          readers.push(new Reader(await session.openDeliveryChannel(), name, queue, workQueue));
        return await use(() => takeOldest(readers));
      } finally {
        const left = await Promise.all(readers.map((reader) => reader.close()));
        // The scan has its result even if this fails. The next operation reports a lost connection.
        await this.#waitForRequeue(session, queue, sum(left)).catch(() => undefined);
      }
    });
  }

  #withLock(
    queue: string,
    work: (session: Session, names: readonly string[]) => Promise<boolean>,
  ): Promise<void> {
    const run = async (session: Session): Promise<void> => {
      const { names, isComplete } = await findDeadQueues(session, queue);
      const isFound = await work(session, names);
      if (!isComplete) this.#reportIncomplete(queue, isFound);
    };
    const done = (this.#locks.get(queue) ?? Promise.resolve()).then(() => this.#receiving.whenStarted(run));
    const release = (): void => {
      if (this.#locks.get(queue) === lock) this.#locks.delete(queue);
    };
    const lock = done.then(release, release);
    this.#locks.set(queue, lock);
    return translateErrors('failed jobs', done);
  }

  /** An empty result is an error, because the jobs may be in the queue that could not be read. */
  #reportIncomplete(queue: string, isFound: boolean): void {
    const message =
      `The dead-letter queue "${deadQueue(this.#receiving.settings, queue).name}" is unavailable, so its failed jobs ` +
      'were left out. Try again when its RabbitMQ node is running.';
    if (!isFound) throw new ServerRefused(message);
    this.#receiving.warn(message);
  }

  /**
   * RabbitMQ confirms that a channel is closed before it requeues the channel's messages, so the next operation could
   * miss them. The wait is brief, because another process may have taken them.
   */
  async #waitForRequeue(session: Session, queue: string, expected: number): Promise<void> {
    if (expected === 0) return;
    const giveUpAt = performance.now() + briefTimeoutMs(session.settings);
    while ((await findDeadQueues(session, queue)).messages < expected && performance.now() < giveUpAt) {
      await sleep(REQUEUE_POLL_MS);
    }
  }

  /** A crash between the publish and the removal leaves the job in both queues, but never loses it. */
  async #republish(letter: DeadLetter, replacement?: NewBody): Promise<void> {
    const { queue } = letter.job;
    const { content, contentType, headers } = receivedContent(letter.message);
    const sent = await sendMessage(this.#publishing, 'retry()', {
      queue,
      to: 'work',
      delaySeconds: 0,
      content: replacement ? Buffer.from(replacement.body) : content,
      contentType,
      level: levelOf({ priority: headers?.['priority'] }, this.#publishing.settings.maxPriority),
      headers: { ...retriedHeaders(headers), ...(replacement && { v: replacement.v }) },
    });
    if (sent.status !== 'applied') throw sent.error;
    this.#onRetried(queue);
    await remove(letter, 'retry()');
  }
}

async function nextBatch(next: NextLetter, maxJobs: number, maxBytes: number): Promise<DeadLetter[]> {
  const batch: DeadLetter[] = [];
  for (let bytes = 0; batch.length < maxJobs && bytes < maxBytes;) {
    const letter = await next();
    if (letter === null) break;
    batch.push(letter);
    bytes += letter.message.content.length;
  }
  return batch;
}

async function remove({ message, channel }: DeadLetter, action: string): Promise<void> {
  if (await channel.ack(message)) return;
  throw new ConnectionFailed(
    `${action}: the channel closed before the job was removed from the dead-letter queue. It is still listed as failed.`,
    { cause: channel.lost.reason },
  );
}

function required(queue: string | undefined): string {
  if (queue !== undefined) return queue;
  throw new InvalidQueueArgumentException(
    'RabbitMQ keeps the failed jobs of each queue separately. Pass the name of a queue.',
  );
}
