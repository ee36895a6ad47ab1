import { isRejection, type StoreOutcome } from '../../contract/index.js';
import { inParts, summaryOf } from '../../queue/index.js';
import {
  assertWritten,
  type JobTemplate,
  newJobOf,
  pushPending,
  type Report,
  type StateView,
  staysPending,
} from '../../state/index.js';
import { cancelStatus, type Tracker } from '../tracking/index.js';
import {
  batchIn,
  type BatchRecord,
  type BatchView,
  type Callback,
  dueCallbacks,
  withPushed,
  withTallies,
} from './batch-record.js';
import { type BatchRecords, type MemberReport, PUSH_LIMIT } from './batch-records.js';
import { storeResults } from './flow-results.js';
import { withFailure } from './member-failure.js';
import { isRetried, MemberRetries } from './member-retries.js';
import { chunkOf, type Dependent, MEMBER } from './member-states.js';

const LOST: StoreOutcome = { status: 'refused', error: new Error('It is missing from the state store.') };

/** The members of one chunk that must be pushed. */
interface Due {
  readonly chunk: number;
  readonly released: readonly number[];
  readonly retried: readonly number[];
}

/** Called with a parent that this process has released in a tree, and a time just before that. */
export type ReleaseListener = (parent: JobTemplate, at: number) => Promise<void>;

/**
 * Moves batches forward. Each change is stored before the next one begins and is safe to repeat. A job is pushed by the
 * process whose write made it due. After a crash, a repair pushes every job that is still due.
 */
export class BatchProgress {
  readonly releaseListeners = new Set<ReleaseListener>();
  readonly #records: BatchRecords;
  readonly #tracker: Tracker;
  readonly #retries: MemberRetries;

  constructor(records: BatchRecords, tracker: Tracker) {
    this.#records = records;
    this.#tracker = tracker;
    this.#retries = new MemberRetries(tracker);
  }

  /** Applies reports to their chunks and then to the batch, and pushes the jobs that follow from them. */
  async apply(
    id: string,
    reports: readonly MemberReport[],
    isRepair: boolean,
    known?: BatchView,
  ): Promise<void> {
    const view = known ?? (await this.#records.read(id));
    const before = batchIn(view);
    if (before === null || before.state === 'succeeded') return;
    if (isRepair && before.kind === 'flow' && before.state === 'cancelled') await this.#cancelReleased(id);
    const [graph, outdated] = await Promise.all([
      before.kind === 'flow' ? this.#records.readGraph(id) : [],
      this.#storeDetails(id, before, reports),
    ]);
    const own = new Set(reports.map(({ index }) => index));
    // A repair may repeat the failure that a retry follows, and must not undo that retry.
    const ordered = reports.toSorted(
      (a, b) => Number(a.state === MEMBER.retried) - Number(b.state === MEMBER.retried),
    );
    const updateChunk = async (chunk: number) => {
      const { facts, ...updated } = await this.#records.updateStates(id, before, chunk, (states) => {
        const pushing = [...states.indexesOf(MEMBER.released), ...states.indexesOf(MEMBER.retried)];
        const ofOthers = new Set(isRepair ? [] : pushing);
        const held = states.heldParents(graph);
        for (const { index, state, failure } of ordered)
          if (chunkOf(index) === chunk && !(failure && outdated.has(index))) states.report(index, state);
        states.advanceFlow(graph, before.state === 'cancelled');
        return {
          parents: held.filter(({ index }) => states.get(index) === MEMBER.released),
          // A repair leaves the retries of other journals to their holders.
          retried: states.indexesOf(MEMBER.retried).filter((index) => own.has(index) && !ofOthers.has(index)),
          released: states.indexesOf(MEMBER.released).filter((index) => !ofOthers.has(index)),
        };
      });
      return { chunk, retried: facts.retried, parents: facts.parents, ...updated };
    };
    const startedAt = Date.now();
    const chunks = await Promise.all([...new Set([...own].map(chunkOf))].map(updateChunk));
    const hasDetails = reports.some(({ failure, result }) => failure ?? result);
    const [batch] = await Promise.all([
      this.update(id, (current) => withTallies(current, chunks), hasDetails ? undefined : view),
      this.#announce(id, chunks[0]?.parents ?? [], startedAt),
    ]);
    // A removal may have missed the parts that were just written.
    if (batch === null) await this.#records.finishRemoval(id);
    // An interrupted push may have left a status, so a repair finishes it. A worker then cancels the job.
    if (batch === null || (batch.state === 'cancelled' && !isRepair)) return;
    for (const due of chunks)
      await this.#pushMembers(id, batch, batch.state === 'cancelled' ? { ...due, retried: [] } : due);
    if (batch.state !== 'cancelled')
      await this.#releaseUnlessRetried(id, chunks[0]?.states.heldByIgnored(graph) ?? []);
  }

  /**
   * A worker released these jobs and crashed, and then the flow was cancelled. A job without a stored status has shown as cancelled
   * since then (`held-status.ts`). The repair stores that status first, because its push would create a waiting one.
   */
  async #cancelReleased(id: string): Promise<void> {
    const cancel = async (index: number): Promise<void> => {
      const job = await this.#records.readPart(id, 'held', index);
      if (job === null) return;
      await cancelStatus(this.#tracker.records, job.body.id, {
        select: ({ value }) => ({ status: value === null ? this.#tracker.recordOf(newJobOf(job)) : null }),
      });
    };
    const released = (await this.#records.readStates(id, 0)).indexesOf(MEMBER.released);
    for (const indexes of inParts(released, { maxCount: PUSH_LIMIT })) await Promise.all(indexes.map(cancel));
  }

  /** An error loses only an event, and must not hold up the flow. */
  async #announce(id: string, parents: readonly Dependent[], at: number): Promise<void> {
    if (this.releaseListeners.size === 0) return;
    const announce = async ({ index }: Dependent): Promise<void> => {
      const job = await this.#records.readPart(id, 'held', index);
      if (job !== null) for (const listener of this.releaseListeners) await listener(job, at);
    };
    await Promise.allSettled(parents.map(announce));
  }

  /**
   * Releases the parents whose ignored children are all still failed. This process has written the states, and now reads the
   * statuses. The worker of a retried child does the reverse, so at least one of the two sees that both children have ended.
   */
  async #releaseUnlessRetried(id: string, parents: readonly Dependent[]): Promise<void> {
    const reportsFor = async ({ index, after }: Dependent): Promise<MemberReport[]> => {
      // A bulk retry usually reaches the last children last.
      for (const part of inParts(after.toReversed(), { maxCount: PUSH_LIMIT })) {
        const retries = await Promise.all(part.map((child) => isRetried(this.#tracker, id, child)));
        if (retries.includes(true)) return [];
      }
      return [{ index, state: MEMBER.released }];
    };
    const reports = (await Promise.all(parents.map(reportsFor))).flat();
    if (reports.length > 0) await this.apply(id, reports, false);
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
    const { view, due: fresh } = await this.#records.change(id, (batch) => batch, known);
    const batch = batchIn(view);
    // Its removal was interrupted.
    if (batch === null) return view.record === null ? undefined : this.#records.finishRemoval(id);
    const due = [...new Set([...fresh, ...dueCallbacks(batch)])];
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
          const next = withFailure(stored, failure);
          if (next === undefined) outdated.add(index);
          return next;
        }),
      ),
    ]);
    return outdated;
  }

  /** The journal that holds the reports is the pending push of these members. */
  async #pushMembers(id: string, batch: BatchRecord, due: Due): Promise<void> {
    for (const state of ['released', 'retried'] as const) {
      for (const indexes of inParts(due[state], { maxCount: PUSH_LIMIT })) {
        const { jobs, outcomes } = await (state === 'released'
          ? this.#pushHeld(id, indexes)
          : this.#retry(id, batch, indexes));
        const ended: MemberReport[] = [];
        for (const [place, index] of indexes.entries()) {
          const [job, outcome] = [jobs[place], outcomes[place] as StoreOutcome];
          if (outcome === LOST) ended.push({ index, state: MEMBER.cancelled });
          else if (job && isRejection(outcome)) ended.push(await this.#rejected(index, job, outcome.error));
          else if (outcome.status === 'duplicate' || isRejection(outcome))
            ended.push({ index, state: MEMBER.failed });
        }
        const pushed = indexes.filter((_, place) => outcomes[place]?.status === 'applied');
        await this.#records.updateStates(id, batch, due.chunk, (states) =>
          states.markQueued(pushed, MEMBER[state]),
        );
        if (ended.length > 0) await this.apply(id, ended, false);
        assertWritten(outcomes.filter(staysPending));
      }
    }
  }

  /** A job can be cancelled on its way to the backend that rejects it. */
  async #rejected(index: number, { queue, header, body }: JobTemplate, error: Error): Promise<MemberReport> {
    if ((await this.#tracker.status(body.id))?.state === 'cancelled')
      return { index, state: MEMBER.cancelled };
    const failure = { queue, header, body, attempts: 0, error: summaryOf(error), failedAt: Date.now() };
    return { index, state: MEMBER.failed, failure };
  }

  /** Pushes those of the callbacks that are still due. */
  async #pushCallbacks(
    id: string,
    names: readonly Callback[],
    known: BatchView,
    report?: Report,
  ): Promise<void> {
    const due = names.filter((name) => known.value?.callbacks[name] === 'due');
    const renew = () =>
      this.#records.update(id, (batch) => (batch && dueCallbacks(batch).length > 0 ? batch : undefined));
    const outcomes = due.length === 0 ? [] : (await this.#pushHeld(id, due, renew)).outcomes;
    const done = due.filter((_, place) => !staysPending(outcomes[place] as StoreOutcome));
    if (done.length > 0) await this.#records.change(id, (batch) => withPushed(batch, done), known);
    for (const name of names) {
      const isPushed = (outcomes[due.indexOf(name)]?.status ?? 'applied') === 'applied';
      const job = report && isPushed && (await this.#records.readPart(id, 'held', name));
      if (job) report({ event: 'timer.fired', id: job.body.id });
    }
    assertWritten(outcomes.filter(staysPending));
  }

  async #pushHeld(id: string, keys: readonly (number | Callback)[], renew?: () => Promise<unknown>) {
    const jobs = await Promise.all(keys.map((key) => this.#records.heldJob(id, key)));
    const found = jobs.filter((job) => job !== null);
    const pushed = [...(await pushPending(this.#tracker, found, renew))];
    // Only the job of a tree has a key. If a native push or a transaction has taken that meanwhile, both jobs run.
    for (const [place, job] of found.entries()) {
      if (pushed[place]?.status !== 'duplicate') continue;
      const keyless = { ...job, header: { ...job.header, uniqueKey: null } };
      pushed.splice(place, 1, ...(await pushPending(this.#tracker, [keyless])));
    }
    return { jobs, outcomes: jobs.map((job) => this.#logged(id, (job && pushed.shift()) ?? LOST)) };
  }

  async #retry(id: string, batch: BatchRecord, indexes: readonly number[]) {
    const failures = this.#records.parts(id, 'failure', batch);
    const outcomes = await this.#retries.retry(failures, indexes.map(String));
    return { jobs: [], outcomes: outcomes.map((each) => this.#logged(id, each ?? LOST)) };
  }

  #logged(id: string, outcome: StoreOutcome): StoreOutcome {
    const { reporter } = this.#tracker.connection;
    if (isRejection(outcome))
      reporter.error(`A job of the batch ${id} could not be pushed, and has failed.`, outcome.error);
    return outcome;
  }
}
