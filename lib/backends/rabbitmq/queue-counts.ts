import type { Replies } from 'amqplib';
import { type ClearFilter, type QueueCounts, QueueNotClearableException } from '../../contract/index.js';
import type { PassiveChannel } from './channels.js';
import type { Connection } from './connection.js';
import { findDeadQueues } from './dead-letter-queues.js';
import { ladderQueues } from './delays.js';
import { workQueueName } from './topology.js';

/** Declares nothing. A count uses `whenStarted()` because a poll can end the connection that they share. */
export async function countQueue(connection: Connection, queue: string): Promise<QueueCounts> {
  const { settings } = connection;
  const name = workQueueName(settings.queuePrefix, queue);
  return connection.whenStarted(async (session) => {
    const { ready, tiers } = await session.withPassiveChannel(async (channel) => ({
      ready: (await channel.checkQueue(name))?.messageCount ?? 0,
      tiers: settings.delays === 'ladder' ? await existingTiers(channel, name) : null,
    }));
    const dead = settings.failedJobs ? await findDeadQueues(session, queue) : null;
    return {
      ready,
      delayed: tiers?.reduce((sum, tier) => sum + tier.messageCount, 0) ?? null,
      reserved: null,
      failed: dead?.isComplete === true ? dead.messages : null,
      oldestReadySeconds: null,
      paused: false,
    };
  });
}

/** Deletes the delayed and ready jobs, or those in one state, and returns their number. */
export async function clearQueue(
  connection: Connection,
  queue: string,
  { state, pushedBefore }: ClearFilter,
): Promise<number> {
  if (pushedBefore !== undefined) {
    throw new QueueNotClearableException(
      'clear(): RabbitMQ shows a waiting job only by delivering it, so it cannot select jobs by age. Select them by state.',
    );
  }
  const name = workQueueName(connection.settings.queuePrefix, queue);
  // The total includes attempts that were cut short.
  let removed = 0;
  await connection.whenStarted((session) =>
    session.withPassiveChannel(async (channel) => {
      const tiers = state === 'ready' ? [] : await existingTiers(channel, name);
      // Going from the top down also catches the jobs that move meanwhile.
      for (const tier of tiers.toReversed()) removed += await channel.purge(tier.queue);
      if (state !== 'delayed') removed += await channel.purge(name);
    }),
  );
  return removed;
}

/**
 * Returns the ladder's queues from the lowest up. They are declared in that order, so the search stops at the first missing
 * one. Each request for a missing queue adds a line to the broker's log.
 */
async function existingTiers(channel: PassiveChannel, workQueue: string): Promise<Replies.AssertQueue[]> {
  const tiers = [];
  for (const name of ladderQueues(workQueue)) {
    const tier = await channel.checkQueue(name);
    if (tier === null) break;
    tiers.push(tier);
  }
  return tiers;
}
