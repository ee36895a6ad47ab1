// The names and arguments in this file are released. RabbitMQ rejects a declaration that differs from the existing one.
import { InvalidQueueArgumentException } from '../../contract/index.js';
import { CONSUMER_TIMEOUT } from './consumer-timeout.js';
import type { QueueType, RabbitMqSettings } from './rabbitmq.options.js';

type QueueArguments = Readonly<Record<`x-${string}`, string | number>>;

export interface QueueDeclaration {
  readonly kind: 'queue';
  readonly name: string;
  readonly durable: true;
  readonly arguments: QueueArguments;
}

interface ExchangeDeclaration {
  readonly kind: 'exchange';
  readonly name: string;
  readonly type: 'topic';
  readonly durable: true;
}

export interface BindingDeclaration {
  readonly kind: 'binding';
  readonly exchange: string;
  readonly pattern: string;
  readonly to: { readonly kind: 'queue' | 'exchange'; readonly name: string };
}

export type Declaration = QueueDeclaration | ExchangeDeclaration | BindingDeclaration;

/** A list of declarations in which each refers only to earlier ones. */
export type Topology = readonly Declaration[];

/** RabbitMQ 4 drops a message after 20 deliveries by default. Older versions get the limit too, so that upgrades work. */
const NO_DELIVERY_LIMIT = 2_147_483_647;

/** Returns RabbitMQ's name for the queue of ready jobs. It has no dot and all derived names do, so they never collide. */
export function workQueueName(prefix: string, queue: string): string {
  const name = `${prefix}${queue}`;
  if (name !== 'amq') return name;
  throw new InvalidQueueArgumentException(
    `The queue name "${queue}" cannot be used, because RabbitMQ reserves names such as "amq.dead". Choose another ` +
      'name, or change the queuePrefix of rabbitmq().',
  );
}

export function deadQueueName(workQueue: string): string {
  return `${workQueue}.dead`;
}

/** The replicated dead-letter queue of a quorum setup. Policies for names that end in ".dead" match it too. */
export function quorumDeadQueueName(workQueue: string): string {
  return `${workQueue}.quorum.dead`;
}

/** An exclusive queue that exists while a worker applies retention to the failed jobs of a quorum setup. */
export function pruningLockName(workQueue: string): string {
  return `${workQueue}.pruning`;
}

export function tierQueueName(workQueue: string, seconds: number): string {
  return `${workQueue}.delay.${seconds}s`;
}

export function tierExchangeName(workQueue: string, seconds: number): string {
  return `${tierQueueName(workQueue, seconds)}.in`;
}

/** The type is always declared, because a virtual host can have its own default. */
export function durableQueue(name: string, type: QueueType, args: QueueArguments = {}): QueueDeclaration {
  const limit = type === 'quorum' ? { 'x-delivery-limit': NO_DELIVERY_LIMIT } : {};
  return { kind: 'queue', name, durable: true, arguments: { 'x-queue-type': type, ...limit, ...args } };
}

export function topicExchange(name: string): ExchangeDeclaration {
  return { kind: 'exchange', name, type: 'topic', durable: true };
}

export function binding(exchange: string, pattern: string, to: BindingDeclaration['to']): BindingDeclaration {
  return { kind: 'binding', exchange, pattern, to: { kind: to.kind, name: to.name } };
}

/**
 * Sends expired messages to a queue or an exchange. A classic queue passes them on without a confirmation. A quorum queue
 * keeps each until it has arrived, but only with `reject-publish`.
 */
export function deadLetterTo(
  type: QueueType,
  target: { readonly queue: string } | { readonly exchange: string },
): QueueArguments {
  return {
    ...('queue' in target
      ? { 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': target.queue }
      : { 'x-dead-letter-exchange': target.exchange }),
    ...(type === 'quorum'
      ? { 'x-dead-letter-strategy': 'at-least-once', 'x-overflow': 'reject-publish' }
      : {}),
  };
}

/** This queue is classic in every setup, because it may exist already, and its type cannot change. */
export function deadQueue({ queuePrefix }: RabbitMqSettings, queue: string): QueueDeclaration {
  return durableQueue(deadQueueName(workQueueName(queuePrefix, queue)), 'classic');
}

/**
 * Reading a failed job counts as a delivery, and a `delivery-limit` policy overrides our argument. A job that reaches such
 * a limit moves to the classic queue instead of being dropped.
 */
export function quorumDeadQueue({ queuePrefix }: RabbitMqSettings, queue: string): QueueDeclaration {
  const name = workQueueName(queuePrefix, queue);
  return durableQueue(
    quorumDeadQueueName(name),
    'quorum',
    deadLetterTo('quorum', { queue: deadQueueName(name) }),
  );
}

/** The lowest exchange of the delay ladder, and its binding to the work queue. Deleting the queue removes the binding. */
export function ladderExit(workQueue: string): Topology {
  const exchange = tierExchangeName(workQueue, 1);
  return [topicExchange(exchange), binding(exchange, '0.#', { kind: 'queue', name: workQueue })];
}

/** Everything that must exist before a queue is used, and again after it was deleted. */
export function workTopology(settings: RabbitMqSettings, queue: string): Topology {
  const { queuePrefix, queueType, maxPriority, messageTtl, delays } = settings;
  const name = workQueueName(queuePrefix, queue);
  const workQueue = durableQueue(name, queueType, {
    ...CONSUMER_TIMEOUT,
    ...(maxPriority === null ? {} : { 'x-max-priority': maxPriority }),
    ...(messageTtl === null
      ? {}
      : { 'x-message-ttl': messageTtl, ...deadLetterTo(queueType, { queue: deadQueueName(name) }) }),
  });
  return [
    // Without the dead-letter queue, an expired job would be lost.
    ...(messageTtl === null ? [] : [deadQueue(settings, queue)]),
    workQueue,
    ...(delays === 'ladder' ? ladderExit(name) : []),
  ];
}
