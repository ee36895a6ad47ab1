// BullMQ sends each call as one command on one socket, and ioredis keeps those commands through an outage. Here a call
// takes several requests, so it waits for the earlier calls that it depends on, and is repeated after an outage.
import { replyCodeOf } from '../../backends/redis/server-errors.js';
import { ConnectionFailed, QueueServerException, ServerRefused } from '../../contract/index.js';
import { BusyMap } from '../../internal/busy-map.js';
import { backoffMs, sleep } from '../../internal/time.js';

/** What a call uses, and how. Calls that use a resource in the same way run together, unless that way is `alone`. */
export type Scope = readonly (readonly [resource: string, use: string])[];

// Adds have their own resource, so that a slow call can let them pass and still hold up the other calls.
export const ADDING: Scope = [['adds', 'add']];
export const WHOLE_QUEUE: Scope = Object.entries({ queue: 'alone', adds: 'alone' });
export const READING: Scope = Object.entries({ queue: 'read', adds: 'read' });
export const SOME_JOBS: Scope = [['queue', 'jobs']];
export const UNORDERED: Scope = [];
const REMOVING = ['removals', 'part'] as const;

/**
 * The most calls that run together. The next ones start when all of those have ended. Thousands of removals in flight would
 * spend most of their time in garbage collection.
 */
const AT_ONCE: Readonly<Record<string, number>> = { alone: 1, part: 100 };

/** As in BullMQ, later calls pass a bulk call after this many jobs, and `clean()` after ten times as many. */
export const JOBS_IN_TURN = 1_000;

/** A deduplication id or a scheduler may stand for any job, so calls that look jobs up in different ways take turns. */
export function oneJob(id: string | undefined, use: 'read' | 'alone' = 'alone'): Scope {
  return [...SOME_JOBS, [`job:${id}`, use], ['lookup', 'job']];
}

export function deduplicationScope(id: string | undefined): Scope {
  return [...SOME_JOBS, [`deduplication:${id}`, 'alone'], ['lookup', 'deduplication']];
}

/** For a call that puts a job behind the waiting ones. */
export function movingJob(id: string | undefined): Scope {
  return [...oneJob(id), ['adds', 'move']];
}

export function removingJob(id: string | undefined): Scope {
  return [...oneJob(id), REMOVING];
}

/** How a long call gives way. */
export interface Place {
  /** Lets all later calls pass. */
  leave(): void;
  /** Lets later adds pass in a second. Call it once their jobs can no longer be changed by this call. */
  yieldToAdds(): void;
}

/** Yields the milliseconds of each further reconnect that a call with this error waits for. */
export type Patience = (error: QueueServerException) => Iterator<number>;

/** Consecutive calls that share a resource. */
interface Group {
  readonly resource: string;
  readonly use: string;
  calls: number;
  /** Set until the previous group has ended. */
  turn?: Promise<void> | undefined;
  onEnd?: () => void;
}

const YIELD_MS = 1_000;
const RETRY = { firstMs: 20, longestMs: 500, jitter: true };
/** A timer can fire early, and another try could then take a whole timeout. */
const EARLY_MS = 5;
/** A third of the default lease. */
const INSIST_MS = 10_000;
const REDIS_OUTAGES = ['LOADING', 'READONLY', 'MASTERDOWN', 'CLUSTERDOWN', 'TRYAGAIN'];
/** The codes of a wrong password, database or certificate in SQL and TLS. */
const MISCONFIGURED = /^(28...|3D000)$|ACCESS_DENIED|BAD_DB|CANTOPEN|CERT/;
/** The estimated memory of a waiting call or job without its data, and the most that a queue holds in an outage. */
export const CALL_BYTES = 2_000;
const MAX_WAITING_BYTES = 100_000_000;

export function hasCause(error: unknown, field: string, pattern: RegExp): boolean {
  return (
    error instanceof Error &&
    (pattern.test(String(Reflect.get(error, field))) || hasCause(error.cause, field, pattern))
  );
}

/** A full server, a wrong password or a missing permission does not go away by waiting. */
export function isOutage(error: unknown): error is QueueServerException {
  if (!(error instanceof QueueServerException)) return false;
  // A transaction that holds the only connection may be waiting for this call.
  if (hasCause(error, 'code', MISCONFIGURED) || hasCause(error, 'reason', /^held$/)) return false;
  const reply = replyCodeOf(error.cause);
  return reply === undefined ? !(error instanceof ServerRefused) : REDIS_OUTAGES.includes(reply);
}

/** Adds waits to the time `until`, until it reaches `wanted` or none is left. */
function extendedTo(wanted: number, until: number, waits: Iterator<number>): number {
  while (until < wanted) {
    const wait = waits.next();
    if (wait.done) break;
    until += wait.value;
  }
  return until;
}

/** The calls of one queue on one connection. */
export class Calls {
  readonly errorListeners = new Set<(error: unknown) => void>();
  readonly #lastGroups = new BusyMap<string, Group>();
  #outage: Error | undefined;
  #retrying = 0;
  #serial = 0;
  /** The running calls that let adds pass. */
  readonly #yielding = new Set<number>();
  #bytes = 0;
  #timeout: { readonly serial: number; readonly error: Error } | undefined;
  #isEnded = false;

  constructor(
    readonly patience: Patience,
    private readonly closed: AbortSignal,
  ) {}

  /** Call when the queue's last object has closed. No call is repeated after that, even if the connection stays open. */
  end(): void {
    this.#isEnded = true;
  }

  get isInOutage(): boolean {
    return this.#retrying > 0;
  }

  /** Emits the start of an outage, or an error that belongs to no call. */
  report(error: unknown): void {
    for (const listener of this.errorListeners) listener(error);
  }

  /** Takes the next place in the order. The call may begin after `turn`, and must `leave()` in the end. */
  enter(scope: Scope, bytes = CALL_BYTES) {
    if (this.isInOutage && this.#bytes + bytes > MAX_WAITING_BYTES)
      throw new ServerRefused(
        'The server does not respond, and 100 MB of calls are already waiting for it. This call changed nothing. Repeat it later.',
        { cause: this.#outage },
      );
    this.#bytes += bytes;
    const groups = scope.map(([resource, use]) => this.#join(resource, use));
    const leave = (): void => {
      this.#bytes -= bytes;
      bytes = 0;
      for (const group of groups.splice(0)) this.#leave(group);
    };
    const turns = groups.map(({ turn }) => turn).filter((turn) => turn !== undefined);
    const turn: Promise<unknown> | undefined = turns.length > 1 ? Promise.all(turns) : turns[0];
    return { serial: (this.#serial += 1), turn, leave, groups };
  }

  /** `work` must be safe to repeat. */
  async run<T>(scope: Scope, work: (place: Place) => T | Promise<T>): Promise<T> {
    const { serial, turn, leave, groups } = this.enter(scope);
    let timer: NodeJS.Timeout | undefined;
    const leaveAdds = async (isSlow: boolean): Promise<void> => {
      const adds = groups.find(({ resource }) => resource === 'adds');
      await adds?.turn;
      if (adds === undefined || !groups.includes(adds) || this.isInOutage) return;
      // A read that waits behind such a call must not hold up the adds in its place.
      if (!isSlow && this.#yielding.size === 0) return;
      if (isSlow) this.#yielding.add(serial);
      groups.splice(groups.indexOf(adds), 1);
      this.#leave(adds);
    };
    const yieldToAdds = (): void => void (timer ??= setTimeout(() => void leaveAdds(true), YIELD_MS));
    try {
      if (scope === READING && turn !== undefined) void leaveAdds(false);
      if (turn !== undefined) await turn;
      const timeout = this.timeoutOf(serial);
      if (timeout) throw timeout;
      return await this.outlast(() => work({ leave, yieldToAdds }));
    } finally {
      clearTimeout(timer);
      this.#yielding.delete(serial);
      leave();
    }
  }

  /** When a call gives up on an outage, so do those behind it. Otherwise their waits would add up. */
  timeoutOf(serial: number): Error | undefined {
    return this.#timeout && serial <= this.#timeout.serial ? this.#timeout.error : undefined;
  }

  /** Repeats `work` until an outage has ended, or until the connection's settings say to give up. */
  async outlast<T>(work: () => T | Promise<T>): Promise<T> {
    let [until, failures] = [performance.now(), 0];
    let waits: Iterator<number> | undefined;
    try {
      for (;;) {
        try {
          return await work();
        } catch (error) {
          // A nested call may have given up already.
          if (!isOutage(error) || error === this.#timeout?.error) throw error;
          this.#outage = error;
          if ((failures += 1) === 1 && (this.#retrying += 1) === 1)
            this.report(
              new ConnectionFailed(
                "The queue's server is unreachable. Calls wait for it, and reject if it stays unreachable.",
                { cause: error },
              ),
            );
          waits ??= this.patience(error);
          const now = performance.now();
          const retryAt = now + backoffMs(failures, RETRY);
          until = extendedTo(retryAt, until, waits);
          if (until < now + EARLY_MS) this.#giveUp(error);
          if (!(await this.#pause(Math.min(retryAt, until) - now))) this.#giveUp(error);
        }
      }
    } finally {
      if (failures > 0) this.#retrying -= 1;
    }
  }

  /** Repeats a worker's own write through a short outage, even if the settings make the application's calls fail fast. */
  async insist<T>(write: () => Promise<T>): Promise<T> {
    const until = performance.now() + INSIST_MS;
    for (let failures = 1; ; failures += 1) {
      try {
        return await write();
      } catch (error) {
        const mayRepeat = isOutage(error) && performance.now() < until;
        if (!mayRepeat || !(await this.#pause(backoffMs(failures, RETRY)))) throw error;
      }
    }
  }

  /** Returns whether the call may be repeated. */
  async #pause(ms: number): Promise<boolean> {
    return (await sleep(ms, this.closed)) && !this.#isEnded;
  }

  #giveUp(error: Error): never {
    this.#timeout = { serial: this.#serial, error };
    throw error;
  }

  #leave(group: Group): void {
    if ((group.calls -= 1) > 0) return;
    if (group.onEnd) group.onEnd();
    else this.#lastGroups.delete(group.resource);
  }

  #join(resource: string, use: string): Group {
    const last = this.#lastGroups.get(resource);
    const hasRoom = last?.use === use && last.calls < (AT_ONCE[use] ?? Infinity);
    const group: Group = hasRoom ? last : { resource, use, calls: 0 };
    group.calls += 1;
    if (group === last) return group;
    this.#lastGroups.set(resource, group);
    if (last) group.turn = new Promise((resolve) => (last.onEnd = () => resolve((group.turn = undefined))));
    return group;
  }
}
