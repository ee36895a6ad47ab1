import type {
  JobBody,
  NewJob,
  QueueBackend,
  QueuedJob,
  StateOutcome,
  StoreOutcome,
} from '../../contract/index.js';
import { secretsOf } from '../../jobs/index.js';
import {
  type CheckedPush,
  failureOf,
  type Feature,
  isQueued,
  type JobEnd,
  type QueueConnection,
  type WaitingJobs,
} from '../../queue/index.js';
import type { WorkerContext, WorkerFeature } from '../../worker/index.js';
import {
  claimLeftMs,
  finished,
  type JobRecord,
  type JobStatus,
  type NewRecord,
  recordsOfSteps,
  statusOf,
  waitingRecord,
} from './job-record.js';
import { JOB_KIND, JobRecords, NEW_RECORD_VERSION, recordIn } from './job-records.js';
import { TrackedRuns } from './tracked-runs.js';

/**
 * The tracking of one connection. It creates the record of each tracked push.
 *
 * A record is written before its job is stored, so an id that a push returns is always known. A crash in between leaves a
 * record whose id nobody has, and that record expires.
 */
export class Tracker implements WorkerFeature {
  readonly #connection: QueueConnection;
  #records: JobRecords | null = null;

  constructor(connection: QueueConnection) {
    this.#connection = connection;
  }

  get backend(): QueueBackend {
    return this.#connection.backend;
  }

  /** The places from which a waiting job can be removed. */
  get waitingPlaces(): readonly WaitingJobs[] {
    return this.#connection.waitingPlaces;
  }

  get needsStateStore(): string | undefined {
    return this.#connection.settings.track ? 'The option `track`' : undefined;
  }

  inWorker(worker: WorkerContext): Feature {
    return new TrackedRuns(this.#connection, () => this.records(), worker);
  }

  get hasStore(): boolean {
    return this.#connection.hasStateStore;
  }

  /** Throws if the connection has no state store. `feature` begins that error. */
  records(feature = 'A tracked job'): JobRecords {
    const connection = this.#connection;
    this.#records ??= new JobRecords(
      connection.state(feature),
      connection.name,
      connection.settings.history,
      (job) => connection.recordEnd(job, { state: 'cancelled' }),
    );
    return this.#records;
  }

  /** Rejects the callers that still wait for a job. */
  close(): void {
    this.#records?.close();
  }

  async record(id: string): Promise<JobRecord | null> {
    return recordIn(await this.records().read(id));
  }

  async status<Result>(id: string): Promise<JobStatus<Result> | null> {
    const record = await this.record(id);
    return record && statusOf(id, record);
  }

  beforePush(pushes: readonly CheckedPush[], jobs: readonly NewJob[]): Promise<unknown> | undefined {
    const tracked = pushes.find(isTracked);
    if (tracked === undefined) return undefined;
    this.records(`${tracked.call}: the tracked job ${tracked.definition.name}`);
    if (pushes[0]?.options.transaction !== undefined) return undefined;
    return this.#create(recordsOfPushes(pushes, jobs).flat());
  }

  afterPush(
    pushes: readonly CheckedPush[],
    jobs: readonly NewJob[],
    outcomes: readonly StoreOutcome[],
  ): Promise<unknown> | undefined {
    if (!pushes.some(isTracked)) return undefined;
    const transaction = pushes[0]?.options.transaction;
    if (transaction === undefined) {
      return outcomes.some(isNotStored) ? this.#withdraw(recordsOfPushes(pushes, jobs), outcomes) : undefined;
    }
    // A record on another server would survive a rollback, so the first delivery creates it.
    if (!this.#connection.stateJoinsTransaction) return undefined;
    const stored = recordsOfPushes(pushes, jobs).filter((_, index) => outcomes[index]?.status === 'applied');
    return this.#createInTransaction(stored.flat(), transaction);
  }

  /**
   * Stores tracked jobs that are already encoded. It is safe to repeat: a job that was delivered or cancelled in the
   * meantime counts as `applied` and is not stored again. It throws if the state store fails, and has then stored no job.
   */
  async push(jobs: readonly NewJob[]): Promise<readonly StoreOutcome[]> {
    const records = jobs.map(({ id, queue, body, delaySeconds }) => ({
      id,
      record: waitingRecord(JSON.parse(body) as JobBody, queue, delaySeconds),
    }));
    const created = await this.#create(records);
    const isNew = created.map(
      (each) =>
        each.status !== 'conflict' || (each.current?.version ?? NEW_RECORD_VERSION) === NEW_RECORD_VERSION,
    );
    const fresh = jobs.filter((_, index) => isNew[index]);
    const stored = fresh.length === 0 ? [] : [...(await this.#connection.store(fresh))];
    const outcomes = await Promise.all(
      jobs.map(async (job, index): Promise<StoreOutcome> => {
        const outcome = (isNew[index] && stored.shift()) || { status: 'applied' };
        // The unique key may be held by this very job, if an earlier call stored it.
        const mayBeOwnKey = outcome.status === 'duplicate' && created[index]?.status === 'conflict';
        return mayBeOwnKey && (await this.#wasStored(job)) ? { status: 'applied' } : outcome;
      }),
    );
    await this.#withdraw(
      records.map((record) => [record]),
      outcomes,
    );
    return outcomes;
  }

  async recordEnd(job: QueuedJob, end: JobEnd): Promise<void> {
    if (job.body.track === undefined || !this.hasStore || end.state === 'cancelled') return;
    // The job's class is not known here, so every argument counts as sensitive.
    const failure =
      end.state === 'failed' ? failureOf(end.error, 'fatal', secretsOf(null, job.args)) : undefined;
    const error = failure && { name: failure.error, message: failure.message };
    await this.records().update(job.id, (stored, view) => {
      const record = stored ?? waitingRecord(job.body, job.queue);
      if (record.state === 'succeeded') return undefined;
      const unclaimed = { ...record, run: undefined, claimMs: undefined, isQueued: undefined };
      // The commit of `complete()` decides, whatever the record says.
      const { completed } = job.body;
      if (completed !== undefined)
        return { ...finished(unclaimed, 'succeeded'), ...completed, error: undefined };
      if (record.state === 'cancelled') return undefined;
      // A job that is claimed belongs to a worker, and this delivery is stale or a duplicate.
      if (claimLeftMs(record, view) > 0) return undefined;
      return { ...finished(unclaimed, error ? 'failed' : 'succeeded'), attempts: job.attempts, error };
    });
  }

  /** A job that has left its queue has changed its record before, so the record is read second. */
  async #wasStored(job: NewJob): Promise<boolean> {
    if (await isQueued(this.backend, job)) return true;
    const { record } = await this.records().read(job.id);
    return record !== null && record.version !== NEW_RECORD_VERSION;
  }

  async #create(created: readonly NewRecord[]): Promise<readonly StateOutcome[]> {
    const records = this.records();
    return written(await Promise.all(created.map((each) => records.client.write(records.creationOf(each)))));
  }

  /** This follows the jobs, because the record of a duplicate could not be deleted inside the transaction. */
  async #createInTransaction(created: readonly NewRecord[], transaction: unknown): Promise<void> {
    if (created.length === 0) return;
    const records = this.records();
    const writes = created.map((each) => records.creationOf(each));
    written(await records.client.store.write(writes, { transaction }));
  }

  /** Deletes the records of the jobs that were certainly not stored. If that fails, they expire. */
  async #withdraw(
    byJob: readonly (readonly NewRecord[])[],
    outcomes: readonly StoreOutcome[],
  ): Promise<void> {
    const { client } = this.records();
    const unused = byJob.filter((_, index) => isNotStored(outcomes[index])).flat();
    await Promise.allSettled(
      unused.map(({ id }) =>
        client.write({ kind: JOB_KIND, name: id, ifVersion: NEW_RECORD_VERSION, put: null }),
      ),
    );
  }
}

function isTracked({ track }: CheckedPush): boolean {
  return track !== undefined;
}

function isNotStored(outcome: StoreOutcome | undefined): boolean {
  return outcome?.status === 'duplicate' || outcome?.status === 'refused';
}

function written(outcomes: readonly StateOutcome[]): readonly StateOutcome[] {
  for (const outcome of outcomes) if ('error' in outcome) throw outcome.error;
  return outcomes;
}

/** Returns the records that belong to each stored job. The pushes of a chain are stored as one job. */
function recordsOfPushes(pushes: readonly CheckedPush[], jobs: readonly NewJob[]): NewRecord[][] {
  const chains: CheckedPush[][] = [];
  for (const push of pushes) {
    if (push.id === jobs[chains.length]?.id) chains.push([push]);
    else chains.at(-1)?.push(push);
  }
  return chains.map((chain) =>
    recordsOfSteps(
      chain.map(({ id, definition, queue, delaySeconds, track }) => {
        return { id, class: definition.name, queue, delaySeconds, track };
      }),
      chain[0]?.pushedAt ?? '',
    ),
  );
}
