import { isDeepStrictEqual } from 'node:util';
import {
  type BuiltInLimitControls,
  ENDLESS_PAUSE,
  mergeOverride,
  type Override,
  withOverride,
} from '../../../contract/index.js';
import type { Notifications } from '../notifications.js';
import { translated } from '../server-errors.js';
import { encodeGroup } from './group-row.js';
import type { GroupTable } from './group-table.js';
import { configuredLimits } from './limit-status.js';
import type { SqlGroups } from './sql-groups.js';

export function limitControls(groups: SqlGroups, notifications: Notifications): BuiltInLimitControls {
  const change = async (
    call: string,
    queue: string,
    work: (table: GroupTable) => Promise<void>,
  ): Promise<void> => {
    await translated(call, groups.change(queue, work));
    notifications.notify(queue);
  };
  return {
    lastOverride: (queue) => groups.lastOverride(queue),
    interventions: {
      read: (queue) => translated('limitStatus()', groups.interventions(queue)),
      queues: () => translated('queues()', groups.queuesWithInterventions()),
    },
    override: (queue, given) =>
      change(given ? 'setLimits()' : 'resetLimits()', queue, (table) => override(table, given)),
    pauseGroup: (queue, group) =>
      translated('pauseGroup()', groups.pauseFor(queue, group, ENDLESS_PAUSE / 1_000)),
    resumeGroup: (queue, group) =>
      change('resumeGroup()', queue, (table) => resume(table, encodeGroup(group))),
    clearGroup: (queue, group) => translated('clearGroup()', groups.clear(queue, group)),
    groupStatus: (queue, group) => translated('group()', groups.groupStatus(queue, group)),
  };
}

async function override(table: GroupTable, given: Override | null): Promise<void> {
  const snapshot = await table.snapshot();
  const { now, own, stored, override: earlier } = snapshot;
  const next = given && mergeOverride(earlier, given);
  await table.saveOverride(next, isDeepStrictEqual(next, earlier) ? snapshot.overriddenAt : now);
  // Starts that were granted before this time are not refunded.
  if (stored.limits !== null) await table.saveLimits({ ...stored, changedAt: now });
  const [before, after] = [earlier, next].map((each) => withOverride(configuredLimits(snapshot), each));
  // The state of a slow rate would keep the queue from its plain reserve.
  if (after?.rate === undefined) await table.save([{ ...own, fullAt: 0 }]);
  const rate = after?.perGroup?.rate;
  if (JSON.stringify(before?.perGroup?.rate) !== JSON.stringify(rate)) await table.applyRate(rate, now);
}

async function resume(table: GroupTable, name: string): Promise<void> {
  const { now } = await table.snapshot();
  const row = await table.find(name);
  if (row.pausedUntil <= now) return;
  const isNeeded = row.fullAt > now || row.heldBy !== null || (await table.firstJobs([name], 1)).length > 0;
  await (isNeeded ? table.save([{ ...row, pausedUntil: 0, dueAt: now }]) : table.drop([name]));
}
