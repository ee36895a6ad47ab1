import { waitFor } from '../../../support/eventually.js';
import { PROGRESS_MS } from '../../history/history-reader.js';
import type { Scenario } from '../../scenario.js';
import { allBegun, pushing, runsSlowJob, steadyLoad, wireOf, withoutWire } from './helpers.js';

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
    // The jobs of features come first, and may get most of the slots.
    const starts = (): number => run.history.of('start').length + run.history.of('run-start').length;
    const enough = starts() + SLOW_STARTS;
    const isDone = (): boolean => (starts() >= enough && runsSlowJob(run)) || allBegun(run);
    // Only a standstill is a failure. With features on MariaDB, these starts take minutes.
    while (!isDone()) {
      const goal = starts() + 1;
      await waitFor(`${goal} starts`, () => starts() >= goal || isDone(), PROGRESS_MS);
    }
    for (const role of ['pusher', 'workers'] as const) wireOf(run, role).heal();
    run.healed(number);
  },
};
