import { QueueConfigurationException, ServerRefused } from '../../contract/index.js';
import { orUndefined } from '../../internal/or-undefined.js';
import { RequestFailed, whyCopyRejected } from './errors.js';
import { nameInArn } from './message.js';
import type { QueueRef, SqsQueues } from './queues.js';

export const KEEP_OR_DELETE =
  'Give the queue a redrive policy, or set deadLetterQueue (QUEUE_SQS_DEAD_LETTER_QUEUE) to the name of a standard ' +
  'queue. To delete failed jobs on purpose, set it to false.';

/** A dead-letter queue, which can lie outside our prefix. SQS keeps it in the account and region of its sources. */
export type Target = Exclude<QueueRef, string>;

/** Finds the place for the failed jobs of each queue: the option `deadLetterQueue`, or else its redrive policy. */
export class DeadLetterQueues {
  readonly #queues: SqsQueues;
  /** The latest target that each queue's policy was seen to have. */
  readonly #known = new Map<string, Target>();
  readonly #lookups = new Map<string, Promise<Target | Error>>();
  /** Whether each queue that a worker has asked for has passed its check. */
  readonly #hasPassed = new Map<string, boolean>();

  constructor(queues: SqsQueues) {
    this.#queues = queues;
  }

  get configured(): Target | null {
    const { deadLetterQueue } = this.#queues.settings;
    return deadLetterQueue ? { sqsName: this.#queues.nameOf(deadLetterQueue) } : null;
  }

  /** See `DeadLetterBackend`. A queue that is missing or forbidden does not stop the others, and is checked once it works. */
  async require(queues: readonly string[]): Promise<void> {
    if (this.#queues.settings.deadLetterQueue !== undefined) return;
    const unchecked = queues.filter((queue) => this.#hasPassed.get(queue) !== true);
    for (const queue of unchecked) this.#hasPassed.set(queue, false);
    await Promise.all(
      unchecked.map(async (queue) => {
        const failure = await this.#queues.tryRequest(queue, async () => null);
        if (failure === null) return this.#check(queue);
        if (!failure.isPermanent) throw this.#queues.translate(failure, 'connect()', queue);
      }),
    );
  }

  isUnchecked(queue: string): boolean {
    return this.#hasPassed.get(queue) === false;
  }

  /** Checks a queue for a worker that is already running, which then skips only that queue. */
  async checkLate(queue: string): Promise<void> {
    await this.#queues.check(queue, 'reserve()');
    await this.#check(queue).catch((error: unknown) => {
      throw error instanceof QueueConfigurationException ? new ServerRefused(error.message) : error;
    });
  }

  /**
   * Returns where a failed job goes now, or why that is unknown: a `QueueConfigurationException`, or the error of an outage.
   * If the policy has been removed or cannot be read, its last target still keeps the job.
   */
  async targetOf(queue: string): Promise<Target | Error> {
    const target = this.configured ?? (await this.#sharedLookUp(queue));
    return target instanceof Error ? (this.#known.get(queue) ?? target) : target;
  }

  /** Returns the target of a queue's redrive policy, or null if it has none. */
  async readPolicy(queue: QueueRef): Promise<Target | RequestFailed | null> {
    const attributes = await this.#queues.attributes(queue, ['RedrivePolicy']);
    if (attributes instanceof RequestFailed) return attributes;
    const sqsName = orUndefined(() =>
      nameInArn(JSON.parse(attributes.RedrivePolicy ?? '').deadLetterTargetArn),
    );
    return sqsName ? { sqsName } : null;
  }

  async #check(queue: string): Promise<void> {
    const target = await this.#sharedLookUp(queue);
    if (target instanceof Error) throw target;
    const failure = await this.#queues.tryRequest(target, async () => null);
    if (failure?.isPermanent) throw this.#noPlace(queue, whyCopyRejected(failure, target.sqsName));
    if (failure !== null) throw this.#queues.translate(failure, 'connect()', target);
    this.#hasPassed.set(queue, true);
  }

  #sharedLookUp(queue: string): Promise<Target | Error> {
    return this.#lookups.getOrInsertComputed(queue, () =>
      this.#lookUp(queue).finally(() => this.#lookups.delete(queue)),
    );
  }

  async #lookUp(queue: string): Promise<Target | Error> {
    const target = await this.readPolicy(queue);
    if (target instanceof RequestFailed) {
      if (!target.isPermanent || target.isMissingQueue)
        return this.#queues.translate(target, 'Reading the redrive policy', queue);
      const problem = `Its redrive policy cannot be read (${target.serviceError?.code}).`;
      return this.#noPlace(
        queue,
        `${problem} Allow sqs:GetQueueAttributes on the queue, or set deadLetterQueue.`,
      );
    }
    if (target === null) return this.#noPlace(queue, KEEP_OR_DELETE);
    if (target.sqsName.endsWith('.fifo'))
      return this.#noPlace(
        queue,
        `Its redrive policy names the FIFO queue "${target.sqsName}". Use a standard queue.`,
      );
    this.#known.set(queue, target);
    return target;
  }

  #noPlace(queue: string, advice: string): Error {
    return new QueueConfigurationException(
      `sqs(): the queue "${this.#queues.nameOf(queue)}" has no place for failed jobs. ${advice}`,
    );
  }
}
