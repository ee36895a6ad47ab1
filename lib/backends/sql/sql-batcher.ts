import { atEndOfTick } from '../../internal/time.js';
import { StatementFailed, withoutValues } from './server-errors.js';
import type { SqlGate, Work } from './sql-client.js';

/** A request on its way into a batch. Two requests with one key never share a batch. */
interface Waiting<Request, Outcome> {
  readonly request: Request;
  readonly keys: readonly string[];
  readonly size: number;
  readonly addedAt: number;
  /** How much longer it may wait for a connection, in milliseconds. */
  leftMs: number;
  readonly resolve: (outcome: Outcome) => void;
  readonly reject: (error: unknown) => void;
}

/** Requests that were taken out of the line, for a step that carries them out by the way. */
export interface Taken<Request, Outcome> {
  readonly requests: readonly Request[];
  answer(outcomes: readonly Outcome[]): void;
  /** The step failed. Where that may be the fault of what else it did, and nothing was applied, they go alone. */
  fail(error: unknown): void;
  /** The other step certainly did not carry them out: they become one of their own after all. */
  runAlone(): void;
}

export interface InFlightBatchOptions<Request, Outcome> {
  /** Most entries of a batch; a single larger request goes alone. */
  readonly maxSize: number;
  /** How long a request may wait for a connection, in milliseconds, including the waits of the batches before it. */
  readonly acquireTimeoutMs: number;
  readonly keysOf: (request: Request) => readonly string[];
  readonly sizeOf: (request: Request) => number;
  /** True for a request that another step can carry out by the way. */
  readonly mayBeTaken: (request: Request) => boolean;
  /** Runs requests in one step, all or none; answers in order. `wasBlocked` is true if they have met a lock before. */
  readonly run: (
    requests: readonly Request[],
    acquireTimeoutMs: number,
    wasBlocked: boolean,
  ) => Promise<readonly Outcome[]>;
  /** True when the error says that the batch never got a connection. */
  readonly neverRan: (error: unknown) => boolean;
  /** True when the error may be one request's own fault and nothing was applied: each is then tried alone. */
  readonly mayBeOnesFault: (error: unknown) => boolean;
  /** How long a request may wait after `run` rejected with `Blocked`, in milliseconds. */
  readonly longestLockWaitMs: () => number;
  /** True for a request that is more likely than others to have blocked its batch. */
  readonly isSuspect?: (request: Request) => boolean;
  /** Called when a request leaves the line to wait for a lock. */
  readonly onBlocked?: (request: Request) => void;
}

/** The shortest wait for a connection that a batch is given, though its oldest request has waited its time in line. */
const LEAST_ACQUIRE_MS = 20;

/**
 * Makes one step of the requests that come in one turn of the event loop, or while another step is in flight. Nothing is
 * held back by a timer.
 */
export class InFlightBatch<Request, Outcome> {
  private waiting: Waiting<Request, Outcome>[] = [];
  private running = false;
  private starting = false;
  private holds = 0;
  private readonly blocked: BlockedRequests<Waiting<Request, Outcome>>;
  /** For each key of a blocked request, the later requests with that key. They must not overtake it. */
  private readonly behindBlocked = new Map<string, Waiting<Request, Outcome>[]>();

  constructor(private readonly options: InFlightBatchOptions<Request, Outcome>) {
    this.blocked = new BlockedRequests({
      longestWaitMs: options.longestLockWaitMs,
      isSuspect: ({ request }) => options.isSuspect?.(request) === true,
      attempt: (batch) => this.attemptBlocked(batch),
      giveUp: (entry, error) => {
        entry.reject(error);
        this.unblock([entry]);
      },
    });
  }

  /** Rejects the requests that wait for a lock. */
  close(): void {
    this.blocked.close();
  }

  /** Adds requests that came together, in order. */
  add(requests: readonly Request[]): Promise<Outcome>[] {
    const outcomes = requests.map((request) => this.enqueue(request));
    this.startIfFree();
    return outcomes;
  }

  /**
   * Lets requests that may be taken wait for a step behind which another is likely to take them: until what this answers
   * is called, or for `longestMs`.
   */
  hold(longestMs: number): () => void {
    this.holds += 1;
    let isHeld = true;
    const release = (): void => {
      clearTimeout(timer);
      if (!isHeld) return;
      isHeld = false;
      this.holds -= 1;
      this.startIfFree();
    };
    const timer = setTimeout(release, longestMs);
    return release;
  }

  /** Those that wait and may be taken, as many as a step takes; null where there are none. */
  take(): Taken<Request, Outcome> | null {
    const batch = this.takeBatch(this.options.mayBeTaken);
    if (batch.length === 0) return null;
    return {
      requests: batch.map(({ request }) => request),
      answer: (outcomes) => answer(batch, outcomes),
      runAlone: () => {
        this.waiting.unshift(...batch);
        this.startIfFree();
      },
      fail: (error) => {
        const { neverRan, mayBeOnesFault } = this.options;
        if (error instanceof Blocked) this.setAside(batch, error);
        else if (neverRan(error) || mayBeOnesFault(error)) this.waiting.unshift(...batch);
        else for (const { reject } of batch) reject(error);
        this.startIfFree();
      },
    };
  }

  private startIfFree(): void {
    if (this.running || this.starting || this.waiting.length === 0) return;
    this.starting = true;
    atEndOfTick(() => {
      this.starting = false;
      if (!this.isHeld()) void this.drain();
    });
  }

  /** Whether all that wait are taken along by another step; what is not would wait for as long as one follows another. */
  private isHeld(): boolean {
    return this.holds > 0 && this.waiting.every(({ request }) => this.options.mayBeTaken(request));
  }

  private enqueue(request: Request): Promise<Outcome> {
    const keys = this.options.keysOf(request);
    const size = this.options.sizeOf(request);
    const leftMs = this.options.acquireTimeoutMs;
    return new Promise((resolve, reject) => {
      this.waiting.push({ request, keys, size, addedAt: performance.now(), leftMs, resolve, reject });
    });
  }

  private async drain(): Promise<void> {
    this.running = true;
    for (let batch = this.takeBatch(); batch.length > 0; batch = this.takeBatch()) await this.runBatch(batch);
    this.running = false;
  }

  /** In order. What stays behind keeps those behind it that share a key, and where all may come, all behind it. */
  private takeBatch(mayCome?: (request: Request) => boolean): Waiting<Request, Outcome>[] {
    const keys = new Set<string>();
    const batch: Waiting<Request, Outcome>[] = [];
    const left: Waiting<Request, Outcome>[] = [];
    let size = 0;
    let isFull = false;
    for (const entry of this.waiting) {
      if (this.parkBehindBlocked(entry)) continue;
      isFull ||= batch.length > 0 && size + entry.size > this.options.maxSize;
      const isNext = mayCome === undefined ? left.length === 0 : mayCome(entry.request);
      const comes = isNext && !isFull && !entry.keys.some((key) => keys.has(key));
      for (const key of entry.keys) keys.add(key);
      if (comes) {
        batch.push(entry);
        size += entry.size;
      } else left.push(entry);
    }
    this.waiting = left;
    return batch;
  }

  private async runBatch(batch: readonly Waiting<Request, Outcome>[]): Promise<void> {
    const startedAt = performance.now();
    const timeoutMs = Math.max(LEAST_ACQUIRE_MS, Math.min(...batch.map(({ leftMs }) => leftMs)));
    try {
      answer(
        batch,
        await this.options.run(
          batch.map(({ request }) => request),
          timeoutMs,
          false,
        ),
      );
    } catch (error) {
      if (error instanceof Blocked) this.setAside(batch, error);
      else if (this.options.neverRan(error))
        this.backInLine(batch, error, Math.min(timeoutMs, performance.now() - startedAt));
      else if (batch.length > 1 && this.options.mayBeOnesFault(error)) {
        for (const entry of batch) await this.runBatch([entry]);
      } else {
        for (const entry of batch) entry.reject(error);
      }
    }
  }

  /**
   * Charges a failed wait for a connection to every request in line, and rejects those whose time is over. Other time in
   * line is not charged, because the event loop may have been blocked.
   */
  private backInLine(batch: readonly Waiting<Request, Outcome>[], error: unknown, waitedMs: number): void {
    const now = performance.now();
    for (const entry of batch) entry.leftMs -= waitedMs;
    for (const entry of this.waiting) entry.leftMs -= Math.min(waitedMs, now - entry.addedAt);
    this.waiting.unshift(...batch.filter(({ leftMs }) => leftMs > 0));
    for (const entry of batch) if (entry.leftMs <= 0) entry.reject(error);
  }

  private setAside(batch: readonly Waiting<Request, Outcome>[], error: Blocked): void {
    for (const { request, keys } of batch) {
      for (const key of keys) this.behindBlocked.set(key, []);
      this.options.onBlocked?.(request);
    }
    this.blocked.add(batch, error);
  }

  private parkBehindBlocked(entry: Waiting<Request, Outcome>): boolean {
    if (this.behindBlocked.size === 0) return false;
    const key = entry.keys.find((one) => this.behindBlocked.has(one));
    if (key === undefined) return false;
    this.behindBlocked.get(key)?.push(entry);
    this.options.onBlocked?.(entry.request);
    return true;
  }

  private async attemptBlocked(batch: readonly Waiting<Request, Outcome>[]): Promise<Blocked | null> {
    const { run, acquireTimeoutMs, mayBeOnesFault } = this.options;
    try {
      answer(
        batch,
        await run(
          batch.map(({ request }) => request),
          acquireTimeoutMs,
          true,
        ),
      );
    } catch (error) {
      if (error instanceof Blocked) return error;
      // Halving the batch also finds a request that fails by its own fault.
      if (batch.length > 1 && mayBeOnesFault(error)) return new Blocked(error);
      for (const entry of batch) entry.reject(error);
    }
    this.unblock(batch);
    return null;
  }

  private unblock(batch: readonly Waiting<Request, Outcome>[]): void {
    for (const key of batch.flatMap(({ keys }) => keys)) {
      this.waiting.unshift(...(this.behindBlocked.get(key) ?? []));
      this.behindBlocked.delete(key);
    }
    this.startIfFree();
  }
}

function answer<Outcome>(batch: readonly Waiting<unknown, Outcome>[], outcomes: readonly Outcome[]): void {
  for (const [index, entry] of batch.entries()) entry.resolve(outcomes[index] as Outcome);
}

/** The pause of a blocked request doubles from the first to the longest, in milliseconds. */
const FIRST_PAUSE_MS = 10;
const LONGEST_PAUSE_MS = 500;

/** A step was not applied because another transaction holds a row or a unique key that it needs. */
export class Blocked extends StatementFailed {
  constructor(cause: unknown) {
    super('locked', withoutValues(cause));
  }
}

/** Like `gate.session()`, but rejects with `Blocked` instead of repeating the whole step until the lock is free. */
export async function withoutWaiting<T>(gate: SqlGate, work: Work<T>, acquireTimeoutMs?: number): Promise<T> {
  const result = await gate.session(async (session, dialect) => {
    try {
      return await work(session, dialect);
    } catch (error) {
      // SQLite locks the whole file, so no other request could run meanwhile.
      if (dialect.name === 'sqlite' || dialect.classify(error) !== 'locked') throw error;
      return new Blocked(error);
    }
  }, acquireTimeoutMs);
  if (result instanceof Blocked) throw result;
  return result;
}

export interface BlockedRequestsOptions<Entry> {
  /** How long a request may stay blocked, in milliseconds. */
  readonly longestWaitMs: () => number;
  /** True for an entry that is more likely than others to have blocked its batch. */
  readonly isSuspect: (entry: Entry) => boolean;
  /** Runs entries as one step and completes them, unless it returns `Blocked`. Never rejects. */
  readonly attempt: (entries: readonly Entry[]) => Promise<Blocked | null>;
  readonly giveUp: (entry: Entry, error: Blocked) => void;
}

interface Group<Entry> {
  readonly entries: readonly Entry[];
  readonly error: Blocked;
  readonly deadline: number;
  /** 0 until the group is a single entry that was blocked by itself. */
  readonly pauseMs: number;
  readonly dueAt: number;
}

/**
 * Takes over batches that met a lock, so that later batches do not wait behind them. A batch is halved until the
 * blocked requests are alone, and those are polled. One attempt runs at a time, so however many requests wait, they use
 * at most one connection, and none between attempts.
 */
export class BlockedRequests<Entry> {
  /** Groups that have not been tried in this form. They run before the paused ones. */
  private untried: Group<Entry>[] = [];
  /** Ordered by `dueAt`. */
  private paused: Group<Entry>[] = [];
  private timer: NodeJS.Timeout | undefined;
  private running = false;
  private closed = false;

  constructor(private readonly options: BlockedRequestsOptions<Entry>) {}

  add(entries: readonly Entry[], error: Blocked): void {
    const deadline = performance.now() + this.options.longestWaitMs();
    this.putBack({ entries, error, deadline, pauseMs: 0, dueAt: 0 });
    void this.run();
  }

  close(): void {
    this.closed = true;
    clearTimeout(this.timer);
    this.expire();
  }

  private async run(): Promise<void> {
    if (this.running) return;
    this.running = true;
    clearTimeout(this.timer);
    for (let group = this.next(); group !== undefined; group = this.next()) {
      const error = await this.options.attempt(group.entries);
      if (error !== null) this.putBack({ ...group, error });
    }
    this.running = false;
    const [first] = this.paused;
    if (first !== undefined) this.timer = setTimeout(() => void this.run(), first.dueAt - performance.now());
  }

  private next(): Group<Entry> | undefined {
    const isDue = (this.paused[0]?.dueAt ?? Infinity) <= performance.now();
    return this.untried.shift() ?? (isDue ? this.paused.shift() : undefined);
  }

  private putBack(group: Group<Entry>): void {
    if (group.entries.length > 1) {
      this.untried.unshift(...this.halvesOf(group.entries).map((entries) => ({ ...group, entries })));
    } else {
      const pauseMs = Math.min(LONGEST_PAUSE_MS, group.pauseMs * 2 || FIRST_PAUSE_MS);
      const dueAt = performance.now() + pauseMs;
      const place = this.paused.findLastIndex((other) => other.dueAt <= dueAt) + 1;
      this.paused.splice(place, 0, { ...group, pauseMs, dueAt });
    }
    this.expire();
  }

  private halvesOf(entries: readonly Entry[]): readonly (readonly Entry[])[] {
    const { isSuspect } = this.options;
    const others = entries.filter((entry) => !isSuspect(entry));
    if (others.length > 0 && others.length < entries.length) return [others, entries.filter(isSuspect)];
    const middle = Math.ceil(entries.length / 2);
    return [entries.slice(0, middle), entries.slice(middle)];
  }

  private expire(): void {
    const now = performance.now();
    const isKept = ({ entries, error, deadline }: Group<Entry>): boolean => {
      if (deadline > now && !this.closed) return true;
      for (const entry of entries) this.options.giveUp(entry, error);
      return false;
    };
    this.untried = this.untried.filter(isKept);
    this.paused = this.paused.filter(isKept);
  }
}
