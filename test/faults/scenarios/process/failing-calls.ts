import { everywhere, type Scenario, NEEDS_NOTHING } from '../../scenario.js';

const FAILING = { FAULT_FAILING: '0.05' };

/** One backend call in twenty is rejected, never sent, or applied without a response. */
export const failingCalls: Scenario = {
  name: 'failing-calls',
  title: 'errors injected into 5 % of calls',
  needs: NEEDS_NOTHING,
  expectedHits: [{ fault: 'injected', while: 'anything', times: 5 }],
  workers: { environment: FAILING },
  pusherEnvironment: FAILING,
  reason: everywhere,
  async inject(run) {
    await run.started(run.jobs);
  },
};
