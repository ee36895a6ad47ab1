import type { HeldDelivery, QueueConnection, Verdict } from '../../queue/index.js';
import type { Records } from '../../state/index.js';
import {
  addBucket,
  addOutcomes,
  type Bucket,
  emptyBucket,
  type HourRecord,
  type JobTotals,
  MINUTE_MS,
  observe,
  totalsOf,
} from './metrics.js';

/** During an outage of the state store, the oldest counts beyond this many are dropped. */
const MAX_UNMERGED = 5_000;
const MAX_MERGE_MARKS = 2_000;

/** What one worker counted for one queue in one minute. */
interface Tally {
  readonly queue: string;
  /** Since 1970. */
  readonly minute: number;
  readonly serial: number;
  readonly bucket: Bucket;
  readonly jobs: JobTotals;
}

export function hourIdOf(queue: string, hour: number): string {
  return `${queue}:${hour}`;
}

/** Counts the deliveries of one worker in memory, and adds them to the shared records exactly once. */
export class Recorder {
  /** By queue. A tally leaves this map before it is sent, and never changes after that. */
  readonly #open = new Map<string, Tally>();
  #unmerged: Tally[] = [];
  readonly #backlogged = new Set<string>();
  #serial = 0;
  #turn = Math.floor(Math.random() * 1_000);
  #minute = 0;
  /** Jobs that were pushed together have the same time, which is slow to parse. */
  #pushed = { text: '', at: 0 };

  constructor(
    private readonly connection: QueueConnection,
    private readonly hours: Records<HourRecord>,
    private readonly worker: string,
  ) {}

  /** Call it when the handler has ended. */
  measure({ job, instance, durationMs, isRepeating }: HeldDelivery): undefined {
    const now = Date.now();
    this.#minute = Math.floor(now / MINUTE_MS);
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
  count({ job }: HeldDelivery, { action }: Verdict): void {
    const counts = totalsOf(this.#tally(job.queue).jobs, job.class);
    if (action === 'succeed') counts.succeeded += 1;
    else if (action === 'fail') counts.failed += 1;
    else if (action === 'retry') counts.retried += 1;
    else if (action === 'discard') counts.cancelled += 1;
  }

  /**
   * Measures the depth of the queues that have work, unless another worker has done so in this minute. Only one of the other
   * queues is checked each time, so that an idle worker stays quiet.
   */
  async sample(watched: readonly string[], running: readonly string[]): Promise<void> {
    const busy = new Set([...this.#open.keys(), ...this.#backlogged, ...running]);
    const idle = watched.filter((queue) => !busy.has(queue));
    const minute = Math.floor(Date.now() / MINUTE_MS);
    const queues = [...busy, ...idle.splice((this.#turn += 1) % idle.length, 1)];
    const turns = await Promise.all(queues.map((queue) => this.#takesTurn(queue, minute, busy.has(queue))));
    this.#backlogged.clear();
    for (const [index, queue] of queues.entries()) {
      if (!turns[index]) continue;
      const { ready, oldestReadySeconds } = await this.connection.backend.count(queue);
      if (ready > 0 && watched.includes(queue)) this.#backlogged.add(queue);
      if (ready === 0 && !busy.has(queue)) continue;
      this.#minute = Math.max(this.#minute, minute);
      Object.assign(this.#tally(queue).bucket, { depth: ready, oldest: oldestReadySeconds ?? undefined });
    }
  }

  /** Counting a long queue is slow on SQL, so its turn is claimed first. Otherwise a whole fleet would count it at once. */
  async #takesTurn(queue: string, minute: number, claims: boolean): Promise<boolean> {
    let isFree = false;
    await this.hours.update(hourIdOf(queue, Math.floor(minute / 60)), (stored) => {
      isFree = stored?.sampled !== minute && stored?.minutes[minute % 60]?.depth === undefined;
      return isFree && claims ? { minutes: {}, jobs: [], merged: [], ...stored, sampled: minute } : undefined;
    });
    return isFree;
  }

  /** Counts that could not be merged stay for the next call. Calls may overlap. */
  async merge(): Promise<void> {
    this.#open.clear();
    const byRecord = new Map<string, Tally[]>();
    for (const tally of this.#unmerged) {
      const id = hourIdOf(tally.queue, Math.floor(tally.minute / 60));
      byRecord.set(id, [...(byRecord.get(id) ?? []), tally]);
    }
    await Promise.all(
      [...byRecord].map(async ([id, tallies]) => {
        await this.hours.update(id, (stored) => merged(stored, this.worker, tallies));
        this.#unmerged = this.#unmerged.filter((tally) => !tallies.includes(tally));
      }),
    );
  }

  #tally(queue: string): Tally {
    const open = this.#open.get(queue);
    if (open?.minute === this.#minute) return open;
    const tally: Tally = {
      queue,
      minute: this.#minute,
      serial: (this.#serial += 1),
      bucket: emptyBucket(),
      jobs: new Map(),
    };
    this.#open.set(queue, tally);
    if (this.#unmerged.push(tally) > MAX_UNMERGED) this.#unmerged.shift();
    return tally;
  }
}

/** It changes `stored`, which is parsed anew for each call. */
function merged(stored: HourRecord | null, worker: string, tallies: readonly Tally[]): HourRecord {
  const { minutes = {}, merged: marks = [] } = stored ?? {};
  const jobs: JobTotals = new Map(stored?.jobs);
  let last = marks.find(([name]) => name === worker)?.[1] ?? 0;
  for (const tally of tallies) {
    if (tally.serial <= last) continue;
    last = tally.serial;
    const bucket = (minutes[tally.minute % 60] ??= emptyBucket());
    addBucket(bucket, tally.bucket);
    for (const [name, counts] of tally.jobs) {
      addOutcomes(bucket, counts);
      addOutcomes(totalsOf(jobs, name), counts);
    }
  }
  const others = marks.filter(([name]) => name !== worker).slice(-MAX_MERGE_MARKS);
  return { ...stored, minutes, jobs: [...jobs], merged: [...others, [worker, last]] };
}
