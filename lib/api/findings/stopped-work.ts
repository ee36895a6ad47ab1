// Notes a queue whose steady work has stopped. That may be intended, or its producer may be down or push wrong due times.
import { ok } from '../../contract/findings.js';
import { HOUR_MS, MINUTE_MS, periodsSince, RECENT_MS } from '../../features/monitoring/index.js';
import { formatAge, formatCount, formatJobs, formatWhen } from '../../internal/format.js';
import { firstJobs } from '../inspect/index.js';
import { totalOf } from './comparison.js';
import { sentences } from './evidence.js';
import { aboutJobs, type HealthFinding, type Scope } from './finding.js';

/** Work was steady if it had at least this many runs, for this long. */
const STEADY = { runs: 20, ms: 30_000 };
/** The note stays this many times as long as the work was seen, but at most for an hour. */
const KEPT_FACTOR = 10;

export async function checkStoppedWork(scope: Scope): Promise<HealthFinding[]> {
  const { connection } = scope;
  const activity = await scope.activity();
  const findings: HealthFinding[] = [];
  for (const [queue, { ready, reserved, delayed, paused }] of await scope.counts()) {
    const all = activity.get(queue)?.periods ?? [];
    const end = all.at(-1)?.to;
    if (end === undefined || ready > 0 || reserved || paused) continue;
    const periods = periodsSince(all, end - RECENT_MS);
    const { runs, succeeded } = totalOf(periods);
    const workMs = end - (periods[0]?.from ?? end);
    const busyMs = periods.reduce((sum, { from, to }) => sum + to - from, 0);
    const idleMs = Date.now() - end;
    const wasSteady = succeeded >= STEADY.runs && busyMs >= Math.max(STEADY.ms, workMs / 2);
    const isUnusual = idleMs >= Math.max(MINUTE_MS, (STEADY.runs * workMs) / runs);
    if (!wasSteady || !isUnusual || idleMs > Math.min(HOUR_MS, KEPT_FACTOR * workMs)) continue;
    const [next] = delayed ? await firstJobs(connection, queue, ['delayed']) : [];
    const message = sentences(
      `has no ready jobs, and no run has been reported for ${formatAge(idleMs / 1_000)}, after ${formatCount(runs)} runs in ${formatAge(workMs / 1_000)}`,
      next?.runAt &&
        `It has ${formatJobs(Number(delayed), 'delayed')}, one of which is due ${formatWhen(next.runAt)}`,
    );
    findings.push({
      ...ok(`queue ${queue}`, message, 'if you expect jobs now, check its producers'),
      ...aboutJobs(connection, 'idle', queue, delayed ? 'delayed' : 'all'),
    });
  }
  return findings;
}
