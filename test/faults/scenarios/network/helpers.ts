import { waitFor } from '../../../support/eventually.js';
import { PROGRESS_MS } from '../../history/history-reader.js';
import type { JobPlan } from '../../app/job-plan.js';
import type { FaultProxy, FaultServer, Role, TargetKind } from '../../target.js';
import type { Random } from '../../../support/random.js';
import type { FaultRun } from '../../run/fault-run.js';

/** Makes some jobs slow, so that one is always in flight. */
export function steadyLoad(random: Random): Partial<JobPlan> {
  return random.chance(0.3) ? { durationMs: random.integer(100, 400) } : {};
}

/** The `reason` of a scenario that needs a server and a network connection. */
export function withoutWire({ name }: TargetKind): string | null {
  return name === 'memory' || name === 'sqlite' ? 'it has no server and no network connection' : null;
}

export function serverOf({ target }: FaultRun): FaultServer {
  if (target.server === null) throw new Error(`Expected a server of ${target.name}, but got none.`);
  return target.server;
}

export function wireOf({ target }: FaultRun, role: Role): FaultProxy {
  if (target.proxies === null) throw new Error(`Expected proxies for ${target.name}, but got none.`);
  return target.proxies[role];
}

/** Waits for `more` push attempts, or until the pusher is waiting for the next fault. */
export async function pushing(run: FaultRun, more: number): Promise<void> {
  const tried = (): number => run.history.of('push-try').length;
  const goal = tried() + more;
  await waitFor(`${goal} × push-try`, () => tried() >= goal || run.pusherWaits, PROGRESS_MS);
}

/** Whether every job has started. A fault after that hits nothing, and the run is repeated. */
export function allBegun({ history, jobs }: FaultRun): boolean {
  return new Set(history.of('start').map(({ job }) => job)).size === jobs;
}

export function runsSlowJob(run: FaultRun): boolean {
  return run.busyNow().some(({ start }) => run.slowJobs.has(start.job));
}

/** Waits until `more` deliveries have started and a slow job is in flight. */
export async function delivering(run: FaultRun, more: number): Promise<void> {
  const begun = (): number => run.history.of('start').length;
  const goal = begun() + more;
  await waitFor(`${goal} × start`, () => (begun() >= goal && runsSlowJob(run)) || allBegun(run), PROGRESS_MS);
}
