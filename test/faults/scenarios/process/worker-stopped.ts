import { setTimeout as sleep } from 'node:timers/promises';
import { waitFor } from '../../../support/eventually.js';
import type { FaultRun } from '../../run/fault-run.js';
import { everywhere, type Scenario, NEEDS_NOTHING, needsLeases } from '../../scenario.js';

/** A worker freezes for longer than its leases, like a paused virtual machine, and other workers take over its jobs. */
export const workerStopped: Scenario = {
  name: 'worker-stopped',
  title: 'SIGSTOP past the lease, then SIGCONT',
  needs: NEEDS_NOTHING,
  expectedHits: [{ fault: 'stopped', while: 'delivery', times: 1 }],
  reason: everywhere,
  plan: (random, job) => (job % 12 === 5 ? { durationMs: random.integer(800, 1_500) } : {}),
  async inject(run) {
    await run.started(run.random.integer(10, 60));
    const { worker, start } = await run.busy();
    const number = run.fault('stopped', worker.name);
    worker.signal('SIGSTOP');
    try {
      // No other worker can take over from one that froze while it was writing to SQLite.
      await waitFor('the worker to freeze outside a write', async () => {
        await sleep(10);
        if (!run.target.isLocked?.()) return true;
        worker.signal('SIGCONT');
        await sleep(10);
        worker.signal('SIGSTOP');
        return false;
      });
      await takenOver(run, start.id, worker.name);
    } finally {
      worker.signal('SIGCONT');
      run.healed(number);
    }
  },
};

/**
 * Waits until another worker has the job, for at most two leases. That may never happen without leases, or if the job
 * finished before the signal arrived.
 */
async function takenOver(run: FaultRun, id: string, from: string): Promise<void> {
  const { history, target } = run;
  const end = performance.now() + 2_000 * target.leaseSeconds;
  await waitFor('another worker to take the job over', () => {
    const isTaken = history.of('start').some((entry) => entry.id === id && entry.process !== from);
    const mustBe = target.rules.leases && run.busyNow().some(({ start }) => start.id === id);
    return isTaken || (!mustBe && performance.now() > end);
  });
}

const LEASE_MS = 2_000;

/** Renewal is off and jobs finish close to the end of their lease, so settlement races with expiry. */
export const leaseRace: Scenario = {
  name: 'lease-race',
  title: 'lease expiry race',
  needs: NEEDS_NOTHING,
  expectedHits: [{ fault: 'lease-ended', while: 'settlement', times: 1 }],
  workers: { args: ['--no-renew'] },
  reason: needsLeases,
  plan: (random, job) =>
    job % 8 === 0 ? { kind: 'slow-once', durationMs: random.integer(0.9 * LEASE_MS, 1.15 * LEASE_MS) } : {},
  async inject(run) {
    run.fault('lease-ended', 'workers');
    await run.started(run.jobs);
  },
};
