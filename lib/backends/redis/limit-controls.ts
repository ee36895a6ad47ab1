import {
  type BuiltInLimitControls,
  ENDLESS_PAUSE,
  type GroupStatus,
  limitsOf,
} from '../../contract/index.js';
import type { Argument } from './connection.js';
import { readInterventions } from './interventions.js';
import type { Keyspace } from './keyspace.js';
import { readLimitStatus } from './limit-status.js';
import type { Notifications } from './notifications.js';
import type { RedisSettings } from './redis.options.js';
import type { Reserves } from './reserves.js';
import { translated } from './server-errors.js';

export function limitControls(
  keyspace: Keyspace,
  settings: RedisSettings,
  notifications: Notifications,
  reserves: Reserves,
): BuiltInLimitControls {
  return {
    lastOverride: (queue) => reserves.lastOverride(queue),
    interventions: {
      read: (queue) =>
        translated('limitStatus()', readInterventions(keyspace, queue, limitsOf(settings.limits, queue))),
      queues: () => translated('queues()', keyspace.queues()),
    },
    async override(queue, override) {
      const [call, json] = override ? ['setLimits()', JSON.stringify(override)] : ['resetLimits()', ''];
      await translated(call, keyspace.registerAndRun('overrideLimits', queue, [json]));
      notifications.notify(queue);
    },
    async pauseGroup(queue, group) {
      await translated('pauseGroup()', keyspace.registerAndRun('pauseGroup', queue, [group, ENDLESS_PAUSE]));
    },
    async resumeGroup(queue, group) {
      await translated('resumeGroup()', keyspace.run('pauseGroup', queue, [group, '']));
      notifications.notify(queue);
    },
    clearGroup: (queue, group) => translated('clearGroup()', clearGroup(keyspace, queue, group)),
    async groupStatus(queue, group) {
      const status = readLimitStatus(keyspace, queue, limitsOf(settings.limits, queue), 1, group);
      return (await translated('group()', status)).largestGroups[0] as GroupStatus;
    },
  };
}

/** The ready jobs go first, which often leaves nothing to search for. Delayed jobs may become ready during a search. */
async function clearGroup(keyspace: Keyspace, queue: string, group: string): Promise<number> {
  let total = 0;
  for (const state of ['ready', 'delayed', 'ready']) {
    let cursor: Argument[] = [];
    do {
      const args = [group, state, ...cursor];
      const [removed, ...next] = await keyspace.run<[number, ...Argument[]]>('clearGroup', queue, args);
      total += removed;
      cursor = next;
    } while (cursor.length > 0);
  }
  return total;
}
