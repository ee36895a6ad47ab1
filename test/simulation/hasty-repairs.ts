import type { Random } from '../support/random.js';
import { type PlannedEvent, type StepPlan, words } from './plan.js';

/** Jobs get into debt, and a script repairs each one as soon as that shows, while its worker is still at work. */
export function hastyRepairs(random: Random): PlannedEvent[] {
  const repairs = Array.from({ length: random.integer(4, 8) }, (_, index): PlannedEvent[] => {
    const name = `job${index + 1}`;
    const isCancelled = random.chance(0.5);
    const steps: StepPlan[] = [
      { name: 'step1', type: 'run', undo: { does: ['fail'] } },
      isCancelled ? { name: 'step2', type: 'wait' } : { name: 'step2', type: 'run', does: ['fail'] },
    ];
    const type = random.pick(words('retryUndos retryUndos retryUndos retry forget forgetSteps'));
    const moment = isCancelled ? 'debt' : random.pick(['debt', 'failure']);
    return [
      {
        type: 'push',
        by: 'web1',
        afterMs: index * 500,
        jobs: [{ name, class: 'steps', options: {}, steps }],
      },
      isCancelled && { type: 'cancel', by: 'web1', target: name, when: { job: name, moment: 'waiting' } },
      { type, by: 'ops', target: name, when: { job: name, moment } },
    ];
  });
  const slowCalls = {
    type: 'slow',
    calls: 'worker (write|settle)|ops read',
    ms: random.pick([10, 30, 100, 1_500]),
    rate: 0.3,
    forMs: 30_000,
  };
  return [...repairs.flat().filter(Boolean), { type: 'fault', faults: [slowCalls] }];
}
