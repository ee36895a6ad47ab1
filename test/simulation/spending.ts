// The application's code that takes an estimate from a budget, and corrects it after its work.
import type { JobDelivery } from '../../lib/index.js';
import { clock } from './clock.js';
import { broken, type Ledger, type Run, type Spend } from './ledger.js';

/** Returns the function that corrects the estimate. */
export async function spend(ledger: Ledger, run: Run, delivery: JobDelivery) {
  const { job, code } = run;
  const { amount, actual = amount } = code.spends;
  const call: Spend = { run, amount, at: clock.now, endedAt: Infinity };
  ledger.spends.push(call);
  ledger.tag('spend', job);
  ledger.note(`calls spend(${amount}) for ${job}`);
  ledger.onMoment(job, 'spend');
  const spent = await delivery.spend(amount).catch((error) => {
    Object.assign(call, { endedAt: clock.now, error });
    ledger.tag('rejected-spend', job);
    ledger.note(`spend(${amount}) for ${job} throws ${error.name}: ${error.message.slice(0, 80)}`);
    if (error.name === 'InvalidQueueArgumentException' && !ledger.isAbandoned(run, clock.now))
      ledger.report(broken`internal-error: spend() of ${job} threw ${error}`);
    throw error;
  });
  call.endedAt = clock.now;
  ledger.note(`spend(${amount}) for ${job} returns`);
  return async () => {
    if (actual === amount) return;
    call.correction = { difference: actual - amount, at: clock.now, endedAt: Infinity };
    ledger.tag(actual < amount ? 'refund' : 'surcharge', job);
    ledger.note(`calls correct(${actual}) for ${job}`);
    await spent.correct(actual);
    call.correction.endedAt = clock.now;
  };
}
