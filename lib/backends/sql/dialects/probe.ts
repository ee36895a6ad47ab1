import type { SqlRow } from '../executor/sql-executor.js';
import { queuesOf } from '../job-row.js';
import { isTrue } from './statement.js';

/** How long a probe stays valid. A job that becomes due meanwhile is made ready up to that much later. */
export const PROBE_VALID_MS = 50;
/** This leaves time for the response of a reserve that renews a probe. */
const RENEW_AFTER_MS = 15;
/** Only a real probe counts dead rows, so renewals end after this long. */
const RENEWABLE_MS = 1_000;

/** What `probe` found. Each list keeps the order of the queues, and ends before the first one with a grouped job or an override. */
export interface Probe {
  readonly queues: readonly string[];
  /** The queues with jobs that must be made ready. */
  readonly due: readonly string[];
  /** The queues that are not paused and have ready or due jobs. */
  readonly open: readonly string[];
}

export function probeOf(
  rows: readonly SqlRow[],
  wanted: readonly string[],
  onGrouped?: (queue: string) => void,
): Probe {
  const having = (flag: string): ReadonlySet<string> =>
    new Set(queuesOf(rows.filter((row) => isTrue(row[flag]))));
  const [ready, due, grouped, paused] = [having('ready'), having('due'), having('grouped'), having('paused')];
  const end = wanted.find((queue) => grouped.has(queue));
  if (end !== undefined) onGrouped?.(end);
  const queues = end === undefined ? wanted : wanted.slice(0, wanted.indexOf(end));
  return {
    queues,
    due: queues.filter((queue) => due.has(queue)),
    open: queues.filter((queue) => (ready.has(queue) || due.has(queue)) && !paused.has(queue)),
  };
}

/** Lets a reserve skip the probe while its queues keep filling whole batches (ADRs 0024 and 0053). */
export class RecentProbes {
  readonly #probedAt = new Map<string, number>();
  readonly #renewableUntil = new Map<string, number>();
  /** The queues that had jobs when they were probed, and that no reserve has emptied since. */
  readonly #withJobs = new Set<string>();

  /** Returns the first of the queues that is likely to have jobs, or nothing if they must be probed. */
  firstWithJobs(queues: readonly string[]): string | undefined {
    const validFrom = performance.now() - PROBE_VALID_MS;
    if (!queues.every((queue) => (this.#probedAt.get(queue) ?? -Infinity) > validFrom)) return undefined;
    return queues.find((queue) => this.#withJobs.has(queue));
  }

  probed({ queues, open }: Probe): void {
    const now = performance.now();
    for (const queue of queues) {
      this.#probedAt.set(queue, now);
      this.#renewableUntil.set(queue, now + RENEWABLE_MS);
      this.#withJobs.delete(queue);
    }
    for (const queue of open) this.#withJobs.add(queue);
  }

  /** Returns the queues whose probe the next reserve should renew. */
  aging(queues: readonly string[]): readonly string[] {
    const freshFrom = performance.now() - RENEW_AFTER_MS;
    return queues.filter((queue) => (this.#probedAt.get(queue) ?? -Infinity) < freshFrom);
  }

  /** A statement that was sent at this time found no due or grouped job in the queues. */
  renew(queues: readonly string[], sentAt: number): void {
    for (const queue of queues) {
      if (sentAt < (this.#renewableUntil.get(queue) ?? 0)) this.#probedAt.set(queue, sentAt);
    }
  }

  /** `rows` are in the order of the queues, so the queues before that of the last row of a full batch are empty. */
  reserved({ queues, limit }: { queues: readonly string[]; limit: number }, rows: readonly SqlRow[]): void {
    const last = rows[limit - 1]?.['queue'];
    for (const queue of queues) {
      if (queue === last) return;
      this.#withJobs.delete(queue);
    }
  }
}
