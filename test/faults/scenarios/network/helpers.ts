import { waitFor } from '../../../support/eventually.js';
import type { JobPlan } from '../../app/job-plan.js';
import type { FaultProxy, FaultServer, Role, TargetKind } from '../../target.js';
import type { Random } from '../../../support/random.js';
import type { FaultRun } from '../../run/fault-run.js';

/** Of the jobs some are so long that there is always one under way. */
export function steadyLoad(random: Random): Partial<JobPlan> {
  return random.chance(0.3) ? { durationMs: random.integer(100, 400) } : {};
}

/** Why a target has no wire and no server to hurt; null where it has. */
export function withoutWire({ name }: TargetKind): string | null {
  return name === 'memory' || name === 'sqlite' ? 'it has no server and no network connection' : null;
}

export function serverOf({ target }: FaultRun): FaultServer {
  if (target.server === null) throw new Error(`Expected a server of ${target.name}, came none.`);
  return target.server;
}

export function wireOf({ target }: FaultRun, role: Role): FaultProxy {
  if (target.proxies === null) throw new Error(`Expected wires to ${target.name}, came none.`);
  return target.proxies[role];
}

/** Waits until that many pushes more have been tried, or the rest waits for the next fault. */
export async function pushing(run: FaultRun, more: number): Promise<void> {
  const tried = (): number => run.history.of('push-try').length;
  const goal = tried() + more;
  await waitFor(`${goal} × push-try`, () => tried() >= goal || run.pusherWaits, 60_000);
}

/** No job is left to wait for. A fault that comes so late hits nothing, and its run is held again. */
export function allBegun({ history, jobs }: FaultRun): boolean {
  return new Set(history.of('start').map(({ job }) => job)).size === jobs;
}

/** Waits until that many deliveries more have begun, and one of a slow job is under way. */
export async function delivering(run: FaultRun, more: number): Promise<void> {
  const begun = (): number => run.history.of('start').length;
  const goal = begun() + more;
  const isBusy = (): boolean => run.busyNow().some(({ start }) => run.slowJobs.has(start.job));
  await waitFor(`${goal} × start`, () => (begun() >= goal && isBusy()) || allBegun(run), 60_000);
}
