import { randomText } from '../../internal/random.js';
import { MAX_QUEUES } from './packed-arguments.js';

/** The second worker in line waits this long. The steps shrink after it, so that a long line of dead workers costs little. */
const STANDBY_MS = 20;
const LONGEST_STANDBY_MS = 250;
/** Only its own announcement makes a worker forget the dead ones ahead of it. */
const MOST_AHEAD = 1_000;
/** A timer can fire early, and a job can become due while a request is on its way. */
const EARLY_MS = 5;
/** From this many waiters on, one check replaces their idle polls. A queue that has work then takes a second request. */
const SHARED_CHECK_FROM = 3;

/**
 * No queue name begins with this. The lines of an announcement are the database, the worker, the queues, and what
 * scripts/parts/announcement.lua appends.
 */
const ANNOUNCEMENT = '@';

/** What this process knows of one queue. Times are from `performance.now()`. */
interface Line {
  /** From when a job may be able to start. */
  dueAt: number;
  announcedAt: number;
  /** When a shared check last included the queue. */
  checkedAt: number;
  /** The workers with free slots that have announced the queue since this one did. */
  readonly ahead: Set<string>;
  /** The last reserve filled its slots, so the others do not count on this worker. */
  isFull: boolean;
  /** It must poll now, whatever its place in line. */
  isUrgent: boolean;
}

interface Waiter {
  readonly queues: readonly string[];
  readonly schedule: () => void;
  readonly wake: () => void;
}

/**
 * Decides when an idle worker polls, so that a fleet reacts to each job about once (ADR 0050).
 *
 * A worker that reacts announces when the next job can start. That puts it first in line, or takes it out of the line if it
 * is full. The first in line wakes on time. Each of the others waits a little longer, and usually hears an announcement first.
 */
export class Waits {
  /** Returns the waits of several queues, as a reserve does. It is unset if the server cannot do that in one request. */
  readWaits: ((queues: readonly string[]) => Promise<string>) | undefined;
  readonly #id = randomText(6, 'base64url');
  readonly #channel: string;
  readonly #pollMs: number;
  readonly #lines = new Map<string, Line>();
  readonly #waiters = new Set<Waiter>();
  /** The first line of an announcement, because the databases of a server share its channels. It is unset until subscribed. */
  #scope: string | undefined;

  constructor(channel: string, pollMs: number) {
    this.#channel = channel;
    this.#pollMs = pollMs;
  }

  /** Returns the argument that scripts/parts/announcement.lua reads. What is notified from now on ends the next wait. */
  beforeReserve(queues: readonly string[]): string {
    const soon = performance.now() + EARLY_MS;
    let isDue = false;
    let isFull = false;
    for (const queue of queues) {
      const line = this.#lineOf(queue);
      // Without a subscription, this worker would never hear that it has become the first.
      if (line.dueAt <= soon) line.ahead.clear();
      isDue ||= line.dueAt <= soon;
      isFull ||= line.isFull;
      line.dueAt = Infinity;
      line.isUrgent = false;
    }
    if (this.#scope === undefined) return '';
    const state = isFull ? 'full' : isDue ? 'woke' : 'idle';
    return `${state} ${this.#channel} ${this.#scope}\n${this.#id}\n${queues.join('\t')}`;
  }

  /** `waits` is the first value of the script's result. */
  afterReserve(queues: readonly string[], waits: string, isFull: boolean): void {
    const times = dueTimesOf(waits, performance.now());
    queues.forEach((queue, index) => {
      const line = this.#lineOf(queue);
      line.dueAt = Math.min(line.dueAt, times[index] ?? Infinity);
      line.isFull = isFull;
    });
  }

  /** Resolves when the worker should poll, the timeout ends or the signal aborts. Leaves no timer behind. */
  async wait(queues: readonly string[], timeoutMs: number, signal: AbortSignal): Promise<void> {
    if (signal.aborted) return;
    const startedAt = performance.now();
    const lines = queues.map((queue) => this.#lineOf(queue));
    await new Promise<void>((resolve) => {
      let timer: NodeJS.Timeout | undefined;
      const wake = (): void => {
        clearTimeout(timer);
        signal.removeEventListener('abort', wake);
        this.#waiters.delete(waiter);
        resolve();
      };
      const schedule = (): void => {
        const wakeAt = Math.min(startedAt + timeoutMs, ...lines.map(reactAt));
        const pollAt = Math.min(...lines.map((line) => this.#idlePollAt(line, startedAt)));
        const act = wakeAt <= pollAt ? wake : () => void this.#pollIdle(waiter);
        const waitMs = Math.min(wakeAt, pollAt) - performance.now();
        clearTimeout(timer);
        if (waitMs <= 0) wake();
        else timer = setTimeout(act, Math.ceil(waitMs));
      };
      const waiter: Waiter = { queues, schedule, wake };
      signal.addEventListener('abort', wake);
      this.#waiters.add(waiter);
      schedule();
    });
  }

  /** Wakes the workers of this process at once. */
  notify(queue: string): void {
    const line = this.#lines.get(queue);
    if (line !== undefined) line.isUrgent = true;
    this.#reschedule([queue]);
  }

  /** Call with each message of the channel, in order. A message is the name of a queue or an announcement. */
  receive(message: string): void {
    if (!message.startsWith(ANNOUNCEMENT)) return this.#markDue(message);
    const [scope, id = '', names = '', slots, waits = ''] = message.split('\n');
    if (scope !== this.#scope) return;
    const now = performance.now();
    const [queues, times] = [names.split('\t'), dueTimesOf(waits, now)];
    queues.forEach((queue, index) => {
      const [line, dueAt] = [this.#lines.get(queue), times[index]];
      if (line === undefined) return;
      if (id === this.#id) line.ahead.clear();
      else if (slots === 'full') line.ahead.delete(id);
      else if (line.ahead.size < MOST_AHEAD) line.ahead.add(id);
      // The worker was full before it reached this queue.
      if (dueAt === undefined) return;
      // A backlog stays due from its beginning, so that it soon wakes the whole line.
      line.dueAt = dueAt > now ? dueAt : Math.min(line.dueAt, now);
      line.announcedAt = now;
    });
    this.#reschedule(queues);
  }

  /** Messages may have been missed, so every queue is polled. The first of those polls gives the worker its place in line. */
  subscribed(database: number): void {
    const isFirst = this.#scope === undefined;
    this.#scope = `${ANNOUNCEMENT}${database}`;
    for (const line of this.#lines.values()) {
      line.isUrgent = true;
      if (isFirst) line.dueAt = performance.now();
    }
    this.wakeAll();
  }

  wakeAll(): void {
    for (const waiter of this.#waiters) waiter.wake();
  }

  #markDue(queue: string): void {
    const line = this.#lines.get(queue);
    if (line === undefined) return;
    line.dueAt = Math.min(line.dueAt, performance.now());
    this.#reschedule([queue]);
  }

  #reschedule(queues: readonly string[]): void {
    for (const waiter of this.#waiters)
      if (queues.some((queue) => waiter.queues.includes(queue))) waiter.schedule();
  }

  /** An announcement says as much as an idle poll would, so it postpones that poll. */
  #idlePollAt(line: Line, idleSince: number): number {
    return Math.max(idleSince, line.checkedAt, line.announcedAt + standbyMsOf(line)) + this.#pollMs;
  }

  /** Checks the queues of all waiters at once, or else lets this waiter poll. Never rejects. */
  async #pollIdle(waiter: Waiter): Promise<void> {
    if (this.readWaits === undefined || this.#waiters.size < SHARED_CHECK_FROM) return waiter.wake();
    const queues = [...new Set([...this.#waiters].flatMap((each) => each.queues))];
    if (queues.length > MAX_QUEUES) return waiter.wake();
    const lines = queues.map((queue) => this.#lineOf(queue));
    for (const line of lines) line.checkedAt = performance.now();
    for (const each of this.#waiters) each.schedule();
    try {
      const times = dueTimesOf(await this.readWaits(queues), performance.now());
      lines.forEach((line, index) => (line.dueAt = Math.min(line.dueAt, times[index] ?? Infinity)));
      for (const each of this.#waiters) each.schedule();
    } catch {
      // Each worker's own reserve either works or reports the error.
      this.wakeAll();
    }
  }

  #lineOf(queue: string): Line {
    return this.#lines.getOrInsertComputed(queue, () => ({
      dueAt: Infinity,
      announcedAt: -Infinity,
      checkedAt: -Infinity,
      ahead: new Set(),
      isFull: false,
      isUrgent: false,
    }));
  }
}

function standbyMsOf({ ahead }: Line): number {
  return Math.min(STANDBY_MS * Math.sqrt(ahead.size), LONGEST_STANDBY_MS);
}

/** When the worker polls for a job that it knows of. */
function reactAt(line: Line): number {
  return line.isUrgent ? -Infinity : line.dueAt + standbyMsOf(line);
}

function dueTimesOf(waits: string, now: number): number[] {
  return waits.split('\t').map((waitMs) => (Number(waitMs) >= 0 ? now + Number(waitMs) : Infinity));
}
