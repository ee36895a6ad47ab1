// Decides what follows a delivery of a job with steps: a wait, its undos or its end.
import {
  JobCancelledException,
  JobReconstructionException,
  JobTimeoutException,
  LeaseLostException,
  StepFailedException,
} from '../../contract/index.js';
import { DeliveryData, type Verdict } from '../../queue/index.js';
import { type Claim, isUndoing } from '../tracking/index.js';
import { decryptFailure, decryptStep } from './encrypted-steps.js';
import type { Journal } from './journal.js';
import { waitForKey } from './missing-key.js';
import { openSignals, type RunView, type Waits } from './run-record.js';
import type { Ending } from './runner.js';
import { Interruption, type Session, type SessionParts } from './session.js';
import { errorOfFailure, failed, failureFrom, type StoredStep } from './stored-step.js';
import { describeWait, keptTimeline, shownOf, stepStatusOf } from './timeline.js';

const MAX_LISTED_WAITS = 10;
/** The waits between the tries to start a blocked undo. */
const BLOCKED_MS = { first: 1_000, longest: 30_000 };

export const UNDO_NEXT = 'The job undoes its steps next.';
export const OUTDATED = 'This message is outdated, and a later one continues the job.';
const NOT_FOUND =
  'The replay did not find this undo. Deploy code that has it, and give any new or lost step before it `added: true`.';

/** What the hooks of one delivery share. */
export interface StepsDelivery {
  /** The run when the message was admitted. A child without steps has none. */
  view?: RunView;
  /** It was read with `view`, before the claim, which usually saves a request. */
  earlyJournal?: Journal | undefined;
  /** The first pages of `earlyJournal` come from the memory of this process. */
  isCached?: boolean;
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
  /** The message has no steps, but the job's class has gained them. */
  isConverted?: true;
  /** Nothing was left to undo when the delivery began. */
  isFinal?: true;
}

export const STEPS_DELIVERY = new DeliveryData<StepsDelivery>();

export function park(reason: string, delaySeconds = 0): Verdict {
  return { action: 'park', error: new Error(reason), delaySeconds };
}

/** `given` is the worker's verdict, which knows nothing of steps. */
export async function decide(session: Session, state: StepsDelivery, given: Verdict): Promise<Verdict> {
  const { ending } = state;
  await session.storeRedactions();
  if (ending?.how !== 'returned' && session.journal.mayHideGap) await session.restorePages();
  const waiting = waitForKey(session.parts, session.delivery, given, session);
  if (waiting !== undefined) return waiting;
  if (ending?.how === 'halted' && !(ending.error instanceof Interruption))
    return afterFailure(session, state, { action: 'fail', error: ending.error, cause: 'fatal' });
  // The step has failed permanently, and a replay would only throw its error again.
  const hasThrown = given.action === 'retry' || (given.action === 'fail' && given.cause === 'exhausted');
  if (hasThrown && given.error instanceof StepFailedException) {
    const cause = session.journal.steps.get(given.error.step)?.isFatal ? 'fatal' : 'exhausted';
    return afterFailure(session, state, { action: 'fail', error: given.error, cause });
  }
  if (given.action === 'fail') return afterFailure(session, state, given);
  return given.action === 'succeed' ? afterReturn(session, state, given) : given;
}

/** To the worker, a suspended handler looks like one that has returned. */
function afterReturn(session: Session, state: StepsDelivery, success: Verdict): Verdict | Promise<Verdict> {
  const { journal, claim } = session;
  const { ending } = state;
  if (ending?.how === 'halted') return afterInterruption(session, ending.error as Interruption);
  if (ending?.how === 'waits') return waitFor(session, state, ending.steps);
  if (session.isUndoing) return afterUndos(session, state, new Error(NOT_FOUND));
  warnOfUnreadSignals(session);
  claim.extra = { timeline: keptTimeline(journal), leftovers: claim.job.body.parent && journal.leftovers };
  return success;
}

/** `signal()` cannot know whether a handler will wait for a name, or how often. */
function warnOfUnreadSignals({ view, journal, delivery: { job }, parts }: Session): void {
  if (openSignals(view.value, journal.takenSignals).length === 0) return;
  parts.steps.tracker.connection.warnOnce(
    `Job ${job.class} (${job.id}) has succeeded without waiting for a signal that it was sent. Check the signal's name. If a ` +
      'signal can arrive twice, send it with a key.',
    `unread signals of ${job.class}`,
  );
}

/** A job fails only after its children have stopped and its undos have run. The undos get a delivery of their own. */
async function afterFailure(
  session: Session,
  state: StepsDelivery,
  failure: Extract<Verdict, { action: 'fail' }>,
): Promise<Verdict> {
  const { error, cause } = failure;
  if (session.isUndoing) {
    if (state.isFinal) return failure;
    const isTimeout = error instanceof JobTimeoutException;
    // An undo times out only if it had the whole delivery for itself.
    if (isTimeout && session.hasWritten) return park(UNDO_NEXT);
    return afterUndos(session, state, error, isTimeout || cause === 'crash-limit');
  }
  // What a handler throws because it was cancelled is not a failure, and must not show as the job's error.
  const { reason } = session.delivery.signal;
  if (reason instanceof JobCancelledException) return { action: 'requeue', error: reason, delaySeconds: 0 };
  await session.append({ failure: failureFrom(error, cause, session.secrets) });
  const waiting = await waitForChildren(session, state);
  if (waiting) return waiting;
  return session.journal.undos.length > 0 ? park(UNDO_NEXT) : failure;
}

/** Cancels the children of a job that has stopped, and parks it until they have ended and are undone. */
export async function waitForChildren(session: Session, state: StepsDelivery): Promise<Verdict | undefined> {
  const { journal, now, undoDeadlineAt: until } = session;
  const active = await session.stopChildren();
  if (active.length === 0 || now >= until) return undefined;
  const names = new Map([...journal.steps.values()].map(({ child, name }) => [child, name]));
  const wait = { type: 'job', state: 'waiting', startedAt: now, until } as const;
  return waitFor(
    session,
    state,
    active.map((child) => ({ ...wait, name: names.get(child) ?? 'child', child })),
  );
}

/**
 * If an undo is left, `error` says why. One that could not be started waits for a deploy, like a job of an unknown class. One
 * that fails stays owed, and the others go on.
 */
async function afterUndos(
  session: Session,
  state: StepsDelivery,
  error: unknown,
  hasRun = false,
): Promise<Verdict> {
  const {
    journal,
    parts: { worker },
  } = session;
  const [debt] = journal.undos;
  if (debt !== undefined) {
    const now = await session.refresh();
    // The undos of one job share their grace.
    const blockedAt = Math.min(now, ...journal.stuck.map((each) => each.blockedAt ?? now));
    const leftMs = hasRun
      ? 0
      : Math.min(blockedAt + worker.options.schemaGraceSeconds * 1_000, session.undoDeadlineAt) - now;
    const stored = journal.undoOf(debt);
    const undo: StoredStep = {
      ...(stored ?? { name: debt.name, type: 'undo', startedAt: now }),
      ...failed(error, session.secrets),
      ...(leftMs > 0 ? { state: 'waiting' } : { finishedAt: now }),
      blockedAt: hasRun ? undefined : blockedAt,
    };
    if (leftMs <= 0 || stored?.blockedAt === undefined) {
      await session.append(undo);
      logOwed(session, undo);
    }
    const waitMs = Math.min(Math.max(now - blockedAt, BLOCKED_MS.first), BLOCKED_MS.longest, leftMs);
    if (leftMs > 0) return waitFor(session, state, [{ ...undo, until: now + Math.ceil(waitMs) }]);
  }
  return journal.undos.length > 0 || session.awaitsRound ? park(UNDO_NEXT) : finalVerdict(session);
}

/** A handler without steps would repeat the finished ones, so the job waits for other code, like a job of an unknown class. */
export function withoutSteps(session: Session): Verdict {
  const { delivery, parts } = session;
  const error = new JobReconstructionException(
    'unknown-class',
    `Job ${delivery.job.class} has begun its steps, but its class no longer has \`steps: true\`. Deploy a version that has it.`,
  );
  const verdict = session.isUndoing ? null : parts.worker.postponements.withinGrace(delivery.job, error);
  return verdict ?? { action: 'fail', cause: 'unknown-class', error };
}

export function logOwed({ parts, delivery }: Session, { name, error }: StoredStep): void {
  parts.worker.log.job('error', 'job.undo-failed', delivery.job, null, {
    step: name,
    error: error && delivery.secrets.forDisplay(error.message),
  });
}

function afterInterruption({ parts, delivery }: Session, error: Interruption): Verdict | Promise<Verdict> {
  if (error.cause !== undefined) return requeueAfter(parts, error);
  const { aborted, reason } = delivery.signal;
  if (aborted) return { action: 'requeue', error: reason, delaySeconds: 0 };
  return { action: 'park', error: new Error(error.message), delaySeconds: 0, isInterrupted: true };
}

export function requeueAfter({ outages }: SessionParts, thrown: unknown): Verdict | Promise<Verdict> {
  const error = thrown instanceof Interruption ? (thrown.cause ?? thrown) : thrown;
  return error instanceof LeaseLostException
    ? { action: 'requeue', error, delaySeconds: 0 }
    : outages.requeue(error);
}

export function finalVerdict(session: Session): Extract<Verdict, { action: 'discard' | 'fail' }> {
  const {
    journal: { failure, steps },
    delivery: { job },
    keyring,
  } = session;
  if (failure === null)
    return {
      action: 'discard',
      error: new JobCancelledException(`Job ${job.class} (${job.id}) was cancelled.`),
    };
  const step = steps.get(failure.step ?? '');
  // The failure is not redacted. A worker that has its key may lack that of a secret in it, and would then store that secret.
  const error =
    session.whyLocked() ??
    errorOfFailure(decryptFailure(keyring, failure), step && decryptStep(keyring, step));
  return { action: 'fail', cause: failure.cause, error };
}

function waitFor(session: Session, state: StepsDelivery, waiting: readonly StoredStep[]): Verdict {
  const latest = session.isUndoing ? Number.MAX_SAFE_INTEGER : session.deadlineAt;
  const steps = waiting.toSorted((a, b) => (a.until ?? latest) - (b.until ?? latest));
  const listening = steps.filter(({ name }) => !session.signalWaits.hasLost(name));
  state.waits = {
    until: Math.min(steps[0]?.until ?? latest, latest),
    signals: [...new Set(listening.flatMap(({ signals = [] }) => signals))],
    children: steps.flatMap(({ child }) => child ?? []),
    steps: steps.slice(0, MAX_LISTED_WAITS).map(shownOf),
  };
  const reason = state.waits.steps.map((step) => describeWait(stepStatusOf(step))).join(' ');
  return park(reason, Math.max(state.waits.until - session.view.now, 0) / 1_000);
}

/** A cancelled job keeps its message, or parks, until it has undone its steps. */
export function afterCancellation(
  { session, verdict: own }: StepsDelivery,
  claim: Claim,
  discard: Verdict,
): Verdict {
  const { value: record } = claim.view;
  if (session === undefined || !claim.owns(record)) {
    if (record?.state === 'cancelled' && !isUndoing(record)) return discard;
    return own?.action === 'requeue'
      ? own
      : { action: 'requeue', error: new Error(UNDO_NEXT), delaySeconds: 0 };
  }
  const { undos, dependents } = session.journal;
  if (undos.length + dependents.length === 0) return discard;
  if (!claim.isForUndo) return park(UNDO_NEXT);
  return own !== undefined && 'delaySeconds' in own ? own : discard;
}
