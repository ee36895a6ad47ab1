import { newHeader } from '../../../../lib/contract/index.js';
import { waitFor } from '../../../support/eventually.js';
import { EXITS, type JobPlan } from '../../app/job-plan.js';
import { PROGRESS_MS } from '../../history/history-reader.js';
import type { FaultRun } from '../../run/fault-run.js';
import { everywhere, type Scenario, NEEDS_NOTHING } from '../../scenario.js';
import { FAULT_QUEUE } from '../../target.js';

/** Records each job as poisoned, and waits until it has failed permanently with that cause. */
export async function waitForPermanentFailure(
  run: FaultRun,
  jobs: readonly number[],
  cause: string,
): Promise<void> {
  for (const job of jobs) {
    const id = await idOf(run, job);
    run.fault('poisoned', 'queue', { id, detail: cause });
    await waitFor(
      `job ${job} to fail permanently (${cause})`,
      () =>
        run.history
          .entries()
          .some((entry) => entry.kind === 'settle-ok' && entry.id === id && entry.cause === cause),
      PROGRESS_MS,
    );
  }
}

function idOf({ history }: FaultRun, job: number): Promise<string> {
  return waitFor(
    `the push of job ${job}`,
    () => {
      const found = history.entries().find((entry) => entry.kind === 'push-ok' && entry.job === job);
      return found?.kind === 'push-ok' ? found.id : undefined;
    },
    PROGRESS_MS,
  );
}

const THROWING_JOBS: readonly number[] = [20, 70, 120, 170];

/** Jobs that always throw fail permanently and do not block other jobs. */
export const poisonThrows: Scenario = {
  name: 'poison-throws',
  title: 'poison: throws always',
  needs: NEEDS_NOTHING,
  expectedHits: [{ fault: 'poisoned', while: 'anything', times: THROWING_JOBS.length }],
  sparesHealthyJobs: true,
  reason: everywhere,
  plan: (_random, job) => (THROWING_JOBS.includes(job) ? { kind: 'throws', maxAttempts: 2 } : {}),
  async inject(run) {
    await waitForPermanentFailure(run, THROWING_JOBS, 'exhausted');
  },
};

/** The jobs around a bad one are slow enough to be hit with it, and have no attempt to spare. */
function neighbourOf(badJobs: readonly number[], job: number): Partial<JobPlan> {
  const isNear = badJobs.some((bad) => Math.abs(job - bad) <= 12);
  return isNear ? { kind: 'work', durationMs: 200, maxAttempts: 1 } : {};
}

const EXITING_JOB = 60;

/** A job that always crashes its process fails permanently if the backend counts crashes. Its neighbours do not. */
export const poisonExits: Scenario = {
  name: 'poison-exits',
  title: 'poison: exits the process',
  needs: NEEDS_NOTHING,
  expectedHits: [{ fault: 'exited', while: 'delivery', times: EXITS }],
  sparesHealthyJobs: true,
  reason: everywhere,
  plan: (_random, job) =>
    job === EXITING_JOB ? { kind: 'exits', maxAttempts: 1 } : neighbourOf([EXITING_JOB], job),
  async inject(run) {
    const exits = (): number => run.history.of('fault').filter(({ fault }) => fault === 'exited').length;
    await waitFor(`${EXITS} workers to end`, () => exits() >= EXITS, PROGRESS_MS);
    if (run.target.rules.countsCrashes) await waitForPermanentFailure(run, [EXITING_JOB], 'crash-limit');
  },
};

const BLOCKING_JOBS: readonly number[] = [50, 130];

/** Jobs block the event loop for longer than a lease, which also stalls the other jobs of their worker. */
export const poisonBlocks: Scenario = {
  name: 'poison-blocks',
  title: 'poison: blocks the loop past the lease',
  needs: NEEDS_NOTHING,
  expectedHits: [{ fault: 'blocked', while: 'delivery', times: BLOCKING_JOBS.length }],
  sparesHealthyJobs: true,
  reason: everywhere,
  plan: (_random, job) =>
    BLOCKING_JOBS.includes(job) ? { kind: 'blocks' } : neighbourOf(BLOCKING_JOBS, job),
  async inject({ history }) {
    await waitFor(
      'the blocked event loops to resume',
      () => history.of('healed').length >= BLOCKING_JOBS.length,
      PROGRESS_MS,
    );
  },
};

const BODIES = ['', 'no JSON', '{"id":1', '[]'];

/** Malformed messages are removed and reported, and do not block other jobs. */
export const poisonMalformed: Scenario = {
  name: 'poison-malformed',
  title: 'poison: malformed bytes',
  needs: NEEDS_NOTHING,
  expectedHits: [{ fault: 'poisoned', while: 'anything', times: BODIES.length - 1 }],
  sparesHealthyJobs: true,
  reason: everywhere,
  async inject(run) {
    const { backend, close } = await run.target.open();
    let stored = 0;
    for (const body of BODIES) {
      await run.started(run.random.integer(1, 30) * (stored + 1));
      const id = Array.from({ length: 32 }, () => run.random.integer(0, 15).toString(16)).join('');
      const header = newHeader({ leaseSeconds: null, priority: 0, uniqueKey: null });
      const [outcome] = await backend.store([{ id, queue: FAULT_QUEUE, header, body, delaySeconds: 0 }]);
      // Some servers reject an empty body.
      if (outcome?.status !== 'applied') continue;
      stored += 1;
      run.fault('poisoned', 'queue', { detail: 'malformed' });
    }
    await close();
    await run.history.seen('malformed', stored);
  },
};

const UNKNOWN_CLASS_JOBS: readonly number[] = [25, 100, 175];

/** Jobs of an unregistered class fail permanently. The grace period for deploys is turned off. */
export const poisonUnknownClass: Scenario = {
  name: 'poison-unknown-class',
  title: 'poison: unknown class',
  needs: NEEDS_NOTHING,
  expectedHits: [{ fault: 'poisoned', while: 'anything', times: UNKNOWN_CLASS_JOBS.length }],
  workers: { environment: { QUEUE_SCHEMA_GRACE: '0' } },
  sparesHealthyJobs: true,
  reason: everywhere,
  plan: (_random, job) => (UNKNOWN_CLASS_JOBS.includes(job) ? { kind: 'unknown-class' } : {}),
  async inject(run) {
    await waitForPermanentFailure(run, UNKNOWN_CLASS_JOBS, 'unknown-class');
  },
};
