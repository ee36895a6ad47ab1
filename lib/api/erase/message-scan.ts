import {
  type BuiltInBackend,
  type FailedJobsBackend,
  isBuiltIn,
  type JobScan,
  type StoredFailedJob,
  type StoredJob,
} from '../../contract/index.js';
import { Inbox } from '../../features/inbox/index.js';
import { entryOf, outboxOf } from '../../features/outbox/index.js';
import { failedSource, pagesOf } from '../inspect/index.js';
import type { Place, Selection } from './selection.js';
import { type Sighting, sightingOfRow, sightingOfStored } from './sightings.js';

/** A failure can be committed after one with a later time. */
const OVERLAP_MS = 5_000;

/** Reads the outbox, the queues and the failed jobs, in the order in which a job moves. */
export class MessageScan {
  readonly #selection: Selection;
  readonly #backend: BuiltInBackend & FailedJobsBackend;
  readonly #signal: AbortSignal | undefined;
  readonly #queued: JobScan;
  readonly #outbox: {
    readonly backend: FailedJobsBackend;
    readonly queue: string;
    readonly scan: JobScan;
  } | null;
  /** The time of the newest failure that was read, for each list of failed jobs. */
  readonly #readUntil = new Map<string, number>();

  constructor(selection: Selection, backend: BuiltInBackend & FailedJobsBackend, signal?: AbortSignal) {
    this.#selection = selection;
    this.#backend = backend;
    this.#signal = signal;
    this.#queued = backend.scanJobs(selection.filter.queues);
    const outbox = outboxOf(selection.connection);
    const holder =
      outbox && isBuiltIn(outbox.backend) && (outbox.backend as typeof backend & typeof outbox.backend);
    this.#outbox = holder
      ? { backend: holder, queue: outbox.queue, scan: holder.scanJobs([outbox.queue]) }
      : null;
  }

  /** The first call reads everything. A later one reads the jobs that have arrived, moved or failed since. */
  async read(): Promise<void> {
    const { connection, filter } = this.#selection;
    for await (const rows of this.#outbox?.scan.pages() ?? [])
      await this.#consider(rows.map((row) => [sightingOfStored(staged(row)), { type: 'outbox' }]));
    for await (const jobs of this.#queued.pages()) {
      // A row of an outbox belongs to another connection.
      const own = jobs.filter((job) => entryOf(job) === null);
      await this.#consider(own.map((job) => [sightingOfStored(job), { type: 'queue' }]));
    }
    if (this.#outbox !== null) {
      const { backend, queue } = this.#outbox;
      const hasInbox = connection.feature(Inbox).table !== null;
      const isOwn = (job: StoredFailedJob) => job.queue === queue || this.#rowOf(job) !== null;
      await this.#readFailed(backend, hasInbox ? undefined : queue, isOwn);
    }
    for (const queue of filter.queues ?? (await this.#backend.failedQueues?.()) ?? [undefined])
      await this.#readFailed(this.#backend, queue, (job) => entryOf(job) === null);
  }

  /** Returns a scan that begins again. */
  anew(): MessageScan {
    return new MessageScan(this.#selection, this.#backend, this.#signal);
  }

  async #readFailed(
    backend: FailedJobsBackend,
    queue: string | undefined,
    isOwn: (job: StoredFailedJob) => boolean,
  ): Promise<void> {
    const list = `${backend === this.#backend ? 'queue' : 'outbox'}:${queue}`;
    const readUntil = this.#readUntil.get(list) ?? -Infinity;
    for await (const { jobs, cursor } of pagesOf(failedSource(backend, queue))) {
      if (cursor === undefined && jobs[0]) this.#readUntil.set(list, jobs[0].failedAt.getTime());
      const page = jobs.filter(isOwn).map((job): [Sighting, Place] => {
        const row = this.#rowOf(job);
        const seen = row ? sightingOfRow(row, job) : sightingOfStored(staged(job));
        return [seen, { type: 'failed', backend, queue: job.queue }];
      });
      await this.#consider(page);
      if (jobs.some(({ failedAt }) => failedAt.getTime() < readUntil - OVERLAP_MS)) return;
    }
  }

  #rowOf(job: StoredFailedJob) {
    return this.#selection.connection.feature(Inbox).jobOfFailedRow(job);
  }

  #consider(page: readonly (readonly [Sighting, Place])[]): Promise<void> {
    this.#signal?.throwIfAborted();
    return this.#selection.consider(page);
  }
}

/** Returns the job in a row of the outbox, which still waits while a relay holds that row. */
function staged<Stored extends StoredJob | StoredFailedJob>(row: Stored): Stored {
  const entry = entryOf(row);
  if (entry === null) return row;
  const { queue, header, body } = entry;
  const isRelayed = 'state' in row && row.state === 'reserved';
  return { ...row, queue, header, body, ...(isRelayed && { state: 'ready', dueAt: null }) };
}
