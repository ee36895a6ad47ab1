import type { ConsumeMessage, Message } from 'amqplib';
import {
  type ConsumeOptions,
  type Consumption,
  type ReservedItem,
  ServerRefused,
  UNSTARTED_MARK,
  WAKE_MARK,
} from '../../contract/index.js';
import { within } from '../../internal/deadline.js';
import { utf8Text } from '../../internal/utf8.js';
import type { Connection } from './connection.js';
import type { DeliveryChannel } from './delivery-channel.js';
import { isMissing } from './errors.js';
import { carriedHeaders, readHeader } from './message.js';
import type { Session } from './session.js';
import { RabbitMqReceipt } from './settle.js';
import { workQueueName } from './topology.js';

/** amqplib sends these requests one after another, each as soon as the previous one has its response. */
const MAX_GETS_AT_ONCE = 20;
/** AMQP stores the prefetch count in two bytes. */
const MAX_PREFETCH = 65_535;

export async function reserveJobs(
  connection: Connection,
  queues: readonly string[],
  limit: number,
): Promise<readonly ReservedItem[]> {
  let items: ReservedItem[] = [];
  const dropLost = (): ReservedItem[] => (items = items.filter(({ lost }) => lost?.aborted !== true));
  for (const queue of queues) {
    if (items.length >= limit) break;
    try {
      await withWorkQueue(connection, queue, (session) => poll(session, queue, limit, dropLost()));
    } catch (error) {
      // Jobs that were delivered must reach the caller. The next poll meets the error again.
      if (dropLost().length === 0) throw error;
      break;
    }
  }
  return items;
}

/** Adds deliveries to `items`, so that the caller has them even if a later request fails. */
async function poll(session: Session, queue: string, limit: number, items: ReservedItem[]): Promise<void> {
  const channel = await session.pollChannel(queue);
  const name = workQueueName(session.settings.queuePrefix, queue);
  const take = (message: Message): void => void items.push(reservedItem(session, queue, channel, message));
  while (items.length < limit) {
    const first = await channel.get(name);
    if (first === null) return;
    take(first);
    // A request that finds nothing costs as much as any other, so ask only for the messages that were waiting.
    const more = Math.min(limit - items.length, first.fields.messageCount, MAX_GETS_AT_ONCE);
    const results = await Promise.allSettled(Array.from({ length: more }, () => channel.get(name)));
    for (const result of results)
      if (result.status === 'fulfilled' && result.value !== null) take(result.value);
    for (const result of results) if (result.status === 'rejected') throw result.reason;
  }
}

export async function hasReadyJobs(session: Session, queue: string): Promise<boolean> {
  const { queuePrefix, confirmTimeoutMs } = session.settings;
  const { channel } = await session.pollChannel(queue);
  const { messageCount } = await within(
    confirmTimeoutMs,
    channel.checkQueue(workQueueName(queuePrefix, queue)),
  );
  return messageCount > 0;
}

/** Starts a consumer on its own channel. */
export async function openConsumer(
  session: Session,
  queue: string,
  { prefetch, onItem, onLost }: ConsumeOptions,
): Promise<Consumption> {
  const { queuePrefix, confirmTimeoutMs } = session.settings;
  const deliveries = await session.openDeliveryChannel();
  const { channel } = deliveries;
  let reportsLoss = true;
  let isStopped = false;
  const reportLoss = (): void => {
    if (!reportsLoss) return;
    reportsLoss = false;
    onLost(deliveries.lost.reason as Error);
  };
  const take = (message: ConsumeMessage | null): void => {
    if (message === null) {
      session.declarations.forget(queue);
      // RabbitMQ does not say which deliveries it took back, so all of them count as lost.
      deliveries.abandon(consumerCancelled(queue));
      return reportLoss();
    }
    deliveries.delivered(message);
    if (isStopped) deliveries.requeue(message);
    else onItem(reservedItem(session, queue, deliveries, message));
  };
  const name = workQueueName(queuePrefix, queue);
  let consumerTag: string;
  try {
    await within(confirmTimeoutMs, channel.prefetch(Math.min(prefetch, MAX_PREFETCH)));
    ({ consumerTag } = await within(confirmTimeoutMs, channel.consume(name, take, { noAck: false })));
  } catch (error) {
    reportsLoss = false;
    // A late response would start a consumer that nobody listens to.
    void deliveries.close();
    throw error;
  }
  if (deliveries.closed) reportLoss();
  else deliveries.lost.addEventListener('abort', reportLoss);
  let stopping: Promise<void> | undefined;
  const stop = async (): Promise<void> => {
    reportsLoss = false;
    try {
      if (!deliveries.closed) await within(confirmTimeoutMs, channel.cancel(consumerTag));
    } catch {
      // Either the channel was closed meanwhile, or the broker keeps sending and `take` requeues those jobs.
    }
    isStopped = true;
    deliveries.closeWhenSettled();
  };
  return { stop: () => (stopping ??= stop()) };
}

function consumerCancelled(queue: string): Error {
  return new ServerRefused(
    `RabbitMQ cancelled the consumer of the queue "${queue}". Either a job ran longer than the consumer timeout, the ` +
      'queue was deleted, or its node went down. If jobs run that long, raise `consumer_timeout` on the broker.',
  );
}

/** Declares the queue and calls `use`. If the queue was deleted meanwhile, both operations are repeated once. */
export function withWorkQueue<T>(
  connection: Connection,
  queue: string,
  use: (session: Session) => Promise<T>,
): Promise<T> {
  return connection.whenStarted(async (session) => {
    for (let isRepeat = false; ; isRepeat = true) {
      try {
        await session.declarations.workQueue(queue);
        // A policy can dead-letter a job before any worker has failed one. The next fetch repeats a failed declaration.
        if (connection.settings.failedJobs)
          session.declarations.quorumDeadQueue(queue).catch(() => undefined);
        return await use(session);
      } catch (error) {
        if (!isMissing(error)) throw error;
        session.declarations.forget(queue);
        if (isRepeat) throw error;
      }
    }
  });
}

function reservedItem(
  session: Session,
  queue: string,
  channel: DeliveryChannel,
  message: Message,
): ReservedItem {
  const { fields, properties } = message;
  // A shovel keeps the delivery count of the dead-letter queue, which rises each time that queue is read.
  const wasDead = properties.headers?.['deathReason'] !== undefined;
  if (!fields.redelivered && wasDead) properties.headers = carriedHeaders(properties.headers);
  // A job must not expire after a crash or a shovel, which no counter of a classic queue shows. Only a shovel is a retry.
  const rounds: unknown = properties.headers?.['graceRounds'];
  if (
    typeof rounds === 'number' &&
    rounds >= UNSTARTED_MARK &&
    (wasDead || (fields.redelivered && rounds < WAKE_MARK))
  )
    properties.headers = { ...properties.headers, graceRounds: rounds % UNSTARTED_MARK };
  return {
    queue,
    receipt: new RabbitMqReceipt(queue, channel, message),
    header: readHeader(properties.headers, session.settings.queueType),
    body: utf8Text(message.content) ?? message.content,
    leaseSeconds: null,
    lost: channel.lost,
  };
}
