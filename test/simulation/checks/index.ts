// The guarantees, as rules about the ledger. Each check yields its violations.
import type { Ledger } from '../ledger.js';
import { batchesEnd, orderInGroups, schedulesFire } from './groups.js';
import { jobsEnd, outcomesAgree } from './jobs.js';
import { duplicatesHaveHolders, keysHaveOneOwner, lastPushesRun } from './keys.js';
import { callsReturn, repliesAreTrue } from './replies.js';
import { debtsArePaid, stepsStayFinished, waitsEndRightly } from './steps.js';

export const GUARANTEES = {
  'Nothing is lost': 'lost not-retryable cancelled-without-cause failed-without-cause last-push-lost',
  'Nothing is stranded': 'stranded batch-stranded schedule-stranded call-stranded busy-loop internal-error',
  'Replies are true':
    'cancel-ignored cancel-refused retry-ignored forget-ignored flush-ignored remove-ignored clear-ignored pause-ignored signal-lost too-early too-late',
  'One owner of a key':
    'overlap older-after-newer replaced-job-runs duplicate-accepted key-not-freed joined-dead-job holder-not-found',
  'A finished step stays finished':
    'step-repeated child-repeated round-before-undo charged-twice undone-key-reused signal-repeated wrong-cursor',
  'An undo is a debt': 'undo-lost debt-not-found effect-unreported wrong-undo undo-order undo-before-child',
  'Outcomes agree':
    'ran-again too-many-attempts outcome-changed wrong-result wrong-event wrong-count wrong-batch batch-failed wrong-callback wrong-order',
  'Storage is bounded': 'kept-too-long kept-forever',
};

/** These find what has yet to happen. */
const LIVENESS = [jobsEnd, debtsArePaid, batchesEnd, schedulesFire, lastPushesRun, callsReturn];
const SAFETY = [
  outcomesAgree,
  repliesAreTrue,
  keysHaveOneOwner,
  duplicatesHaveHolders,
  stepsStayFinished,
  waitsEndRightly,
  orderInGroups,
];

export const isUnfinished = (ledger: Ledger) => LIVENESS.some((check) => !check(ledger).next().done);

export function checkAll(ledger: Ledger) {
  for (const check of [...SAFETY, ...LIVENESS])
    for (const violation of check(ledger)) ledger.report(violation);
}
