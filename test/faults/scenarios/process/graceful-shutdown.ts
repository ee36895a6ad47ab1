import { waitFor } from '../../../support/eventually.js';
import { PROGRESS_MS } from '../../history/history-reader.js';
import { everywhere, type Scenario, NEEDS_NOTHING } from '../../scenario.js';
import type { Busy, FaultRun } from '../../run/fault-run.js';

const LONG_JOBS: readonly number[] = [30, 60, 90];
const LONG_MS = 4_000;

/** One worker gets SIGTERM during a job and finishes it. Another gets a second signal and requeues its job. */
export const gracefulShutdown: Scenario = {
  name: 'graceful-shutdown',
  title: 'SIGTERM in mid-job, then a second',
  needs: NEEDS_NOTHING,
  expectedHits: [
    { fault: 'sigterm', while: 'delivery', times: 2 },
    { fault: 'second-signal', while: 'delivery', times: 1 },
  ],
  reason: everywhere,
  plan: (_random, job) => (LONG_JOBS.includes(job) ? { kind: 'slow-once', durationMs: LONG_MS } : {}),
  async inject(run) {
    await run.started(run.random.integer(5, 20));
    const { worker: first } = await run.busy();
    run.requestStop(first);
    run.startWorker();
    const { worker: second } = await longJob(run);
    run.requestStop(second);
    await waitFor('the worker to receive the first signal', () => second.output.includes('worker.stopping'));
    run.forceStop(second);
    run.startWorker();
    const [{ code }] = await Promise.all([second.exited(), first.exited()]);
    if (code !== 1) throw new Error(`Expected exit code 1 after a forced stop, but got ${String(code)}.`);
  },
};

function longJob(run: FaultRun): Promise<Busy> {
  return waitFor(
    'a long job in flight',
    () => run.busyNow().find(({ start }) => LONG_JOBS.includes(start.job)),
    PROGRESS_MS,
  );
}
