// A deployment is all the processes whose workers have the same job classes, queues and declared schedules. They share one
// record, whose id is a hash of that description. A few of them are its holders, so that a large fleet causes no more writes.
//
// | Record                     | A process that renews it  | A process that stops                              |
// | -------------------------- | ------------------------- | ------------------------------------------------- |
// | Absent, or has a free spot | Becomes a holder          | Leaves, and deletes the record if it was the last |
// | Has it as a holder         | Extends its own time      | The same                                          |
// | Has enough other holders   | Leaves it alone           | Leaves it alone                                   |
import { hash } from 'node:crypto';
import * as v from 'valibot';
import { NAME } from '../../contract/index.js';
import type { RecordType } from '../../state/index.js';

export const DEPLOYMENTS_GROUP = 'all';
export const RENEW_MS = 10_000;
/** A crashed process counts for this long. */
const HELD_MS = 25_000;
const MAX_HOLDERS = 3;

/** What a schedule pushes. */
export interface ScheduledJob {
  readonly job: string;
  readonly queue: string;
}

export interface Deployment {
  /** Each name and alias of a job class, with the queue that the class declares. */
  readonly jobs: readonly (readonly [name: string, queue: string, isWatched: boolean])[];
  /** `timing` is in words. */
  readonly schedules: readonly (ScheduledJob & { readonly name: string; readonly timing: string })[];
}

export interface DeploymentRecord extends Deployment {
  /** Each has a random id, and the store's time of its last renewal. */
  readonly holders: readonly (readonly [id: string, renewedAt: number])[];
}

export function deploymentRecordType(storedName: string): RecordType<DeploymentRecord> {
  return {
    kind: `deployment:${storedName}`,
    schema: v.object({
      jobs: v.array(v.tuple([v.string(), NAME, v.boolean()])),
      schedules: v.array(v.object({ name: v.string(), job: v.string(), queue: NAME, timing: v.string() })),
      holders: v.array(v.tuple([v.string(), v.number()])),
    }),
    storage: () => ({ expires: { inMs: HELD_MS }, listed: { group: DEPLOYMENTS_GROUP, position: 0 } }),
  };
}

export function deploymentIdOf(deployment: Deployment): string {
  return hash('sha256', JSON.stringify(deployment)).slice(0, 32);
}

/** A time far ahead was written while the store's clock was wrong. */
function liveHolders(record: DeploymentRecord | null, now: number): DeploymentRecord['holders'] {
  return (record?.holders ?? []).filter(([, renewedAt]) => Math.abs(now - renewedAt) < HELD_MS);
}

export function isLive(record: DeploymentRecord | null, now: number): record is DeploymentRecord {
  return liveHolders(record, now).length > 0;
}

export function renewedBy(
  holder: string,
  deployment: Deployment,
  stored: DeploymentRecord | null,
  now: number,
): DeploymentRecord | undefined {
  const others = liveHolders(stored, now).filter(([id]) => id !== holder);
  return others.length < MAX_HOLDERS ? { ...deployment, holders: [...others, [holder, now]] } : undefined;
}

export function leftBy(
  holder: string,
  stored: DeploymentRecord | null,
  now: number,
): DeploymentRecord | null | undefined {
  if (!stored?.holders.some(([id]) => id === holder)) return undefined;
  const holders = liveHolders(stored, now).filter(([id]) => id !== holder);
  return holders.length > 0 ? { ...stored, holders } : null;
}

/** Returns the queues that the classes of a name declare, and that a worker with such a class watches. */
export function servedQueues(deployments: readonly Deployment[], job: string): string[] {
  return deployments.flatMap(({ jobs }) =>
    jobs.flatMap(([name, queue, isWatched]) => (name === job && isWatched ? [queue] : [])),
  );
}
