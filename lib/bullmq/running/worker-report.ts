// Native monitoring is optional, a minute late and kept for a week, so `getWorkers()` and `getMetrics()` cannot read it.
import { hostname } from 'node:os';
import { BULLMQ_QUEUES, MINUTE_MS, Monitoring } from '../../features/monitoring/index.js';
import { endsWithin } from '../../internal/deadline.js';
import { type Feature, type HeldDelivery, ignoreOutage, type Verdict } from '../../queue/index.js';
import type { QueueBase } from '../classes/queue-base.js';
import type { FinishedStatus, QueueBinding } from '../connection/queue-binding.js';
import { SharedInterval } from '../connection/shared-interval.js';
import { MetricsTime } from '../names/constants.js';

/** `data` has the finished jobs of each minute, newest first. A minute is added when a job of a later one finishes. */
export interface Metrics {
  meta: { count: number; prevTS: number; prevCount: number };
  data: number[];
  count: number;
}

type Options = {
  prefix?: string;
  name?: string;
  removeOnComplete?: object;
  metrics?: { maxDataPoints?: number };
};

const WRITE_MS = 1_000;
const HEARTBEAT_MS = 10_000;
const heartbeats = new SharedInterval(HEARTBEAT_MS);
/** The reports of this process that count jobs. A reader flushes them first. */
export const counting = new Set<WorkerReport>();

export function reportsOf(binding: QueueBinding) {
  const lifetime = () => ({ expires: { inMs: MetricsTime.ONE_MONTH * MINUTE_MS } });
  return {
    workers: binding.records<{ addr: string; rawname: string; since: number; removes: boolean }>(
      'worker',
      ({ since }) => ({
        expires: { inMs: 3 * HEARTBEAT_MS },
        listed: { group: binding.queue, position: since },
      }),
    ),
    totals: binding.records<Metrics['meta']>('totals', lifetime),
    // The minutes can be many, so they are not rewritten with each count.
    minutes: binding.records<Pick<Metrics, 'data'>>('minutes', lifetime),
  };
}

/** Lists a `Worker` while it is open, and counts its jobs if it has `metrics`. A failed write affects no job. */
export class WorkerReport implements Feature {
  readonly #finishedAt: Record<FinishedStatus, number[]> = { completed: [], failed: [] };
  readonly #records: ReturnType<typeof reportsOf>;
  #stopHeartbeat: (() => void) | undefined;
  #flushTimer: NodeJS.Timeout | undefined;
  #writing: Promise<unknown> | undefined;

  constructor(
    private readonly owner: QueueBase & { readonly id: string; readonly opts: Options },
    readonly binding: QueueBinding,
  ) {
    this.#records = reportsOf(binding);
  }

  async start(): Promise<void> {
    const { id, name, opts, closing } = this.owner;
    if (closing) return;
    const rawname = `${opts.prefix ?? 'bull'}:${Buffer.from(name).toString('base64')}${opts.name ? `:w:${opts.name}` : ''}`;
    const record = {
      addr: `${hostname()}:${process.pid}`,
      rawname,
      since: Date.now(),
      removes: Boolean(opts.removeOnComplete),
    };
    const beat = () =>
      this.#attempt([
        this.#records.workers.update(id, () => record),
        this.binding.connection.feature(Monitoring).noteQueues([this.binding.queue], BULLMQ_QUEUES),
      ]);
    this.#stopHeartbeat = heartbeats.join(this.binding.connection, () => void beat());
    if (opts.metrics?.maxDataPoints) {
      counting.add(this);
      this.#flushTimer = setInterval(() => void this.flush(), WRITE_MS).unref();
    }
    await beat();
  }

  afterSettle({ isSkipped }: HeldDelivery, { action }: Verdict): undefined {
    if (!counting.has(this)) return;
    if (action === 'fail') this.#finishedAt.failed.push(Date.now());
    if (action === 'succeed' && !isSkipped) this.#finishedAt.completed.push(Date.now());
  }

  flush(): Promise<unknown> {
    return (this.#writing = this.#attempt([this.#writing, this.#count('completed'), this.#count('failed')]));
  }

  /** An outage does not hold up the shutdown, because the worker's record expires anyway. */
  async stop(): Promise<void> {
    counting.delete(this);
    this.#stopHeartbeat?.();
    clearInterval(this.#flushTimer);
    const leaving = this.#records.workers.update(this.owner.id, () => null);
    await endsWithin(2 * WRITE_MS, this.#attempt([this.flush(), leaving]));
  }

  async #attempt(writes: (Promise<unknown> | undefined)[]): Promise<void> {
    await Promise.all(writes).catch(ignoreOutage).catch(this.owner.emitAsError);
  }

  async #count(state: FinishedStatus): Promise<void> {
    const times = this.#finishedAt[state].splice(0);
    if (times.length === 0) return;
    const most = Math.min(Math.ceil(this.owner.opts.metrics?.maxDataPoints ?? 0), MetricsTime.ONE_MONTH);
    const { facts } = await this.#records.totals.decide(
      state,
      ({ value }) => withFinishedJobs(value, times, most),
      ({ totals }) => totals,
    );
    const { endedMinutes } = facts;
    if (endedMinutes.length > 0)
      await this.#records.minutes.update(state, (old) => ({
        data: endedMinutes.concat(old?.data ?? []).slice(0, most),
      }));
  }
}

/** Adds the jobs that finished at `times`. `endedMinutes` has the counts of the minutes that this ends, newest first. */
function withFinishedJobs(stored: Metrics['meta'] | null, times: readonly number[], maxMinutes: number) {
  let { count = 0, prevTS = times[0] as number, prevCount = 0 } = stored ?? {};
  let endedMinutes: number[] = [];
  for (const at of times) {
    const passed = Math.min(Math.floor(at / MINUTE_MS) - Math.floor(prevTS / MINUTE_MS), maxMinutes);
    if (passed > 0) {
      endedMinutes = [...Array.from({ length: passed - 1 }, () => 0), count - prevCount, ...endedMinutes];
      [prevTS, prevCount] = [at, count];
    }
    count += 1;
  }
  return { totals: { count, prevTS, prevCount }, endedMinutes };
}
