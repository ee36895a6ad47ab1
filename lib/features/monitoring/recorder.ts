import { countReady, DeferJobException } from '../../contract/index.js';
import { formatErrorLine } from '../../internal/format.js';
import { secretsOf } from '../../jobs/index.js';
import {
  type HeldDelivery,
  type QueueConnection,
  RETRIED_STEPS,
  storable,
  summaryOf,
  type Verdict,
} from '../../queue/index.js';
import type { Records } from '../../state/index.js';
import {
  emptyBucket,
  type ErrorSample,
  hourOf,
  type HourRecord,
  type JobTotals,
  latestErrors,
  mergedHour,
  mergedRecent,
  MINUTE_MS,
  observe,
  type OutcomeCounts,
  type RecentRecord,
  SLICE_MS,
  type Tally,
  totalsOf,
  type Unmerged,
} from './metrics.js';

/** During an outage of the state store, the oldest counts beyond this many are dropped. */
const MAX_UNMERGED = 30_000;
/** A worker's record has this many of its unmerged counts. The others show after the next merge. */
const MAX_REPORTED = 100;
/** Redacting an error is slow, so only the first few of a job name in each slice are sampled. */
const SAMPLES_PER_SLICE = 3;

type OpenTally = Tally & { readonly jobs: JobTotals };

export function hourIdOf(queue: string, hour: number): string {
  return `${queue}:${hour}`;
}

/** Counts the deliveries of one worker in memory, and adds them to the shared records exactly once. */
export class Recorder {
  /** A delivery has ended since the last `report()`. */
  hasNews = false;
  /** By queue. A tally leaves this map before it is sent, and never changes after that. */
  readonly #open = new Map<string, OpenTally>();
  #unmerged: Tally[] = [];
  #errors: ErrorSample[] = [];
  readonly #backlogged = new Set<string>();
  #serial = 0;
  #turn = Math.floor(Math.random() * 1_000);
  #sliceAt = 0;
  /** Jobs that were pushed together have the same time, which is slow to parse. */
  #pushed = { text: '', at: 0 };

  constructor(
    private readonly connection: QueueConnection,
    private readonly hours: Records<HourRecord>,
    private readonly recent: Records<RecentRecord>,
    private readonly worker: string,
  ) {}

  /** Call it when the handler has ended. */
  measure({ job, instance, durationMs, isRepeating }: HeldDelivery): undefined {
    const now = Date.now();
    this.#sliceAt = now - (now % SLICE_MS);
    if (instance === null || isRepeating) return;
    const { header, body } = job;
    const { bucket } = this.#tally(job.queue);
    observe(bucket.run, durationMs);
    // An operator's retry resets the attempts, but not the serial. A lease and a new due time each count as a transition.
    if (header.attempts > 0 || header.deferrals > 0 || header.serial > (job.leaseSeconds === null ? 0 : 2))
      return;
    if (body.pushedAt !== this.#pushed.text)
      this.#pushed = { text: body.pushedAt, at: Date.parse(body.pushedAt) };
    observe(bucket.wait, now - durationMs - (body.readyAt ?? this.#pushed.at));
  }

  /** Call it when the backend has applied the verdict. */
  count(delivery: HeldDelivery, verdict: Verdict): void {
    const { action } = verdict;
    this.hasNews = true;
    RETRIED_STEPS.get(delivery)?.forEach((error) => this.#add(delivery, 'retried', error));
    if (action === 'succeed') this.#add(delivery, 'succeeded');
    else if (action === 'fail') this.#add(delivery, 'failed', verdict.error);
    else if (action === 'retry') this.#add(delivery, 'retried', verdict.error);
    else if (action === 'discard') this.#add(delivery, 'cancelled');
    else if (action === 'postpone' || (action === 'defer' && verdict.error instanceof DeferJobException))
      this.#add(delivery, null, verdict.error);
  }

  #add({ job, definition }: HeldDelivery, outcome: keyof OutcomeCounts | null, thrown?: unknown): void {
    const { bucket, jobs } = this.#tally(job.queue);
    const counts = totalsOf(jobs, job.class);
    const deferrals =
      thrown instanceof DeferJobException ? (bucket.deferred = (bucket.deferred ?? 0) + 1) : null;
    if (outcome !== null && deferrals === null) {
      bucket[outcome] += 1;
      counts[outcome] += 1;
    }
    if (thrown === undefined || (deferrals ?? counts.failed + counts.retried) > SAMPLES_PER_SLICE) return;
    const { name, message } = summaryOf(thrown, secretsOf(definition, job.args));
    const error = formatErrorLine(name, message, 200);
    const sample = {
      id: job.id,
      name: storable(job.class, 200),
      queue: job.queue,
      isTracked: job.body.track !== undefined,
      error,
      at: Date.now(),
    };
    this.#errors = latestErrors([...this.#errors, sample]);
  }

  /** For the worker's record, from which readers have the counts long before the next merge. */
  report(): Unmerged {
    this.hasNews = false;
    const tallies = this.#unmerged.slice(0, MAX_REPORTED).map((each) => ({ ...each, jobs: [...each.jobs] }));
    return { worker: this.worker, tallies, errors: this.#errors };
  }

  /**
   * Measures the depth of the queues that have work, unless another worker has done so in this minute. Only one of the other
   * queues is checked each time, so that an idle worker stays quiet.
   */
  async sample(watched: readonly string[], running: readonly string[]): Promise<void> {
    const busy = new Set([...this.#open.keys(), ...this.#backlogged, ...running]);
    const idle = watched.filter((queue) => !busy.has(queue));
    const now = Date.now();
    const minute = Math.floor(now / MINUTE_MS);
    const queues = [...busy, ...idle.splice((this.#turn += 1) % idle.length, 1)];
    const turns = await Promise.all(queues.map((queue) => this.#takesTurn(queue, minute, busy.has(queue))));
    this.#backlogged.clear();
    for (const [index, queue] of queues.entries()) {
      if (!turns[index]) continue;
      const { ready, oldestReadySeconds } = await countReady(this.connection.backend, queue);
      if (ready > 0 && watched.includes(queue)) this.#backlogged.add(queue);
      if (ready === 0 && !busy.has(queue)) continue;
      this.#sliceAt = Math.max(this.#sliceAt, now - (now % SLICE_MS));
      Object.assign(this.#tally(queue).bucket, { depth: ready, oldest: oldestReadySeconds ?? undefined });
    }
  }

  /** Counting a long queue is slow on SQL, so its turn is taken first. Otherwise a whole fleet would count it at once. */
  async #takesTurn(queue: string, minute: number, marksTurn: boolean): Promise<boolean> {
    let isFree = false;
    await this.hours.update(hourIdOf(queue, Math.floor(minute / 60)), (stored) => {
      isFree = stored?.sampled !== minute && stored?.minutes[minute % 60]?.depth === undefined;
      return isFree && marksTurn
        ? { minutes: {}, jobs: [], merged: [], ...stored, sampled: minute }
        : undefined;
    });
    return isFree;
  }

  /** Counts that could not be merged stay for the next call. Calls may overlap. */
  async merge(): Promise<void> {
    this.#open.clear();
    const all = { worker: this.worker, tallies: this.#unmerged, errors: this.#errors };
    const mergeQueue = async (queue: string): Promise<void> => {
      const own = unmergedOf(queue, all);
      const hours = [...new Set(own.tallies.map(({ at }) => hourOf(at)))];
      await Promise.all([
        ...hours.map((hour) =>
          this.hours.update(hourIdOf(queue, hour), (stored) => mergedHour(stored, hour, [own])),
        ),
        this.recent.update(queue, (stored) => mergedRecent(stored, [own], Date.now())),
      ]);
      const sent = new Set([...own.tallies, ...own.errors]);
      this.#unmerged = this.#unmerged.filter((each) => !sent.has(each));
      this.#errors = this.#errors.filter((each) => !sent.has(each));
    };
    await Promise.all([...new Set(all.tallies.map(({ queue }) => queue))].map(mergeQueue));
  }

  #tally(queue: string): OpenTally {
    const open = this.#open.get(queue);
    if (open?.at === this.#sliceAt) return open;
    const tally: OpenTally = {
      queue,
      at: this.#sliceAt,
      serial: (this.#serial += 1),
      bucket: emptyBucket(),
      jobs: new Map(),
    };
    this.#open.set(queue, tally);
    if (this.#unmerged.push(tally) > MAX_UNMERGED) this.#unmerged.shift();
    return tally;
  }
}

export function unmergedOf(queue: string, { worker, tallies, errors }: Unmerged): Unmerged {
  const isOwn = (each: Tally | ErrorSample): boolean => each.queue === queue;
  return { worker, tallies: tallies.filter(isOwn), errors: errors.filter(isOwn) };
}
