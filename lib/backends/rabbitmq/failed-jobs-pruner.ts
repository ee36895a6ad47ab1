import { MAX_DELAY_SECONDS, MAX_FAILED_SCAN, retentionOf, RetentionWarnings } from '../../contract/index.js';
import { endsWithin, within } from '../../internal/deadline.js';
import { sleep } from '../../internal/time.js';
import type { Connection } from './connection.js';
import { findDeadQueues } from './dead-letter-queues.js';
import { replyCodeOf, RESOURCE_LOCKED, translateErrors } from './errors.js';
import type { RabbitMqFailedJobs } from './failed-jobs.js';
import type { RabbitMqReceipt } from './settle.js';
import { pruningLockName, workQueueName } from './topology.js';

/** The failures of this time share one run. */
const PAUSE_MS = 1_000;

/**
 * Deletes the failed jobs that retention no longer covers, in the background after a failure. The broker's own limits are
 * arguments of a queue, and an existing dead-letter queue rejects a declaration with new ones.
 */
export class FailedJobsPruner {
  readonly #connection: Connection;
  readonly #failed: RabbitMqFailedJobs;
  readonly #warnings: RetentionWarnings;
  readonly #onDeleted: (body: Buffer) => void;
  /** The queues that have had a failure since they were last pruned. */
  readonly #due = new Set<string>();
  /** For each queue, when its oldest known job failed. A read hides a job from other readers, so it is avoided. */
  readonly #oldest = new Map<string, number>();
  #running: { readonly ended: Promise<unknown>; readonly hurry: AbortController } | undefined;
  #hasWarned = false;

  constructor(connection: Connection, failed: RabbitMqFailedJobs, onDeleted: (body: Buffer) => void) {
    this.#onDeleted = onDeleted;
    this.#connection = connection;
    this.#failed = failed;
    this.#warnings = new RetentionWarnings((message) => connection.warn(message));
  }

  noteFailure({ queue, message }: RabbitMqReceipt, isApplied: boolean): void {
    const limits = retentionOf(this.#connection.settings.failedJobs, queue);
    if (limits === null && isApplied) this.#onDeleted(message.content);
    if (limits === null) return;
    if (limits.maxAgeSeconds >= MAX_DELAY_SECONDS && limits.maxCount >= Number.MAX_SAFE_INTEGER) return;
    this.#due.add(queue);
    if (this.#running !== undefined) return;
    const hurry = new AbortController();
    // Only a logger that throws can end a run early.
    const ended = this.#run(hurry.signal).catch(() => (this.#running = undefined));
    this.#running = { hurry, ended };
  }

  /** Prunes what is due without a pause. Call before the connection closes. */
  async finish(): Promise<void> {
    const running = this.#running;
    running?.hurry.abort();
    if (running !== undefined) await endsWithin(this.#connection.settings.confirmTimeoutMs, running.ended);
    this.#due.clear();
    this.#warnings.close();
  }

  async #run(hurry: AbortSignal): Promise<void> {
    while (this.#due.size > 0) {
      const queues = [...this.#due];
      this.#due.clear();
      let hasMore = false;
      for (const queue of queues) {
        const outcome = await translateErrors('failed jobs', this.#prune(queue)).catch((error: unknown) =>
          this.#warnOnce(error),
        );
        if (hurry.aborted) continue;
        if (outcome === 'more' || outcome === 'locked') this.#due.add(queue);
        hasMore ||= outcome === 'more';
      }
      if (!hasMore) await sleep(PAUSE_MS, hurry);
    }
    this.#running = undefined;
  }

  /** Deletes one batch. */
  async #prune(queue: string): Promise<'done' | 'more' | 'locked'> {
    const { maxAgeSeconds = Infinity, maxCount: keep = Infinity } =
      retentionOf(this.#connection.settings.failedJobs, queue) ?? {};
    const before = Date.now() - maxAgeSeconds * 1_000;
    const found = await this.#connection.whenStarted((session) => findDeadQueues(session, queue));
    if (!found.isComplete || (found.messages <= keep && (this.#oldest.get(queue) ?? 0) >= before))
      return 'done';
    const trimmed = await this.#withLock(queue, () =>
      this.#failed.trim(queue, { before, keep, limit: MAX_FAILED_SCAN }, this.#onDeleted),
    );
    if (trimmed === null) return 'locked';
    this.#oldest.set(queue, trimmed.keptAt ?? 0);
    this.#warnings.deleted(queue, trimmed.deleted);
    this.#hasWarned = false;
    return trimmed.deleted === MAX_FAILED_SCAN ? 'more' : 'done';
  }

  /**
   * Returns null if another worker has the lock. Concurrent readers shuffle a quorum queue, and a later run would then
   * delete newer jobs before older ones.
   */
  async #withLock<T>(queue: string, work: () => Promise<T>): Promise<T | null> {
    const { queueType, queuePrefix, confirmTimeoutMs } = this.#connection.settings;
    if (queueType === 'classic') return work();
    const name = pruningLockName(workQueueName(queuePrefix, queue));
    const lock = await (await this.#connection.session()).openDeliveryChannel();
    try {
      const options = { exclusive: true, durable: false, arguments: { 'x-queue-type': 'classic' } };
      await within(confirmTimeoutMs, lock.channel.assertQueue(name, options));
      return await work();
    } catch (error) {
      if (replyCodeOf(error) !== RESOURCE_LOCKED) throw error;
      return null;
    } finally {
      // If this fails, the lock ends with the connection.
      if (!lock.closed) await within(confirmTimeoutMs, lock.channel.deleteQueue(name)).catch(() => undefined);
      await lock.close();
    }
  }

  #warnOnce(error: unknown): void {
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    this.#connection.warn(
      `rabbitmq(): could not delete old failed jobs (${String(error)}). The cleanup runs again when the next job fails.`,
    );
  }
}
