import {
  type BrowsingBackend,
  canBrowse,
  type GuardedReschedule,
  isExpectedBody,
  type JobState,
  type NewJob,
  type QueueBackend,
  QueueConfigurationException,
  type QueueCounts,
  settingOf,
  type StoredJob,
  type StoreOptions,
  type StoreOutcome,
} from '../../contract/index.js';
import type { ConnectionDirectory, QueueConnection, Staging } from '../../queue/index.js';
import { entryOf, outboxQueueOf, rowOf, unwrapped } from './outbox-row.js';

export function outboxOf({ staging }: QueueConnection): Outbox | null {
  return staging instanceof Outbox ? staging : null;
}

/** Gives a connection the outbox that it names. Call this once, before anything is pushed. */
export function linkOutbox(directory: ConnectionDirectory, connection: QueueConnection): Outbox | null {
  const { outbox } = connection.settings;
  return outbox === undefined
    ? null
    : useOutbox(connection, directory.namedBy(connection, 'outbox', 'outbox', outbox));
}

export function useOutbox(connection: QueueConnection, holder: QueueConnection): Outbox {
  const { name, backend } = holder;
  if (name === connection.name || !backend.capabilities.transactionalPush || !canBrowse(backend)) {
    throw new QueueConfigurationException(
      `The outbox of ${connection.description} cannot be ${holder.description}. Set ` +
        `${settingOf(connection.backend, 'outbox')} to the name of another connection that uses SQL, or remove it.`,
    );
  }
  const outbox = new Outbox({ name, backend }, connection);
  holder.stagingQueues.add(outbox.queue);
  return (connection.staging = outbox);
}

/** The jobs of one connection that wait in a queue of a SQL connection until a worker relays them. */
export class Outbox implements Staging {
  /** The name of the connection that holds the outbox. */
  readonly name: string;
  readonly backend: BrowsingBackend;
  readonly queue: string;
  readonly #target: QueueBackend;

  constructor(
    holder: { readonly name: string; readonly backend: BrowsingBackend },
    target: { readonly storedName: string; readonly backend: QueueBackend },
  ) {
    this.name = holder.name;
    this.backend = holder.backend;
    this.queue = outboxQueueOf(target.storedName);
    this.#target = target.backend;
  }

  get driver(): string {
    return this.backend.driver;
  }

  takes(jobs: readonly Pick<NewJob, 'delaySeconds'>[], transaction?: unknown): boolean {
    return transaction !== undefined || jobs.some((job) => this.holdsDelayOf(job));
  }

  /** Whether the job spends its delay in the outbox. A shorter delay is left to the target, and so is that of a job with a key there. */
  holdsDelayOf({ delaySeconds, header }: Pick<NewJob, 'delaySeconds'> & Partial<NewJob>): boolean {
    const { maxPushDelaySeconds, unique } = this.#target.capabilities;
    return delaySeconds > maxPushDelaySeconds && (unique || (header?.uniqueKey ?? null) === null);
  }

  async store(jobs: readonly NewJob[], options?: StoreOptions): Promise<readonly StoreOutcome[]> {
    const error = this.#target.checkJobs?.(jobs);
    if (error) return jobs.map(() => ({ status: 'refused', error }));
    const rows = jobs.map((job) => rowOf(job, this.queue, this.holdsDelayOf(job)));
    return this.backend.store(rows, options);
  }

  /**
   * Counts every job that is due but not yet relayed as ready, even while a relay holds it. Its age counts from the push or
   * the end of its delay. The row's own time would start again whenever a relay fails.
   */
  async counts(): Promise<QueueCounts> {
    const counts = await this.backend.count(this.queue);
    const ages = [
      counts.oldestReadySeconds,
      counts.ready > 0 ? await this.#ageOfFirst('ready') : null,
      counts.reserved ? await this.#ageOfFirst('reserved') : null,
    ].filter((age) => age !== null);
    return {
      ...counts,
      ready: counts.ready + (counts.reserved ?? 0),
      reserved: 0,
      oldestReadySeconds: ages.length === 0 ? null : Math.max(0, ...ages),
    };
  }

  async stagedJob(id: string): Promise<NewJob | null> {
    const row = await this.backend.findJob(this.queue, id);
    return row && entryOf(row);
  }

  /** Like the method of a backend, for a job of the target. */
  async findJob(_queue: string, id: string): Promise<StoredJob | null> {
    const row = await this.backend.findJob(this.queue, id);
    return row && unwrapped(row);
  }

  /** Like the method of a backend, for a job of the target. */
  removeJob(_queue: string, id: string): Promise<boolean> {
    return this.backend.removeJob(this.queue, id);
  }

  /** Like the method of a backend, for a job of the target. */
  async rescheduleJob(_queue: string, id: string, change: GuardedReschedule): Promise<boolean> {
    const stored = await this.backend.findJob(this.queue, id);
    const entry = stored && entryOf(stored);
    if (!stored || !entry || !isExpectedBody(change, entry.body)) return false;
    const job = { ...entry, delaySeconds: change.delaySeconds, body: change.body ?? entry.body };
    const row = { ...rowOf(job, this.queue, this.holdsDelayOf(job)), ifBody: stored.body };
    return (await this.backend.rescheduleJob?.(this.queue, id, row)) ?? false;
  }

  async #ageOfFirst(state: JobState): Promise<number | null> {
    const [row] = (await this.backend.listJobs({ queue: this.queue, state, limit: 1 })).jobs;
    const entry = row === undefined ? null : entryOf(row);
    if (entry === null) return null;
    return (Date.now() - entry.at) / 1_000 - (this.holdsDelayOf(entry) ? entry.delaySeconds : 0);
  }
}
