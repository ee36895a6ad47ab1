// The retry of a child runs only that child, unless an ancestor has undone its work: see `askAncestor()` in `child-runs.ts`. This
// file finds the ancestors that stay failed.
import { type FailedParent, type JobBody, keepsFailedJobs } from '../../contract/index.js';
import { inParts } from '../../queue/index.js';
import { isFinished } from '../tracking/index.js';
import type { StepsParts } from './stopped-jobs.js';

const READS_AT_ONCE = 100;

/** A job that has failed, is failing, or was cancelled because an ancestor has failed. */
interface StoppedAncestor {
  readonly job: FailedParent;
  readonly parent: string | undefined;
  /** Only its own parent can resume it. */
  readonly isSuspended: boolean;
  readonly isUndone: boolean;
  /** The children whose failure it has not handled. */
  readonly awaited: ReadonlySet<string>;
}

/** `active` means that the job is at work or was retried, and `over` that nothing continues it. */
type Ancestor = StoppedAncestor | 'active' | 'over';

/** Collects the children that one call retries. */
export class RetriedChildren {
  readonly #steps: StepsParts;
  readonly #children: { readonly id: string; readonly parent: string }[] = [];
  readonly #ancestors = new Map<string, Promise<Ancestor>>();

  constructor(steps: StepsParts) {
    this.#steps = steps;
  }

  readonly add = ({ id, parent }: JobBody): void => {
    if (parent !== undefined) this.#children.push({ id, parent: parent.id });
  };

  /** Call it after the last retry. It never rejects, because the caller must learn that those have succeeded. */
  async failedParents(): Promise<FailedParent[]> {
    const parents = new Map<string, FailedParent>();
    try {
      for (const part of inParts(this.#children, { maxCount: READS_AT_ONCE }))
        for (const job of await Promise.all(part.map(({ id, parent }) => this.#jobToRetry(id, parent))))
          if (job !== null) parents.set(job.id, job);
    } catch (error) {
      this.#steps.tracker.connection.reporter.warn(
        'Child jobs were retried, but their parents could not be read. Check whether those have failed, and retry them too.',
        error,
      );
    }
    return [...parents.values()];
  }

  /** For a call whose reply has no room for the parents. */
  async warn(): Promise<void> {
    for (const parent of await this.failedParents())
      this.#steps.tracker.connection.reporter.warn(
        `A child job was retried. ${describeFailedParent(parent)}`,
      );
  }

  /** Returns the highest job that has failed because of the child, since its retry resumes all those below it. */
  async #jobToRetry(child: string, parent: string): Promise<FailedParent | null> {
    const canRestart = keepsFailedJobs(this.#steps.tracker.connection.backend);
    let [below, above]: [string, string | undefined] = [child, parent];
    let found: FailedParent | null = null;
    let [isCause, isUndone] = [true, false];
    while (above !== undefined) {
      const ancestor: Ancestor = await this.#ancestors.getOrInsertComputed(above, (id) => this.#read(id));
      if (ancestor === 'over') return found;
      if (ancestor === 'active') return (await this.#willResume(above, below, found)) ? null : found;
      isCause &&= ancestor.awaited.has(below);
      isUndone ||= ancestor.isUndone;
      if (!ancestor.awaited.has(below) && !isUndone) return found;
      if (!ancestor.isSuspended) {
        // The child's worker retries an undone ancestor that has failed because of that child.
        found = isUndone && isCause && canRestart ? null : ancestor.job;
        isUndone = false;
      }
      [below, above] = [above, ancestor.parent];
    }
    return found;
  }

  /** An active job resumes a failed child if it was retried, but not if it has caught that failure and gone on. */
  async #willResume(id: string, child: string, found: FailedParent | null): Promise<boolean> {
    if (found === null) return true;
    const journal = await this.#steps.parking.readJournal(id);
    const restarts = journal.isUndoable && journal.failure !== null;
    return restarts || [...journal.openChildren, ...journal.unhandled].some((step) => step.child === child);
  }

  async #read(id: string): Promise<Ancestor> {
    const { tracker, stopped, parking, children } = this.#steps;
    const { value: status } = await tracker.records.read(id);
    if (status !== null && !isFinished(status.state) && !status.isFailing) return 'active';
    // The history drops a status long before the failed job is deleted.
    const place = status ?? (await stopped.records.read(id)).value;
    if (place === null || place.state === 'succeeded') return 'over';
    const isSuspended = place.state === 'cancelled';
    if (isSuspended && !(status ?? (await children.outcomes.read(id)).value)?.isSuspended) return 'over';
    const [journal, name] = await Promise.all([parking.readJournal(id), status?.name ?? stopped.nameOf(id)]);
    const awaited = [...journal.openChildren, ...journal.unhandled].flatMap(({ child }) => child ?? []);
    return {
      job: { id, name: name ?? null, queue: place.queue },
      parent: place.parent,
      isSuspended,
      isUndone: journal.isUndoable,
      awaited: new Set(awaited),
    };
  }
}

/** For a tool that makes several calls: leaves out the parents that a later call has retried. It never rejects. */
export async function stillFailed(
  { tracker }: StepsParts,
  parents: readonly FailedParent[],
): Promise<FailedParent[]> {
  const distinct = [...new Map(parents.map((each) => [each.id, each])).values()];
  const check = async (parent: FailedParent): Promise<FailedParent[]> => {
    const status = (await tracker.records.read(parent.id).catch(() => null))?.value;
    return !status || status.state === 'failed' || (status.isFailing && !isFinished(status.state))
      ? [parent]
      : [];
  };
  return (await Promise.all(distinct.map(check))).flat();
}

export function describeFailedParent({ id, name, queue }: FailedParent): string {
  return `The parent job ${name === null ? id : `${name} (${id})`} in the queue "${queue}" has failed too, and continues only if you retry it.`;
}
