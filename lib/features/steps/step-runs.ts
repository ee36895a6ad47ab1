// Steps in a worker. Their hooks surround those of tracking: a message is checked before it takes the claim, and a job parks
// after it has ended the claim, so that its next delivery never has to wait for that claim.
import {
  InvalidStepException,
  JobCancelledException,
  JobTimeoutException,
  LeaseLostException,
  QueuedJob,
  StepFailedException,
} from '../../contract/index.js';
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
  isUndoing,
  KNOWN_STATUS,
  LONG_RETRY_MS,
  Outages,
  SHORT_RETRY_MS,
} from '../tracking/index.js';
import { HandlerSteps } from './handler-steps.js';
import { type Run, type RunView, type Waits, woken } from './run-record.js';
import type { Ending } from './runner.js';
import { Interruption, Session, type SessionParts } from './session.js';
import type { Steps } from './steps.js';
import { errorOfFailure, failed, failureFrom, type StoredStep } from './stored-step.js';
import { describeWait, keptTimeline, shownOf, stepStatusOf } from './timeline.js';

const MAX_LISTED_WAITS = 10;
const SLOW_MS = 500;

interface State {
  view?: RunView;
  claim?: Claim | undefined;
  session?: Session;
  ending?: Ending;
  /** The verdict before tracking, which replaces every verdict of a cancelled job. */
  verdict?: Verdict;
  waits?: Waits | undefined;
  lingerMs?: number;
  /** It is set once the job is being parked, and never rejects. */
  parking?: Promise<unknown>;
  isConcluded?: boolean;
  isConverted?: true;
}

const STATE = new DeliveryData<State>();

function park(reason: string, delaySeconds = 0): Verdict {
  return { action: 'park', error: new Error(reason), delaySeconds };
}

const OUTDATED = 'This message is outdated, and a later one continues the job.';
const CONVERTED = 'The job was pushed without steps, and continues with them.';
const UNDO_NEXT = 'The job undoes its steps next.';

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
        if (stored === undefined && (delivery.definition?.steps === undefined || delivery.isCompleted))
          return undefined;
        return outages
          .retry(delivery, SHORT_RETRY_MS, () => admit(parts, delivery))
          .catch((error: unknown) => outages.requeue(error));
      },
      afterRun(delivery, verdict) {
        const state = STATE.get(delivery);
        if (state === undefined || state.verdict !== undefined) return undefined;
        const { session } = state;
        state.claim = claimOf(delivery);
        if (session === undefined) return void (state.verdict = verdict);
        return decide(session, state, verdict)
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
        return (
          state?.view &&
          open(parts, delivery, state, state.view).catch((error: unknown) => requeueAfter(parts, error))
        );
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
    };
  };
  return { inWorker };
}

async function admit({ steps: feature }: SessionParts, delivery: HeldDelivery): Promise<Verdict | undefined> {
  const { parking, tracker } = feature;
  const { job, definition } = delivery;
  const [view, status] = await Promise.all([
    parking.admit(job),
    job.body.steps?.wake ? tracker.records.read(job.id) : undefined,
  ]);
  if (status?.value?.state === 'waiting') KNOWN_STATUS.set(delivery, status);
  if (view === null) return passKeyOn(feature, job).then(() => park(OUTDATED));
  // On SQS, only the lease tells the delivery of a frozen worker from a redrive.
  if (view.value?.state === 'failed' && (delivery.lease?.endsAt ?? Infinity) <= performance.now())
    return { action: 'requeue', error: new Error('Its lease has ended.'), delaySeconds: 0 };
  const steps = definition?.steps;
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

async function open(
  parts: SessionParts,
  delivery: HeldDelivery,
  state: State,
  admitted: RunView,
): Promise<Verdict | undefined> {
  // Another delivery may have come between the check of the message and a slow claim.
  const view = delivery.durationMs < SLOW_MS ? admitted : await parts.steps.parking.admit(delivery.job);
  if (view === null) return park(OUTDATED);
  const claim = claimOf(delivery) as Claim;
  const journal = await parts.outages.retry(delivery, SHORT_RETRY_MS, () =>
    parts.steps.readJournal(delivery.job.id),
  );
  const session = new Session(parts, delivery, claim, journal, view);
  await session.open();
  // If the job were purged without a copy, it would keep waiting, and block its key or its schedule.
  const { key, schedule } = delivery.job.body;
  const { clear, browse } = parts.steps.tracker.connection.backend.capabilities;
  if (!state.isConverted && (key ?? schedule ?? (clear && !browse))) await session.keepCopy();
  if (session.isUndoing) await session.request(() => parts.steps.children.cancel(journal));
  state.session = session;
  if (session.isUndoing && journal.undos.length === 0) return finalVerdict(session);
  const missed = session.missedDeadline();
  if (missed !== null) return { action: 'fail', error: missed, cause: 'fatal' };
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
    .change(delivery.job.id, (run, now) =>
      run?.state === 'parked' ? woken({ ...run, lingerMs }, now) : undefined,
    )
    .catch((error: unknown) => parts.outages.log(delivery, error));
}

async function decide(session: Session, state: State, given: Verdict): Promise<Verdict> {
  const { journal, claim } = session;
  const { ending } = state;
  let verdict = given;
  if (ending?.how === 'halted' && !(ending.error instanceof Interruption)) {
    verdict = { action: 'fail', error: ending.error, cause: 'fatal' };
  } else if (given.action === 'retry' && given.error instanceof StepFailedException) {
    verdict = { action: 'fail', error: given.error, cause: 'exhausted' };
  } else if (given.action === 'succeed') {
    // To the worker, a suspended handler looks like one that has returned.
    if (ending?.how === 'halted') return afterInterruption(session, ending.error as Interruption);
    if (ending?.how === 'waits') {
      const { until, steps } = (state.waits = waitsOf(session, ending.steps));
      const reason = steps.map((step) => describeWait(stepStatusOf(step))).join(' ');
      return park(reason, Math.max(until - session.view.now, 0) / 1_000);
    }
    if (session.isUndoing) return finalVerdict(session);
    claim.extra = { timeline: keptTimeline(journal) };
  }
  if (verdict.action !== 'fail') return verdict;
  if (session.isUndoing) {
    if (verdict.error instanceof JobTimeoutException) return afterUndoTimeout(session, verdict.error);
    for (const { name } of journal.undos)
      session.parts.worker.log.job('error', 'job.undo-failed', session.delivery.job, null, { step: name });
    return verdict;
  }
  await session.append({ failure: failureFrom(verdict.error, verdict.cause) });
  if (journal.undos.length === 0) return verdict;
  claim.extra = { isFailing: true };
  return park(UNDO_NEXT);
}

/** An undo fails only if it had the whole delivery for itself. The others go on in the next one. */
async function afterUndoTimeout(session: Session, error: Error): Promise<Verdict> {
  const { journal, delivery, now } = session;
  const name = journal.undos[0]?.name;
  if (name !== undefined && !session.hasWritten) {
    const outcome = failed(error, session.secrets());
    await session.append({ name, type: 'undo', startedAt: now, finishedAt: now, ...outcome });
    session.parts.worker.log.job('error', 'job.undo-failed', delivery.job, null, {
      step: name,
      error: outcome.error.message,
    });
  }
  return journal.undos.length > 0 ? park(UNDO_NEXT) : finalVerdict(session);
}

function afterInterruption({ parts, delivery }: Session, error: Interruption): Verdict | Promise<Verdict> {
  if (error.cause !== undefined) return requeueAfter(parts, error);
  const { aborted, reason } = delivery.signal;
  return aborted ? { action: 'requeue', error: reason, delaySeconds: 0 } : park(error.message);
}

function requeueAfter({ outages }: SessionParts, thrown: unknown): Verdict | Promise<Verdict> {
  const error = thrown instanceof Interruption ? (thrown.cause ?? thrown) : thrown;
  return error instanceof LeaseLostException
    ? { action: 'requeue', error, delaySeconds: 0 }
    : outages.requeue(error);
}

function finalVerdict({ journal: { failure, steps }, delivery: { job } }: Session): Verdict {
  if (failure === null)
    return {
      action: 'discard',
      error: new JobCancelledException(`Job ${job.class} (${job.id}) was cancelled.`),
    };
  return {
    action: 'fail',
    cause: failure.cause,
    error: errorOfFailure(failure, steps.get(failure.step ?? '')),
  };
}

function waitsOf(session: Session, waiting: readonly StoredStep[]): Waits {
  const latest = session.isUndoing ? Number.MAX_SAFE_INTEGER : session.deadlineAt;
  const steps = waiting.toSorted((a, b) => (a.until ?? latest) - (b.until ?? latest));
  return {
    until: Math.min(steps[0]?.until ?? latest, latest),
    signals: [...new Set(steps.flatMap(({ signals = [] }) => signals))],
    children: steps.flatMap(({ child }) => child ?? []),
    steps: steps.slice(0, MAX_LISTED_WAITS).map(shownOf),
  };
}

/** A cancelled job keeps its message, or parks, until it has undone its steps. */
function afterCancellation({ session, verdict: own }: State, claim: Claim, discard: Verdict): Verdict {
  const { value: record } = claim.view;
  if (session === undefined || !claim.owns(record)) {
    if (record?.state === 'cancelled' && !isUndoing(record)) return discard;
    return own?.action === 'requeue'
      ? own
      : { action: 'requeue', error: new Error(UNDO_NEXT), delaySeconds: 0 };
  }
  if (session.journal.undos.length === 0) return discard;
  if (!claim.isForUndo) return park(UNDO_NEXT);
  return own !== undefined && 'delaySeconds' in own ? own : discard;
}

/** It is safe to repeat, and a redelivery repeats it after a crash. */
async function conclude(
  { steps }: SessionParts,
  { job, ack }: HeldDelivery,
  state: State,
  claim: Claim,
  given: Verdict,
): Promise<Verdict> {
  const { id, body } = job;
  const { session, lingerMs } = state;
  const verdict = given.action === 'discard' && body.steps ? afterCancellation(state, claim, given) : given;
  const owned = claim.owns(claim.view.value) ? session : undefined;
  if (!('delaySeconds' in verdict)) {
    // A worker that was frozen has only learned of the outcome. The message that reached it must record it.
    if (body.steps && !claim.owns(claim.view.value) && (await steps.parking.admit(job)) === null)
      return park(OUTDATED);
    if (body.parent !== undefined) {
      await steps.children.keepOutcome(id, body.parent, claim.view.value);
      await steps.parking.childEnded(body.parent.id, id);
    }
    if (body.steps)
      await steps.end(body, END_STATES[verdict.action], owned?.journal ?? (await steps.readJournal(id)), {
        wasRedelivered: claim.hasPredecessor,
        ack,
        known: owned?.view.value?.job ? owned.view : (owned?.copy ?? owned?.view),
      });
  } else if (verdict.action === 'park' && session !== undefined) {
    const fields = (run: Run): Partial<Run> => ({
      waits: verdict === state.verdict && lingerMs === undefined ? state.waits : undefined,
      lingerMs: lingerMs ?? run.lingerMs ?? 0,
      signals: session.signalsIn(run),
      hasUndos: session.journal.undos.length > 0,
      isUndoing: session.isUndoing || given.action === 'discard',
    });
    await steps.parking.park(job, session.deadlineAt, fields, session.view);
  } else if (owned !== undefined && !state.isConverted) await steps.parking.keepCopy(job, owned.deadlineAt);
  return verdict;
}
