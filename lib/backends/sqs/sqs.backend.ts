import {
  BASIC_CAPABILITIES,
  type BeforeRedrive,
  type Capabilities,
  type ClaimingOptions,
  ConnectionFailed,
  type DeadLetterBackend,
  type DiagnosingBackend,
  type Finding,
  type LocatedBackend,
  type Location,
  type NewJob,
  OutcomeUnknown,
  type QueueCounts,
  type ReservedItem,
  type RetryAllResult,
  type ServerReport,
  type ServerUse,
  type Settlement,
  type SettleOutcome,
  type StoreOutcome,
  type WaitOptions,
} from '../../contract/index.js';
import { timed } from '../../contract/request-timing.js';
import { DeadLetterQueues } from './dead-letter-queues.js';
import { diagnoseSqs } from './diagnose.js';
import { RequestFailed } from './errors.js';
import { BATCH_ENTRIES, MAX_VISIBILITY_SECONDS } from './message.js';
import { type QueueRef, SqsQueues } from './queues.js';
import { asSqsReceipt } from './receipt.js';
import { Receiver } from './receive.js';
import { Redrive } from './redrive.js';
import { Settler } from './settle.js';
import type { SqsSettings } from './sqs.options.js';
import { Sender } from './store.js';

export const SQS_CAPABILITIES: Capabilities = {
  ...BASIC_CAPABILITIES,
  maxPushDelaySeconds: 900,
  maxReleaseDelaySeconds: MAX_VISIBILITY_SECONDS,
  delayGranularitySeconds: 1,
  failedJobs: 'elsewhere',
  extend: true,
};

/** Stores jobs as messages in standard queues. The visibility timeout is the lease. */
export class SqsBackend implements DeadLetterBackend, DiagnosingBackend, LocatedBackend {
  readonly driver = 'sqs';
  readonly capabilities: Capabilities;
  readonly settlesBeforeReserve = true;
  readonly settlesBeforeReserveOfAnyQueue = true;
  /** The SDK has 50 sockets by default, and pushes and settlements must not wait for one behind long polls. */
  readonly maxLongPolls = 32;
  readonly deliveriesPerRequest = BATCH_ENTRIES;
  readonly leaseSeconds: number;
  readonly idlePollSeconds: number;
  readonly whyNot = {
    clear:
      'The PurgeQueue action of SQS also deletes running jobs, and jobs that are pushed in the next minute. If that is ' +
      'acceptable, purge the queue in the AWS console.',
    failedJobs:
      'SQS shows a message only by delivering it, so failed jobs cannot be listed or selected. Retry them all ' +
      'with failed.retryAll() or `failed retry --all`, and read or purge the dead-letter queue in the AWS console.',
  };
  readonly #queues: SqsQueues;
  readonly #sender: Sender;
  readonly #receiver: Receiver;
  readonly #settler: Settler;
  readonly #deadLetters: DeadLetterQueues;
  readonly #warn: (message: string) => void;
  #lastRedrive: Promise<unknown> = Promise.resolve();

  /** `now` returns the milliseconds of a monotonic clock. */
  constructor(settings: SqsSettings, warn: (message: string) => void, now = (): number => performance.now()) {
    this.leaseSeconds = settings.leaseSeconds;
    this.idlePollSeconds = settings.idlePollSeconds ?? settings.waitTimeSeconds;
    this.capabilities =
      settings.deadLetterQueue === false ? { ...SQS_CAPABILITIES, failedJobs: 'no' } : SQS_CAPABILITIES;
    this.#warn = warn;
    this.#queues = new SqsQueues(settings, now);
    this.#deadLetters = new DeadLetterQueues(this.#queues);
    this.#settler = new Settler(this.#queues, this.#deadLetters);
    this.#sender = new Sender(this.#queues);
    this.#receiver = new Receiver(this.#queues, this.#settler, this.#deadLetters, warn);
  }

  /** Every request to SQS needs a queue, so SQS is contacted only if a dead-letter queue is set. */
  async connect(): Promise<void> {
    const { transport, settings } = this.#queues;
    await transport.prepare();
    if (settings.deadLetterQueue) await this.#queues.check(settings.deadLetterQueue, 'connect()');
  }

  async describeLocation(): Promise<Location> {
    const { transport, settings } = this.#queues;
    return { ...(await transport.location()), account: settings.accountId, prefix: settings.queuePrefix };
  }

  store(jobs: readonly NewJob[]): Promise<readonly StoreOutcome[]> {
    for (const { queue, keepsAttempts, delaySeconds } of jobs)
      if (keepsAttempts && delaySeconds === 0) this.#receiver.expectJob(queue);
    return this.#sender.store(jobs);
  }

  checkJobs(jobs: readonly NewJob[]): Error | null {
    return this.#sender.check(jobs);
  }

  reserve(
    queues: readonly string[],
    limit: number,
    options?: ClaimingOptions,
  ): Promise<readonly ReservedItem[]> {
    return this.#receiver.reserve(queues, limit, options?.isRepeated === false);
  }

  waitForWork(queues: readonly string[], options: WaitOptions): Promise<readonly ReservedItem[]> {
    return this.#receiver.waitForWork(queues, options);
  }

  settle(settlements: readonly Settlement[]): Promise<readonly SettleOutcome[]> {
    for (const each of settlements)
      if ('delaySeconds' in each && each.delaySeconds === 0)
        this.#receiver.expectJob(asSqsReceipt(each.receipt).queue);
    return Promise.all(settlements.map((settlement) => this.#settler.settle(settlement)));
  }

  requireDeadLetterQueues(queues: readonly string[]): Promise<void> {
    return this.#deadLetters.require(queues);
  }

  /** Two scans of one dead-letter queue would hide its messages from each other, so the calls take turns. */
  redrive(queue: string | undefined, before: BeforeRedrive): Promise<RetryAllResult> {
    const redrive = new Redrive(this.#queues, this.#deadLetters, this.#warn, { queue, before });
    const result = this.#lastRedrive.then(() => redrive.run());
    this.#lastRedrive = result.catch(() => undefined);
    return result;
  }

  async count(queue: QueueRef): Promise<QueueCounts> {
    const attributes = await this.#queues.attributes(queue, [
      'ApproximateNumberOfMessages',
      'ApproximateNumberOfMessagesDelayed',
      'ApproximateNumberOfMessagesNotVisible',
    ]);
    if (attributes instanceof RequestFailed) throw this.#queues.translate(attributes, 'count()', queue);
    return {
      ready: Number(attributes.ApproximateNumberOfMessages ?? 0),
      delayed: Number(attributes.ApproximateNumberOfMessagesDelayed ?? 0),
      // This includes jobs that wait for a delayed retry, because SQS only knows that they are hidden.
      reserved: Number(attributes.ApproximateNumberOfMessagesNotVisible ?? 0),
      failed: null,
      oldestReadySeconds: null,
      paused: false,
    };
  }

  diagnose(queues: readonly string[]): Promise<readonly Finding[]> {
    return diagnoseSqs(this.#queues, queues);
  }

  async checkServer(use: ServerUse): Promise<ServerReport> {
    const queue = use.queue ?? this.#queues.anyQueue;
    const write = { status: 'skipped', reason: 'SQS cannot test a write without storing a message' } as const;
    if (queue === undefined) return { read: { status: 'skipped', reason: 'no queue was named' }, write };
    const count = (): Promise<unknown> =>
      this.count(queue).catch((error: unknown) => {
        // Any other error is a response, which the check of that queue reports.
        if (error instanceof ConnectionFailed || error instanceof OutcomeUnknown) throw error;
      });
    return { read: await timed(count), write };
  }

  close(): Promise<void> {
    return this.#queues.transport.close();
  }
}
