// A child in a worker. It has its claim before it looks at its ancestors, and they record a stop before they look at claims,
// so one always sees the other.
import { FailJobException, type JobBody, keepsFailedJobs } from '../../contract/index.js';
import { secretsOf } from '../../jobs/index.js';
import { type HeldDelivery, storedResult, type Verdict } from '../../queue/index.js';
import {
  cancelledInRun,
  type Claim,
  type JobRecord,
  succeededUnaware,
  trackingFailedJobs,
} from '../tracking/index.js';
import { type ChildOutcome, hasSucceeded } from './children.js';
import type { Steps } from './steps.js';

/** Returns a verdict if a child has already succeeded, or if its work is no longer wanted. */
export async function admitChild(
  steps: Steps,
  { id, parent }: JobBody,
  claim: Claim,
): Promise<Verdict | undefined> {
  const { value: last } = await steps.children.outcomes.read(id);
  if (last && hasSucceeded(last)) {
    const { result, exactResult, error, leftovers } = last;
    claim.extra = { result, exactResult, error, leftovers };
    return { action: 'succeed' };
  }
  const retried = claim.view.value?.resumedAt === undefined ? last : null;
  const above = last?.ancestor ?? parent?.id;
  const choice = last?.isRetired ? 'cancel' : await askAncestors(steps, id, above, retried);
  if (choice === 'run') return undefined;
  if (choice === 'refuse') {
    const error = new FailJobException(
      `This child cannot run alone, because the work of its parent ${above} is undone. Retry that job.`,
    );
    return { action: 'fail', cause: 'fatal', error };
  }
  await steps.beforeCancel(id, claim.view.value as JobRecord);
  await steps.tracker.records.update(id, (record, view) =>
    record?.state === 'running' && claim.owns(record)
      ? cancelledInRun(view, record, last?.isRetired ? undefined : true, Date.now())
      : undefined,
  );
  return { action: 'requeue', error: new Error('Its parent has stopped.'), delaySeconds: 0 };
}

/** The next round of an undone ancestor repeats the child's work, so an operator's retry of the child goes to that ancestor. */
async function askAncestors(
  steps: Steps,
  id: string,
  parent: string | undefined,
  last: ChildOutcome | null,
): Promise<'run' | 'cancel' | 'refuse'> {
  const isRetried = last !== null;
  // A second message looks like a retry too, so only one that was recorded may restart an ancestor.
  let [isUndone, isCause] = [false, isRetried && last.retried === last.finishedAt];
  for (let [child, above] = [id, parent]; above !== undefined;) {
    const { value: status } = await steps.tracker.records.read(above);
    const isLive = status?.state === 'waiting' || status?.state === 'running';
    if (status?.state === 'cancelled' && !status.isSuspended) return 'cancel';
    if (isLive && !status.isFailing && !isRetried) break;
    const journal = await steps.parking.readJournal(above);
    const isOwn = (step: { readonly child?: string | undefined }): boolean => step.child === child;
    if (journal.children.has(child) && ![...journal.steps.values()].some(isOwn)) return 'cancel';
    isUndone ||=
      journal.isUndoable &&
      (!isLive || journal.failure !== null || journal.hasUndone) &&
      status?.state !== 'succeeded';
    if (isUndone && isLive && !status.isFailing) return 'cancel';
    isCause &&= [...journal.openChildren, ...journal.unhandled].some(isOwn);
    const place = status ?? (await steps.stopped.records.read(above)).value;
    if (isUndone && isCause && place?.state === 'failed')
      return (await retry(steps, above, place.queue)) ? 'cancel' : 'refuse';
    [child, above] = [above, (await steps.children.outcomes.read(above)).value?.ancestor ?? place?.parent];
  }
  return !isUndone ? 'run' : isRetried ? 'refuse' : 'cancel';
}

/** Returns false if the job stays failed. One that is missing may have been retried a moment ago. */
async function retry({ tracker }: Steps, id: string, queue: string): Promise<boolean> {
  const { backend, keys } = tracker.connection;
  if (!keepsFailedJobs(backend)) return false;
  const stored = await backend.findFailed(id, queue);
  if (stored === null) {
    const { value: status } = await tracker.records.read(id);
    return status !== null && !status.failedDelivery;
  }
  return (
    (await keys?.retake(stored)) !== false &&
    (await trackingFailedJobs(backend, tracker).retryFailed(id, queue)) !== 'duplicate'
  );
}

/** A handler that has returned without learning of its parent's failure has done its work, which a retry must not repeat. */
export async function outcomeOfChild(
  delivery: HeldDelivery,
  claim: Claim,
  own: Verdict | undefined,
): Promise<JobRecord | null> {
  const { job, definition, handling, hasSeenAbort } = delivery;
  const { value: record } = claim.view;
  if (!record?.isSuspended || job.body.steps || own?.action !== 'succeed' || !handling || hasSeenAbort)
    return record;
  return handling
    .then((value) => storedResult(job.class, value, () => secretsOf(definition, job.args)))
    .then(
      (result) => succeededUnaware(record, result),
      () => record,
    );
}
