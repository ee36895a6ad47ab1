import { countReady, DeferJobException, ENCRYPTED, LeaseLostException } from '../../contract/index.js';
import { isLocked } from '../../encryption/index.js';
import { BoundedCache } from '../../internal/bounded-cache.js';
import { formatErrorLine } from '../../internal/format.js';
import { parseTime } from '../../internal/time.js';
import { type JobDefinition, mayHaveSecrets } from '../../jobs/index.js';
import {
  failureOf,
  type HeldDelivery,
  LOOP_BLOCKED_MS,
  type QueueConnection,
  RETRIED_STEPS,
  storable,
  type Verdict,
} from '../../queue/index.js';
import type { Records, RecordView } from '../../state/index.js';
import { type ActivityRecord, mergedActivity } from './activity.js';
import { encodeBreakdown, RowCounter } from './breakdown.js';
import { writableSamples } from './erased-samples.js';
import {
  emptyBucket,
  type Erasable,
  type ErrorSample,
  hourOf,
  type HourRecord,
  type InterruptedRun,
  isUnsampled,
  type JobTotals,
  latestErrors,
  mergedHour,
  mergedRecent,
  MINUTE_MS,
  observe,
  type OutcomeCounts,
  type RecentRecord,
  sampled,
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
const INTERRUPTED_PER_SLICE = 20;

/** Redacting is slow, and a group that one job of a class has shown is no secret any more. */
const harmlessGroups = new WeakMap<JobDefinition, BoundedCache<string, true>>();
const MAX_HARMLESS_GROUPS = 10_000;

/** The shared records of each queue. */
export interface HistoryRecords {
  readonly hours: Records<HourRecord>;
  readonly recent: Records<RecentRecord>;
  readonly activity: Records<ActivityRecord>;
}

/** The worker that counts. */
interface Identity {
  readonly id: string;
  readonly name: string;
  readonly version: string | null;
}

interface OpenTally extends Pick<Tally, 'queue' | 'at' | 'serial' | 'bucket'> {
  readonly jobs: JobTotals;
  readonly names: RowCounter;
  readonly groups: RowCounter;
  readonly interrupted: InterruptedRun[];
}

export function hourIdOf(queue: string, hour: number): string {
  return `${queue}:${hour}`;
}

/** Counts the deliveries of one worker in memory, and adds them to the shared records exactly once. */
export class Recorder {
  /** A delivery has ended since the last `report()`. */
  hasNews = false;
  /** By queue. A tally moves to `#unmerged` before it is merged, and never changes after that. */
  readonly #open = new Map<string, OpenTally>();
  #unmerged: Tally[] = [];
  #errors: ErrorSample[] = [];
  readonly #backlogged = new Set<string>();
  #serial = 0;
  #turn = Math.floor(Math.random() * 1_000);
  #sliceAt = 0;

  constructor(
    private readonly connection: QueueConnection,
    private readonly records: HistoryRecords,
    private readonly worker: Identity,
  ) {}

  /** Call it when the handler has ended. */
  measure(delivery: HeldDelivery, verdict: Verdict): undefined {
    const { job, instance, durationMs, isRepeating } = delivery;
    const now = Date.now();
    this.#sliceAt = now - (now % SLICE_MS);
    if (instance === null || isRepeating) return;
    const { header, body } = job;
    const { bucket, names, groups, interrupted } = this.#tally(job.queue);
    observe(bucket.run, durationMs);
    addRun(names, job.class, durationMs);
    const group = shownGroup(delivery);
    if (group !== undefined) addRun(groups, group, durationMs);
    const reason = interruptionOf(delivery, verdict, durationMs);
    if (reason !== null && interrupted.length < INTERRUPTED_PER_SLICE) {
      this.hasNews = true;
      interrupted.push({
        id: job.id,
        name: storable(job.class, 200),
        at: now,
        reason,
        runMs: Math.round(durationMs),
        leaseSeconds: job.leaseSeconds,
        blockedMs: LOOP_BLOCKED_MS.get(delivery),
      });
    }
    // An operator's retry resets the attempts, but not the serial. A lease and a new due time each count as a transition.
    if (header.attempts > 0 || header.deferrals > 0 || header.serial > (job.leaseSeconds === null ? 0 : 2))
      return;
    observe(bucket.wait, now - durationMs - (body.readyAt ?? parseTime(body.pushedAt)));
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

  #add(delivery: HeldDelivery, outcome: keyof OutcomeCounts | null, thrown?: unknown): void {
    const { job, secrets } = delivery;
    const { bucket, jobs, names, groups } = this.#tally(job.queue);
    const counts = totalsOf(jobs, job.class);
    const deferrals =
      thrown instanceof DeferJobException ? (bucket.deferred = (bucket.deferred ?? 0) + 1) : null;
    if (outcome !== null && deferrals === null) {
      bucket[outcome] += 1;
      counts[outcome] += 1;
    }
    const field = deferrals === null ? outcome : 'deferred';
    if (field !== null && field !== 'cancelled') {
      names.rowOf(job.class)[field] += 1;
      const group = shownGroup(delivery);
      if (group !== undefined) groups.rowOf(group)[field] += 1;
    }
    if (thrown === undefined || (deferrals ?? counts.failed + counts.retried) > SAMPLES_PER_SLICE) return;
    // A sample is only ever displayed, and its reader lacks the job's arguments.
    const { error: name, message } = failureOf(thrown, 'fatal', secrets.forDisplay);
    // The error of a postponed job ends with its fix.
    const error = formatErrorLine(name, message, field === null ? 300 : 200);
    const sample = {
      id: job.id,
      name: storable(job.class, 200),
      queue: job.queue,
      group: shownGroup(delivery),
      worker: this.worker.name,
      version: this.worker.version,
      isTracked: job.body.track !== undefined,
      error,
      at: Date.now(),
    };
    this.#errors = latestErrors([...this.#errors, sample]);
  }

  /** Call it with the worker's record, before each write. Null stands for one that has expired, perhaps with a note. */
  dropErasedSamples(view: RecordView<Erasable> | null): void {
    this.#errors = view === null ? [] : writableSamples(this.#errors, view);
  }

  /** For the worker's record, from which readers have the counts long before the next merge. */
  report(): Unmerged {
    this.hasNews = false;
    const open = [...this.#open.values()].slice(0, MAX_REPORTED).map((each) => this.#tallyOf(each));
    const tallies = [...this.#unmerged, ...open].slice(0, MAX_REPORTED);
    return { worker: this.worker.id, tallies, errors: this.#errors };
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
    const { facts: isFree } = await this.records.hours.decide(
      hourIdOf(queue, Math.floor(minute / 60)),
      ({ value }) => isUnsampled(value, minute),
      (free, { value }) => (free && marksTurn ? sampled(value, minute) : undefined),
    );
    return isFree;
  }

  /** Counts that could not be merged stay for the next call. Calls may overlap. */
  async merge(): Promise<void> {
    for (const open of this.#open.values()) this.#close(open);
    const { records } = this;
    const all = { worker: this.worker.id, tallies: this.#unmerged, errors: this.#errors };
    const mergeQueue = async (queue: string): Promise<void> => {
      const own = unmergedOf(queue, all);
      const hours = [...new Set(own.tallies.map(({ at }) => hourOf(at)))];
      await Promise.all([
        ...hours.map((hour) =>
          records.hours.update(hourIdOf(queue, hour), (stored) => mergedHour(stored, hour, [own])),
        ),
        records.recent.update(queue, (stored, view) =>
          mergedRecent(stored, [{ ...own, errors: writableSamples(own.errors, view) }], Date.now()),
        ),
        own.tallies.some(({ breakdown }) => breakdown) &&
          records.activity.update(queue, (stored) => mergedActivity(stored, [own], Date.now())),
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
    if (open !== undefined) this.#close(open);
    const tally: OpenTally = {
      queue,
      at: this.#sliceAt,
      serial: (this.#serial += 1),
      bucket: emptyBucket(),
      jobs: new Map(),
      names: new RowCounter(),
      groups: new RowCounter(),
      interrupted: [],
    };
    this.#open.set(queue, tally);
    return tally;
  }

  #close(open: OpenTally): void {
    this.#open.delete(open.queue);
    if (this.#unmerged.push(this.#tallyOf(open)) > MAX_UNMERGED) this.#unmerged.shift();
  }

  #tallyOf({ jobs, names, groups, interrupted, ...counts }: OpenTally): Tally {
    const tally = { ...counts, jobs: [...jobs] };
    const { total } = names;
    if (!Object.values(total).some(Boolean)) return tally;
    const { name, version } = this.worker;
    const breakdown = encodeBreakdown({
      total,
      name: names.largest(),
      group: groups.largest(),
      worker: [{ value: name, ...total }],
      version: version === null ? [] : [{ value: version, ...total }],
    });
    return { ...tally, breakdown, ...(interrupted.length > 0 && { interrupted }) };
  }
}

function addRun(counter: RowCounter, value: string, ms: number): void {
  const row = counter.rowOf(value);
  row.runs += 1;
  row.runMs += ms;
}

/** The history outlives a job's arguments, so a reader could no longer tell a sensitive one in the group. */
export function shownGroup({ definition, job, secrets }: HeldDelivery): string | undefined {
  const { group } = job.body;
  if (group === undefined || (definition !== null && !mayHaveSecrets(definition.args, job.args)))
    return group;
  const harmless =
    (definition && harmlessGroups.get(definition)) ?? new BoundedCache<string, true>(MAX_HARMLESS_GROUPS);
  if (harmless.has(group)) return group;
  if (isLocked(job.args)) return ENCRYPTED;
  const shown = secrets.forStorage(group);
  if (definition !== null && shown === group) {
    harmless.set(group, true);
    harmlessGroups.set(definition, harmless);
  }
  return shown;
}

function interruptionOf(
  delivery: HeldDelivery,
  { action }: Verdict,
  runMs: number,
): InterruptedRun['reason'] | null {
  const { isForcedToStop, abortReason, lease, startedAt, isCompleted } = delivery;
  if (isCompleted) return null;
  if (isForcedToStop) return action === 'requeue' ? 'forced-stop' : null;
  // A handler that has blocked the event loop ends before its worker can notice the loss.
  const hasExpired = lease !== null && lease.endsAt < startedAt + runMs;
  return hasExpired || abortReason instanceof LeaseLostException ? 'lease-lost' : null;
}

export function unmergedOf(queue: string, { worker, tallies, errors }: Unmerged): Unmerged {
  const isOwn = (each: Tally | ErrorSample): boolean => each.queue === queue;
  return { worker, tallies: tallies.filter(isOwn), errors: errors.filter(isOwn) };
}
