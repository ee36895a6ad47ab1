// `QueueAdmin.erase()` (ADR 0095). It removes what would push more jobs, selects the stored ones, marks and stops them, and then
// deletes the data of those that nothing needs.
import {
  canBrowse,
  type FailedJobsBackend,
  isBuiltIn,
  isBuiltInStore,
  parseArgument,
  QueueNotAdministrableException,
} from '../../contract/index.js';
import { Batches, removeIfErased } from '../../features/batches/index.js';
import { type ErrorSample, Monitoring } from '../../features/monitoring/index.js';
import { Steps } from '../../features/steps/index.js';
import { describe } from '../../internal/describe.js';
import { inParts, type QueueConnection } from '../../queue/index.js';
import { BULK_OPTIONS, type BulkOptions, type JobFilter } from '../inspect/index.js';
import { deleteData } from './delete-data.js';
import { EraseFilter } from './erase-filter.js';
import { Marks } from './marks.js';
import { MessageScan } from './message-scan.js';
import { obstaclesTo } from './obstacles.js';
import { RecordScan } from './record-scan.js';
import { type RemainingJob, remainingJob, type RemainingReason } from './remaining.js';
import { Selection, type Target } from './selection.js';
import { sightingOfSample } from './sightings.js';
import { eraseSources } from './sources.js';
import { AT_ONCE, byBatch, stopJobs } from './stop-jobs.js';

/** A producer may go on pushing matching jobs, so the call must not wait for a read that finds none. */
const MOST_ROUNDS = 5;

/** The result of `QueueAdmin.erase()`. */
export interface EraseResult {
  /** How many jobs were erased, or would be in a dry run. A schedule counts as one. */
  readonly erased: number;
  /** The jobs that still have data. The erasure is complete when this is empty. */
  readonly remaining: readonly RemainingJob[];
}

export async function erase(
  connection: QueueConnection,
  filter: JobFilter,
  options: BulkOptions,
): Promise<EraseResult> {
  const selection = new Selection(connection, new EraseFilter(filter, connection.keyring));
  parseArgument('erase()', BULK_OPTIONS, options);
  return new Erasure(selection, options).run();
}

class Erasure {
  readonly #selection: Selection;
  readonly #connection: QueueConnection;
  readonly #options: BulkOptions;
  #messages: MessageScan;
  /** These two are null without a state store. */
  readonly #records: RecordScan | null = null;
  readonly #marks: Marks | null = null;
  /** The jobs with steps whose children were searched for. */
  readonly #parents = new Set<string>();

  constructor(selection: Selection, options: BulkOptions) {
    const { connection, filter } = selection;
    const { backend } = connection;
    this.#selection = selection;
    this.#connection = connection;
    this.#options = options;
    if (!canBrowse(backend)) throw cannotErase(connection, 'It cannot delete a waiting message.');
    if (!isBuiltIn(backend))
      throw cannotErase(connection, 'A custom backend cannot list all its jobs at once.');
    this.#messages = new MessageScan(
      selection,
      backend as typeof backend & FailedJobsBackend,
      options.signal,
    );
    if (!connection.hasStateStore) return;
    const { store } = connection.state('erase()');
    if (!isBuiltInStore(store))
      throw cannotErase(connection, 'A custom state store cannot list all its records.');
    this.#records = new RecordScan(selection, store, options);
    this.#marks = new Marks(connection, filter.hash);
  }

  async run(): Promise<EraseResult> {
    const { dryRun = false, signal } = this.#options;
    const { targets, doubts } = this.#selection;
    signal?.throwIfAborted();
    const sources = await eraseSources(this.#selection, this.#options);
    const samples = await this.#readSamples();
    await this.#select();
    if (!dryRun) await this.#stop();
    const obstacles = await obstaclesTo(this.#selection, dryRun);
    if (!dryRun) {
      await this.#delete(obstacles);
      await this.#eraseSamples(samples);
      await this.#records?.removeExpired();
      await this.#marks?.keepOnly([...targets.values()].filter(({ id }) => obstacles.has(id)));
    }
    const erased = sources + (this.#records?.successors ?? 0) + targets.size - obstacles.size;
    const remaining = [...obstacles, ...doubts].map(([id, reason]) => remainingJob(id, reason));
    if (erased + remaining.length === 0) this.#warnOfUnusedKeys();
    return { erased, remaining };
  }

  /** An erasure with a wrong key looks like a complete one. */
  #warnOfUnusedKeys(): void {
    for (const key of this.#selection.unusedKeys ?? [])
      this.#connection.warnOnce(
        `erase(): nothing matches, and no stored job has the metadata key ${describe(key)}. Check that your pushes use this key.`,
      );
  }

  async #select(): Promise<void> {
    await this.#selectMarked();
    await this.#messages.read();
    await this.#records?.read();
    // Another call may have marked and changed a job since, so that the scans no longer recognized it.
    await this.#selectLate(() => this.#selectMarked());
    // A process without the state store would leave the statuses behind.
    if (this.#selection.targets.values().some(({ links }) => links.isTracked || links.batch))
      this.#connection.state('erase() of a tracked job or a member of a batch');
    if (this.#options.dryRun) while (await this.#selectChildren());
  }

  async #selectMarked(): Promise<void> {
    for (const [id, queue, links] of (await this.#marks?.read()) ?? []) this.#selection.add(id, queue, links);
  }

  /** Selects jobs that do not match. The scan has passed over their messages, which can outlast their statuses, so it begins again. */
  async #selectLate(select: () => Promise<void>): Promise<void> {
    const { size } = this.#selection.targets;
    await select();
    if (this.#selection.targets.size === size) return;
    this.#messages = this.#messages.anew();
    await this.#messages.read();
  }

  /** Workers go on meanwhile. So it reads again what has changed, until that shows no job that is new or has moved. */
  async #stop(): Promise<void> {
    const { signal } = this.#options;
    let changed = this.#selection.takeChanged();
    for (let round = 1; round <= MOST_ROUNDS; round += 1) {
      if (signal?.aborted) break;
      const mayPush = changed.some(({ message, timers }) => message ?? timers);
      await this.#marks?.add(changed);
      await stopJobs(this.#selection, changed, signal);
      const size = this.#selection.targets.size;
      const unremovable = new Set(changed.filter(({ message }) => message === 'waiting'));
      await this.#messages.read().catch(ignoreAbort(signal));
      if (mayPush) await this.#records?.readNewSuccesses();
      while (await this.#selectChildren().catch(ignoreAbort(signal)));
      changed = this.#selection.takeChanged();
      const hasMoved = (job: Target) => job.message && job.message !== 'reserved' && !unremovable.has(job);
      if (this.#selection.targets.size === size && !changed.some(hasMoved)) break;
    }
    await this.#marks?.add(changed);
  }

  /** Selects one more generation. Returns false if there is none to look for. */
  async #selectChildren(): Promise<boolean> {
    const selection = this.#selection;
    const parents = [...selection.targets.values()].filter(
      ({ id, links }) => links.hasSteps && !this.#parents.has(id),
    );
    if (parents.length === 0) return false;
    const { parking, children } = this.#connection.feature(Steps);
    // The history may have dropped a child's status.
    const addFromJournal = async ({ id: parent, queue }: Target): Promise<void> => {
      for (const id of (await parking.readJournal(parent)).children) {
        const { value: outcome } = await children.outcomes.read(id);
        if (outcome === null) continue;
        const hasSteps = outcome.state !== 'succeeded';
        selection.add(id, outcome.queue ?? queue, { isTracked: true, parent, hasSteps });
      }
    };
    await this.#selectLate(async () => {
      await this.#records?.readChildren(new Set(parents.map(({ id }) => id)));
      for (const part of inParts(parents, { maxCount: AT_ONCE })) await Promise.all(part.map(addFromJournal));
    });
    for (const { id } of parents) this.#parents.add(id);
    return true;
  }

  /** Adds the jobs that it cannot delete to `obstacles`. */
  async #delete(obstacles: Map<string, RemainingReason>): Promise<void> {
    const { onProgress, signal } = this.#options;
    const { targets } = this.#selection;
    let done = 0;
    // A short selection takes small parts too, so that it reports progress and can be stopped.
    for (const part of inParts(targets.values(), { maxCount: targets.size > AT_ONCE ? AT_ONCE : 10 })) {
      const free = part.filter(({ id }) => !obstacles.has(id));
      if (signal?.aborted) for (const { id } of free) obstacles.set(id, 'aborted');
      if (signal?.aborted) continue;
      for (const { id } of await deleteData(this.#connection, free)) obstacles.set(id, 'settling');
      onProgress?.((done += part.length), targets.size);
    }
    for (const [batch, members] of byBatch(targets.values()))
      if (!members.some(({ id }) => obstacles.has(id)))
        await removeIfErased(this.#connection.feature(Batches), batch);
  }

  async #readSamples(): Promise<ErrorSample[]> {
    if (this.#records === null || this.#options.dryRun) return [];
    const samples = await this.#connection.feature(Monitoring).samples(this.#selection.filter.queues);
    for (const { id } of samples) this.#selection.watch(id);
    return samples;
  }

  /** A sample has no metadata. So it stays only if it cannot match, or if its job is stored and does not match. */
  async #eraseSamples(samples: readonly ErrorSample[]): Promise<void> {
    const selection = this.#selection;
    const { filter, targets } = selection;
    const isOutside = (sample: ErrorSample): boolean => {
      const verdict = filter.identifies(sightingOfSample(sample));
      if (verdict === true && !filter.asksForProgress) return false;
      return !targets.has(sample.id) && (verdict === false || selection.isOutside(sample.id));
    };
    const keep = samples.filter(isOutside).map(({ id }) => id);
    if (this.#records !== null) await this.#connection.feature(Monitoring).eraseSamples(filter.queues, keep);
  }
}

/** Once jobs have been changed, an abort is reported in `remaining`. */
function ignoreAbort(signal: AbortSignal | undefined): (error: unknown) => false {
  return (error) => {
    if (signal?.aborted && error === signal.reason) return false;
    throw error;
  };
}

function cannotErase({ description }: QueueConnection, reason: string): Error {
  return new QueueNotAdministrableException(
    `erase(): ${description} cannot erase jobs. ${reason} Use the memory, SQL or Redis backend for jobs with data that must ` +
      'be erasable, or pass only ids as arguments.',
  );
}
