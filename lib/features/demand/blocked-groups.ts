import { canBrowse, type LimitStatus, type QueueBackend, type QueueCounts } from '../../contract/index.js';
import { ignoreForbidden, jobIn } from '../../queue/index.js';
import { room } from './startable.js';

const MAX_READ = 500;

/**
 * Counts the ready jobs of the groups that can start nothing, or returns 0 if that is not needed or too costly.
 *
 * A backend counts a group's ready and delayed jobs together. One paused tenant and one delayed job of another would
 * therefore look like a job that could start, and keep a worker running. The shorter list of jobs tells them apart.
 */
export async function readyInBlockedGroups(
  backend: QueueBackend,
  queue: string,
  { ready, delayed }: QueueCounts,
  { limits, largestGroups }: LimitStatus,
): Promise<number> {
  const blocked = largestGroups.filter(
    ({ heldBy, running }) => room(limits?.perGroup, heldBy, running) === 0,
  );
  const waiting = blocked.reduce((sum, group) => sum + group.waiting, 0);
  if (delayed === null || !canBrowse(backend)) return 0;
  const mayAllBeBlocked = ready > 0 && ready <= waiting;
  const mustAllBeBlocked = ready + delayed <= waiting;
  if (!mayAllBeBlocked || mustAllBeBlocked || Math.min(ready, delayed) > MAX_READ) return 0;

  const state = ready <= delayed ? 'ready' : 'delayed';
  // The database user of a monitor may count jobs, but not read them.
  const page = await backend.listJobs({ queue, state, limit: MAX_READ + 1 }).catch(ignoreForbidden);
  if (page === null || page.cursor !== null) return 0;
  const names = new Set<string | undefined>(blocked.map(({ group }) => group));
  const found = page.jobs.filter((job) => names.has(jobIn(job)?.body.group)).length;
  return state === 'ready' ? found : waiting - found;
}
