import type { Message } from '@aws-sdk/client-sqs';
import {
  type BeforeRedrive,
  InvalidQueueArgumentException,
  QueueNotAdministrableException,
  type RetryAllResult,
} from '../../contract/index.js';
import { type DeadLetterQueues, KEEP_OR_DELETE, type Target } from './dead-letter-queues.js';
import { DeadLetterScan, RETRY_ALL } from './dead-letter-scan.js';
import { RequestFailed } from './errors.js';
import { fieldsOf, headerOf, nameInArn, retryCopy } from './message.js';
import type { SqsQueues } from './queues.js';

/** One call of `failed.retryAll()`. A job is sent to its queue first, and its copy is deleted only once SQS has confirmed that. */
export class Redrive {
  readonly #queues: SqsQueues;
  readonly #deadLetters: DeadLetterQueues;
  readonly #warn: (message: string) => void;
  /** The only queue whose jobs are retried, if there is one. */
  readonly #queue: string | undefined;
  readonly #before: BeforeRedrive;
  /** A job that fails again during the call is not retried a second time. */
  readonly #retriedJobs = new Set<string>();
  /** The name on SQS of each queue's redrive target. */
  readonly #policyTargets = new Map<string, string>();
  readonly #soleSources = new Map<string, Promise<string | null>>();
  readonly #result = { retried: 0, duplicates: 0 };
  #withoutSource = 0;
  /** A job that cannot be retried does not hold up the others. The first error is thrown at the end. */
  readonly #errors: unknown[] = [];

  constructor(
    queues: SqsQueues,
    deadLetters: DeadLetterQueues,
    warn: (message: string) => void,
    call: { readonly queue: string | undefined; readonly before: BeforeRedrive },
  ) {
    this.#queues = queues;
    this.#deadLetters = deadLetters;
    this.#warn = warn;
    this.#queue = call.queue;
    this.#before = call.before;
  }

  async run(): Promise<RetryAllResult> {
    for (const target of await this.#targets()) await this.#scan(target);
    if (this.#withoutSource > 0)
      this.#warn(
        `${RETRY_ALL}: ${this.#withoutSource} of the jobs stay in the dead-letter queue, because their messages do not ` +
          'name their queue. Move them in the AWS console, with a redrive to a custom destination.',
      );
    if (this.#errors.length > 0) throw this.#errors[0];
    return this.#result;
  }

  /** SQS moves jobs to the target of a redrive policy even if `deadLetterQueue` names another queue. */
  async #targets(): Promise<readonly Target[]> {
    const { configured } = this.#deadLetters;
    const targets = new Map(configured && [[configured.sqsName, configured]]);
    for (const queue of this.#queue === undefined ? await this.#ownQueues() : [this.#queue]) {
      const target = await this.#deadLetters.readPolicy(queue);
      if (target instanceof RequestFailed) {
        // A listed queue that is forbidden to us belongs to another application.
        if (this.#queue !== undefined || !target.isPermanent)
          throw this.#queues.translate(target, RETRY_ALL, queue);
      } else if (target !== null && !target.sqsName.endsWith('.fifo')) {
        targets.set(target.sqsName, target);
        this.#policyTargets.set(queue, target.sqsName);
      }
    }
    if (targets.size > 0) return [...targets.values()];
    throw new QueueNotAdministrableException(
      `${RETRY_ALL}: no dead-letter queue was found. ${KEEP_OR_DELETE}`,
    );
  }

  async #ownQueues(): Promise<readonly string[]> {
    const { queuePrefix, deadLetterQueue } = this.#queues.settings;
    // Without a prefix, the list would lead to every dead-letter queue of the account.
    if (deadLetterQueue && queuePrefix === '') return [];
    const names = await this.#queues.list(queuePrefix, RETRY_ALL);
    if (names !== null || deadLetterQueue)
      return (names ?? []).flatMap((name) => this.#queues.ownQueue(name) ?? []);
    throw new InvalidQueueArgumentException(
      `${RETRY_ALL}: the queues cannot be listed, so their redrive policies are unknown. Name the queue, as in ` +
        '{ queue } or --queue=mail, or allow sqs:ListQueues in the account that owns the queues.',
    );
  }

  async #scan(target: Target): Promise<void> {
    const scan = new DeadLetterScan(this.#queues, target);
    try {
      for await (const messages of scan.batches()) {
        const queues = await Promise.all(messages.map((message) => this.#queueToRetry(message, target)));
        const areSent = await Promise.all(
          messages.map((message, place) => queues[place] && this.#retry(message, queues[place])),
        );
        await scan.delete(messages.filter((_, place) => areSent[place]));
      }
    } finally {
      if (!(await scan.close()))
        this.#warn(
          `${RETRY_ALL}: the other messages of "${target.sqsName}" stay hidden for up to 15 minutes. If this recurs, ` +
            'allow sqs:ChangeMessageVisibility on that queue.',
        );
    }
  }

  /** Returns whether the job is certainly back in its queue. */
  async #retry(message: Message, queue: string): Promise<boolean> {
    try {
      const copy = retryCopy(message);
      const after = await this.#before({ queue, header: headerOf(message), body: copy.body });
      if (after === null) {
        this.#result.duplicates += 1;
        return false;
      }
      this.#retriedJobs.add(identityOf(message));
      const [failure = null] = await this.#queues.sendMessages(
        queue,
        [copy],
        this.#queues.settings.retrySends,
      );
      await after(failure === null);
      if (failure !== null) throw this.#queues.translate(failure, RETRY_ALL, queue);
      this.#result.retried += 1;
      return true;
    } catch (error) {
      this.#errors.push(error);
      return false;
    }
  }

  async #queueToRetry(message: Message, target: Target): Promise<string | null> {
    if (this.#retriedJobs.has(identityOf(message))) return null;
    const queue = await this.#queueOf(message, target);
    return this.#queue === undefined || queue === this.#queue ? queue : null;
  }

  /** Returns the queue that a message came from, or null if that is not one of ours. */
  async #queueOf(message: Message, target: Target): Promise<string | null> {
    const { failedQueue, failedSource } = message.MessageAttributes ?? {};
    // SQS sets it when it moves a message. The message's own attributes may then be those of an earlier failure.
    const movedFrom = message.Attributes?.DeadLetterQueueSourceArn;
    if (movedFrom !== undefined) {
      const source = this.#queues.ownQueue(nameInArn(movedFrom));
      return source === this.#queue || isJob(message) ? source : null;
    }
    const queue = failedQueue?.StringValue;
    if (queue !== undefined) {
      const source = failedSource?.StringValue ?? this.#sourceOfOldCopy(queue, target);
      return source !== null && this.#queues.ownQueue(source) === queue ? queue : null;
    }
    if (!isJob(message)) return null;
    const source = await this.#soleSources.getOrInsertComputed(target.sqsName, () =>
      this.#soleSourceOf(target),
    );
    if (source) return this.#queues.ownQueue(source);
    this.#withoutSource += 1;
    return null;
  }

  /**
   * Before 0.7.0, a copy named its queue without the prefix. It is ours if its dead-letter queue has our prefix, and also takes
   * the failed jobs of our queue of that name.
   */
  #sourceOfOldCopy(queue: string, { sqsName }: Target): string | null {
    const isUsed =
      sqsName === this.#deadLetters.configured?.sqsName || sqsName === this.#policyTargets.get(queue);
    return isUsed && this.#queues.ownQueue(sqsName) !== null
      ? this.#queues.settings.queuePrefix + queue
      : null;
  }

  /**
   * Returns the only queue of the account whose redrive policy has this target. A message names no source if its copy had no
   * room for attributes, or if an emulator has moved it.
   */
  async #soleSourceOf(target: Target): Promise<string | null> {
    const sources: string[] = [];
    for (const sqsName of (await this.#queues.list('', RETRY_ALL)) ?? []) {
      const policy = await this.#deadLetters.readPolicy({ sqsName });
      if (policy instanceof RequestFailed) return null;
      if (policy?.sqsName === target.sqsName) sources.push(sqsName);
    }
    return sources.length === 1 ? (sources[0] ?? null) : null;
  }
}

function isJob({ Body = '' }: Message): boolean {
  const fields = fieldsOf(Body);
  return ['id', 'class', 'pushedAt'].every((name) => typeof fields[name] === 'string');
}

/** A retry keeps both fields. A batch's own retry pushes a job with the same id and a later time. */
function identityOf(message: Message): string {
  const { Body = '' } = message;
  const { id, pushedAt } = fieldsOf(Body);
  return isJob(message) ? `${id} ${pushedAt}` : Body;
}
