import { setTimeout as sleep } from 'node:timers/promises';
import { collectEvidence, type RunFacts } from '../checker/evidence.js';
import { featuresAreDone } from '../checker/rules/features.js';
import { lostIds } from '../checker/rules/lost.js';
import type { Leftovers } from '../target.js';
import { unsettled } from './in-flight.js';
import type { FaultRun } from './fault-run.js';

const WORKERS = 3;
const POLL_INTERVAL_MS = 100;
/** How many consecutive polls must find the queue empty. */
const EMPTY_POLLS = 2;
const STOP_DEADLINE_MS = 20_000;

/** Lets workers run until the queue is empty or the deadline passes. The checker reports any remaining jobs. */
export async function drain(run: FaultRun, facts: RunFacts, deadlineMs: number): Promise<void> {
  while (run.workers.length < WORKERS) run.startWorker();
  const end = performance.now() + deadlineMs;
  let empty = 0;
  while (performance.now() < end && empty < EMPTY_POLLS) {
    await sleep(POLL_INTERVAL_MS);
    const isEmpty =
      run.pusher?.hasEnded !== false &&
      isDone(run, facts) &&
      hasNone(await countLeftovers(run)) &&
      (await hasNoFeatureWork(run, facts));
    empty = isEmpty ? empty + 1 : 0;
  }
}

function isDone(run: FaultRun, facts: RunFacts): boolean {
  const entries = run.history.entries();
  if (run.workers.some(({ name }) => unsettled(entries, name) > 0)) return false;
  return lostIds(collectEvidence(entries, facts)).length === 0;
}

async function hasNoFeatureWork({ features, history }: FaultRun, facts: RunFacts): Promise<boolean> {
  if (features === null) return true;
  const entries = history.entries();
  return featuresAreDone(collectEvidence(entries, { ...facts, features: await features.facts(entries) }));
}

/** Returns the backend's counts, or null if it did not respond. */
export async function countLeftovers(run: FaultRun): Promise<Leftovers | null> {
  try {
    return await run.target.leftovers();
  } catch {
    return null;
  }
}

export async function holdsJobs(run: FaultRun): Promise<boolean> {
  return !hasNone(await countLeftovers(run));
}

function hasNone(left: Leftovers | null): boolean {
  return left !== null && left.ready + left.delayed + left.reserved === 0;
}

/** Stops every process gracefully. A process that does not exit is killed and reported to the checker. */
export async function stopAll(run: FaultRun): Promise<void> {
  run.isStopping = true;
  for (const worker of run.workers) run.requestStop(worker);
  await Promise.all(
    run.processes.map(async (process) => {
      const timer = setTimeout(() => {
        run.writer.write({ kind: 'defect', text: `${process.name} did not exit after SIGTERM` });
        process.signal('SIGKILL');
      }, STOP_DEADLINE_MS);
      await process.exited();
      clearTimeout(timer);
    }),
  );
  await Promise.all(run.orphanChecks);
}
