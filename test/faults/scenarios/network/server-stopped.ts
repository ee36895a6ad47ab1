import { setTimeout as sleep } from 'node:timers/promises';
import type { Scenario } from '../../scenario.js';
import type { FaultRun } from '../../run/fault-run.js';
import { delivering, pushing, serverOf, steadyLoad, withoutWire } from './helpers.js';

/** The server freezes twice: once for longer than any timeout, and once for a random time. */
export const serverStopped: Scenario = {
  name: 'server-stopped',
  title: 'server SIGSTOP, then SIGCONT',
  needs: { server: true, proxy: false },
  expectedHits: [
    { fault: 'server-stopped', while: 'push', times: 1 },
    { fault: 'server-stopped', while: 'delivery', times: 1 },
  ],
  pushFaults: 1,
  reason: withoutWire,
  plan: steadyLoad,
  async inject(run) {
    const leaseMs = run.target.leaseSeconds * 1_000;
    await pushing(run, run.random.integer(10, 60));
    await stopServer(run, 1.2 * leaseMs);
    await delivering(run, run.random.integer(5, 50));
    await stopServer(run, run.random.integer(200, 1.5 * leaseMs));
  },
};

async function stopServer(run: FaultRun, forMs: number): Promise<void> {
  const server = serverOf(run);
  const number = run.fault('server-stopped', 'server', { detail: `${forMs} ms` });
  server.stop();
  await sleep(forMs);
  server.continue();
  run.healed(number);
}
