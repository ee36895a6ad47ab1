// BullMQ sends each call as one command on one socket, and ioredis keeps those commands through an outage. Here a call
// takes several requests, so it waits for the earlier calls that it depends on, and is repeated after an outage.
import { replyCodeOf } from '../backends/redis/server-errors.js';
import { QueueServerException, ServerRefused } from '../contract/index.js';
import { BusyMap } from '../internal/busy-map.js';
import { backoffMs, sleep } from '../internal/time.js';

/** What a call uses, and how. Calls that use a resource in the same way run together, unless that way is `alone`. */
export type Scope = readonly (readonly [resource: string, use: string])[];

export const WHOLE_QUEUE: Scope = [['queue', 'alone']];
export const READING: Scope = [['queue', 'read']];
export const SOME_JOBS: Scope = [['queue', 'jobs']];
export const UNORDERED: Scope = [];

/** As in BullMQ, later calls pass a bulk call after this many jobs, and `clean()` after ten times as many. */
export const JOBS_IN_TURN = 1_000;

/** A deduplication id or a scheduler may stand for any job, so calls that look jobs up in different ways take turns. */
export function oneJob(id: string | undefined, use: 'read' | 'alone' = 'alone'): Scope {
  return [...SOME_JOBS, [`job:${id}`, use], ['lookup', 'job']];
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

const RETRY = { firstMs: 20, longestMs: 500, jitter: true };
const REDIS_OUTAGES = ['LOADING', 'READONLY', 'MASTERDOWN', 'CLUSTERDOWN', 'TRYAGAIN'];
/** The estimated memory of a waiting call or job without its data, and the most that a queue holds in an outage. */
export const CALL_BYTES = 2_000;
const MAX_WAITING_BYTES = 100_000_000;

/** A full server, a wrong password or a missing permission does not go away by waiting. */
export function isOutage(error: unknown): error is QueueServerException {
  if (!(error instanceof QueueServerException)) return false;
  const reply = replyCodeOf(error.cause);
  return reply === undefined ? !(error instanceof ServerRefused) : REDIS_OUTAGES.includes(reply);
}

/** The calls of one queue on one connection. */
export class Calls {
  readonly errorListeners = new Set<(error: unknown) => void>();
  readonly #lastGroups = new BusyMap<string, Group>();
  #outage: Error | undefined;
  #retrying = 0;
  #serial = 0;
  #bytes = 0;
  #timeout: { readonly serial: number; readonly error: Error } | undefined;

  constructor(
    private readonly patience: Patience,
    private readonly closed: AbortSignal,
  ) {}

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
      for (const group of groups.splice(0)) {
        if ((group.calls -= 1) > 0) continue;
        if (group.onEnd) group.onEnd();
        else this.#lastGroups.delete(group.resource);
      }
    };
    const mustWait = groups.some(({ turn }) => turn);
    const turn = mustWait ? Promise.all(groups.flatMap((group) => group.turn ?? [])) : undefined;
    return { serial: (this.#serial += 1), turn, leave };
  }

  /** `work` must be safe to repeat. It can let later calls pass before it has ended. */
  async run<T>(scope: Scope, work: (letPass: () => void) => T | Promise<T>): Promise<T> {
    const { serial, turn, leave } = this.enter(scope);
    try {
      if (turn !== undefined) await turn;
      this.assertWaiting(serial);
      return await this.outlast(() => work(leave));
    } finally {
      leave();
    }
  }

  /** When a call gives up on an outage, so do those behind it. Otherwise their waits would add up. */
  assertWaiting(serial: number): void {
    if (this.#timeout && serial <= this.#timeout.serial) throw this.#timeout.error;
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
          if (!isOutage(error)) throw error;
          this.#outage = error;
          if ((failures += 1) === 1 && (this.#retrying += 1) === 1) this.report(error);
          waits ??= this.patience(error);
          while (until <= performance.now()) until += waits.next().value ?? this.#giveUp(error);
          if (!(await sleep(backoffMs(failures, RETRY), this.closed))) this.#giveUp(error);
        }
      }
    } finally {
      if (failures > 0) this.#retrying -= 1;
    }
  }

  #giveUp(error: Error): never {
    this.#timeout = { serial: this.#serial, error };
    throw error;
  }

  #join(resource: string, use: string): Group {
    const last = this.#lastGroups.get(resource);
    const group: Group = last?.use === use && use !== 'alone' ? last : { resource, use, calls: 0 };
    group.calls += 1;
    if (group === last) return group;
    this.#lastGroups.set(resource, group);
    if (last) group.turn = new Promise((resolve) => (last.onEnd = () => resolve((group.turn = undefined))));
    return group;
  }
}
