// The guarantees, as rules about the ledger. Each check yields its violations.
import { erasedJobsAreGone, erasuresEnd } from '../erasure.js';
import type { Ledger } from '../ledger.js';
import { attemptsAreExact } from './attempts.js';
import { batchStatesAreExact, dependentsWait } from './batch-states.js';
import { budgetsHold } from './budgets.js';
import { completedJobsRunAgain, treesAreWhole } from './bullmq.js';
import { badJobsFailAlone } from './crashes.js';
import { backlogsShrink, burstsAreExact, burstsJoinLiveJobs } from './debounce.js';
import { batchesEnd, hooksHoldGroups, orderInGroups, retriesKeepOrder } from './groups.js';
import { jobsEnd, outcomesAgree } from './jobs.js';
import { duplicatesHaveHolders, keysAreExact, keysHaveOneOwner, lastPushesRun } from './keys.js';
import { cancelledJobsRest, readsAreTrue } from './lazy-jobs.js';
import { groupsKeepOrder, limitsHold, pausesHold } from './limits.js';
import { limitsLetJobsStart, progressIsPrompt, repairsArePrompt } from './promptness.js';
import { outputIsPrompt, outputIsTrue } from './output.js';
import { workersKeepOwnJobs } from './own-jobs.js';
import { callsReturn, repliesAreTrue, retriesNameParents } from './replies.js';
import { dueTimesAreExact, schedulesFire } from './schedules.js';
import { waitsEndRightly } from './signals.js';
import { repliesAreExact, statusesAreExact } from './statuses.js';
import {
  cancelledChildrenStay,
  racesHaveOneWinner,
  stepResultsAreExact,
  stepsNeedClaims,
  stoppedJobsRest,
} from './step-results.js';
import { debtsArePaid, stepsStayFinished } from './steps.js';

export const GUARANTEES = {
  'Nothing is lost': 'lost not-retryable cancelled-without-cause failed-without-cause last-push-lost',
  'Nothing is stranded':
    'stranded batch-stranded schedule-stranded erasure-stranded call-stranded busy-loop internal-error not-prompt not-repaired',
  'Replies are true':
    'cancel-ignored cancel-refused retry-ignored forget-ignored flush-ignored deleted-job-runs deleted-data-kept remove-ignored clear-ignored pause-ignored reschedule-ignored update-ignored unschedule-ignored signal-lost too-early too-late wrong-reply wrong-signal unknown-id parent-not-named drill-failed',
  'One owner of a key':
    'overlap older-after-newer replaced-job-runs duplicate-accepted key-not-freed joined-dead-job holder-not-found burst-split',
  'A finished step stays finished':
    'step-repeated child-repeated round-before-undo charged-twice undone-key-reused signal-repeated wrong-cursor claim-ignored wrong-key wrong-replay',
  'No undo is dropped':
    'undo-lost debt-not-found effect-unreported wrong-undo undo-order undo-before-child ended-too-soon',
  'Outcomes agree':
    'ran-again taken-back too-many-attempts outcome-changed wrong-result wrong-event wrong-count count-went-back wrong-batch batch-failed wrong-callback wrong-order wrong-attempt wrong-status wrong-error error-fields-lost wrong-due-time wrong-options status-doubled wrong-history',
  'Storage is bounded': 'kept-too-long kept-forever dropped-too-soon status-revived',
  'Limits hold': 'over-concurrency over-rate overtaken hook-overtaken retry-overtaken retry-unlimited',
  'Budgets hold': 'over-budget budget-unused spend-overtaken wait-timed-out',
  'Output is exact': 'wrong-piece readers-disagree attempt-fell output-cut',
  'A bad job fails alone': 'neighbour-failed culprit-not-stopped',
  'Secrets are encrypted': 'secret-stored secret-logged',
  'Erased means gone': 'erased-data-stored erased-job-runs',
};

/** These find what has yet to happen. */
const LIVENESS = [
  jobsEnd,
  debtsArePaid,
  batchesEnd,
  schedulesFire,
  lastPushesRun,
  callsReturn,
  treesAreWhole,
  erasuresEnd,
];
const SAFETY = [
  outcomesAgree,
  repliesAreTrue,
  readsAreTrue,
  cancelledJobsRest,
  completedJobsRunAgain,
  keysHaveOneOwner,
  duplicatesHaveHolders,
  stepsStayFinished,
  waitsEndRightly,
  orderInGroups,
  stepsNeedClaims,
  burstsJoinLiveJobs,
  limitsHold,
  pausesHold,
  budgetsHold,
  outputIsTrue,
  badJobsFailAlone,
  workersKeepOwnJobs,
  repairsArePrompt,
  erasedJobsAreGone,
];
/** These hold only without faults. */
const STRICT = [
  attemptsAreExact,
  statusesAreExact,
  repliesAreExact,
  retriesNameParents,
  stepResultsAreExact,
  stoppedJobsRest,
  burstsAreExact,
  backlogsShrink,
  racesHaveOneWinner,
  cancelledChildrenStay,
  keysAreExact,
  batchStatesAreExact,
  dependentsWait,
  dueTimesAreExact,
  groupsKeepOrder,
  hooksHoldGroups,
  retriesKeepOrder,
  progressIsPrompt,
  limitsLetJobsStart,
  outputIsPrompt,
];

export const isUnfinished = (ledger: Ledger) => LIVENESS.some((check) => !check(ledger).next().done);

export function checkAll(ledger: Ledger) {
  for (const check of [...SAFETY, ...LIVENESS, ...(ledger.isCalm ? STRICT : [])])
    for (const violation of check(ledger)) ledger.report(violation);
}
