import {
  ConnectionFailed,
  type FeatureSettings,
  ID_PATTERN,
  type JobBody,
  type QueuedJob,
  type StatePut,
  type StateWrite,
} from '../../contract/index.js';
import { RecordPoll, type StateClient, type StateView } from '../../state/index.js';
import {
  finished,
  type FinishedJobState,
  isFinished,
  type JobRecord,
  type NewRecord,
  parseRecord,
  recordsOfSteps,
} from './job-record.js';

/** Job ids are unique everywhere, so connections that share a store share this kind. A moved job keeps its status. */
export const JOB_KIND = 'job';

/** Every push writes this version, so a worker can claim a new job without reading its record. */
export const NEW_RECORD_VERSION = 'new';

/** The record of a job that never finishes is kept this long after its last write and its delay. */
const UNFINISHED_SECONDS = 30 * 24 * 3_600;
/** A century. Every store can represent a time that is this far away. */
const LONGEST_SECONDS = 100 * 365 * 24 * 3_600;

/** Returns the new record, or undefined to leave it alone. It is called again whenever another writer came first. */
type Change = (record: JobRecord | null, view: StateView) => JobRecord | undefined;

/** The view that a write returns keeps the record that was written, so that the writer need not parse it. */
interface JobView extends StateView {
  readonly written?: JobRecord;
}

export function recordIn({ record, written }: JobView): JobRecord | null {
  return written ?? parseRecord(record?.value);
}

/** The records of one connection's tracked jobs, and how long each is kept. */
export class JobRecords {
  readonly client: StateClient;
  readonly history: FeatureSettings['history'];
  readonly poll = new RecordPoll((id) => this.read(id));
  /** Call when a job was removed from its queue, so that its batch does not wait for it. */
  readonly onRemoved: (job: QueuedJob) => Promise<void>;
  readonly #connection: string;

  constructor(
    client: StateClient,
    connection: string,
    history: FeatureSettings['history'],
    onRemoved: JobRecords['onRemoved'],
  ) {
    this.onRemoved = onRemoved;
    this.client = client;
    this.history = history;
    this.#connection = connection;
  }

  close(): void {
    this.poll.close(
      new ConnectionFailed(
        `The connection "${this.#connection}" was closed while a caller waited for a job. The job is not affected.`,
      ),
    );
  }

  /** An id may come from a URL. One that no job can have is not sent to the store, where it could fail a whole batch. */
  async read(id: string): Promise<StateView> {
    return ID_PATTERN.test(id) ? this.client.read(JOB_KIND, id) : { now: 0, record: null };
  }

  /** See `StateClient.update()`. The watchers of this process see the result at once. */
  async update(id: string, change: Change, known?: StateView): Promise<JobView> {
    let written = undefined as JobRecord | undefined;
    const view = await this.client.update(
      JOB_KIND,
      id,
      (current) => {
        written = change(recordIn(current), current);
        return written && this.#contentOf(written);
      },
      known ?? (await this.read(id)),
    );
    // Each watcher parses its own copy, because it hands the result to the application.
    if (view !== known) this.poll.publish(id, view);
    return written === undefined ? view : { now: view.now, record: view.record, written };
  }

  /** The write that creates a record, unless it exists. */
  creationOf({ id, record }: NewRecord): StateWrite {
    const put = { ...this.#contentOf(record), version: NEW_RECORD_VERSION };
    return { kind: JOB_KIND, name: id, ifVersion: null, put };
  }

  /** Call when a cancelled job has left its queue. Its retention starts now. */
  async dequeued(id: string, known?: StateView): Promise<void> {
    await this.update(
      id,
      (record) => (record?.isQueued ? { ...record, isQueued: undefined } : undefined),
      known,
    );
  }

  /** Cancels the tracked jobs that follow a job in its chain, because they will never be stored. */
  async cancelLaterSteps({ chain, pushedAt }: JobBody): Promise<void> {
    await Promise.all(
      recordsOfSteps(chain, pushedAt).map((step) =>
        this.update(step.id, (stored) => {
          const record = stored ?? step.record;
          if (record.isQueued) return { ...record, isQueued: undefined };
          return record.state === 'waiting' ? finished(record, 'cancelled') : undefined;
        }),
      ),
    );
  }

  /** The group in which the history of a queue is listed. */
  groupOf(queue: string, state: FinishedJobState): string {
    return `${this.#connection}:${queue}:${state}`;
  }

  #contentOf(record: JobRecord): Omit<StatePut, 'version'> {
    const { state, queue, finishedAt = 0, delaySeconds = 0, retentionSeconds } = record;
    const value = JSON.stringify(record);
    if (!isFinished(state) || record.isQueued)
      return { value, expires: after(UNFINISHED_SECONDS + delaySeconds) };
    return {
      value,
      expires: after(retentionSeconds ?? this.history.maxAgeSeconds),
      listed: { group: this.groupOf(queue, state), position: -finishedAt },
    };
  }
}

function after(seconds: number): { readonly inMs: number } {
  return { inMs: Math.ceil(Math.min(seconds, LONGEST_SECONDS) * 1_000) };
}
