import { join } from 'node:path';
import { waitFor } from '../../../support/eventually.js';
import { PROGRESS_MS } from '../../history/history-reader.js';
import { type Scenario, NEEDS_NOTHING } from '../../scenario.js';
import type { TargetKind } from '../../target.js';

/** Workers whose clocks are an hour ahead and an hour behind share the work, and one of them dies. */
export const clockShifted: Scenario = {
  name: 'clock-shifted',
  title: "workers' clocks an hour off",
  needs: NEEDS_NOTHING,
  expectedHits: [
    { fault: 'clock-shifted', while: 'anything', times: 2 },
    { fault: 'killed', while: 'delivery', times: 1 },
  ],
  workers: { preload: [join(process.cwd(), 'build/faults/app/clock-shift.js')] },
  reason: ownClock,
  async inject(run) {
    await waitFor(
      'two workers with other clocks',
      () => run.history.of('fault').filter(({ fault }) => fault === 'clock-shifted').length >= 2,
      PROGRESS_MS,
    );
    await run.started(run.random.integer(20, 80));
    const { worker } = await run.busy();
    await run.kill(worker);
    run.startWorker();
  },
};

function ownClock({ name }: TargetKind): string | null {
  if (name === 'sqlite' || name === 'memory') return 'the machine’s clock is its only one';
  return name === 'sqs' ? 'requests signed an hour off are refused' : null;
}
