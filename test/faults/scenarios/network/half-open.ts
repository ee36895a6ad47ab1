import { waitFor } from '../../../support/eventually.js';
import type { EntryKind } from '../../history/entries.js';
import type { Scenario } from '../../scenario.js';
import type { Role } from '../../target.js';
import type { FaultRun } from '../../run/fault-run.js';
import { allBegun, delivering, pushing, steadyLoad, wireOf, withoutWire } from './helpers.js';

/** More than all slots and lanes can hold, so this much progress proves that the client reconnected. */
const PROOF_OF_LIFE = 16;
const DEADLINE_MS = 60_000;

/** The server silently loses every connection of a role. The clients must notice and reconnect. */
export const halfOpen: Scenario = {
  name: 'half-open',
  title: 'half-open connection',
  needs: { server: false, proxy: true },
  expectedHits: [
    { fault: 'half-open', while: 'push', times: 1 },
    { fault: 'half-open', while: 'delivery', times: 1 },
  ],
  pushFaults: 1,
  reason: withoutWire,
  plan: steadyLoad,
  async inject(run) {
    await pushing(run, run.random.integer(10, 60));
    await openHalf(run, 'pusher', 'push-ok');
    await delivering(run, run.random.integer(5, 50));
    await openHalf(run, 'workers', 'start');
  },
};

async function openHalf(run: FaultRun, role: Role, sign: EntryKind): Promise<void> {
  const wire = wireOf(run, role);
  const number = run.fault('half-open', role);
  wire.halfOpen();
  const goal = run.history.of(sign).length + PROOF_OF_LIFE;
  await waitFor(`${goal} × ${sign}`, () => run.history.of(sign).length >= goal || allBegun(run), DEADLINE_MS);
  wire.heal();
  run.healed(number);
}
