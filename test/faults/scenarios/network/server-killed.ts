import type { Scenario } from '../../scenario.js';
import type { FaultRun } from '../../run/fault-run.js';
import { delivering, pushing, serverOf, steadyLoad, withoutWire } from './helpers.js';

/** The server is killed under load and restarted. Every confirmed write must survive. */
export const serverKilled: Scenario = {
  name: 'server-killed',
  title: 'server SIGKILL and restart under load',
  needs: { server: true, proxy: false },
  expectedHits: [
    { fault: 'server-killed', while: 'push', times: 1 },
    { fault: 'server-killed', while: 'delivery', times: 1 },
  ],
  pushFaults: 1,
  reason: (target) =>
    target.name === 'sqs' ? 'the emulator loses its data when it is killed' : withoutWire(target),
  plan: steadyLoad,
  async inject(run) {
    await pushing(run, run.random.integer(10, 60));
    await killServer(run);
    await delivering(run, run.random.integer(5, 50));
    await killServer(run);
  },
};

async function killServer(run: FaultRun): Promise<void> {
  const server = serverOf(run);
  const number = run.fault('server-killed', 'server');
  await server.kill();
  await server.restart();
  run.healed(number);
}
