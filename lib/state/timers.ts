import {
  type DueRecords,
  QueueServerException,
  type StateRecord,
  type StateSnapshot,
} from '../contract/index.js';
import type { StateClient, StateView } from './state-client.js';
import { UnreadableRecord, UnreadableTimers } from './unreadable.js';

/** How long a worker has to handle a due record before another one takes over. */
export const TIMER_LEASE_MS = 5_000;
/** Begins the name of every timer that is not a schedule. */
export const TIMER_PREFIX = 'kinetis:';
/** A stored time that is this far ahead of the store's clock was written while that clock was wrong. */
export const CLOCK_TOLERANCE_MS = 60_000;

/** The wait before the poll that follows a change in this process, so that many changes share one. */
const CHANGE_MS = 50;
const LEASE_LIMIT = 100;
/** The most due timers that one process handles at a time. */
const MAX_RUNNING = 500;
/** The wait after a poll that could not lease a due timer, such as a locked row. */
const BUSY_MS = 100;

/** Returns the start of the names of a feature's timers. */
export function timerPrefix(feature: string): string {
  return `${TIMER_PREFIX}${feature}:`;
}

export function timerKind(storedName: string): string {
  return `timer:${storedName}`;
}

export function isTimerKind(kind: string): boolean {
  return kind.startsWith(timerKind(''));
}

/** What happened to a timer. It becomes a log entry with these fields. */
export interface TimerReport {
  readonly event: `${'timer' | 'schedule'}.${'fired' | 'failed'}` | 'schedule.skipped' | 'job.undo-failed';
  readonly timer?: string;
  readonly schedule?: string;
  readonly scheduledAt?: string | undefined;
  /** The id of the job that was pushed, or could not be. */
  readonly id?: string;
  readonly step?: string;
  readonly reason?: string;
  readonly error?: unknown;
}

export type Report = (report: TimerReport) => void;

/**
 * Handles a due record. Unless it writes the record, it is called again after `TIMER_LEASE_MS`. It may return the next due
 * time, which a worker otherwise learns from its next poll.
 */
export type TimerHandler = (id: string, view: StateView, report: Report) => Promise<number | void>;

/** Parses the records of a feature. A handler gets only those that have a value. */
interface TimerRecords {
  viewOf(view: StateView): StateView & { readonly value: unknown };
}

/** The result of one poll. Times are on the store's clock, and Infinity means never. */
export interface TimerPoll {
  readonly now: number;
  /** It may be too early. It is too late only for the timers in `started`. */
  readonly nextDueAt: number;
  /** Each resolves with the next due time of its timer, and never rejects. */
  readonly started: readonly Promise<number>[];
  /** The number of due timers that this process got. */
  readonly leased: number;
  /** It had no room for more. */
  readonly isFull: boolean;
}

/**
 * The records of one connection that have a due time. All features keep them under one kind, so that an idle worker needs
 * only one poll for all of them. Each runs on its own, so a slow one delays no other.
 */
export class Timers {
  readonly kind: string;
  /** The records that are read at every poll, because only some processes can handle them. */
  readonly watched = new Map<string, TimerHandler>();
  /**
   * Each repairs the times that were stored while the store's clock was ahead. It is called when that clock has gone back,
   * and with `isCertain` false at the first poll.
   */
  readonly onClockBack: ((isCertain: boolean) => Promise<void>)[] = [];
  /** The workers of this process listen here for `expect()`. */
  readonly onExpected = new Set<(inMs: number) => void>();
  readonly #client: () => StateClient;
  readonly #handlers = new Map<string, { readonly records: TimerRecords; readonly handler: TimerHandler }>();
  readonly #unreadable = new UnreadableTimers();
  readonly #runningWatched = new Set<string>();
  #running = 0;
  /** The store's time at the last poll. It is Infinity while a repair must be repeated. */
  #polledAt: number | null = null;

  constructor(storedName: string, client: () => StateClient) {
    this.kind = timerKind(storedName);
    this.#client = client;
  }

  /** Whether this process is handling a timer. Such a timer is no longer due, but may not have pushed its job yet. */
  get isFiring(): boolean {
    return this.#running > 0 || this.#runningWatched.size > 0;
  }

  /** `prefix` is from `timerPrefix()`, or empty for the names without one. */
  on(prefix: string, records: TimerRecords, handler: TimerHandler): void {
    this.#handlers.set(prefix, { records, handler });
  }

  /** Announces a timer that may be due before the next poll. */
  expect(inMs = CHANGE_MS): void {
    for (const listener of this.onExpected) listener(inMs);
  }

  /** Starts the timers that are due, unless the signal has aborted. It throws if the store cannot be polled. */
  async poll(report: Report, signal?: AbortSignal): Promise<TimerPoll> {
    const client = this.#client();
    const watched = [...this.watched].filter(([name]) => !this.#runningWatched.has(name));
    const limit = Math.min(LEASE_LIMIT, MAX_RUNNING - this.#running);
    const [{ now, records, nextDueAt }, ...views] = await Promise.all([
      this.#lease(client, limit),
      ...watched.map(([name]) => client.read(this.kind, name)),
    ]);
    if (signal?.aborted) return { now, nextDueAt: Infinity, started: [], leased: 0, isFull: false };
    const timers = records.map((record) => ({ record, view: this.readable({ record, now }) }));
    const unreadable = timers.filter(({ view }) => view === null).map(({ record }) => record);
    this.#running += records.length;
    const started = [
      ...timers.flatMap(({ record, view }) =>
        view ? this.fire(record.name, view, report).finally(() => (this.#running -= 1)) : [],
      ),
      ...(unreadable.length === 0 ? [] : [this.#keep(unreadable, now, report)]),
      ...watched.map(([name, handler], index) => {
        this.#runningWatched.add(name);
        const handling = handler(name, views[index] as StateView, report);
        return this.#reported(name, now, handling, report).finally(() => this.#runningWatched.delete(name));
      }),
      ...this.#checkClock(now, report),
    ];
    const isBusy = records.length === 0 && (nextDueAt ?? Infinity) <= now;
    return {
      now,
      nextDueAt: isBusy ? now + BUSY_MS : (nextDueAt ?? Infinity),
      started,
      leased: records.length,
      isFull: records.length >= limit,
    };
  }

  /** Returns timers that are due, and leaves them to the workers. */
  readDue(limit: number): Promise<StateSnapshot<StateRecord>> {
    const { store } = this.#client();
    return store.readDue?.(this.kind, limit) ?? store.claimDue(this.kind, { limit, leaseMs: 0 });
  }

  /** Parses a timer. Returns null if it fails its schema or belongs to an unknown feature. Only a newer worker can fire it then. */
  readable(view: StateView): StateView | null {
    const parsed = view.record && this.#handlers.get(prefixOf(view.record.name))?.records.viewOf(view);
    return parsed && parsed.value !== null ? parsed : null;
  }

  /** Passes a due record to its feature if it is readable, and never rejects. */
  fire(name: string, due: StateView, report: Report): Promise<number> {
    const [prefix, view] = [prefixOf(name), this.readable(due)];
    const named: Report = prefix === '' ? report : (each) => report({ timer: name, ...each });
    const handling = view
      ? this.#handlers.get(prefix)?.handler(name.slice(prefix.length), view, named)
      : undefined;
    return this.#reported(name, due.now, handling, report);
  }

  async #keep(records: readonly StateRecord[], now: number, report: Report): Promise<number> {
    for (const { name } of records)
      if (this.#unreadable.shouldReport(name, now))
        report(failureOf(name, new UnreadableRecord(this.kind, name)));
    await this.#unreadable.postpone(this.#client().store, this.kind, records, {
      now,
      leaseMs: TIMER_LEASE_MS,
    });
    this.#running -= records.length;
    return Infinity;
  }

  async #reported(
    name: string,
    now: number,
    handling: Promise<number | void> | undefined,
    report: Report,
  ): Promise<number> {
    try {
      return (await handling) ?? Infinity;
    } catch (error) {
      if (!(error instanceof UnreadableRecord) || this.#unreadable.shouldReport(name, now))
        report(failureOf(name, error));
      return Infinity;
    }
  }

  async #lease({ store }: StateClient, limit: number): Promise<DueRecords> {
    if (limit > 0) return store.claimDue(this.kind, { limit, leaseMs: TIMER_LEASE_MS });
    return { now: (await store.read(this.kind, [])).now, records: [], nextDueAt: 0 };
  }

  #checkClock(now: number, report: Report): Promise<number>[] {
    const before = this.#polledAt;
    this.#polledAt = now;
    if (before !== null && now > before - CLOCK_TOLERANCE_MS) return [];
    const failed = (error: unknown): number => {
      // The poll reports an outage of the store.
      if (error instanceof QueueServerException) this.#polledAt = Infinity;
      else report({ event: 'timer.failed', error });
      return Infinity;
    };
    return this.onClockBack.map((repair) => repair(before !== null).then(() => Infinity, failed));
  }
}

function prefixOf(name: string): string {
  return name.startsWith(TIMER_PREFIX) ? timerPrefix(name.split(':')[1] ?? '') : '';
}

function failureOf(name: string, error: unknown): TimerReport {
  return name.startsWith(TIMER_PREFIX)
    ? { event: 'timer.failed', timer: name, error }
    : { event: 'schedule.failed', schedule: name, error };
}

/** Whether a time was stored while the store's clock was ahead. This process's clock tells that from one that is behind now. */
export function isAhead(time: number, now: number): boolean {
  return time > Math.max(now, Date.now()) + CLOCK_TOLERANCE_MS;
}
