import type { DueRecords, StateRecord } from '../contract/index.js';
import type { StateClient, StateView } from './state-client.js';

/** How long a worker has to handle a due record before another one takes over. */
export const TIMER_LEASE_MS = 5_000;
/** The limit of a job inside a record. A record can hold a few of them. */
export const MAX_TEMPLATE_BYTES = 256 * 1_024;
/** Begins the name of every timer that is not a schedule. */
export const TIMER_PREFIX = 'kinetis:';

const CLAIM_LIMIT = 100;

export function timerName(feature: string, id: string): string {
  return `${TIMER_PREFIX}${feature}:${id}`;
}

/**
 * Handles a due record, and returns the ids of the jobs that it pushed. Unless it writes the record, it is called again
 * after `TIMER_LEASE_MS`. The signal aborts when the worker has stopped.
 */
export type TimerHandler = (
  name: string,
  view: StateView,
  signal?: AbortSignal,
) => Promise<readonly string[]>;

/** What happened to a timer that is not a schedule. `timer` is the name of its record. */
export interface TimerReport {
  readonly event: 'timer.fired' | 'timer.failed';
  readonly timer: string;
  readonly id?: string;
  readonly error?: unknown;
}

/**
 * The records of one connection that have a due time. All features keep them under one kind, so that an idle worker needs
 * only one poll for all of them. The scheduler sends that poll.
 */
export class Timers {
  readonly kind: string;
  readonly #handlers = new Map<string, TimerHandler>();

  constructor(connection: string) {
    this.kind = `timer:${connection}`;
  }

  on(feature: string, handler: TimerHandler): void {
    this.#handlers.set(feature, handler);
  }

  claim({ store }: StateClient): Promise<DueRecords> {
    return store.claimDue(this.kind, { limit: CLAIM_LIMIT, leaseMs: TIMER_LEASE_MS });
  }

  /** Passes a claimed record to its feature, and never rejects. The record of an unknown feature waits for a newer worker. */
  async fire(record: StateRecord, now: number, report: (report: TimerReport) => void, signal?: AbortSignal) {
    const timer = record.name;
    const handler = this.#handlers.get(timer.split(':')[1] ?? '');
    try {
      const ids = (await handler?.(timer, { record, now }, signal)) ?? [];
      for (const id of ids) report({ event: 'timer.fired', timer, id });
    } catch (error) {
      report({ event: 'timer.failed', timer, error });
    }
  }
}
