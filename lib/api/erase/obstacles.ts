// Decides which of the stopped jobs must keep their data for now.
import { Batches, neededResults, unappliedMembers } from '../../features/batches/index.js';
import { Steps } from '../../features/steps/index.js';
import {
  claimLeftMs,
  isActive,
  isFinished,
  isUndoing,
  type StatusView,
  Tracker,
} from '../../features/tracking/index.js';
import { orUndefined } from '../../internal/or-undefined.js';
import { inParts } from '../../queue/index.js';
import type { RemainingReason } from './remaining.js';
import type { Selection, Target } from './selection.js';
import { templatesIn } from './sightings.js';
import { AT_ONCE, byBatch } from './stop-jobs.js';

/** A dry run has stopped no job, so it tells what would be in the way afterwards. */
export async function obstaclesTo(
  selection: Selection,
  isDryRun: boolean,
): Promise<Map<string, RemainingReason>> {
  const { targets, connection } = selection;
  const obstacles = new Map<string, RemainingReason>();
  const check = async (target: Target): Promise<void> => {
    const reason = await obstacleTo(selection, target, isDryRun);
    if (reason) obstacles.set(target.id, reason);
  };
  for (const part of inParts(targets.values(), { maxCount: AT_ONCE })) await Promise.all(part.map(check));
  for (const [batch, members] of byBatch(targets.values())) {
    const indexes = new Set(members.flatMap(({ links }) => links.batch?.index ?? []));
    const unapplied = isDryRun ? null : await unappliedMembers(connection.feature(Batches), batch);
    const needed = await neededResults(connection.feature(Batches), batch, indexes, (id) => targets.has(id));
    for (const { id, links } of members) {
      const index = links.batch?.index ?? -1;
      if (unapplied?.has(index)) obstacles.getOrInsert(id, 'settling');
      if (needed.has(index)) obstacles.getOrInsert(id, 'needed');
    }
  }
  // The undos of a parent replay its children, and the body of a job has the rest of its chain.
  for (let size = -1; size < obstacles.size;) {
    size = obstacles.size;
    for (const { id, links, carriers = [] } of targets.values()) {
      const inherited = [links.parent, ...carriers.map((each) => each.id)].map((other) =>
        obstacles.get(other ?? ''),
      );
      const reason = inherited.find(Boolean);
      if (reason) obstacles.getOrInsert(id, reason);
    }
  }
  return obstacles;
}

async function obstacleTo(
  selection: Selection,
  target: Target,
  isDryRun: boolean,
): Promise<RemainingReason | null> {
  const { connection, targets } = selection;
  const { id, message, links, carriers = [] } = target;
  if (message === 'reserved' || (links.runsUntil ?? 0) > Date.now()) return 'running';
  // A dry run expects that a chain in a queue can be cut.
  if (carriers.some((each) => !targets.has(each.id) && !(isDryRun && each.queue))) return 'chained';
  const status = links.isTracked ? await connection.feature(Tracker).records.find(id) : null;
  if (status && claimLeftMs(status) > 0) return 'running';
  const owed = status && links.hasSteps ? await undosOf(selection, id, status, isDryRun) : null;
  if (owed) return owed;
  if (!isDryRun && (message || (status && isActive(status)) || (await isInTimer(selection, target))))
    return 'settling';
  const { parent } = links;
  // A child that has never started has nothing for its parent but its cancellation.
  const hasNothing = status?.value && status.value.startedAt === undefined;
  if (parent === undefined || targets.has(parent) || hasNothing) return null;
  return (await connection.feature(Steps).parking.mayRun(parent)) ? 'needed' : null;
}

async function undosOf(
  { connection }: Selection,
  id: string,
  { value: status }: StatusView,
  isDryRun: boolean,
): Promise<RemainingReason | null> {
  if (status?.state === 'succeeded') return null;
  const { parking, stopped } = connection.feature(Steps);
  if ((await stopped.records.read(id)).value?.job) return 'undo-failed';
  if ((await parking.readJournal(id)).owed.length === 0) return null;
  return isUndoing(status) || (isDryRun && status && !isFinished(status.state)) ? 'undoing' : 'undo-failed';
}

async function isInTimer({ connection }: Selection, { id, timers = [] }: Target): Promise<boolean> {
  const views = await Promise.all(
    timers.map((name) => connection.state('erase()').read(connection.timers.kind, name)),
  );
  return views.some(({ record }) =>
    templatesIn(orUndefined(() => JSON.parse(record?.value ?? ''))).some(({ body }) => body.id === id),
  );
}
