import type { JobKind, JobPlan } from '../../app/job-plan.js';
import { everywhere, NEEDS_NOTHING, type Scenario } from '../../scenario.js';
import { waitForPermanentFailure } from './poison.js';

const WORKERS = { environment: { FAULT_ISOLATION: '1', QUEUE_TIMEOUT_GRACE: '0.5' } };

/** Two of three jobs are isolated. */
const mixed = (job: number): Partial<JobPlan> => ({ isIsolated: job % 3 > 0 });

const HANGING_JOBS: readonly number[] = [20, 65, 110, 155];

/** While an isolated job blocks its child, that child or its worker gets SIGKILL. */
export const isolatedKilled: Scenario = {
  name: 'isolated-killed',
  title: 'isolated jobs: SIGKILL of children and workers',
  needs: NEEDS_NOTHING,
  expectedHits: [
    // A child is killed only while its job hangs.
    { fault: 'child-died', while: 'anything', times: 1 },
    { fault: 'killed', while: 'delivery', times: 1 },
  ],
  sparesHealthyJobs: true,
  workers: WORKERS,
  reason: everywhere,
  plan: (_random, job) =>
    HANGING_JOBS.includes(job) ? { kind: 'hangs-once', isIsolated: true } : mixed(job),
  async inject(run) {
    for (const turn of HANGING_JOBS.keys()) {
      await run.history.seen('child-hangs', turn + 1);
      const hang = run.history.of('child-hangs')[turn];
      const worker = run.workers.find(({ name }) => name === hang?.process);
      // The worker may have been killed for its other child.
      if (hang === undefined || worker === undefined) continue;
      if (turn % 2 === 0) {
        run.fault('child-died', worker.name, { child: hang.child });
        process.kill(hang.child, 'SIGKILL');
      } else {
        await run.kill(worker);
        run.startWorker();
      }
    }
  },
};

const BAD_JOBS = new Map<number, JobKind>([
  [20, 'child-loops'],
  [60, 'child-exits'],
  [100, 'child-segfaults'],
  [140, 'child-leaks'],
]);

/** Bad isolated jobs use up their attempts. No worker dies, and their neighbours need no second attempt. */
export const isolatedPoison: Scenario = {
  name: 'isolated-poison',
  title: 'isolated jobs: endless loop, exit, SIGSEGV and leak',
  needs: NEEDS_NOTHING,
  expectedHits: [{ fault: 'poisoned', while: 'anything', times: BAD_JOBS.size }],
  sparesHealthyJobs: true,
  workers: WORKERS,
  reason: everywhere,
  plan(_random, job) {
    const kind = BAD_JOBS.get(job);
    if (kind !== undefined) return { kind, isIsolated: true, maxAttempts: 2 };
    return { ...mixed(job), kind: 'work', maxAttempts: 1 };
  },
  inject: (run) => waitForPermanentFailure(run, [...BAD_JOBS.keys()], 'exhausted'),
};
