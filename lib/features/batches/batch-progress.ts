import { isRejection, keepsFailedJobs, nowOn, type StoreOutcome } from '../../contract/index.js';
import { storeEach, summaryOf } from '../../queue/index.js';
import {
  assertWritten,
  dueAtTime,
  type JobTemplate,
  pushPending,
  type PushTarget,
  type Report,
  type StateView,
  staysPending,
} from '../../state/index.js';
import { prepareRetry, type Tracker } from '../tracking/index.js';
import { batchIn, type BatchRecord, type Callback, dueCallbacks } from './batch-record.js';
import { type BatchRecords, isReplaced, type MemberFailure, type MemberResult } from './batch-records.js';
import { storeResults } from './flow-results.js';
import { chunkOf, MEMBER, type MemberState, type MemberStates, type Tally } from './member-states.js';

/** Held jobs are read and pushed in groups of this many, which bounds the memory for them. */
export const PUSH_LIMIT = 100;

/** What happened to one member. */
export interface MemberReport {
  readonly index: number;
  readonly state: MemberState;
  readonly failure?: MemberFailure | undefined;
  readonly result?: MemberResult | undefined;
}

/** The members of one chunk that must be pushed. */
interface Due {
  readonly chunk: number;
  readonly tally: Tally;
  readonly released: readonly number[];
  readonly retried: readonly number[];
}

/**
 * Moves batches forward. Each step is stored before the next one begins and is safe to repeat. A job is pushed by the
 * process whose write made it due. After a crash, a repair pushes every job that is still due.
 */
export class BatchProgress {
  readonly #records: BatchRecords;
  readonly #tracker: Tracker;

  constructor(records: BatchRecords, tracker: Tracker) {
    this.#records = records;
    this.#tracker = tracker;
  }

  /** Applies reports to their chunks and then to the batch, and pushes the jobs that follow from them. Returns the batch. */
  async apply(id: string, reports: readonly MemberReport[], isRepair: boolean): Promise<BatchRecord | null> {
    const view = await this.#records.read(id);
    const before = batchIn(view);
    if (before === null || before.state === 'succeeded') return before;
    const [graph, outdated] = await Promise.all([
      before.kind === 'flow' ? this.#records.readGraph(id) : [],
      this.#storeDetails(id, before, reports),
    ]);
    const chunks = await Promise.all(
      [...new Set(reports.map(({ index }) => chunkOf(index)))].map((chunk) =>
        this.#updateChunk(id, before, chunk, isRepair, (states) => {
          for (const { index, state, failure } of reports)
            if (chunkOf(index) === chunk && !(failure && outdated.has(index))) states.report(index, state);
          states.advanceFlow(graph);
        }),
      ),
    );
    const hasDetails = reports.some(({ failure, result }) => failure ?? result);
    const batch = await this.update(
      id,
      (current) => withTallies(current, chunks),
      hasDetails ? undefined : view,
    );
    // A removal may have missed the parts that were just written.
    if (batch === null) await this.#records.finishRemoval(id);
    if (batch === null || batch.state === 'cancelled') return batch;
    // A repair leaves the retries of other journals to their holders.
    const own = new Set(reports.map(({ index }) => index));
    for (const due of chunks)
      await this.#pushMembers(id, batch, { ...due, retried: due.retried.filter((index) => own.has(index)) });
    return batch;
  }

  /** Changes a batch, and pushes the callbacks that become due. Returns null if the batch is unknown. */
  async update(id: string, change: Parameters<BatchRecords['change']>[1], known?: StateView) {
    const { view, due } = await this.#records.change(id, change, known);
    // The change is stored. A callback that is still due makes the batch due, and that repair reports the error.
    await this.#pushCallbacks(id, due, view).catch(() => undefined);
    return batchIn(view);
  }

  /** Handles a batch whose deadline has come, whose callbacks were not pushed, or whose retention has ended. */
  async handleDue(id: string, known: StateView, report: Report): Promise<void> {
    const { view } = await this.#records.change(id, (batch) => batch, known);
    const batch = batchIn(view);
    // The record is corrupt, or its removal was interrupted.
    if (batch === null) return view.record === null ? undefined : this.#records.finishRemoval(id);
    const due = dueCallbacks(batch);
    if (due.length > 0) return this.#pushCallbacks(id, due, view, report);
    await this.remove(id, (current, now) => this.#records.removalAt(current) <= now, view);
  }

  /** Deletes a batch if `isDue` says so, after its callbacks were pushed. Returns whether it did. */
  async remove(
    id: string,
    isDue: (batch: BatchRecord, now: number) => boolean,
    known: StateView,
  ): Promise<boolean> {
    let due: Callback[] = [];
    let isRemoved = false;
    const start = (batch: BatchRecord, now: number): BatchRecord => {
      due = dueCallbacks(batch);
      isRemoved = isDue(batch, now) && due.length === 0;
      return isRemoved ? { ...batch, removal: 'started' } : batch;
    };
    const { view } = await this.#records.change(id, start, known);
    if (view.value?.removal === 'started') await this.#records.finishRemoval(id);
    if (due.length === 0 || batchIn(view) === null) return isRemoved;
    await this.#pushCallbacks(id, due, view);
    return this.remove(id, isDue, await this.#records.read(id));
  }

  /**
   * A result is stored before its member counts as succeeded, so that its dependents find it. Returns the members that
   * were retried after the reported failure.
   */
  async #storeDetails(id: string, batch: BatchRecord, reports: readonly MemberReport[]) {
    const records = this.#records;
    const results = reports.flatMap(({ index, result }) => (result ? [[index, result] as const] : []));
    // A member's latest failure replaces the one before it.
    const failures = new Map(
      reports.flatMap(({ index, failure }) => (failure ? [[index, failure] as const] : [])),
    );
    const outdated = new Set<number>();
    await Promise.all([
      storeResults(records, id, batch, results),
      ...[...failures].map(([index, failure]) =>
        records.parts(id, 'failure', batch).update(String(index), (stored) => {
          const isSame = stored?.body.id === failure.body.id;
          if (
            !stored ||
            !(isReplaced(failure.body, stored) || (stored.isRetried && stored.failedAt === failure.failedAt))
          )
            return { ...failure, replacedUntil: isSame ? stored.replacedUntil : undefined };
          outdated.add(index);
          return undefined;
        }),
      ),
    ]);
    return outdated;
  }

  async #updateChunk(
    id: string,
    batch: BatchRecord,
    chunk: number,
    isRepair: boolean,
    change: (states: MemberStates) => void,
  ): Promise<Due> {
    let released: number[] = [];
    let retried: number[] = [];
    const tally = await this.#records.updateStates(id, batch, chunk, (states) => {
      const ofOthers = new Set(
        isRepair ? [] : [...states.indexesOf(MEMBER.released), ...states.indexesOf(MEMBER.retried)],
      );
      change(states);
      released = states.indexesOf(MEMBER.released).filter((index) => !ofOthers.has(index));
      retried = states.indexesOf(MEMBER.retried).filter((index) => !ofOthers.has(index));
    });
    return { chunk, tally, released, retried };
  }

  /** The journal that holds the reports is the pending push of these members. */
  async #pushMembers(id: string, batch: BatchRecord, due: Due): Promise<void> {
    for (const state of ['released', 'retried'] as const) {
      for (let start = 0; start < due[state].length; start += PUSH_LIMIT) {
        const indexes = due[state].slice(start, start + PUSH_LIMIT);
        const found = await Promise.all(
          indexes.map((index) =>
            state === 'released' ? this.#heldJob(id, index) : this.#copyOfFailed(id, batch, index),
          ),
        );
        const target = state === 'released' ? this.#tracker : this.#retryTarget;
        const outcomes = await this.#push(id, target, found);
        const ended: MemberReport[] = [];
        for (const [place, index] of indexes.entries()) {
          const [job, outcome] = [found[place], outcomes[place] as StoreOutcome];
          if (!job) ended.push({ index, state: MEMBER.cancelled });
          else if (isRejection(outcome))
            ended.push({ index, state: MEMBER.failed, failure: rejectionOf(job, outcome.error) });
          else if (outcome.status === 'duplicate') ended.push(await this.#keepFailed(id, batch, index));
        }
        await this.#records.updateStates(id, batch, due.chunk, (states) => {
          // A member may have finished already.
          for (const [place, index] of indexes.entries())
            if (outcomes[place]?.status === 'applied' && states.get(index) === MEMBER[state])
              states.set(index, MEMBER.queued);
        });
        if (ended.length > 0) await this.apply(id, ended, false);
        assertWritten(outcomes.filter(staysPending));
      }
    }
  }

  async #pushCallbacks(
    id: string,
    names: readonly Callback[],
    known: StateView,
    report?: Report,
  ): Promise<void> {
    if (names.length === 0) return;
    const jobs = await Promise.all(names.map((name) => this.#heldJob(id, name)));
    const renew = () =>
      this.#records.update(id, (batch) => (batch && dueCallbacks(batch).length > 0 ? batch : undefined));
    const outcomes = await this.#push(id, this.#tracker, jobs, renew);
    const done = names.filter((_, place) => !staysPending(outcomes[place] as StoreOutcome));
    const pushed = Object.fromEntries(done.map((name) => [name, 'pushed']));
    await this.#records.change(
      id,
      (batch) => ({ ...batch, callbacks: { ...batch.callbacks, ...pushed } }),
      known,
    );
    for (const [place, job] of jobs.entries())
      if (job !== null && outcomes[place]?.status === 'applied')
        report?.({ event: 'timer.fired', id: job.body.id });
    assertWritten(outcomes.filter(staysPending));
  }

  /** Returns an outcome for each job. One that the state store has lost counts as rejected. */
  async #push(
    id: string,
    target: PushTarget,
    jobs: readonly (JobTemplate | null)[],
    renew?: () => Promise<unknown>,
  ) {
    const found = jobs.filter((job) => job !== null);
    const pushed = [...(await pushPending(target, found, renew))];
    return jobs.map((job): StoreOutcome => {
      const outcome = (job && pushed.shift()) ?? {
        status: 'refused',
        error: new Error('It is missing from the state store.'),
      };
      if (isRejection(outcome))
        this.#tracker.connection.reporter.error(
          `A job of the batch ${id} could not be pushed, and has failed.`,
          outcome.error,
        );
      return outcome;
    });
  }

  /** Held jobs are tracked, so one that is pushed twice still succeeds once. */
  async #heldJob(id: string, key: number | Callback): Promise<JobTemplate | null> {
    const job = await this.#records.readPart(id, 'held', key);
    const dueAt = nowOn(this.#tracker.connection.backend) + (job?.delaySeconds ?? 0) * 1_000;
    return job && dueAtTime(pushedAt(job, Date.now()), dueAt);
  }

  /** From this write on, workers drop the failed job, should a redelivery or an operator's retry bring it back. */
  async #copyOfFailed(id: string, batch: BatchRecord, index: number): Promise<JobTemplate | null> {
    const { value } = await this.#records
      .parts(id, 'failure', batch)
      .update(
        String(index),
        (failure) =>
          failure && { ...failure, isRetried: true, replacedUntil: Date.parse(failure.body.pushedAt) },
      );
    // As after an operator's retry, the copy does not expire.
    return (
      value && pushedAt(dueAtTime(value, null), Math.max(Date.now(), Date.parse(value.body.pushedAt) + 1))
    );
  }

  /** Another job has the member's unique key. That may be the failed job itself, so it must not be dropped. */
  async #keepFailed(id: string, batch: BatchRecord, index: number): Promise<MemberReport> {
    await this.#records
      .parts(id, 'failure', batch)
      .update(
        String(index),
        (failure) => failure && { ...failure, replacedUntil: Date.parse(failure.body.pushedAt) - 1 },
      );
    return { index, state: MEMBER.failed };
  }

  /** A copy replaces the backend's failed job. That is deleted first, because the copy has the same id and may fail too. */
  get #retryTarget(): PushTarget {
    const tracker = this.#tracker;
    const { backend, keys } = tracker.connection;
    return {
      reject: async () => undefined,
      async push(jobs) {
        const marks = await Promise.all(
          jobs.map(async ({ id, queue, body }) => {
            if (keepsFailedJobs(backend)) await backend.forgetFailed(id, queue);
            return prepareRetry(tracker.records, { queue, body: JSON.parse(body) as JobTemplate['body'] });
          }),
        );
        const hasKey = await Promise.all(jobs.map((job) => keys?.retake(job) ?? true));
        const free = jobs.filter((_, index) => hasKey[index]);
        const stored = free.length === 0 ? [] : [...(await storeEach(backend, free))];
        const outcomes = hasKey.map(
          (each): StoreOutcome => (each && stored.shift()) || { status: 'duplicate' },
        );
        await Promise.all(
          marks.map((markWaiting, index) => outcomes[index]?.status === 'applied' && markWaiting?.()),
        );
        return outcomes;
      },
    };
  }
}

/** The counts of a batch that succeeded are final, although a job of an interrupted `add()` can still end later. */
function withTallies(batch: BatchRecord, chunks: readonly Due[]): BatchRecord {
  if (batch.state === 'succeeded') return batch;
  const tallies = { ...batch.tallies };
  for (const { chunk, tally } of chunks)
    if (tally.revision > (tallies[chunk]?.revision ?? 0)) tallies[chunk] = tally;
  return { ...batch, tallies };
}

function pushedAt({ queue, header, body, delaySeconds }: JobTemplate, time: number): JobTemplate {
  return { queue, header, body: { ...body, pushedAt: new Date(time).toISOString() }, delaySeconds };
}

function rejectionOf({ queue, header, body }: JobTemplate, error: Error): MemberFailure {
  return { queue, header, body, attempts: 0, error: summaryOf(error), failedAt: Date.now() };
}
