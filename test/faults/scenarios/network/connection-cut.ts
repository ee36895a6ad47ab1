import { waitFor } from '../../../support/eventually.js';
import { LANES } from '../../run/execute.js';
import type { Scenario } from '../../scenario.js';
import type { FaultRun } from '../../run/fault-run.js';
import type { Role } from '../../target.js';
import { delivering, pushing, steadyLoad, wireOf, withoutWire } from './helpers.js';

const CUTS = 3;

/** Repeatedly closes every connection of a role while it is in use. */
export const connectionCut: Scenario = {
  name: 'connection-cut',
  title: 'connection cut',
  needs: { server: false, proxy: true },
  expectedHits: [
    { fault: 'cut', while: 'push', times: 1 },
    { fault: 'cut', while: 'delivery', times: 1 },
  ],
  pushFaults: 1,
  reason: withoutWire,
  plan: steadyLoad,
  async inject(run) {
    await pushing(run, run.random.integer(5, 25));
    await cutPushes(run);
    for (let cut = 0; cut < CUTS; cut += 1) {
      await pushing(run, run.random.integer(5, 25));
      cutWire(run, 'pusher');
    }
    for (let cut = 0; cut < CUTS; cut += 1) {
      await delivering(run, run.random.integer(5, 25));
      cutWire(run, 'workers');
    }
  },
};

/** A push is too short to hit reliably, so the proxy stalls it until the cut. */
async function cutPushes(run: FaultRun): Promise<void> {
  const wire = wireOf(run, 'pusher');
  wire.stall();
  const number = run.fault('stalled', 'pusher');
  const unanswered = (): number =>
    run.history
      .entries()
      .filter(({ kind }) => kind.startsWith('push-'))
      .reduce((open, { kind }) => open + (kind === 'push-try' ? 1 : -1), 0);
  await waitFor('a push of each lane on the wire', () => unanswered() === LANES);
  cutWire(run, 'pusher');
  wire.heal();
  run.healed(number);
}

function cutWire(run: FaultRun, role: Role): void {
  run.fault('cut', role);
  wireOf(run, role).cut();
}
