import { ok, warning } from '../../contract/findings.js';
import {
  BASIC_CAPABILITIES,
  type Capabilities,
  ConnectionFailed,
  type DiagnosingBackend,
  type Finding,
  type LocatedBackend,
  type Location,
  type NewJob,
  OutcomeUnknown,
  type QueueCounts,
  type ReservedItem,
  ServerRefused,
  type ServerReport,
  type ServerUse,
  type Settlement,
  type SettleOutcome,
  type StoreOutcome,
  type WaitOptions,
} from '../../contract/index.js';
import { timed } from '../../contract/request-timing.js';
import { BATCH_ENTRIES, MAX_VISIBILITY_SECONDS } from './message.js';
import { SqsQueues } from './queues.js';
import { Receiver } from './receive.js';
import { Settler } from './settle.js';
import type { SqsSettings } from './sqs.options.js';
import { Sender } from './store.js';

export const SQS_CAPABILITIES: Capabilities = {
  ...BASIC_CAPABILITIES,
  maxPushDelaySeconds: 900,
  maxReleaseDelaySeconds: MAX_VISIBILITY_SECONDS,
  delayGranularitySeconds: 1,
  extend: true,
};

/** Stores jobs as messages in standard queues. The visibility timeout is the lease. */
export class SqsBackend implements DiagnosingBackend, LocatedBackend {
  readonly driver = 'sqs';
  readonly capabilities = SQS_CAPABILITIES;
  readonly settlesBeforeReserve = true;
  readonly settlesBeforeReserveOfAnyQueue = true;
  /** The SDK has 50 sockets by default, and pushes and settlements must not wait for one behind long polls. */
  readonly maxLongPolls = 32;
  readonly deliveriesPerRequest = BATCH_ENTRIES;
  readonly leaseSeconds: number;
  readonly idlePollSeconds: number;
  readonly keepsFailedElsewhere: boolean;
  readonly whyNot = {
    clear:
      'The PurgeQueue action of SQS also deletes running jobs, and jobs that are pushed in the next minute. If that is ' +
      'acceptable, purge the queue in the AWS console.',
    failedJobs:
      'SQS shows a message only by delivering it, so failed jobs cannot be listed. Set `deadLetterQueue` to keep ' +
      'them, and read that queue in the AWS console.',
  };
  readonly #queues: SqsQueues;
  readonly #sender: Sender;
  readonly #receiver: Receiver;
  readonly #settler: Settler;

  /** `now` returns the milliseconds of a monotonic clock. */
  constructor(settings: SqsSettings, warn: (message: string) => void, now = (): number => performance.now()) {
    this.leaseSeconds = settings.leaseSeconds;
    this.idlePollSeconds = settings.idlePollSeconds ?? settings.waitTimeSeconds;
    this.keepsFailedElsewhere = settings.deadLetterQueue !== undefined;
    this.#queues = new SqsQueues(settings, now);
    this.#settler = new Settler(this.#queues);
    this.#sender = new Sender(this.#queues);
    this.#receiver = new Receiver(this.#queues, this.#settler, warn);
  }

  /** Every request to SQS needs a queue, so SQS is contacted only if a dead-letter queue is set. */
  async connect(): Promise<void> {
    const { transport, settings } = this.#queues;
    await transport.prepare();
    if (settings.deadLetterQueue !== undefined)
      await this.#queues.check(settings.deadLetterQueue, 'connect()');
  }

  async describeLocation(): Promise<Location> {
    const { transport, settings } = this.#queues;
    return { ...(await transport.location()), account: settings.accountId, prefix: settings.queuePrefix };
  }

  store(jobs: readonly NewJob[]): Promise<readonly StoreOutcome[]> {
    return this.#sender.store(jobs);
  }

  checkJobs(jobs: readonly NewJob[]): Error | null {
    return this.#sender.check(jobs);
  }

  reserve(queues: readonly string[], limit: number): Promise<readonly ReservedItem[]> {
    return this.#receiver.reserve(queues, limit);
  }

  waitForWork(queues: readonly string[], options: WaitOptions): Promise<readonly ReservedItem[]> {
    return this.#receiver.waitForWork(queues, options);
  }

  settle(settlements: readonly Settlement[]): Promise<readonly SettleOutcome[]> {
    return Promise.all(settlements.map((settlement) => this.#settler.settle(settlement)));
  }

  async count(queue: string): Promise<QueueCounts> {
    const { Attributes } = await this.#queues.request(queue, 'count()', (QueueUrl) =>
      this.#queues.transport.send('GetQueueAttributes', {
        QueueUrl,
        AttributeNames: [
          'ApproximateNumberOfMessages',
          'ApproximateNumberOfMessagesDelayed',
          'ApproximateNumberOfMessagesNotVisible',
        ],
      }),
    );
    return {
      ready: Number(Attributes?.ApproximateNumberOfMessages ?? 0),
      delayed: Number(Attributes?.ApproximateNumberOfMessagesDelayed ?? 0),
      // This includes jobs that wait for a delayed retry, because SQS only knows that they are hidden.
      reserved: Number(Attributes?.ApproximateNumberOfMessagesNotVisible ?? 0),
      failed: null,
      oldestReadySeconds: null,
      paused: false,
    };
  }

  /** Checks that SQS responds, which `connect()` may not have done. */
  async diagnose(queues: readonly string[]): Promise<readonly Finding[]> {
    const queue = queues[0] ?? this.#queues.settings.deadLetterQueue;
    if (queue === undefined) {
      const message = 'SQS was not contacted, because every request needs a queue and none was named';
      return [warning('server', message, 'name a queue, as in --queue=mail')];
    }
    await this.#queues.check(queue, 'diagnose()').catch((error: unknown) => {
      // A rejection is a response too. The check of the queue reports it.
      if (!(error instanceof ServerRefused)) throw error;
    });
    return [ok('server', `SQS responds for the queue "${queue}"`)];
  }

  async checkServer({ queue = this.#queues.anyQueue }: ServerUse): Promise<ServerReport> {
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
