import {
  type BrowsingBackend,
  canBrowse,
  type FailedJobsBackend,
  InvalidStepException,
  type JobBody,
  inKnownQueue,
  keepsFailedJobs,
  type NewJob,
  type QueueBackend,
  type StateWrite,
  type StoreOutcome,
} from '../../contract/index.js';
import { type CheckedPush, encodePush, type PushRequest } from '../../queue/index.js';
import {
  assertWritten,
  encodeTemplate,
  type JobTemplate,
  NEW_VERSION,
  newJobOf,
  pushPending,
  Records,
  staysPending,
} from '../../state/index.js';
import {
  type Cancellation,
  cancelTracked,
  isActive,
  isDeleted,
  isDeletedError,
  isFinished,
  type JobRecord,
  resumed,
  type StatusView,
  type Tracker,
} from '../tracking/index.js';
import {
  adopted,
  CHILD_OUTCOMES,
  type ChildOutcome,
  type ChildStage,
  expectingMessage,
  forgotten,
  hasSucceeded,
  isUnknownChild,
  outcomeIn,
  recorded,
  retired,
  retiredBeforeStart,
  stageOfChild,
  unknownChild,
} from './child-outcome.js';
import type { Journal } from './journal.js';
import { mapChildren } from './off-heap.js';
import type { LastDelivery, Parking } from './parking.js';
import type { RunView } from './run-record.js';

type Parent = NonNullable<JobBody['parent']>;

interface Resumption {
  /** A child that has ended at another time has already been resumed. */
  readonly endedAt: number;
  /** The push of the child before it, which keeps them in order. */
  readonly turn: Promise<unknown>;
}

/** What a commit needs to start a child. */
export interface NewChild {
  readonly job: NewJob;
  readonly status: StateWrite;
}

interface KeptOutcome {
  /** It is null if nobody can need it. */
  readonly outcome: ChildOutcome | null;
  readonly hasWokenParent?: true;
}

type RetryChoice = 'keep' | 'resume' | 'replace';

/** What the retry of a parent does with a child that has ended. A new child would repeat the work of one that has started. */
const ON_RETRY: Record<ChildStage, RetryChoice> = {
  succeeded: 'keep',
  failed: 'resume',
  suspended: 'resume',
  cancelled: 'keep',
  unstarted: 'replace',
  retired: 'replace',
};

/** Starts, stops and resumes the jobs of `steps.job()`. */
export class Children {
  readonly outcomes: Records<ChildOutcome>;
  readonly #parking: Parking;
  readonly #tracker: Tracker;

  constructor(tracker: Tracker, parking: Parking) {
    this.#parking = parking;
    this.#tracker = tracker;
    this.outcomes = new Records(() => tracker.records.client, CHILD_OUTCOMES);
  }

  /** Throws if the job cannot be a child. */
  check(request: PushRequest): CheckedPush {
    const { name, pusher } = this.#tracker.connection;
    const [push] = pusher.check([{ ...request, options: { ...request.options, track: true } }]) as [
      CheckedPush,
    ];
    const isElsewhere = (push.definition.connection ?? name) !== name;
    if (push.uniqueKey === null && !isElsewhere) return push;
    throw new InvalidStepException(
      `${push.call}: job ${push.definition.name} cannot be a child, because it has ` +
        `${isElsewhere ? 'another connection' : 'a uniqueKey'}. Push it in steps.run(), and let it send a signal.`,
    );
  }

  /** Encodes a child, and calls `send` within the span of its push. */
  async withJob(
    push: CheckedPush,
    parent: Parent,
    send: (template: JobTemplate) => Promise<readonly StoreOutcome[]>,
  ): Promise<void> {
    const spans = this.#tracker.connection.telemetry.startPush(push.id, push.definition.name, push.queue);
    try {
      const { header, body } = encodePush(push, spans.shared);
      const template = encodeTemplate(push.queue, { ...(JSON.parse(body) as JobBody), parent }, header);
      spans.end(undefined, await send(template));
    } catch (error) {
      spans.end(error, null);
      throw error;
    }
  }

  /** Returns undefined if the backend has no commits. */
  newChild(template: JobTemplate): NewChild | undefined {
    const { records } = this.#tracker;
    if (records.client.commits.backend === null) return undefined;
    const job = newJobOf(template);
    return { job, status: records.creationOf(job.id, this.#tracker.recordOf(job)) };
  }

  /** Starts a child whose step is stored, or resumes one. It is safe to repeat. A child that the backend rejects for good ends as failed. */
  async push(template: JobTemplate, resumption?: Resumption): Promise<readonly StoreOutcome[]> {
    const outcomes = await (resumption ? this.#resume(template, resumption) : this.#start(template));
    assertWritten(outcomes.filter(staysPending));
    return outcomes;
  }

  /** Returns null until the child has ended, with its handler and its undos. */
  async outcomeOf(id: string): Promise<ChildOutcome | null> {
    const view = await this.#tracker.records.readKept(id);
    if (view.value === null) return (await this.outcomes.read(id)).value ?? unknownChild(view.now);
    if (isActive(view)) return null;
    return outcomeIn(
      view.value,
      isDeletedError(view.value.error) ? (await this.outcomes.read(id)).value : null,
    );
  }

  /** Returns the children that have never run and are not in their queue, as after a failover. */
  async lostAmong(ids: readonly string[]): Promise<string[]> {
    const { records, connection } = this.#tracker;
    const { backend } = connection;
    if (!canBrowse(backend)) return [];
    const views = await Promise.all(ids.toSorted().map(async (id) => ({ id, ...(await records.read(id)) })));
    const waiting = views.filter(awaitsFirstRun);
    const lost: string[] = [];
    for (const queue of new Set(waiting.flatMap(({ value }) => value?.queue ?? []))) {
      const inQueue = waiting.filter(({ value }) => value?.queue === queue).map(({ id }) => id);
      lost.push(...(await missingAmong(backend, queue, inQueue)));
    }
    return lost;
  }

  async onRetry(id: string, outcome: ChildOutcome, wasPushed: boolean): Promise<RetryChoice> {
    if (hasSucceeded(outcome)) return ON_RETRY.succeeded;
    // A frozen worker may yet push it, and only the same id makes one job of both pushes.
    if (isUnknownChild(outcome) && !wasPushed) return 'keep';
    const stage = stageOfChild(outcome, (await this.outcomes.read(id)).value);
    // A new child must not repeat work whose undo is still owed.
    if (stage === 'retired' && (await this.treesOf([id])).some(mayOwe)) return 'keep';
    return ON_RETRY[stage];
  }

  /** Copies the outcome from the child's status. With `parentRun`, the same commit may wake the parent. */
  async keepOutcome(
    id: string,
    parent: Parent,
    known?: JobRecord | null,
    parentRun?: Promise<RunView>,
  ): Promise<KeptOutcome> {
    const status = known ?? (await this.#tracker.records.read(id)).value;
    if (status === null || !isFinished(status.state)) return { outcome: null };
    const mayParentRun = () => this.#parking.mayRun(parent.id);
    const [first, firstAnswer, run] = await Promise.all([this.outcomes.read(id), mayParentRun(), parentRun]);
    // The failed jobs that a child leaves must be adopted before its parent goes on.
    if (run && first.record === null && status.state === 'succeeded' && status.leftovers === undefined) {
      const outcome = recorded(null, status, parent.deadlineAt) as ChildOutcome;
      if (await this.#parking.wakeWith(parent.id, id, run, this.outcomes.creationOf(id, outcome)))
        return { outcome, hasWokenParent: true };
    }
    const { view } = await this.outcomes.decide(
      id,
      (seen) => (seen === first ? firstAnswer : mayParentRun()),
      (mayRun, { value }) =>
        mayRun || value?.ancestor !== undefined ? recorded(value, status, parent.deadlineAt) : undefined,
      first,
    );
    const { ancestor = parent.id, deadlineAt = parent.deadlineAt, leftovers } = view.value ?? {};
    const adopt = (failed: string) =>
      this.outcomes.update(failed, (stored) => adopted(stored, ancestor, deadlineAt));
    await Promise.all(leftovers?.failed.map(adopt) ?? []);
    return { outcome: view.value };
  }

  /** Returns the jobs and their descendants that have not succeeded, youngest first. An active one has no journal here, and answers for its own. */
  async treesOf(ids: readonly string[]): Promise<{ id: string; journal: Journal | null }[]> {
    const branches = await mapChildren(ids, async (id) => {
      const outcome = await this.outcomeOf(id);
      if (outcome === null) return [{ id, journal: null }];
      if (hasSucceeded(outcome)) return this.treesOf(outcome.leftovers?.failed ?? []);
      const journal = await this.#parking.readJournal(id);
      return [...(await this.treesOf(journal.dependents)), { id, journal }];
    });
    return branches.flat();
  }

  /** Cancels the descendants, and returns the ids of those whose handlers or undos have yet to end. */
  async stop(parent: Journal, how: Cancellation): Promise<string[]> {
    // A retry resumes only the open children, so the others stop only if the round ends.
    const isResumable = how.isSuspended && !parent.isUndoable;
    const ids = isResumable
      ? parent.openChildren.map(({ child }) => child)
      : (await this.treesOf(parent.dependents)).flatMap(({ id, journal }) => (journal ? [] : id));
    const stops = await mapChildren(ids, async (id) => {
      await cancelTracked(this.#tracker, id, how);
      return isActive(await this.#tracker.records.readKept(id)) ? [id] : [];
    });
    const active = stops.flat();
    // A retried job that has not started again ends at once, and no longer answers for its descendants.
    return !isResumable && ids.length > 0 && active.length === 0 ? this.stop(parent, how) : active;
  }

  /** Keeps a child from running again, and removes it from the failed jobs. A retry of it stands, unless its parent is undone. */
  async retire(id: string, isParentUndone: boolean, isCurrent = async () => true): Promise<void> {
    const outcome = await this.outcomeOf(id);
    if (outcome === null ? !isParentUndone : isUnknownChild(outcome)) return;
    const { facts: isRetired } = await this.outcomes.decide(id, isCurrent, (applies, { value }) =>
      applies ? retired(value, outcome) : undefined,
    );
    if (isRetired) await (outcome ? this.#unlist(id) : this.#expectMessage(id));
  }

  /**
   * Retires the children that a frozen worker may yet push, when nothing is left of their parent. One that has already
   * arrived may be an operator's retry, so it stands unless `isUnwanted`.
   */
  async retireUnpushed(parent: Journal, isUnwanted: boolean): Promise<void> {
    for (const { child } of parent.openChildren.filter(({ isPushed }) => !isPushed)) {
      const outcome = await this.outcomeOf(child);
      if (outcome === null ? !isUnwanted : !isUnknownChild(outcome)) continue;
      await this.outcomes.update(child, (stored, { now }) => retiredBeforeStart(stored, now));
    }
  }

  /** Deletes the outcomes of some children and of the failed jobs that they have left, apart from those in `kept`. */
  async forget(
    ids: Iterable<string>,
    kept: readonly string[] = [],
    { ack, outcomes }: LastDelivery = {},
  ): Promise<void> {
    const forget = async (id: string): Promise<unknown> => {
      const known = outcomes?.get(id);
      if (known?.value?.state === 'succeeded' && !known.value.leftovers)
        return this.outcomes.end(ack, id, forgotten, known);
      return this.outcomes.decide(
        id,
        ({ value }) => this.forget(value?.leftovers?.failed ?? [], kept),
        (_, { value }) => forgotten(value),
      );
    };
    await mapChildren(
      [...ids].filter((id) => !kept.includes(id)),
      forget,
    );
  }

  /** The history may have dropped a child that an earlier call has pushed, but a copy of its outcome is then left. */
  async #start(template: JobTemplate): Promise<readonly StoreOutcome[]> {
    const tracker = this.#tracker;
    const { records } = tracker;
    const job = newJobOf(template);
    const copies = [records.unsettled, this.outcomes];
    const { status } = await records.client.commits.atOnce({
      store: [job],
      writes: [records.creationOf(job.id, tracker.recordOf(job))],
      checks: copies.map((each) => ({ kind: each.kind, name: each.nameOf(job.id), ifVersion: null })),
    });
    if (status === 'applied') return [{ status }];
    const views = await Promise.all(copies.map((each) => each.read(job.id)));
    return views.some(({ value }) => value !== null) ? [] : pushPending(tracker, [template]);
  }

  /** The new time of the push outdates the child's earlier messages. */
  async #resume(template: JobTemplate, { endedAt, turn }: Resumption) {
    const tracker = this.#tracker;
    const { records, connection } = tracker;
    const { id, parent, steps } = template.body;
    const prepare = async ({ value: record }: StatusView): Promise<boolean> => {
      if ((await this.outcomeOf(id))?.finishedAt !== endedAt) return false;
      // The child's worker may have crashed before these writes.
      await this.keepOutcome(id, parent as Parent);
      if (steps) await this.#parking.keepForRetry(template.body, await this.#parking.readJournal(id));
      if (record?.isQueued) await this.#expectMessage(id);
      return true;
    };
    const { view } = await records.decide(id, prepare, (isPrepared, seen) =>
      isPrepared ? resumed(seen.value, tracker.recordOf(newJobOf(template))) : undefined,
    );
    const { value } = view;
    if (value?.state !== 'waiting' || !value.resumedAt || value.run !== undefined) return [];
    await this.#unlist(id);
    await records.unsettled.update(id, (copy) => (copy && copy.pushedAt < value.pushedAt ? null : undefined));
    const body = { ...template.body, pushedAt: new Date(value.pushedAt).toISOString() };
    const target = { push: connection.store.bind(connection), reject: tracker.reject.bind(tracker) };
    await turn;
    return pushPending(target, [{ ...template, body }]);
  }

  async #unlist(id: string): Promise<void> {
    const { backend } = this.#tracker.connection;
    const { state = 'failed', queue } = (await this.outcomes.read(id)).value ?? {};
    if (state !== 'failed') return;
    if (await failedJobsOf(backend, queue)?.forgetFailed(id, queue)) return;
    if (queue === undefined || !(await isDeleted(this.#tracker, id, queue))) await this.#expectMessage(id);
  }

  async #expectMessage(id: string): Promise<void> {
    await this.outcomes.update(id, expectingMessage);
  }
}

/** A failover loses the latest pushes. So the older jobs are looked up only if the newest is missing, or once it has started. */
async function missingAmong(
  backend: BrowsingBackend,
  queue: string,
  oldestFirst: readonly string[],
): Promise<string[]> {
  const newest = oldestFirst.at(-1);
  if (newest === undefined || (await backend.findJob(queue, newest)) !== null) return [];
  const found = await Promise.all(oldestFirst.map((id) => backend.findJob(queue, id)));
  return oldestFirst.filter((_, index) => found[index] === null);
}

/** Whether a child is as `push()` has left it, so that another call would store its message again. */
function awaitsFirstRun({ value, record }: StatusView): boolean {
  if (value?.state !== 'waiting' || value.startedAt !== undefined) return false;
  return record?.version === NEW_VERSION || value.resumedAt !== undefined;
}

/** A descendant that is still at work has no journal here, and may yet fail to undo a step. */
export function mayOwe({ journal }: { readonly journal: Journal | null }): boolean {
  return journal?.owed.length !== 0;
}

/** Returns the backend if it can look up a failed job. One that scans needs the queue. */
export function failedJobsOf(backend: QueueBackend, queue: string | undefined): FailedJobsBackend | null {
  if (!keepsFailedJobs(backend)) return null;
  if (queue !== undefined) return inKnownQueue(backend);
  return backend.capabilities.failedJobs === 'yes' ? backend : null;
}
