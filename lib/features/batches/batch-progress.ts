import { keepsFailedJobs, type NewJob, type StoreOutcome } from '../../contract/index.js';
import type { StateView } from '../../state/index.js';
import type { JobTemplate, Tracker } from '../tracking/index.js';
import { batchIn, type BatchRecord, type Callback, dueCallbacks } from './batch-record.js';
import { assertWritten, type BatchRecords, type MemberFailure, type MemberResult } from './batch-records.js';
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

  /** Applies reports to their chunks and then to the batch, and pushes the jobs that follow from them. */
  async apply(id: string, reports: readonly MemberReport[], isRepair: boolean): Promise<void> {
    const view = await this.#records.read(id);
    const before = batchIn(view);
    if (before === null || before.state === 'succeeded') return;
    const [graph, outdated] = await Promise.all([
      before.kind === 'flow' ? this.#records.readGraph(id) : [],
      this.#storeDetails(id, before, reports, isRepair),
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
    const batch = await this.update(id, (current) => withTallies(current, chunks), view);
    if (batch === null || batch.state === 'cancelled') return;
    for (const due of chunks) await this.#pushMembers(id, batch, due);
  }

  /** Changes a batch, and pushes the callbacks that become due. Returns null if the batch is unknown. */
  async update(id: string, change: Parameters<BatchRecords['update']>[1], known?: StateView) {
    const { view, due } = await this.#records.update(id, change, known);
    // The change is stored. A callback that is still due makes the batch due, and that repair reports the error.
    await this.#pushCallbacks(id, due, view).catch(() => undefined);
    return batchIn(view);
  }

  /** Handles a batch whose deadline has come, whose callbacks were not pushed, or whose retention has ended. */
  async handleDue(id: string, known: StateView): Promise<string[]> {
    const { view } = await this.#records.update(id, (batch) => batch, known);
    const batch = batchIn(view);
    if (batch === null) return [];
    const due = dueCallbacks(batch);
    if (due.length === 0 && this.#records.removalAt(batch) <= view.now) await this.#records.remove(id, view);
    return this.#pushCallbacks(id, due, view);
  }

  /**
   * A result is stored before its member counts as succeeded, so that its dependents find it. Returns the members that
   * were retried after the reported failure.
   */
  async #storeDetails(id: string, batch: BatchRecord, reports: readonly MemberReport[], isRepair: boolean) {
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
        records.updatePart(id, batch, 'failure', index, (stored) => {
          if (!isRepair || !stored?.isRetried || stored.failedAt !== failure.failedAt) return failure;
          outdated.add(index);
          return stored;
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

  async #pushMembers(id: string, batch: BatchRecord, due: Due): Promise<void> {
    for (const state of ['released', 'retried'] as const) {
      for (let start = 0; start < due[state].length; start += PUSH_LIMIT) {
        const indexes = due[state].slice(start, start + PUSH_LIMIT);
        const outcomes =
          state === 'released'
            ? (await this.#pushHeld(id, indexes)).outcomes
            : await this.#pushFailed(id, batch, indexes);
        const withStatus = (status: string) =>
          indexes.filter((_, place) => outcomes[place]?.status === status);
        await this.#records.updateStates(id, batch, due.chunk, (states) => {
          // A member may have finished already.
          for (const index of withStatus('applied'))
            if (states.get(index) === MEMBER[state]) states.set(index, MEMBER.queued);
        });
        // Another job has taken the unique key of these members, so they stay failed.
        const duplicates = withStatus('duplicate').map((index) => ({ index, state: MEMBER.failed }));
        if (duplicates.length > 0) await this.apply(id, duplicates, false);
        assertWritten(outcomes);
      }
    }
  }

  async #pushCallbacks(id: string, names: readonly Callback[], known: StateView): Promise<string[]> {
    if (names.length === 0) return [];
    const { jobs, outcomes } = await this.#pushHeld(id, names);
    const stored = names.filter((_, place) => outcomes[place]?.status === 'applied');
    const pushed = Object.fromEntries(stored.map((name) => [name, 'pushed']));
    await this.#records.update(
      id,
      (batch) => ({ ...batch, callbacks: { ...batch.callbacks, ...pushed } }),
      known,
    );
    assertWritten(outcomes);
    return jobs.map((job) => job.id);
  }

  /** Held jobs are tracked, so one that is pushed twice still runs once. */
  async #pushHeld(id: string, keys: readonly (number | Callback)[]) {
    const held = await Promise.all(keys.map((key) => this.#records.readPart(id, 'held', key)));
    const jobs = held.map((job) => newJobOf(id, job, job?.delaySeconds));
    return { jobs, outcomes: await this.#tracker.push(jobs) };
  }

  /** The copy replaces the backend's failed job, so that an operator cannot retry the member a second time. */
  async #pushFailed(
    id: string,
    batch: BatchRecord,
    indexes: readonly number[],
  ): Promise<readonly StoreOutcome[]> {
    const { backend } = this.#tracker;
    const jobs: NewJob[] = [];
    await Promise.all(
      indexes.map((index, place) =>
        this.#records.updatePart(id, batch, 'failure', index, (failure) => {
          jobs[place] = newJobOf(id, failure);
          return { ...(failure as MemberFailure), isRetried: true };
        }),
      ),
    );
    if (keepsFailedJobs(backend)) for (const job of jobs) await backend.forgetFailed(job.id, job.queue);
    // Without a delay or a transaction, no job needs the outbox.
    return backend.store(jobs);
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

function newJobOf(batchId: string, template: JobTemplate | null, delaySeconds = 0): NewJob {
  if (template === null)
    throw new Error(`A job of the batch ${batchId} is missing from the state store. Cancel the batch.`);
  const { queue, header, body } = template;
  const text = JSON.stringify({ ...body, pushedAt: new Date().toISOString() });
  return { id: body.id, queue, header, body: text, delaySeconds, group: body.group };
}
