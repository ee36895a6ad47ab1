import { InvalidQueueArgumentException } from '../../contract/index.js';
import { describe } from '../../internal/describe.js';
import { MAX_HOLD_MS, type QueueType, type RabbitMqSettings } from './rabbitmq.options.js';
import {
  binding,
  deadLetterTo,
  durableQueue,
  ladderExit,
  type QueueDeclaration,
  tierExchangeName,
  tierQueueName,
  topicExchange,
  type Topology,
  workQueueName,
} from './topology.js';

/** Where a job is published. */
export interface Route {
  /** '' is the default exchange, which routes by queue name. */
  readonly exchange: string;
  readonly routingKey: string;
  /** What must be declared before the publish, in addition to the work queue. */
  readonly topology: Topology;
  /** A publish that is confirmed later than this after the declaration may have expired with its hold queue. */
  readonly confirmWithinMs: number | null;
}

/** Throws `InvalidQueueArgumentException` if the delay is too long. A delay is never shortened. */
export function routeOf(settings: RabbitMqSettings, queue: string, delaySeconds: number): Route {
  const name = workQueueName(settings.queuePrefix, queue);
  if (delaySeconds === 0) return { exchange: '', routingKey: name, topology: [], confirmWithinMs: null };
  if (settings.delays === 'hold') {
    const ttlMs = holdTtlMs(delaySeconds, settings.holdGranularityMs);
    const hold = holdQueue(name, ttlMs);
    return { exchange: '', routingKey: hold.name, topology: [hold], confirmWithinMs: ttlMs };
  }
  const seconds = ladderSeconds(delaySeconds);
  const tier = highestTier(seconds);
  return {
    exchange: tierExchangeName(name, 2 ** tier),
    routingKey: ladderKey(seconds),
    topology: ladderTopology(name, settings.queueType, tier),
    confirmWithinMs: null,
  };
}

/**
 * The delay ladder. Tier `i` is a queue whose messages wait 2^i seconds, behind a topic exchange. A job waits in the tier
 * of each bit of its delay. The routing key lists those bits, lowest first ("0.1.1" is 6 seconds), and dead-lettering keeps
 * the key. The exchange of tier `i` reads only word `i`: 1 routes into its queue, and 0 to the next lower exchange, where
 * the queue also sends its expired messages. Below tier 0 is the work queue.
 */
export const LADDER_TIERS = 22;

/** About 48 days. */
export const MAX_LADDER_SECONDS = 2 ** LADDER_TIERS - 1;

export function ladderSeconds(delaySeconds: number): number {
  const seconds = Math.ceil(delaySeconds);
  if (seconds >= 1 && seconds <= MAX_LADDER_SECONDS) return seconds;
  throw new InvalidQueueArgumentException(
    `The delay must be above 0 and at most ${MAX_LADDER_SECONDS} seconds on RabbitMQ, but got ` +
      `${describe(delaySeconds)}. Push the job later, or use a backend without this limit.`,
  );
}

/** Returns the tier at which a delay enters the ladder. */
export function highestTier(seconds: number): number {
  return Math.floor(Math.log2(seconds));
}

export function ladderKey(seconds: number): string {
  return [...seconds.toString(2)].toReversed().join('.');
}

/**
 * Returns the tiers up to `highest`, which need the work queue to exist. All of them are declared before a publish,
 * because a lower exchange would silently drop a message that it cannot route.
 */
export function ladderTopology(workQueue: string, type: QueueType, highest: number): Topology {
  return Array.from({ length: highest + 1 }, (_, tier) => tierTopology(workQueue, type, tier)).flat();
}

function tierTopology(workQueue: string, type: QueueType, tier: number): Topology {
  const seconds = 2 ** tier;
  const exchange = tierExchangeName(workQueue, seconds);
  const below = tier === 0 ? null : tierExchangeName(workQueue, seconds / 2);
  const whereBitIs = (bit: 0 | 1): string => `${'*.'.repeat(tier)}${bit}.#`;
  const queue = durableQueue(tierQueueName(workQueue, seconds), type, {
    'x-message-ttl': seconds * 1_000,
    // The default exchange finds the work queue by name, even after it was deleted and declared again.
    ...deadLetterTo(type, below === null ? { queue: workQueue } : { exchange: below }),
  });
  const bypass =
    below === null
      ? ladderExit(workQueue)
      : [topicExchange(exchange), binding(exchange, whereBitIs(0), { kind: 'exchange', name: below })];
  return [...bypass, queue, binding(exchange, whereBitIs(1), queue)];
}

/** Returns the names of the ladder's queues from the lowest up. */
export function ladderQueues(workQueue: string): readonly string[] {
  return Array.from({ length: LADDER_TIERS }, (_, tier) => tierQueueName(workQueue, 2 ** tier));
}

export function longestHoldMs(granularityMs: number): number {
  return Math.floor(MAX_HOLD_MS / granularityMs) * granularityMs;
}

/** Without this tolerance, floating point would round 16.1 seconds up to 16.2, and make the longest delay too long. */
const ROUNDING_ERROR_MS = 1e-6;

/** Rounds a delay up to a multiple of the granularity. */
export function holdTtlMs(delaySeconds: number, granularityMs: number): number {
  const delayMs = delaySeconds * 1_000;
  const wholeMs = Math.max(Math.ceil(delayMs - ROUNDING_ERROR_MS), delayMs > 0 ? 1 : 0);
  const ttlMs = Math.ceil(wholeMs / granularityMs) * granularityMs;
  if (ttlMs >= granularityMs && ttlMs <= MAX_HOLD_MS) return ttlMs;
  throw new InvalidQueueArgumentException(
    `The delay must be above 0 and at most ${longestHoldMs(granularityMs) / 1_000} seconds with \`delays: 'hold'\`, ` +
      `but got ${describe(delaySeconds)}. Push the job later, or use \`delays: 'ladder'\`, which allows 48 days.`,
  );
}

/**
 * A hold queue keeps the jobs that have one delay. Declare it before each publish, which restarts its expiry. Its
 * arguments depend only on its name, so that processes with different options never conflict.
 *
 * It is always classic. A declaration does not restart the expiry of a quorum queue, which would expire with jobs in it.
 */
export function holdQueue(workQueue: string, ttlMs: number): QueueDeclaration {
  return durableQueue(`${workQueue}.deferred.${ttlMs}`, 'classic', {
    'x-message-ttl': ttlMs,
    // A queue that expires drops its messages, so it must outlive them.
    'x-expires': 2 * ttlMs,
    ...deadLetterTo('classic', { queue: workQueue }),
  });
}
