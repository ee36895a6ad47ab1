// A parent and its children are one tree. What stops, retries or forgets one of them reaches the others here.
import { type JobBody, keepsFailedJobs } from '../../contract/index.js';
import { Keys } from '../keys/index.js';
import { type Cancellation, cancelTracked, isActive, trackingFailedJobs } from '../tracking/index.js';
import type { Journal } from './journal.js';
import type { Steps } from './steps.js';

/** A child that has not succeeded. It has no journal here while it is active, because it looks after its own children. */
interface Descendant {
  readonly id: string;
  readonly journal: Journal | null;
}

/** Returns children before their parents. */
export async function descendantsOf(steps: Steps, parent: Journal): Promise<Descendant[]> {
  const branches = parent.unfinishedChildren.map(async ({ child: id }) => {
    const outcome = await steps.children.outcomeOf(id);
    if (outcome === null) return [{ id, journal: null }];
    if (!outcome.error || outcome.state === 'succeeded') return [];
    const journal = await steps.readJournal(id);
    return [...(await descendantsOf(steps, journal)), { id, journal }];
  });
  return (await Promise.all(branches)).flat();
}

/** Cancels the descendants, and returns the ids of those whose handlers or undos have yet to end. */
export async function stopChildren(steps: Steps, parent: Journal, how: Cancellation): Promise<string[]> {
  const stops = (await descendantsOf(steps, parent)).map(async ({ id, journal }) => {
    if (journal !== null) return [];
    await cancelTracked(steps.tracker, id, how);
    return isActive(await steps.tracker.records.read(id)) ? [id] : [];
  });
  return (await Promise.all(stops)).flat();
}

/** Ends the round for the descendants. Only their owed undos are left. */
export async function retireChildren(steps: Steps, parent: Journal): Promise<void> {
  for (const { id } of await descendantsOf(steps, parent)) {
    await steps.children.retire(id);
    await steps.stopped.release(id);
  }
}

/**
 * Returns whether the work of a child that has its claim is unwanted, because an ancestor was cancelled or undone. An ancestor
 * records that before it looks at claims, so one sees the other. If an operator has retried the child, the ancestor is retried.
 */
export async function yieldsToAncestor(
  steps: Steps,
  { id, parent }: JobBody,
  isRetried: boolean,
): Promise<boolean> {
  const { tracker } = steps;
  let isUnwanted = false;
  for (let [child, above] = [id, parent?.id]; above !== undefined;) {
    const status = await tracker.records.read(above);
    const { state = 'failed', isFailing, isSuspended } = status.value ?? {};
    if (state === 'cancelled' && !isSuspended) return true;
    if (!isRetried && !isFailing && state !== 'failed' && state !== 'cancelled') break;
    const journal = await steps.readJournal(above);
    if (!journal.unfinishedChildren.some((step) => step.child === child))
      return isUnwanted || journal.children.has(child);
    if (journal.failure === null && state !== 'cancelled' && !journal.hasUndone) break;
    isUnwanted ||= journal.hasUndos;
    const place = status.value ?? (await steps.stopped.records.read(above)).value;
    const { backend } = tracker.connection;
    if (isUnwanted && isRetried && place?.state === 'failed' && keepsFailedJobs(backend)) {
      const failed = tracker.connection.feature(Keys).withKeys(backend, trackingFailedJobs(backend, tracker));
      if ((await failed.retryFailed(above, place.queue)) !== 'missing') break;
    }
    [child, above] = [above, place?.parent];
  }
  return isUnwanted;
}
