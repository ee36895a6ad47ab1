// One delivery of a job with steps, or of a child. Its stages surround those of tracking:
//
// 1. `admit()` drops an outdated message. Tracking then claims the job.
// 2. `open()` reads the journal, takes up an operator's retry, and gives the handler its steps.
// 3. `judge()` turns the end of the handler into a verdict. Tracking then records that verdict, and ends the claim.
// 4. `conclude()` parks or ends the job. The claim has ended by then, so the next delivery never has to wait for it.
import type { QueuedJob } from '../../contract/index.js';
import {
  END_STATES,
  endsJob,
  type Feature,
  type HeldDelivery,
  type Phases,
  summaryOf,
  type Verdict,
} from '../../queue/index.js';
import { verdictOnLock } from '../../worker/hooks/encrypted-jobs.js';
import type { WorkerContext, WorkerFeature } from '../../worker/index.js';
import {
  type Claim,
  claimOf,
  isOtherMessage,
  isUndoing,
  KNOWN_STATUS,
  LONG_RETRY_MS,
  Outages,
  SHORT_RETRY_MS,
} from '../tracking/index.js';
import { admit, CONVERTED } from './admission.js';
import { runningStep } from './attempts.js';
import { keepErrorForParent } from './child-errors.js';
import { admitChild, outcomeOfChild } from './child-runs.js';
import { HandlerSteps } from './handler-steps.js';
import { endJob } from './job-end.js';
import { hasDigest } from './journal-cache.js';
import type { Journal } from './journal.js';
import { waitForKey } from './missing-key.js';
import { replayAfterStop } from './replay-after-stop.js';
import {
  attemptsBeforeProgress,
  closeGaps,
  currentJournal,
  reopenLostChildren,
  replaceForgottenJournal,
  resumeChildren,
  startRound,
  takeUpRetry,
} from './rounds.js';
import type { RunView } from './run-record.js';
import { Interruption, Session, type SessionParts } from './session.js';
import type { Steps } from './steps.js';
import {
  afterCancellation,
  decide,
  finalVerdict,
  logOwed,
  OUTDATED,
  park,
  requeueAfter,
  STEPS_DELIVERY,
  type StepsDelivery,
  UNDO_NEXT,
  waitForChildren,
  withoutSteps,
} from './verdicts.js';

/** If a claim takes longer, another delivery may have run since the message was admitted. */
const SLOW_MS = 500;

export function phasesOfSteps(steps: Steps): Phases<WorkerFeature> {
  const withParts = (hooksOf: (parts: SessionParts) => Feature): WorkerFeature => ({
    inWorker: (worker: WorkerContext) =>
      hooksOf({ steps, worker, outages: new Outages(steps.tracker.connection, worker) }),
  });
  return {
    message: withParts(hooksBeforeTracking),
    resume: withParts(hooksAfterTracking),
    confirm: [PARK_CONVERTED, steps, steps.clearing],
    observe: withParts(replayAfterStop),
  };
}

/** A tracked job that has gained steps has its claim and its key by now. Only a new message has them in its body. */
const PARK_CONVERTED: Feature = {
  beforeRun: (delivery) => STEPS_DELIVERY.get(delivery)?.isConverted && park(CONVERTED),
};

function hooksBeforeTracking(parts: SessionParts): Feature {
  return {
    beforeRun: (delivery) => admit(parts, delivery),
    afterRun(delivery, verdict) {
      const state = STEPS_DELIVERY.get(delivery);
      if (state === undefined || state.verdict !== undefined) return undefined;
      state.claim = claimOf(delivery);
      if (state.session !== undefined) return judge(state.session, state, verdict);
      const waiting = waitForKey(parts, delivery, verdict);
      state.verdict = waiting ?? verdict;
      keepErrorForParent(delivery, state.verdict, parts.steps.tracker.connection.keyring);
      return waiting;
    },
  };
}

function hooksAfterTracking(parts: SessionParts): Feature {
  const { steps, outages } = parts;
  return {
    beforeRun(delivery) {
      const state = STEPS_DELIVERY.get(delivery);
      return state && open(parts, delivery, state).catch((error: unknown) => requeueAfter(parts, error));
    },
    afterRun(delivery, verdict) {
      const state = STEPS_DELIVERY.get(delivery);
      if (state?.claim === undefined || state.isConcluded) return undefined;
      const { claim } = state;
      // If the commit with the ack is not applied, the worker calls this hook again.
      state.isConcluded = delivery.ack === undefined;
      const retryMs = endsJob(verdict.action) || verdict.action === 'park' ? LONG_RETRY_MS : SHORT_RETRY_MS;
      return (state.parking = outages
        .retry(delivery, retryMs, () => conclude(steps, delivery, state, claim, verdict))
        .catch((error: unknown) => outages.requeue(error)));
    },
    afterSettle(delivery, { action }) {
      const { id, queue, body } = delivery.job;
      // Only the message of a job that had something to undo has a round.
      if (action !== 'fail' || !body.steps?.round) return undefined;
      if (claimOf(delivery)?.view.value?.state !== 'failed') return undefined;
      return steps.stopped.dropIfCancelled(id, queue).catch((error: unknown) => outages.log(delivery, error));
    },
  };
}

/** Returns a verdict if the handler must not run. */
async function open(
  parts: SessionParts,
  delivery: HeldDelivery,
  state: StepsDelivery,
): Promise<Verdict | undefined> {
  const claim = claimOf(delivery) as Claim;
  const { body } = delivery.job;
  if (body.parent !== undefined && !claim.isForUndo && !delivery.isCompleted) {
    const refusal = await parts.outages.retry(delivery, SHORT_RETRY_MS, () =>
      admitChild(parts.steps, body, claim),
    );
    if (refusal) return refusal;
  }
  if (state.view === undefined) return undefined;

  const session = await startSession(parts, delivery, claim, state.view, state);
  if (session === null) return park(OUTDATED);
  await closeGaps(session);
  await replaceForgottenJournal(session);
  await takeUpRetry(session);
  await resumeChildren(session);
  await reopenLostChildren(session);
  if (!state.isConverted && needsCopy(session)) await session.keepCopy();
  const waiting = session.isUndoing ? await waitForChildren(session, state) : undefined;
  const unpaid = waiting ? undefined : await startRound(session);
  // A cancelled job that has nothing to undo needs none of its values.
  const lock = claim.isForUndo && session.journal.undos.length === 0 ? null : session.whyLocked();
  if (lock === null) delivery.excusedAttempts = await attemptsBeforeProgress(session);

  // An error before this line requeues the message, and the later stages then leave the job's records alone.
  state.session = session;
  if (waiting) return waiting;
  if (lock !== null) return verdictOnLock(delivery, lock);
  const verdict = session.isUndoing
    ? verdictBeforeUndos(session, state, unpaid)
    : verdictBeforeReplay(session);
  if (verdict === undefined) attachSteps(session, state);
  return verdict;
}

/** Returns null if the message has become outdated since it was admitted. */
async function startSession(
  parts: SessionParts,
  delivery: HeldDelivery,
  claim: Claim,
  admitted: RunView,
  { earlyJournal, isCached = false }: StepsDelivery,
): Promise<Session | null> {
  const { steps, outages } = parts;
  const isPrompt = delivery.durationMs < SLOW_MS;
  if (isPrompt && earlyJournal && isStillCurrent(earlyJournal, isCached, admitted, delivery, claim))
    return new Session(parts, delivery, claim, earlyJournal, admitted);
  const view = isPrompt ? admitted : await steps.parking.admit(delivery.job);
  if (view === null) return null;
  const journal = await outages.retry(delivery, SHORT_RETRY_MS, () =>
    currentJournal(steps, delivery.job, view.value),
  );
  return new Session(parts, delivery, claim, journal, view);
}

/** Only a delivery with a claim writes to the journal. So one that was read before this claim is current, unless another came between. */
function isStillCurrent(
  journal: Journal,
  isCached: boolean,
  admitted: RunView,
  delivery: HeldDelivery,
  claim: Claim,
): boolean {
  const { extent } = journal;
  const { predecessor } = claim;
  // An operator's retry erases the last run from the status, but keeps its failure.
  if (predecessor === undefined)
    return admitted.record === null && extent.length === 0 && !claim.view.value?.failures;
  if (isCached && !hasDigest(journal, predecessor, admitted.value?.digest)) return false;
  return predecessor === KNOWN_STATUS.get(delivery)?.value?.run && extent.length === admitted.value?.pages;
}

/** If the job were purged without a copy, it would keep waiting, and block its key or its schedule. */
function needsCopy({ parts, delivery }: Session): boolean {
  const { key, schedule } = delivery.job.body;
  const { clear, browse } = parts.steps.tracker.connection.backend.capabilities;
  return key !== undefined || schedule !== undefined || (clear && !browse);
}

/** For a job that has failed or was cancelled. `unpaid` is set if its descendants keep it from starting afresh. */
function verdictBeforeUndos(
  session: Session,
  state: StepsDelivery,
  unpaid: Verdict | undefined,
): Verdict | undefined {
  const { journal, claim, delivery } = session;
  // The message that joins the failed jobs must know its next round, because it can outlast the journal.
  const isBehind = journal.isUndoable && (delivery.job.body.steps?.round ?? 0) <= journal.round;
  if (isBehind && !claim.isForUndo) return park(UNDO_NEXT);
  if (journal.undos.length > 0) return verdictBeforeReplay(session);
  state.isFinal = true;
  return unpaid ?? finalVerdict(session);
}

function verdictBeforeReplay(session: Session): Verdict | undefined {
  const { journal, delivery } = session;
  const missed = session.missedDeadline();
  if (missed !== null) return { action: 'fail', error: missed, cause: 'fatal' };
  const hasLostSteps = delivery.definition && !delivery.definition.steps;
  return hasLostSteps && journal.hasWork ? withoutSteps(session) : undefined;
}

/** Makes the worker run the handler with its steps. If the job is undoing, that only collects the undos, and then runs them. */
function attachSteps(session: Session, state: StepsDelivery): void {
  const { delivery } = session;
  const steps = new HandlerSteps(session);
  if (!session.isUndoing) steps.runner.onLate = (gapMs) => void lingerLonger(session, state, gapMs);
  delivery.steps = steps;
  delivery.runningStep = (call) => runningStep(session, call);
  delivery.aroundHandler = async (handler) => {
    const ending = (state.ending = await steps.drive(handler));
    if ('error' in ending && !(ending.error instanceof Interruption)) throw ending.error;
    return ending.how === 'returned' ? ending.value : undefined;
  };
}

/** The handler was busy outside its steps when the job parked. The job runs again, and then gives it more time. */
async function lingerLonger(
  { parts, delivery }: Session,
  state: StepsDelivery,
  gapMs: number,
): Promise<void> {
  const lingerMs = (state.lingerMs = Math.ceil(2 * gapMs) + 100);
  if (state.parking === undefined) return;
  await state.parking;
  await parts.steps.parking
    .linger(delivery.job.id, lingerMs)
    .catch((error: unknown) => parts.outages.log(delivery, error));
}

/** Closes the session with its verdict. It never rejects. */
async function judge(session: Session, state: StepsDelivery, given: Verdict): Promise<Verdict> {
  let verdict: Verdict;
  try {
    verdict = await decide(session, state, given);
    const { failure, hasUndone } = session.journal;
    if (failure && !failure.startsAfresh) session.claim.extra = failing(session, verdict);
    if (verdict.action === 'park' && hasUndone) await session.noteStuckUndos();
  } catch (error) {
    verdict = await requeueAfter(session.parts, error);
  }
  keepErrorForParent(session.delivery, verdict, session.keyring);
  session.isClosed = true;
  session.hasFailed = verdict.action === 'fail';
  state.verdict = verdict;
  return verdict;
}

/** The status gets the error before the undos end, because a cancellation keeps the job from ever recording its failure. */
function failing(session: Session, verdict: Verdict): Claim['extra'] {
  const { error } = verdict.action === 'fail' ? verdict : finalVerdict(session);
  return { isFailing: true, error: summaryOf(error, session.secrets) };
}

/** `given` is the verdict of tracking, which discards a cancelled job. It is safe to repeat, and a redelivery does that after a crash. */
async function conclude(
  steps: Steps,
  delivery: HeldDelivery,
  state: StepsDelivery,
  claim: Claim,
  given: Verdict,
): Promise<Verdict> {
  const { job } = delivery;
  const isCancelled = given.action === 'discard';
  const verdict = isCancelled && job.body.steps ? afterCancellation(state, claim, given) : given;
  if (!('delaySeconds' in verdict)) return endDelivery(steps, delivery, state, claim, verdict);
  const { session } = state;
  if (session === undefined) return verdict;
  if (verdict.action === 'park') {
    await parkJob(session, state, verdict, session.isUndoing || isCancelled);
    return verdict;
  }
  // The message returns to its queue, where a purge could delete it.
  const lacksCopy = !state.isConverted && !session.latestRun.value?.job;
  if (lacksCopy && claim.owns(claim.view.value))
    await steps.parking.keepCopy(job, session.deadlineAt, session);
  return verdict;
}

async function parkJob(
  session: Session,
  state: StepsDelivery,
  verdict: Verdict,
  mustUndo: boolean,
): Promise<void> {
  const { journal, parts } = session;
  const { queue, header, body } = session.delivery.job;
  const { lingerMs } = state;
  const round = mustUndo && journal.isUndoable ? journal.round + 1 : journal.round;
  const steps = body.steps && { ...body.steps, round: round || undefined };
  // A job that was cancelled meanwhile, or whose handler has reached another step, must run again at once.
  const keepsWaiting = verdict === state.verdict && lingerMs === undefined;
  await parts.steps.parking.park({ queue, header, body: { ...body, steps } }, session.deadlineAt, session, {
    waits: keepsWaiting ? state.waits : undefined,
    lingerMs,
    pages: journal.extent.length,
    digest: cacheJournal(session),
    takenSignals: journal.takenSignals,
    cutoffsIn: (run) => session.signalWaits.cutoffsIn(run),
    hasUndos: journal.owed.length + journal.dependents.length > 0,
    isUndoing: mustUndo,
  });
}

/** A store without commits may be sharded, and lose any page by itself. Only a delivery that reads all pages notices that. */
function cacheJournal(session: Session): string | undefined {
  const { claim, delivery, journal } = session;
  const { steps } = session.parts;
  const { value: status } = claim.view;
  // A handler that was busy outside its steps can hide a value after `storeRedactions()`. With this copy, the next delivery
  // would find the step hidden, and the stored page would keep showing the value.
  if (session.hasRedacted) return undefined;
  if (steps.tracker.records.client.commits.backend === null || !claim.owns(status)) return undefined;
  return steps.journals.keep(delivery.job.id, journal, status?.run as string);
}

/** The job's status has an outcome, which this delivery has either reached or found. */
async function endDelivery(
  steps: Steps,
  delivery: HeldDelivery,
  state: StepsDelivery,
  claim: Claim,
  verdict: Exclude<Verdict, { delaySeconds: number }>,
): Promise<Verdict> {
  const { job, ack } = delivery;
  const isOwner = claim.owns(claim.view.value);
  // A worker that was frozen has only learned of the outcome. The message that reached it must record it.
  if (job.body.steps && !isOwner && (await isOutdated(steps, job, claim))) return park(OUTDATED);
  const session = isOwner ? state.session : undefined;
  if (session) logUncertainSteps(session);
  await endJob(steps, job, END_STATES[verdict.action], {
    wasRedelivered: claim.predecessor !== undefined,
    ack,
    known: session?.latestRun,
    status: await outcomeOfChild(delivery, claim, state.verdict, steps.tracker.connection.keyring),
    journal: session?.journal,
    outcomes: session?.outcomeRecords,
  });
  if (verdict.action !== 'discard' || job.body.steps === undefined) return verdict;
  // The delivery that has claimed the job meanwhile may have an outdated message, so this one must stay.
  const { value: status } = await steps.tracker.records.read(job.id);
  return isUndoing(status) ? { action: 'requeue', error: new Error(UNDO_NEXT), delaySeconds: 1 } : verdict;
}

/** This also applies to a success: a handler that has caught the failure of such a step does not know of its effect either. */
function logUncertainSteps(session: Session): void {
  const { journal } = session;
  if (journal.uncertain.size === 0) return;
  for (const undo of journal.owed) if (journal.uncertain.has(undo.name)) logOwed(session, undo);
}

/** Once the steps of a failed job are deleted, only its status knows which message has ended it. */
async function isOutdated(
  steps: Steps,
  job: QueuedJob,
  { view: { value: status } }: Claim,
): Promise<boolean> {
  const run = await steps.parking.admit(job);
  if (run === null) return true;
  return run.value === null && isOtherMessage(job.body, status?.failedDelivery);
}
