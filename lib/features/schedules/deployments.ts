import { endsWithin } from '../../internal/deadline.js';
import { randomText } from '../../internal/random.js';
import type { JobRegistry } from '../../jobs/index.js';
import { DEFAULT_CONNECTION, type QueueConnection } from '../../queue/index.js';
import { Records } from '../../state/index.js';
import type { WorkerContext } from '../../worker/index.js';
import type { DeclaredSchedule } from './declared-schedule.js';
import {
  type Deployment,
  deploymentIdOf,
  type DeploymentRecord,
  deploymentRecordType,
  DEPLOYMENTS_GROUP,
  isLive,
  leftBy,
  RENEW_MS,
  renewedBy,
  servedQueues,
} from './deployment-record.js';
import { classClashes, type NameClash, scheduleClashes } from './name-clashes.js';
import type { TimingRule } from './timing.js';

/** How often a process compares its names with those of the other deployments. */
const COMPARE_MS = 60_000;
/** The schedules that fire within this time share one read of the deployments. */
const SHARED_READ_MS = 1_000;
const STOP_WAIT_MS = 1_000;
const MAX_DEPLOYMENTS = 200;

interface Schedules {
  readonly declared: ReadonlyMap<string, DeclaredSchedule>;
  /** Moves the run-time schedules whose queue has lost its workers. */
  followJobs(): Promise<void>;
}

/** Records which classes and schedules this process's workers have, and reads that of all other running workers. */
export class Deployments {
  readonly #connection: QueueConnection;
  readonly #schedules: Schedules;
  readonly #records: Records<DeploymentRecord>;
  readonly #workers = new Set<WorkerContext>();
  #registry: JobRegistry | null = null;
  #holder: string | undefined;
  /** The record that this process may hold. */
  #heldId: string | undefined;
  #renewal: NodeJS.Timeout | undefined;
  readonly #updates = { last: Promise.resolve(), isWaiting: false };
  /** A `performance.now()` time. */
  #compareAt = 0;
  /** The keys of the clashes of classes at the last comparison. */
  #contested: readonly string[] = [];
  #sharedRead: { readonly at: number; readonly others: Promise<Deployment[]> } | undefined;

  constructor(connection: QueueConnection, schedules: Schedules) {
    this.#connection = connection;
    this.#schedules = schedules;
    this.#records = new Records(
      () => connection.state('A schedule'),
      deploymentRecordType(connection.storedName),
    );
  }

  /** Returns the queue that this process's class of that name declares. */
  declaredQueue(job: string): string | undefined {
    const definition = this.#registry?.find(job);
    const isOwn = definition && (definition.connection ?? this.#connection.name) === this.#connection.name;
    return isOwn ? definition.queue : undefined;
  }

  /** Returns the queue of a job's class in this process, if a worker of this process watches it. */
  servedQueues(job: string): string[] {
    const queue = this.declaredQueue(job);
    if (queue === undefined) return [];
    return [...this.#workers].some(({ options }) => options.queues.includes(queue)) ? [queue] : [];
  }

  /** Returns the queues on which other deployments run a job. `now` is the store's time. */
  async servedByOthers(job: string, now: number): Promise<string[]> {
    if (this.#sharedRead === undefined || Math.abs(now - this.#sharedRead.at) >= SHARED_READ_MS)
      this.#sharedRead = { at: now, others: this.#read(this.#heldId) };
    return servedQueues(await this.#sharedRead.others, job);
  }

  /** Returns all deployments that have a running worker. */
  list(): Promise<Deployment[]> {
    return this.#read();
  }

  /** Counts a worker as running until the signal aborts. It never rejects. */
  async include(worker: WorkerContext, signal: AbortSignal): Promise<void> {
    if (signal.aborted) return;
    this.#workers.add(worker);
    // A Worker of the BullMQ classes takes any name, so its registry does not say where a job belongs.
    if (worker.registry.names() !== null) this.#registry = worker.registry;
    void this.#update();
    await new Promise((resolve) => signal.addEventListener('abort', resolve));
    this.#workers.delete(worker);
    if (this.#isShared) await endsWithin(STOP_WAIT_MS, this.#update());
  }

  warn(clashes: readonly NameClash[]): void {
    for (const { key, topic, message, fix } of clashes)
      this.#connection.warnOnce(`The ${topic} ${message}. To fix it, ${fix}.`, key);
  }

  /** No other process can reach the queues of a backend that is not durable. */
  get #isShared(): boolean {
    return this.#connection.backend.capabilities.durable;
  }

  async #read(exceptId?: string): Promise<Deployment[]> {
    if (!this.#isShared) return [];
    const { views } = await this.#records.list(DEPLOYMENTS_GROUP, MAX_DEPLOYMENTS);
    return views.flatMap(({ id, value, now }) => (id !== exceptId && isLive(value, now) ? [value] : []));
  }

  /** Updates run one at a time, so that a slow renewal cannot follow the stop. The poll of the timers reports an outage. */
  #update(): Promise<void> {
    const updates = this.#updates;
    if (!this.#isShared) return updates.last;
    clearTimeout(this.#renewal);
    if (this.#workers.size > 0) this.#renewal = setTimeout(() => void this.#update(), RENEW_MS).unref();
    if (updates.isWaiting) return updates.last;
    updates.isWaiting = true;
    updates.last = updates.last.then(() => {
      updates.isWaiting = false;
      return this.#renew().catch(() => undefined);
    });
    return updates.last;
  }

  /** It writes before it compares, so of two applications that start together, at least one sees the other. */
  async #renew(): Promise<void> {
    const own = this.#describe();
    const id = own && deploymentIdOf(own);
    const holder = (this.#holder ??= randomText(6, 'hex'));
    const previousId = this.#heldId;
    this.#heldId = id;
    if (id !== previousId) this.#compareAt = 0;
    // The new record comes first, so that the classes that both have are never without one.
    if (own && id) await this.#records.update(id, (stored, { now }) => renewedBy(holder, own, stored, now));
    if (previousId && previousId !== id)
      await this.#records.update(previousId, (stored, { now }) => leftBy(holder, stored, now));
    if (own && performance.now() >= this.#compareAt) await this.#compare(own);
  }

  async #compare(own: Deployment): Promise<void> {
    const others = await this.#read(this.#heldId);
    const ofClasses = others.flatMap((other) => classClashes(own, other));
    this.warn([...ofClasses, ...others.flatMap((other) => scheduleClashes(own, other))]);
    const contested = ofClasses.map(({ key }) => key);
    const hasEnded = this.#contested.some((key) => !contested.includes(key));
    this.#contested = contested;
    // A schedule should move soon after the old workers have stopped, because the new ones may scale to zero before it is due.
    this.#compareAt = contested.length > 0 ? 0 : performance.now() + COMPARE_MS;
    if (!hasEnded) return;
    this.#sharedRead = undefined;
    // A long list must not delay the next renewal. A schedule that this misses moves when it is due.
    this.#schedules.followJobs().catch(() => undefined);
  }

  /** Returns undefined if no worker runs, or if there is nothing to tell. The lists are sorted, because they are hashed. */
  #describe(): Deployment | undefined {
    if (this.#workers.size === 0) return undefined;
    const watched = new Set([...this.#workers].flatMap(({ options }) => options.queues));
    const { name: ownName } = this.#connection;
    const jobs = (this.#registry?.definitions() ?? [])
      // A job that names no connection can be pushed to any, so it belongs wherever its queue is watched.
      .filter(
        ({ connection, queue }) =>
          (connection ?? (watched.has(queue) ? ownName : DEFAULT_CONNECTION)) === ownName,
      )
      // Neither a schedule nor an inbox row can push a queued event listener.
      .filter(({ origin }) => origin !== 'listener')
      .flatMap(({ name, aliases, queue }) =>
        [name, ...aliases].map((each) => [each, queue, watched.has(queue)] as const),
      )
      .sort(([a], [b]) => (a < b ? -1 : 1));
    const schedules = [...this.#schedules.declared.values()]
      .map(({ name, definition, queue, rules }) => ({
        name,
        job: definition.name,
        queue,
        timing: inWords(rules),
      }))
      .sort((a, b) => (a.name < b.name ? -1 : 1));
    return jobs.length + schedules.length > 0 ? { jobs, schedules } : undefined;
  }
}

/** An interval counts from `startAt`, so two of the same length can have different due times. */
function inWords({ cron, timeZone, everySeconds, startAt }: TimingRule): string {
  if (cron !== null) return `at "${cron}" (${timeZone})`;
  const from = startAt === undefined ? '' : ` from ${new Date(startAt).toISOString()}`;
  return `every ${everySeconds} seconds${from}`;
}
