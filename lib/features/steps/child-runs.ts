// A child in a worker. It has its claim before it looks at its ancestors, and they record a stop before they look at claims,
// so one always sees the other.
import { FailJobException, inKnownQueue, type JobBody, keepsFailedJobs } from '../../contract/index.js';
import type { Keyring } from '../../encryption/index.js';
import { type HeldDelivery, storedResult, type Verdict } from '../../queue/index.js';
import {
  cancelStatus,
  type Claim,
  isFinished,
  type JobRecord,
  type StatusView,
  succeededUnaware,
  trackingFailedJobs,
} from '../tracking/index.js';
import { type ChildOutcome, hasRetryRequest, hasSucceeded } from './child-outcome.js';
import type { Journal } from './journal.js';
import type { Steps } from './steps.js';

/** Returns a verdict if a child has already succeeded, or if its work is no longer wanted. */
export async function admitChild(
  steps: Steps,
  { id, parent }: JobBody,
  claim: Claim,
): Promise<Verdict | undefined> {
  const [{ value: last }, parentStatus] = await Promise.all([
    steps.children.outcomes.read(id),
    parent && steps.tracker.records.read(parent.id),
  ]);
  if (last && hasSucceeded(last)) {
    const { result, exactResult, error, leftovers } = last;
    claim.extra = { result, exactResult, error, leftovers };
    return { action: 'succeed' };
  }
  const retried = claim.view.value?.resumedAt === undefined ? last : null;
  const above = last?.ancestor ?? parent?.id;
  const known = above === parent?.id ? parentStatus : undefined;
  const choice = last?.isRetired ? 'cancel' : await askAncestor(steps, above, ascentFrom(id, retried), known);
  if (choice === 'run') return undefined;
  if (choice === 'refuse') {
    const error = new FailJobException(
      `This child cannot run alone, because the work of its parent ${above} is undone. Retry that job, once no other job has its unique key.`,
    );
    return { action: 'fail', cause: 'fatal', error };
  }
  await steps.beforeCancel(id, claim.view.value as JobRecord);
  await cancelStatus(steps.tracker.records, id, {
    select: ({ value }) => ({ status: value?.state === 'running' && claim.owns(value) ? value : null }),
    cause: { type: 'parent-stopped', isSuspended: last?.isRetired ? undefined : true },
  });
  return { action: 'requeue', error: new Error('Its parent has stopped.'), delaySeconds: 0 };
}

/** What a child has learned on the way from its parent up to an ancestor. */
interface Ascent {
  /** The job just below that ancestor. */
  readonly child: string;
  /** The child has ended before, and its parent has not resumed it. */
  readonly isRetried: boolean;
  /** The work of an ancestor on the way is undone, or is about to be. */
  readonly isUndone: boolean;
  /** An operator has retried the child, and no ancestor on the way has handled its failure. */
  readonly isCause: boolean;
}

type Choice = 'run' | 'cancel' | 'refuse';

function ascentFrom(child: string, last: ChildOutcome | null): Ascent {
  // A second message looks like a retry too, so only one that was recorded may restart an ancestor.
  return {
    child,
    isRetried: last !== null,
    isUndone: false,
    isCause: last !== null && hasRetryRequest(last),
  };
}

/** The next round of an undone ancestor repeats the child's work, so an operator's retry of the child goes to that ancestor. */
async function askAncestor(
  steps: Steps,
  id: string | undefined,
  below: Ascent,
  known?: StatusView,
): Promise<Choice> {
  if (id === undefined) return choiceAtTop(below);
  const { value: status } = known ?? (await steps.tracker.records.read(id));
  if (isCancelledOnRequest(status)) return 'cancel';
  if (goesOn(status) && !below.isRetried) return choiceAtTop(below);
  const ascent = ascended(below, id, status, await steps.parking.readJournal(id));
  if (ascent === 'cancel') return 'cancel';
  const place = status ?? (await steps.stopped.records.read(id)).value;
  if (needsRestart(ascent) && place?.state === 'failed')
    return (await retry(steps, id, place.queue)) ? 'cancel' : 'refuse';
  const { value: outcome } = await steps.children.outcomes.read(id);
  return askAncestor(steps, outcome?.ancestor ?? place?.parent, ascent);
}

/** Adds what the records of one ancestor show. */
function ascended(below: Ascent, id: string, status: JobRecord | null, journal: Journal): Ascent | 'cancel' {
  const isOwn = (step: { readonly child?: string | undefined }): boolean => step.child === below.child;
  const wasReplaced = journal.children.has(below.child) && ![...journal.steps.values()].some(isOwn);
  const isUndone = below.isUndone || undoesWork(status, journal);
  // An undone ancestor that goes on has been retried, and pushes new children.
  if (wasReplaced || (isUndone && goesOn(status))) return 'cancel';
  const isCause = below.isCause && [...journal.openChildren, ...journal.unhandled].some(isOwn);
  return { ...below, child: id, isUndone, isCause };
}

function needsRestart({ isUndone, isCause }: Ascent): boolean {
  return isUndone && isCause;
}

function choiceAtTop({ isUndone, isRetried }: Ascent): Choice {
  if (!isUndone) return 'run';
  return isRetried ? 'refuse' : 'cancel';
}

function isCancelledOnRequest(status: JobRecord | null): boolean {
  return status?.state === 'cancelled' && !status.isSuspended;
}

/** Whether a job has neither ended nor begun to fail. */
function goesOn(status: JobRecord | null): boolean {
  return status !== null && !isFinished(status.state) && !status.isFailing;
}

function undoesWork(status: JobRecord | null, journal: Journal): boolean {
  if (!journal.isUndoable || status?.state === 'succeeded') return false;
  return status === null || isFinished(status.state) || journal.failure !== null || journal.hasUndone;
}

/** Returns false if the job stays failed. One that is missing may have been retried a moment ago. */
async function retry({ tracker }: Steps, id: string, queue: string): Promise<boolean> {
  const { backend, keys } = tracker.connection;
  if (!keepsFailedJobs(backend)) return false;
  const stored = await inKnownQueue(backend).findFailed(id, queue);
  if (stored === null) {
    const { value: status } = await tracker.records.read(id);
    return status !== null && !status.failedDelivery;
  }
  const releaseKey = await keys?.retake(stored);
  if (releaseKey === null) return false;
  const outcome = await trackingFailedJobs(backend, tracker).retryFailed(id, queue);
  if (outcome !== 'retried') await releaseKey?.();
  return outcome !== 'duplicate';
}

/** A handler that has returned without learning of its parent's failure has done its work, which a retry must not repeat. */
export async function outcomeOfChild(
  delivery: HeldDelivery,
  claim: Claim,
  own: Verdict | undefined,
  keyring: Keyring,
): Promise<JobRecord | null> {
  const { job, secrets, handling, hasSeenAbort } = delivery;
  const { value: record } = claim.view;
  if (!record?.isSuspended || job.body.steps || own?.action !== 'succeed' || !handling || hasSeenAbort)
    return record;
  return handling
    .then((value) => storedResult(job.class, value, secrets, keyring))
    .then(
      (result) => succeededUnaware(record, result),
      () => record,
    );
}
