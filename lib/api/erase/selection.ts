import { type FailedJobsBackend, inKnownQueue } from '../../contract/index.js';
import { isFinished, Tracker } from '../../features/tracking/index.js';
import type { QueueConnection } from '../../queue/index.js';
import { bullMqIdOf } from '../inspect/index.js';
import { both, type Doubt, type EraseFilter, type Verdict } from './erase-filter.js';
import { type Links, type Sighting, withStatus } from './sightings.js';

/** A job to erase. It has none of the job's data, so that many fit into memory. */
export interface Target {
  readonly id: string;
  readonly queue: string;
  links: Links;
  /** False while only a record that another connection could have written has shown it. */
  isOwn: boolean;
  /** Where its message was seen, unless that is known to be gone since. */
  message?: 'waiting' | 'reserved' | 'outbox' | undefined;
  /** How many more waiting messages it may have, as after a repeated push. A scan can also return one message twice. */
  repeats?: number;
  /** Where it is or may be among the failed jobs. */
  failedIn?: { readonly backend?: FailedJobsBackend; readonly queue: string } | undefined;
  /** The id that the BullMQ classes show. */
  bullMqId?: string | undefined;
  /** The names of the timers that had a copy of it. */
  timers?: string[];
  /** The earlier jobs of its chain that have it in their bodies. A copy in a record has no queue. */
  carriers?: { readonly id: string; readonly queue?: string | undefined }[] | undefined;
}

/** Where a job was seen. */
export type Place =
  | { readonly type: 'queue' | 'outbox' | 'outcome' }
  | { readonly type: 'failed'; readonly backend: FailedJobsBackend; readonly queue: string }
  /** With `isQueued`, the job has a message too. */
  | { readonly type: 'timer'; readonly name: string; readonly isQueued: boolean }
  | { readonly type: 'status' | 'batch'; readonly isOwn: boolean };

/** The jobs that an erasure has selected so far. */
export class Selection {
  readonly targets = new Map<string, Target>();
  /** The jobs that may match. */
  readonly doubts = new Map<string, Doubt>();
  /** The targets that were added or seen in another place since `takeChanged()`. */
  #changed = new Set<Target>();
  /** For each watched id, whether a job of that id has been seen. */
  readonly #watched = new Map<string, boolean>();
  /** The keys of the filter's metadata that no job has had. It is undefined until a job has been seen. */
  unusedKeys: readonly string[] | undefined;

  constructor(
    readonly connection: QueueConnection,
    readonly filter: EraseFilter,
  ) {}

  watch(id: string): void {
    this.#watched.set(id, false);
  }

  /** Whether a watched job is stored, and does not match. */
  isOutside(id: string): boolean {
    return this.#watched.get(id) === true && !this.targets.has(id);
  }

  takeChanged(): Target[] {
    const changed = [...this.#changed].filter(({ id }) => this.targets.has(id));
    this.#changed = new Set();
    return changed;
  }

  /** Selects a job whatever the filter says. */
  add(id: string, queue: string, links: Links, isOwn = true): Target {
    // A string that was cut out of a page would keep that page in memory.
    const target = this.targets.get(id) ?? { id: structuredClone(id), queue, links: {}, isOwn };
    target.links = {
      ...target.links,
      ...Object.fromEntries(Object.entries(links).filter(([, link]) => link)),
    };
    target.isOwn ||= isOwn;
    this.targets.set(target.id, target);
    this.doubts.delete(id);
    this.#changed.add(target);
    return target;
  }

  /** Decides on something that is not a job yet, and has no other place. */
  selects(seen: Sighting): boolean {
    const verdict = both(this.filter.identifies(seen), this.filter.accepts(seen));
    if (typeof verdict === 'string') this.doubts.set(seen.job.id, verdict);
    return verdict === true;
  }

  noteUnreadable(id: string, text: string): void {
    if (this.filter.appearsIn(text)) this.doubts.set(id, 'unreadable');
  }

  /** Selects the jobs of a page that match, and the later jobs of their chains. */
  async consider(page: readonly (readonly [Sighting, Place])[]): Promise<void> {
    const pending: Promise<void>[] = [];
    const consider = (seen: Sighting, place: Place, carrier?: Sighting): void => {
      const { id, metadata } = seen.job;
      if (this.#watched.has(id)) this.#watched.set(id, true);
      if (this.unusedKeys?.length !== 0)
        this.unusedKeys = (this.unusedKeys ?? this.filter.metadataKeys).filter((key) => !(key in metadata));
      const verdict = this.targets.has(id) || this.filter.identifies(seen);
      if (verdict !== false) pending.push(this.#decide(seen, place, verdict, carrier));
    };
    for (const [seen, place] of page) {
      consider(seen, place);
      for (const link of seen.later ?? []) consider(link, place, seen);
    }
    await Promise.all(pending);
  }

  async #decide(
    seen: Sighting,
    place: Place,
    identity: Verdict,
    carrier: Sighting | undefined,
  ): Promise<void> {
    const { id, queue } = seen.job;
    const verdict = this.targets.has(id) || both(identity, await this.#progressOf(seen, place));
    if (verdict === false) return;
    if (verdict !== true) {
      const isDecided = place.type === 'status' && (await this.#hasMessage(seen));
      if (!isDecided && !this.targets.has(id)) this.doubts.set(id, verdict);
      return;
    }
    const target = this.add(id, queue, seen.links, 'isOwn' in place ? place.isOwn : true);
    if (seen.links.hasNotes) target.bullMqId ??= bullMqIdOf(seen.job) ?? undefined;
    if (carrier) {
      const isMessage = place.type === 'queue' || place.type === 'outbox';
      (target.carriers ??= []).push({ id: carrier.job.id, queue: isMessage ? carrier.job.queue : undefined });
    } else notePlace(target, seen, place);
  }

  /** A message has the exact values that its status may lack. */
  async #hasMessage({ job: { id, queue, state } }: Sighting): Promise<boolean> {
    if (state !== 'failed') return !isFinished(state);
    return (await inKnownQueue(this.connection.backend as FailedJobsBackend).findFailed(id, queue)) !== null;
  }

  async #progressOf(seen: Sighting, place: Place): Promise<Verdict> {
    const { filter, connection } = this;
    if (!filter.asksForProgress) return true;
    const isStatus = place.type === 'status' || place.type === 'outcome';
    const hasMessage = isStatus ? seen.job.state === 'waiting' : place.type === 'timer' && place.isQueued;
    if (hasMessage && filter.asksForPlace) return false;
    if (isStatus || place.type === 'failed' || !seen.links.isTracked || !connection.hasStateStore)
      return filter.accepts(seen);
    return filter.accepts(withStatus(seen, await connection.feature(Tracker).records.find(seen.job.id)));
  }
}

function notePlace(target: Target, { job }: Sighting, place: Place): void {
  if (place.type === 'queue') noteMessage(target, job.state === 'running' ? 'reserved' : 'waiting');
  else if (place.type === 'outbox') target.message = 'outbox';
  else if (place.type === 'failed') target.failedIn = place;
  else if (place.type === 'timer') (target.timers ??= []).push(place.name);
}

/** Every read returns the reserved messages again, so only a waiting one must be remembered. */
function noteMessage(target: Target, message: 'waiting' | 'reserved'): void {
  if (target.message !== 'waiting') target.message = message;
  else if (message === 'waiting') target.repeats = (target.repeats ?? 0) + 1;
}
