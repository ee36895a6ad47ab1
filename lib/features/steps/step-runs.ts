// Steps in a worker. Their hooks surround those of tracking: a message is checked before it takes the claim, and a job parks
// after it has ended the claim, so that its next delivery never has to wait for that claim.
import { InvalidStepException, QueuedJob } from '../../contract/index.js';
import {
  DeliveryData,
  END_STATES,
  endsJob,
  type Feature,
  type HeldDelivery,
  type Phases,
  type Verdict,
} from '../../queue/index.js';
import { MAX_TEMPLATE_BYTES } from '../../state/index.js';
import type { WorkerContext, WorkerFeature } from '../../worker/index.js';
import {
  type Claim,
  claimOf,
  hasMovedBefore,
  isOtherMessage,
  isUndoing,
  isWakeUp,
  KNOWN_STATUS,
  LONG_RETRY_MS,
  Outages,
  SHORT_RETRY_MS,
} from '../tracking/index.js';
import { admitChild, outcomeOfChild } from './child-runs.js';
import { hasSucceeded } from './children.js';
import { HandlerSteps } from './handler-steps.js';
import { attemptsBeforeProgress, currentJournal, resumeChildren, startRound, takeUpRetry } from './rounds.js';
import { type Run, wasForgotten } from './run-record.js';
import { Interruption, Session, type SessionParts } from './session.js';
import type { Steps } from './steps.js';
import {
  afterCancellation,
  decide,
  finalVerdict,
  logOwed,
  park,
  requeueAfter,
  type State,
  UNDO_NEXT,
  waitForChildren,
  withoutSteps,
} from './verdicts.js';

const SLOW_MS = 500;

const STATE = new DeliveryData<State>();

const OUTDATED = 'This message is outdated, and a later one continues the job.';
const CONVERTED = 'The job was pushed without steps, and continues with them.';

function partsOf(steps: Steps, worker: WorkerContext): SessionParts {
  return { steps, worker, outages: new Outages(steps.tracker.connection, worker) };
}

export function phasesOfSteps(steps: Steps): Phases<WorkerFeature> {
  return { message: admitSteps(steps), resume: runSteps(steps), confirm: [PARK_CONVERTED, steps] };
}

/** A tracked job that has gained steps has its claim and its key by now. Only a new message has them in its body. */
const PARK_CONVERTED: Feature = {
  beforeRun: (delivery) => STATE.get(delivery)?.isConverted && park(CONVERTED),
};

/** Drops outdated messages, and turns the end of a handler into a verdict. */
function admitSteps(steps: Steps): WorkerFeature {
  const inWorker = (worker: WorkerContext): Feature => {
    const parts = partsOf(steps, worker);
    const { outages } = parts;
    return {
      beforeRun(delivery) {
        const { steps: stored, parent } = delivery.job.body;
        if (parent !== undefined) STATE.set(delivery, {});
        const isPlain =
          stored === undefined && (delivery.definition?.steps === undefined || delivery.isCompleted);
        if (isPlain && !mayBeLateChild(delivery) && !mayHaveGainedSteps(steps, delivery)) return undefined;
        return outages
          .retry(delivery, SHORT_RETRY_MS, () => (isPlain ? admitPlain : admit)(parts, delivery))
          .catch((error: unknown) => outages.requeue(error));
      },
      afterRun(delivery, verdict) {
        const state = STATE.get(delivery);
        if (state === undefined || state.verdict !== undefined) return undefined;
        const { session } = state;
        state.claim = claimOf(delivery);
        if (session === undefined) return void (state.verdict = verdict);
        return decide(session, state, verdict)
          .then(async (decided) => {
            const { failure, hasUndone } = session.journal;
            if (failure && !failure.startsAfresh) session.claim.extra = { isFailing: true };
            if (decided.action === 'park' && hasUndone) await session.noteStuckUndos();
            return decided;
          })
          .catch((error: unknown) => requeueAfter(parts, error))
          .then((decided) => {
            session.isClosed = true;
            session.hasFailed = decided.action === 'fail';
            return (state.verdict = decided);
          });
      },
    };
  };
  return { inWorker };
}

/** Replays the journal, and parks or ends the job. */
function runSteps(steps: Steps): WorkerFeature {
  const inWorker = (worker: WorkerContext): Feature => {
    const parts = partsOf(steps, worker);
    return {
      beforeRun(delivery) {
        const state = STATE.get(delivery);
        return state && open(parts, delivery, state).catch((error: unknown) => requeueAfter(parts, error));
      },
      afterRun(delivery, verdict) {
        const state = STATE.get(delivery);
        if (state?.claim === undefined || state.isConcluded) return undefined;
        const { claim } = state;
        state.isConcluded = delivery.ack === undefined;
        const retryMs = endsJob(verdict.action) || verdict.action === 'park' ? LONG_RETRY_MS : SHORT_RETRY_MS;
        return (state.parking = parts.outages
          .retry(delivery, retryMs, () => conclude(parts, delivery, state, claim, verdict))
          .catch((error: unknown) => parts.outages.requeue(error)));
      },
      afterSettle(delivery, { action }) {
        const { id, queue, body } = delivery.job;
        // Only the message of a job that had something to undo has a round.
        if (action !== 'fail' || !body.steps?.round) return undefined;
        if (claimOf(delivery)?.view.value?.state !== 'failed') return undefined;
        return steps.stopped
          .dropIfCancelled(id, queue)
          .catch((error: unknown) => parts.outages.log(delivery, error));
      },
    };
  };
  return { inWorker };
}

function mayBeLateChild({ job }: HeldDelivery): boolean {
  return job.body.parent !== undefined && job.attempts !== 1;
}

/**
 * A new message saves the read. If its job has gained steps, it gets no claim and is requeued, which raises its serial. That
 * happens once, or twice on RabbitMQ, where the first delivery has the serial 0.
 */
function mayHaveGainedSteps({ tracker }: Steps, { job, isCompleted }: HeldDelivery): boolean {
  const isUnclaimed = job.body.track !== undefined && job.claim === undefined;
  return isUnclaimed && hasMovedBefore(job.header) && !isCompleted && tracker.connection.hasStateStore;
}

/** Neither the message nor this worker's class has steps, but a worker of another version may have converted the job. */
async function admitPlain(parts: SessionParts, delivery: HeldDelivery): Promise<Verdict | undefined> {
  if (mayHaveGainedSteps(parts.steps, delivery)) {
    const status = await parts.steps.tracker.records.read(delivery.job.id);
    const deadlineSeconds = status.value?.stepsSeconds;
    if (deadlineSeconds !== undefined) return admit(parts, delivery, { deadlineSeconds });
    if (status.value?.state === 'waiting') KNOWN_STATUS.set(delivery, status);
  }
  return mayBeLateChild(delivery) ? admitLateChild(parts, delivery) : undefined;
}

/** A claim would give a new status to a child that has ended for good and left the history. */
async function admitLateChild({ steps }: SessionParts, { job }: HeldDelivery): Promise<Verdict | undefined> {
  const { value: outcome } = await steps.children.outcomes.read(job.id);
  if (!outcome || !(outcome.isRetired ?? hasSucceeded(outcome))) return undefined;
  return (await steps.tracker.records.readKept(job.id)).value === null ? park(OUTDATED) : undefined;
}

async function admit(
  parts: SessionParts,
  delivery: HeldDelivery,
  steps = delivery.definition?.steps,
): Promise<Verdict | undefined> {
  const { steps: feature } = parts;
  const { parking, tracker } = feature;
  const { job } = delivery;
  const [view, status] = await Promise.all([
    parking.admit(job),
    job.body.steps?.wake ? tracker.records.read(job.id) : undefined,
  ]);
  if (status?.value?.state === 'waiting') KNOWN_STATUS.set(delivery, status);
  if (view === null) return passKeyOn(feature, job).then(() => park(OUTDATED));
  const mayBeLate = job.body.parent && status?.value === null && isWakeUp(job.header);
  const late = mayBeLate && (await admitLateChild(parts, delivery));
  if (late) return late;
  // On SQS, or if the job is not tracked yet, only the lease tells the delivery of a frozen worker from a retry.
  const hasEnded = view.value?.state === 'failed' || wasForgotten(view);
  if (hasEnded && (delivery.lease?.endsAt ?? Infinity) <= performance.now())
    return { action: 'requeue', error: new Error('Its lease has ended.'), delaySeconds: 0 };
  if (job.body.steps !== undefined || steps === undefined) return void STATE.set(delivery, { view });
  // The job was pushed before its class had steps, so it is replaced by a copy that has them.
  const { header, body } = job;
  if (Buffer.byteLength(JSON.stringify(body)) > MAX_TEMPLATE_BYTES) {
    const advice = `but has more than ${MAX_TEMPLATE_BYTES} bytes. Push it again with a reference to its data.`;
    return {
      action: 'fail',
      cause: 'fatal',
      error: new InvalidStepException(`Job ${job.class} has steps, ${advice}`),
    };
  }
  const track = { ...body.track, isTemporary: undefined };
  const copy = { ...body, steps, track, key: header.uniqueKey ?? body.key };
  if (body.track === undefined) {
    // Whoever removes this message would not look for a status, so the copy takes over first.
    await parking.park(
      { queue: job.queue, header, body: copy },
      view.now + Math.ceil(steps.deadlineSeconds * 1_000),
      () => ({}),
      { latestRun: view },
    );
    return passKeyOn(feature, job).then(() => park(CONVERTED));
  }
  delivery.job = Object.assign(new QueuedJob({ ...job, body: copy, lost: job.lost ?? undefined }), {
    claim: job.claim,
  });
  return void STATE.set(delivery, { view, isConverted: true });
}

/** The ack of an untracked message frees its key, so the copy with steps must have it by then. */
async function passKeyOn({ parking, tracker }: Steps, { id, header, body }: QueuedJob): Promise<void> {
  if (header.uniqueKey === null || body.track !== undefined) return;
  const copy = (await parking.records.read(id)).value?.job;
  if (copy !== undefined) await tracker.connection.keys?.keepFor(copy);
}

async function open(parts: SessionParts, delivery: HeldDelivery, state: State): Promise<Verdict | undefined> {
  const claim = claimOf(delivery) as Claim;
  const refusal =
    delivery.job.body.parent && !claim.isForUndo && !delivery.isCompleted
      ? await parts.outages.retry(delivery, SHORT_RETRY_MS, () =>
          admitChild(parts.steps, delivery.job.body, claim),
        )
      : undefined;
  if (refusal || !state.view) return refusal;
  // Another delivery may have come between the check of the message and a slow claim.
  const view = delivery.durationMs < SLOW_MS ? state.view : await parts.steps.parking.admit(delivery.job);
  if (view === null) return park(OUTDATED);
  const journal = await parts.outages.retry(delivery, SHORT_RETRY_MS, () =>
    currentJournal(parts.steps, delivery.job, view.value),
  );
  const session = new Session(parts, delivery, claim, journal, view);
  await takeUpRetry(session);
  await resumeChildren(session);
  // If the job were purged without a copy, it would keep waiting, and block its key or its schedule.
  const { key, schedule } = delivery.job.body;
  const { clear, browse } = parts.steps.tracker.connection.backend.capabilities;
  if (!state.isConverted && (key ?? schedule ?? (clear && !browse))) await session.keepCopy();
  const waiting = session.isUndoing ? await waitForChildren(session, state) : undefined;
  const unpaid = waiting ? undefined : await startRound(session);
  delivery.excusedAttempts = await attemptsBeforeProgress(session);
  state.session = session;
  if (waiting) return waiting;
  // The message that joins the failed jobs must know its next round, because it can outlast the journal.
  const isBehind = journal.isUndoable && (delivery.job.body.steps?.round ?? 0) <= journal.round;
  if (isBehind && session.isUndoing && !claim.isForUndo) return park(UNDO_NEXT);
  if (session.isUndoing && journal.undos.length === 0) {
    state.isFinal = true;
    return unpaid ?? finalVerdict(session);
  }
  const missed = session.missedDeadline();
  if (missed !== null) return { action: 'fail', error: missed, cause: 'fatal' };
  if (delivery.definition && !delivery.definition.steps && journal.hasWork) return withoutSteps(session);
  const steps = new HandlerSteps(session);
  if (!session.isUndoing) steps.runner.onLate = (gapMs) => void lingerLonger(session, state, gapMs);
  delivery.steps = steps;
  delivery.aroundHandler = async (handler) => {
    const ending = (state.ending = await steps.drive(handler));
    if ('error' in ending && !(ending.error instanceof Interruption)) throw ending.error;
    return ending.how === 'returned' ? ending.value : undefined;
  };
  return undefined;
}

/** The handler was busy outside its steps when the job parked. The job runs again, and then gives it more time. */
async function lingerLonger({ parts, delivery }: Session, state: State, gapMs: number): Promise<void> {
  const lingerMs = (state.lingerMs = Math.ceil(2 * gapMs) + 100);
  if (state.parking === undefined) return;
  await state.parking;
  await parts.steps.parking
    .wake(delivery.job.id, { lingerMs })
    .catch((error: unknown) => parts.outages.log(delivery, error));
}

/** It is safe to repeat, and a redelivery repeats it after a crash. */
async function conclude(
  { steps }: SessionParts,
  delivery: HeldDelivery,
  state: State,
  claim: Claim,
  given: Verdict,
): Promise<Verdict> {
  const { job, ack } = delivery;
  const { queue, header, body } = job;
  const { session, lingerMs } = state;
  const verdict = given.action === 'discard' && body.steps ? afterCancellation(state, claim, given) : given;
  const owned = claim.owns(claim.view.value) ? session : undefined;
  if (!('delaySeconds' in verdict)) {
    // A worker that was frozen has only learned of the outcome. The message that reached it must record it.
    if (body.steps && !claim.owns(claim.view.value) && (await isOutdated(steps, job, claim)))
      return park(OUTDATED);
    // A handler that has caught the failure of such a step does not know of its effect either.
    if (owned?.journal.uncertain.size)
      for (const undo of owned.journal.owed) if (owned.journal.uncertain.has(undo.name)) logOwed(owned, undo);
    await steps.end(job, END_STATES[verdict.action], {
      wasRedelivered: claim.hasPredecessor,
      ack,
      known: owned?.latestRun,
      status: await outcomeOfChild(delivery, claim, state.verdict),
      journal: owned?.journal,
    });
    // The delivery that has claimed the job meanwhile may have an outdated message, so this one must stay.
    if (
      verdict.action === 'discard' &&
      body.steps &&
      isUndoing((await steps.tracker.records.read(job.id)).value)
    )
      return { action: 'requeue', error: new Error(UNDO_NEXT), delaySeconds: 1 };
  } else if (verdict.action === 'park' && session !== undefined) {
    const { journal } = session;
    const mustUndo = session.isUndoing || given.action === 'discard';
    const fields = (run: Run): Partial<Run> => ({
      waits: verdict === state.verdict && lingerMs === undefined ? state.waits : undefined,
      lingerMs: lingerMs ?? run.lingerMs ?? 0,
      signals: session.signalsIn(run),
      hasUndos: journal.owed.length + journal.dependents.length > 0,
      isUndoing: mustUndo,
    });
    const round = journal.round + Number(mustUndo && journal.isUndoable) || undefined;
    const next = { queue, header, body: { ...body, steps: body.steps && { ...body.steps, round } } };
    await steps.parking.park(next, session.deadlineAt, fields, session);
  } else if (owned !== undefined && !state.isConverted && !owned.latestRun.value?.job)
    await steps.parking.keepCopy(job, owned.deadlineAt, owned);
  return verdict;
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
