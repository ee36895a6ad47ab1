import type { Channel, ChannelModel } from 'amqplib';
import { QueueConfigurationException } from '../../contract/index.js';
import { DeadlineExceeded, within } from '../../internal/deadline.js';
import { isTimeoutMismatch, takesQueueTimeout, withoutTimeout } from './consumer-timeout.js';
import type { Route } from './delays.js';
import {
  ACCESS_REFUSED,
  brokerText,
  isMissing,
  isStopped,
  PRECONDITION_FAILED,
  replyCodeOf,
} from './errors.js';
import type { RabbitMqSettings } from './rabbitmq.options.js';
import {
  deadQueue,
  type Declaration,
  ladderExit,
  type QueueDeclaration,
  quorumDeadQueue,
  type Topology,
  workQueueName,
  workTopology,
} from './topology.js';

export const UNAVAILABLE = 'unavailable';

/** When the last declaration was sent, on the monotonic clock. */
type DeclaredAt = number | typeof UNAVAILABLE;

/** Declares queues and exchanges once per connection, until one is found missing. Concurrent callers share a request. */
export class Declarations {
  readonly #settings: RabbitMqSettings;
  readonly #warn: (message: string) => void;
  readonly #done = new Map<string, Promise<unknown>>();
  readonly #inFlight = new Map<string, Promise<DeclaredAt>>();
  /** The keys of requests that are overdue and have not ended yet. */
  readonly #stalled = new Set<string>();
  readonly channel: DeclaringChannel;
  /** For the classic queues of a quorum setup, which can block their channel. */
  readonly #classicChannel: DeclaringChannel;

  constructor(client: ChannelModel, settings: RabbitMqSettings, warn: (message: string) => void) {
    this.#settings = settings;
    this.#warn = warn;
    this.channel = new DeclaringChannel(client, settings.confirmTimeoutMs);
    this.#classicChannel = new DeclaringChannel(client, settings.confirmTimeoutMs);
  }

  async workQueue(queue: string): Promise<void> {
    await this.#once(`work ${queue}`, () => this.#declare(workTopology(this.#settings, queue)));
  }

  async classicDeadQueue(queue: string): Promise<void> {
    await this.#once(`dead ${queue}`, () => this.#classicChannel.declare([deadQueue(this.#settings, queue)]));
  }

  /** Declares the replicated dead-letter queue of a quorum setup. Returns whether failed jobs can be stored there. */
  async quorumDeadQueue(queue: string): Promise<boolean> {
    if (this.#settings.queueType !== 'quorum') return false;
    return this.#once(`quorum-dead ${queue}`, async () => {
      const [classic, quorum] = [deadQueue(this.#settings, queue), quorumDeadQueue(this.#settings, queue)];
      try {
        await this.#declare([classic, quorum]);
        return true;
      } catch (error) {
        const isRejected = error instanceof QueueConfigurationException;
        if (!isRejected && replyCodeOf(error) !== ACCESS_REFUSED) throw error;
        this.#warn(
          `rabbitmq(): cannot declare the dead-letter queue "${quorum.name}" (${brokerText(isRejected ? error.cause : error)}). ` +
            `Failed jobs go to "${classic.name}", which is not replicated. Check the user's permissions and the queue limit.`,
        );
        return false;
      }
    });
  }

  /**
   * Declares the route of a delayed job. Only the hold queue of a quorum setup can be reported as unavailable.
   *
   * The work queue is checked every time. RabbitMQ does not notify a producer that a queue was deleted, and the job would
   * be dropped at the end of its delay.
   */
  delayRoute(queue: string, route: Route): Promise<DeclaredAt> {
    if (route.exchange !== '')
      return this.#shared(`ladder ${route.exchange}`, () => this.#ladder(queue, route));
    const topology = [...workTopology(this.#settings, queue), ...route.topology];
    return this.#shared(`hold ${route.routingKey}`, () => this.#declare(topology));
  }

  /** Call when a part of a queue's topology is missing. All of it is declared again before its next use. */
  forget(queue: string): void {
    for (const key of this.#done.keys()) if (key.split(' ')[1] === queue) this.#done.delete(key);
  }

  /**
   * Guards a request to a classic queue of a quorum setup. While the node of such a queue is down, RabbitMQ either rejects
   * a request or blocks its channel for about a minute. The request must therefore not share a channel with other work. It
   * is not sent while an earlier one with the same key is overdue.
   */
  async unlessUnavailable<T>(key: string, send: () => Promise<T>): Promise<T | typeof UNAVAILABLE> {
    if (this.#stalled.has(key)) return UNAVAILABLE;
    const response = send();
    try {
      return await within(briefTimeoutMs(this.#settings), response);
    } catch (error) {
      if (isStopped(error)) return UNAVAILABLE;
      if (!(error instanceof DeadlineExceeded)) throw error;
      this.#stalled.add(key);
      const ended = (): void => void this.#stalled.delete(key);
      response.then(ended, ended);
      return UNAVAILABLE;
    }
  }

  /** A quorum setup goes on without its classic queues. RabbitMQ keeps expired jobs until their target is back. */
  async #declare(topology: Topology): Promise<DeclaredAt> {
    const classic = this.#settings.queueType === 'quorum' ? topology.filter(isClassicQueue) : [];
    if (classic.length === 0) return this.channel.declare(topology);
    const key = `declare ${classic.map(({ name }) => name).join(' ')}`;
    const [declaredAt] = await Promise.all([
      this.unlessUnavailable(key, () => this.#classicChannel.declare(classic)),
      this.channel.declare(topology.filter((entity) => !isClassicQueue(entity))),
    ]);
    return declaredAt;
  }

  async #ladder(queue: string, { exchange, topology }: Route): Promise<DeclaredAt> {
    const key = `tiers ${queue} ${exchange}`;
    if (this.#done.has(`work ${queue}`) && this.#done.has(key)) {
      const exit = ladderExit(workQueueName(this.#settings.queuePrefix, queue));
      try {
        return await this.#shared(`exit ${queue}`, () => this.channel.declare(exit));
      } catch (error) {
        if (!isMissing(error)) throw error;
        this.forget(queue);
      }
    }
    await this.workQueue(queue);
    return this.#once(key, () => this.channel.declare(topology));
  }

  #once<T>(key: string, declare: () => Promise<T>): Promise<T> {
    let declared = this.#done.get(key) as Promise<T> | undefined;
    if (declared === undefined) {
      declared = declare();
      this.#done.set(key, declared);
      declared.catch(() => {
        if (this.#done.get(key) === declared) this.#done.delete(key);
      });
    }
    return declared;
  }

  #shared(key: string, declare: () => Promise<DeclaredAt>): Promise<DeclaredAt> {
    return this.#inFlight.getOrInsertComputed(key, () => declare().finally(() => this.#inFlight.delete(key)));
  }
}

function isClassicQueue(entity: Declaration): entity is QueueDeclaration {
  return entity.kind === 'queue' && entity.arguments['x-queue-type'] === 'classic';
}

/** A rejected declaration closes its channel. This channel therefore does nothing else, and one topology at a time. */
class DeclaringChannel {
  readonly #client: ChannelModel;
  readonly #timeoutMs: number;
  /** Whether to send the consumer timeout, for the queues that have rejected the default of the broker's version. */
  readonly #hasTimeout = new Map<string, boolean>();
  #channel: Channel | undefined;
  #previous: Promise<unknown> = Promise.resolve();

  constructor(client: ChannelModel, timeoutMs: number) {
    this.#client = client;
    this.#timeoutMs = timeoutMs;
  }

  /**
   * Returns when the last declaration was sent, on the monotonic clock. Rejects with `QueueConfigurationException` if an
   * existing queue or exchange has other arguments.
   */
  declare(topology: Topology): Promise<number> {
    const declared = this.#previous.then(() => this.#declareNow(topology));
    this.#previous = declared.catch(() => undefined);
    return within(this.#timeoutMs, declared);
  }

  async #declareNow(topology: Topology): Promise<number> {
    let sentAt = performance.now();
    for (const entity of topology) {
      const channel = await this.#open();
      sentAt = performance.now();
      try {
        await (entity.kind === 'queue'
          ? this.#declareQueue(channel, entity)
          : sendDeclaration(channel, entity));
      } catch (error) {
        if (entity.kind === 'binding' || replyCodeOf(error) !== PRECONDITION_FAILED) throw error;
        const wanted = entity.kind === 'queue' ? JSON.stringify(entity.arguments) : entity.type;
        throw new QueueConfigurationException(
          `rabbitmq(): cannot declare the ${entity.kind} "${entity.name}" with ${wanted} (${brokerText(error)}). Give ` +
            `all processes the same options, or drain and delete the existing ${entity.kind} first.`,
          { cause: error },
        );
      }
    }
    return sentAt;
  }

  /** An existing queue opens with or without the consumer timeout, whichever version of RabbitMQ or this package made it. */
  async #declareQueue(channel: Channel, { name, durable, arguments: args }: QueueDeclaration): Promise<void> {
    const options = (hasTimeout: boolean) => ({
      durable,
      arguments: hasTimeout ? args : withoutTimeout(args),
    });
    const hasTimeout = this.#hasTimeout.get(name) ?? takesQueueTimeout(this.#client);
    try {
      await channel.assertQueue(name, options(hasTimeout));
    } catch (error) {
      if (!isTimeoutMismatch(error)) throw error;
      await (await this.#open()).assertQueue(name, options(!hasTimeout));
      this.#hasTimeout.set(name, !hasTimeout);
    }
  }

  async #open(): Promise<Channel> {
    const forget = (): void => (this.#channel = undefined);
    this.#channel ??= (await this.#client.createChannel()).on('error', forget).on('close', forget);
    return this.#channel;
  }
}

function sendDeclaration(channel: Channel, entity: Exclude<Declaration, QueueDeclaration>): Promise<unknown> {
  if (entity.kind === 'exchange')
    return channel.assertExchange(entity.name, entity.type, { durable: entity.durable });
  return entity.to.kind === 'queue'
    ? channel.bindQueue(entity.to.name, entity.exchange, entity.pattern)
    : channel.bindExchange(entity.to.name, entity.exchange, entity.pattern);
}

/** How long to wait for something that an operation can do without. One second by default. */
export function briefTimeoutMs({ confirmTimeoutMs }: RabbitMqSettings): number {
  return Math.ceil(confirmTimeoutMs / 5);
}
