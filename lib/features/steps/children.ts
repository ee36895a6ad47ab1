import * as v from 'valibot';
import {
  encodeEnvelope,
  type FailedJobsBackend,
  InvalidStepException,
  type JobBody,
  JobCancelledException,
  keepsFailedJobs,
  type QueueBackend,
  type StoredResult,
  UnknownJobException,
} from '../../contract/index.js';
import { type CheckedPush, encodePush, type PushRequest } from '../../queue/index.js';
import {
  assertWritten,
  type JobTemplate,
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
  isFinished,
  type JobRecord,
  resumed,
  type StatusView,
  type Tracker,
} from '../tracking/index.js';
import { expiryAfter, type Journal } from './journal.js';
import type { Parking } from './parking.js';
import { ENDED_MS } from './run-record.js';

/** How a child has last ended. Version 0.3.0 stores only the time, the result and the error. */
export interface ChildOutcome
  extends StoredResult, Partial<Pick<JobRecord, 'state' | 'queue' | 'isSuspended' | 'leftovers'>> {
  readonly finishedAt: number;
  readonly error: JobRecord['error'];
  readonly hasStarted?: boolean;
  readonly deadlineAt?: number;
  /** A message of the child may be left, so this record outlives the parent. */
  readonly mayReturn?: true;
  /** The child must never run again. */
  readonly isRetired?: true;
  /** The parent is gone, and the record only serves to stop a late message. */
  readonly isForgotten?: true;
  /** The `finishedAt` of the last failure that an operator has retried. */
  readonly retried?: number;
  /** The ancestor that takes the place of a parent that has succeeded. */
  readonly ancestor?: string;
}

type Parent = NonNullable<JobBody['parent']>;

interface Resumption {
  /** A child that has ended at another time has already been resumed. */
  readonly endedAt: number;
  /** The push of the child before it, which keeps them in order. */
  readonly turn: Promise<void>;
}

const CANCELLED = {
  name: JobCancelledException.name,
  message: 'The child job was cancelled. If it had started, a retry of its parent does not run it again.',
};
const UNKNOWN = { name: UnknownJobException.name, message: 'The status of the child job was deleted.' };
/** The outcome of a child that was retired before it ran. Its message can wait in a backlog for long. */
const UNWANTED = {
  state: 'cancelled',
  error: UNKNOWN,
  isRetired: true,
  isForgotten: true,
  mayReturn: true,
} as const;

/** The jobs of `steps.job()`. The outcome of each is copied, because the history may drop it before the parent runs again. */
export class Children {
  readonly outcomes: Records<ChildOutcome>;
  readonly #parking: Parking;
  readonly #tracker: Tracker;

  constructor(tracker: Tracker, parking: Parking) {
    this.#parking = parking;
    this.#tracker = tracker;
    this.outcomes = new Records<ChildOutcome>(() => tracker.records.client, {
      kind: 'steps-child',
      schema: v.object({ finishedAt: v.number() }),
      storage: ({ deadlineAt = 0, isForgotten, mayReturn }) => ({
        expires:
          isForgotten && !mayReturn ? { inMs: ENDED_MS } : expiryAfter(Math.max(deadlineAt, Date.now())),
      }),
    });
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

  /**
   * Starts a child, or resumes one. It is safe to repeat. A child that the backend rejects for good
   * ends as failed.
   */
  async push(push: CheckedPush, parent: Parent, resumption?: Resumption): Promise<void> {
    const tracker = this.#tracker;
    // The history may have dropped a child that an earlier call has pushed.
    const copies = await Promise.all([tracker.records.unsettled.read(push.id), this.outcomes.read(push.id)]);
    if (!resumption && copies.some(({ value }) => value !== null)) return;
    const spans = tracker.connection.telemetry.startPush(push.id, push.definition.name, push.queue);
    try {
      const plain = encodePush(push, spans.shared);
      const { header, body } = encodeEnvelope(
        { ...(JSON.parse(plain.body) as JobBody), parent },
        plain.header,
      );
      const template = { queue: push.queue, header, body: JSON.parse(body) as JobBody };
      const outcomes = await (resumption
        ? this.#resume(template, resumption)
        : pushPending(tracker, [template]));
      assertWritten(outcomes.filter(staysPending));
      spans.end(undefined, outcomes);
    } catch (error) {
      spans.end(error, null);
      throw error;
    }
  }

  /** Returns null until the child has ended, with its handler and its undos. */
  async outcomeOf(id: string): Promise<ChildOutcome | null> {
    const view = await this.#tracker.records.readKept(id);
    if (view.value !== null) return isActive(view) ? null : outcomeIn(view.value);
    return (await this.outcomes.read(id)).value ?? { finishedAt: view.now, error: UNKNOWN };
  }

  /** What the retry of its parent does with a child that has ended. A new child would repeat the work of one that has started. */
  async onRetry(
    id: string,
    outcome: ChildOutcome,
    wasPushed: boolean,
  ): Promise<'keep' | 'resume' | 'replace'> {
    const { state, error, isSuspended, hasStarted } = outcome;
    if (hasSucceeded(outcome)) return 'keep';
    // A frozen worker may yet push it, and only the same id makes one job of both pushes.
    if (error === UNKNOWN && !wasPushed) return 'keep';
    const { value: copy } = await this.outcomes.read(id);
    if (error === UNKNOWN || copy?.isRetired)
      return (await this.treesOf([id])).some(mayOwe) ? 'keep' : 'replace';
    if (state === 'failed' || error?.name !== CANCELLED.name) return 'resume';
    // Version 0.3.0 does not record who has cancelled a child, and deletes its steps.
    if (copy !== null && copy.state === undefined) return 'replace';
    if (isSuspended) return 'resume';
    return hasStarted || copy?.hasStarted ? 'keep' : 'replace';
  }

  /** Returns null if nobody can need the outcome. */
  async keepOutcome(id: string, parent: Parent, known?: JobRecord | null): Promise<ChildOutcome | null> {
    const record = known ?? (await this.#tracker.records.read(id)).value;
    if (record === null || !isFinished(record.state)) return null;
    const { value } = await this.outcomes.update(id, async (stored) => {
      if (stored?.state === 'succeeded' || !(stored?.ancestor ?? (await this.#parking.mayRun(parent.id))))
        return undefined;
      const deadlineAt = Math.max(parent.deadlineAt, stored?.deadlineAt ?? 0);
      return { ...stored, ...outcomeIn(record), deadlineAt, ...(stored?.hasStarted && { hasStarted: true }) };
    });
    const { ancestor = parent.id, deadlineAt = parent.deadlineAt } = value ?? {};
    const adopt = (failed: string) =>
      this.outcomes.update(failed, (stored) => stored && { ...stored, ancestor, deadlineAt });
    await Promise.all(value?.leftovers?.failed.map(adopt) ?? []);
    return value;
  }

  /** Returns the jobs and their descendants that have not succeeded, youngest first. An active one has no journal here, and answers for its own. */
  async treesOf(ids: readonly string[]): Promise<{ id: string; journal: Journal | null }[]> {
    const branches = ids.map(async (id) => {
      const outcome = await this.outcomeOf(id);
      if (outcome === null) return [{ id, journal: null }];
      if (hasSucceeded(outcome)) return this.treesOf(outcome.leftovers?.failed ?? []);
      const journal = await this.#parking.readJournal(id);
      return [...(await this.treesOf(journal.dependents)), { id, journal }];
    });
    return (await Promise.all(branches)).flat();
  }

  /** Cancels the descendants, and returns the ids of those whose handlers or undos have yet to end. */
  async stop(parent: Journal, how: Cancellation): Promise<string[]> {
    // A retry resumes only the open children, so the others stop only if the round ends.
    const isResumable = how.isSuspended && !parent.isUndoable;
    const ids = isResumable
      ? parent.openChildren.map(({ child }) => child)
      : (await this.treesOf(parent.dependents)).flatMap(({ id, journal }) => (journal ? [] : id));
    const stops = ids.map(async (id) => {
      await cancelTracked(this.#tracker, id, how);
      return isActive(await this.#tracker.records.readKept(id)) ? [id] : [];
    });
    const active = (await Promise.all(stops)).flat();
    // A retried job that has not started again ends at once, and no longer answers for its descendants.
    return !isResumable && ids.length > 0 && active.length === 0 ? this.stop(parent, how) : active;
  }

  /** Keeps a child from running again, and removes it from the failed jobs. A retry of it stands, unless its parent is undone. */
  async retire(id: string, isParentUndone = false, isCurrent = async () => true): Promise<void> {
    const outcome = await this.outcomeOf(id);
    if (outcome === null ? !isParentUndone : outcome.error === UNKNOWN) return;
    const { facts: isRetired } = await this.outcomes.decide(id, isCurrent, (applies, { value: stored }) => {
      if (!applies) return undefined;
      const last = stored ?? outcome;
      return last && { ...outcome, ...last, isRetired: true };
    });
    if (isRetired) await (outcome ? this.#unlist(id) : this.#expectMessage(id));
  }

  /**
   * Retires the children that a frozen worker may yet push, when nothing is left of their parent. One that has already
   * arrived may be an operator's retry, so it stands unless `isUnwanted`.
   */
  async retireUnpushed(parent: Journal, isUnwanted: boolean): Promise<void> {
    for (const { child } of parent.openChildren.filter(({ isPushed }) => !isPushed)) {
      const outcome = await this.outcomeOf(child);
      if (outcome === null ? !isUnwanted : outcome.error !== UNKNOWN) continue;
      await this.outcomes.update(child, (stored, { now }) =>
        stored ? undefined : { ...UNWANTED, finishedAt: now },
      );
    }
  }

  /** Deletes the outcomes of some children and of the failed jobs that they have left, apart from those in `kept`. */
  async forget(ids: Iterable<string>, kept: readonly string[] = []): Promise<void> {
    const forget = async (stored: ChildOutcome | null): Promise<ChildOutcome | null> => {
      await this.forget(stored?.leftovers?.failed ?? [], kept);
      return (stored?.mayReturn ?? stored?.isRetired)
        ? { ...stored, isForgotten: true, result: undefined, exactResult: undefined }
        : null;
    };
    await Promise.all(
      [...ids].filter((id) => !kept.includes(id)).map((id) => this.outcomes.update(id, forget)),
    );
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
    await this.outcomes.update(id, (stored) => stored && { ...stored, mayReturn: true });
  }
}

/** A descendant that is still at work has no journal here, and may yet fail to undo a step. */
export function mayOwe({ journal }: { readonly journal: Journal | null }): boolean {
  return journal?.owed.length !== 0;
}

/** Version 0.3.0 stores no state. */
export function hasSucceeded({ state, error }: ChildOutcome): boolean {
  return state === 'succeeded' || !error;
}

/** Returns the backend if it can look up a failed job. One that scans needs the queue. */
export function failedJobsOf(backend: QueueBackend, queue: string | undefined): FailedJobsBackend | null {
  return keepsFailedJobs(backend) && (queue !== undefined || backend.capabilities.failedJobs === 'yes')
    ? backend
    : null;
}

function outcomeIn(record: JobRecord): ChildOutcome {
  const { state, queue, isSuspended, finishedAt = 0, result, exactResult } = record;
  const error = state === 'cancelled' ? CANCELLED : record.error;
  return {
    state,
    queue,
    isSuspended: state === 'cancelled' ? isSuspended : undefined,
    finishedAt,
    result,
    exactResult,
    error,
    leftovers: record.leftovers,
    hasStarted: record.startedAt !== undefined,
  };
}
