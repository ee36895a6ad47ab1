import { waitFor } from '../../../support/eventually.js';
import type { FeatureRole } from '../../app/feature-plan.js';
import { everywhere, type Scenario, NEEDS_NOTHING } from '../../scenario.js';

const KILLS = 2;

/** Workers get SIGKILL one after another while they run jobs, and are replaced. */
export const workerKilled: Scenario = {
  name: 'worker-killed',
  title: 'worker SIGKILL in mid-job',
  needs: NEEDS_NOTHING,
  expectedHits: [{ fault: 'killed', while: 'delivery', times: KILLS }],
  reason: everywhere,
  async inject(run) {
    for (let kill = 0; kill < KILLS; kill += 1) {
      await run.started(run.random.integer(10, 50) * (kill + 1));
      const { worker } = await run.busy();
      await run.kill(worker);
      run.startWorker();
    }
  },
};

const FATAL_JOBS: readonly number[] = [45, 120];
const FATAL_ROLES: readonly FeatureRole[] = ['member', 'onFailure', 'debounced', 'keyed', 'undo'];

/** A worker dies between a job's side effect and its ack, so the job runs twice. */
export const killedBeforeAck: Scenario = {
  name: 'killed-before-ack',
  title: 'SIGKILL between effect and ack',
  needs: NEEDS_NOTHING,
  expectedHits: [{ fault: 'killed', while: 'settlement', times: FATAL_JOBS.length }],
  reason: everywhere,
  workers: { environment: { FAULT_FATAL_ROLES: FATAL_ROLES.join(',') } },
  plan: (_random, job) => (FATAL_JOBS.includes(job) ? { kind: 'dies-after-effect' } : {}),
  async inject(run) {
    const deaths = FATAL_JOBS.length + (run.features === null ? 0 : FATAL_ROLES.length);
    await waitFor('the deaths of workers', () => run.history.of('fault').length >= deaths, deaths * 30_000);
  },
};

const ROUNDS = 5;

/** Workers start and stop while jobs run. Some get SIGTERM while they are still booting. */
export const storm: Scenario = {
  name: 'storm',
  title: 'start and stop storm',
  needs: NEEDS_NOTHING,
  expectedHits: [{ fault: 'sigterm', while: 'delivery', times: ROUNDS - 2 }],
  reason: everywhere,
  async inject(run) {
    for (let round = 0; round < ROUNDS; round += 1) {
      await run.started(run.random.integer(4, 12) * (round + 1));
      const { worker } = await run.busy();
      const newcomer = run.startWorker();
      run.requestStop(worker);
      if (run.random.chance(0.3)) run.requestStop(newcomer);
      if (run.workers.length < 2) run.startWorker();
    }
  },
};
