import type { Scenario } from '../../scenario.js';
import { delivering, pushing, steadyLoad, wireOf, withoutWire } from './helpers.js';

const SLOW_STARTS = 60;

/** Traffic is delayed and fragmented, but not lost. */
export const slowWire: Scenario = {
  name: 'slow-wire',
  title: 'slow wire',
  needs: { server: false, proxy: true },
  expectedHits: [
    { fault: 'slow', while: 'push', times: 1 },
    { fault: 'slow', while: 'delivery', times: 1 },
  ],
  pushFaults: 1,
  reason: withoutWire,
  plan: steadyLoad,
  async inject(run) {
    await pushing(run, run.random.integer(10, 60));
    const delayMs = run.random.integer(5, 40);
    const number = run.fault('slow', 'server', { detail: `${delayMs} ms each way` });
    for (const role of ['pusher', 'workers'] as const) wireOf(run, role).slow({ delayMs });
    await delivering(run, SLOW_STARTS);
    for (const role of ['pusher', 'workers'] as const) wireOf(run, role).heal();
    run.healed(number);
  },
};
