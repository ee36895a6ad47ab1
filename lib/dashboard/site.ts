import {
  type CheckedServer,
  checkServers,
  findingsOf,
  type HealthFinding,
  monitoredFleet,
  type Queue,
  QueueAdmin,
} from '../api/index.js';
import { type QueueCounts, ServerRefused } from '../contract/index.js';
import { type Fleet, Monitoring, type QueueMetrics } from '../features/monitoring/index.js';
import { DeadlineExceeded, endsWithin } from '../internal/deadline.js';
import { type QueueConnection, readEach } from '../queue/index.js';

const FRESH_MS = 2_000;
const SLOW_FRESH_MS = 10_000;
/** A costly read is repeated less often, so that it keeps the server busy for at most a fifth of the time. */
const REST_FACTOR = 5;
/** A page waits this long for a new value before it takes the previous one, which may be this old. */
const PATIENCE_MS = 40;
const MAX_AGE_MS = 60_000;
const MAX_ENTRIES = 2_000;
const COUNTS_AT_ONCE = 4;

interface CachedRead {
  settled?: { readonly result: Promise<unknown>; readonly at: number; readonly freshUntil: number };
  /** The last read took too long to be worth waiting for. */
  isSlow?: boolean;
  loading?: Promise<unknown> | undefined;
}

export interface QueueRow extends QueueCounts {
  readonly queue: string;
}

/** One connection, with the reads that all viewers share. */
export class Site {
  readonly connection: QueueConnection;
  readonly admin: QueueAdmin;
  readonly #entries = new Map<string, CachedRead>();
  /** What the latest diagnosis has found so far. It changes while that runs, so pages get a copy. */
  #found: HealthFinding[] = [];
  /** Whether a lock blocked the reads of the latest probe. */
  #isLocked = false;

  constructor(
    readonly queue: Queue,
    private readonly timeoutMs: number,
    readonly name = queue.name,
  ) {
    this.connection = queue.connection;
    this.admin = new QueueAdmin(queue);
  }

  /** Reading a broker's failed jobs requeues them, so a page that does it must not refresh itself. */
  get scansFailedJobs(): boolean {
    return this.connection.backend.capabilities.failedJobs === 'scan';
  }

  /** Errors are shared too, so an outage is shown and not hidden by an old value. */
  async cached<Value>(
    key: unknown,
    load: () => Promise<Value>,
    { freshMs = FRESH_MS, timeoutMs = this.timeoutMs, allowsStale = true, maxStaleMs = MAX_AGE_MS / 2 } = {},
  ): Promise<Value> {
    const name = JSON.stringify(key);
    const entry = this.#entries.get(name) ?? {};
    const now = performance.now();
    this.#entries.delete(name);
    for (const [oldest, { settled }] of this.#entries) {
      if (this.#entries.size < MAX_ENTRIES && now - (settled?.at ?? now) < MAX_AGE_MS) break;
      this.#entries.delete(oldest);
    }
    this.#entries.set(name, entry);
    if (now >= (entry.settled?.freshUntil ?? 0)) {
      entry.loading ??= refresh(entry, Promise.resolve().then(load), freshMs, timeoutMs);
      await (allowsStale && entry.settled && now - entry.settled.freshUntil < maxStaleMs
        ? entry.isSlow || endsWithin(PATIENCE_MS, entry.loading)
        : entry.loading);
    }
    return entry.settled?.result as Promise<Value>;
  }

  /** Call it after a change, so that the next page shows it. */
  forget(): void {
    this.#entries.clear();
  }

  names(): Promise<string[]> {
    return this.cached(
      'names',
      this.#unlessLocked(() => this.admin.queues()),
    );
  }

  /** It leaves most of a connection pool to the application. */
  rows(allowsStale = true): Promise<QueueRow[]> {
    const read = async (): Promise<QueueRow[]> => {
      const rowOf = async (queue: string): Promise<QueueRow> => ({
        queue,
        ...(await this.cached(['counts', queue], () => this.queue.counts(queue), { allowsStale: false })),
      });
      return readEach(this.connection, await this.admin.queues(), rowOf, COUNTS_AT_ONCE);
    };
    return this.cached('rows', this.#unlessLocked(read), { allowsStale });
  }

  /** The history of one queue with its breakdown, or else of all. */
  histories(sinceSeconds: number, queue?: string): Promise<QueueMetrics[]> {
    const read = async (): Promise<QueueMetrics[]> => {
      const monitoring = this.connection.feature(Monitoring);
      const all = await monitoring.histories(queue ? [queue] : await this.names(), sinceSeconds);
      return queue ? Promise.all(all.map((each) => monitoring.withBreakdown(each))) : all;
    };
    return this.cached(['history', sinceSeconds, queue], this.#unlessLocked(read), {
      freshMs: sinceSeconds > 3_600 ? SLOW_FRESH_MS : FRESH_MS,
    });
  }

  /** Returns null without monitoring. */
  fleet(allowsStale = true): Promise<Fleet | null> {
    return this.cached(
      'fleet',
      this.#unlessLocked(() => monitoredFleet(this.connection)),
      { allowsStale },
    );
  }

  /** A diagnosis watches the queues for a moment, so a page does not wait for its end. */
  async findings(): Promise<{ readonly findings: readonly HealthFinding[]; readonly isComplete: boolean }> {
    const reads = {
      isCached: true,
      counts: async () => new Map((await this.rows(false)).map((row) => [row.queue, row])),
      fleet: () => this.fleet(false),
      lastHour: () => this.histories(3_600),
    };
    const diagnose = async (): Promise<HealthFinding[]> => {
      const found: HealthFinding[] = (this.#found = []);
      return findingsOf(
        this.connection,
        { observeSeconds: 1 },
        { ...reads, servers: await this.#checkServers() },
        found,
      );
    };
    const findings = this.cached('findings', diagnose, {
      timeoutMs: MAX_AGE_MS,
      maxStaleMs: SLOW_FRESH_MS,
    });
    const { freshUntil = -Infinity } = this.#entries.get(JSON.stringify('findings'))?.settled ?? {};
    const isComplete =
      performance.now() - freshUntil < SLOW_FRESH_MS || (await endsWithin(2 * PATIENCE_MS, findings));
    if (!isComplete) return { findings: [...this.#found], isComplete };
    const previous = await findings;
    // The previous diagnosis must not call all well while the next one has found a problem already.
    const isUrgent = ({ level, cause }: HealthFinding): boolean => level === 'problem' || cause === 'locked';
    const isOutdated = this.#found.some(isUrgent) && !previous.some(isUrgent);
    return { findings: isOutdated ? [...this.#found] : previous, isComplete: !isOutdated };
  }

  async #checkServers(): Promise<CheckedServer[]> {
    const servers = await checkServers(this.connection);
    this.#isLocked = servers.some(
      ({ topic, report }) => topic !== 'outbox database' && report?.read.status === 'locked',
    );
    return servers;
  }

  /** A statement keeps waiting on the server after its timeout, so a page that refreshes would pile them up behind a lock. */
  #unlessLocked<Value>(read: () => Promise<Value>): () => Promise<Value> {
    return async () => {
      if (this.#isLocked) await this.#checkServers();
      if (this.#isLocked) throw new ServerRefused("A lock blocks reads of the queue's tables.");
      return read();
    };
  }
}

/** A read that is overdue still occupies the server, so its result is awaited instead of adding another read. */
async function refresh(
  entry: CachedRead,
  result: Promise<unknown>,
  freshMs: number,
  timeoutMs: number,
): Promise<void> {
  const start = performance.now();
  const settling = Promise.allSettled([result]).then(([{ status }]) => {
    const at = performance.now();
    entry.isSlow = at - start > 2 * PATIENCE_MS;
    const restMs = Math.min(Math.max(freshMs, (at - start) * REST_FACTOR), MAX_AGE_MS / 2);
    return { result, at, freshUntil: at + (status === 'fulfilled' ? restMs : FRESH_MS) };
  });
  if (await endsWithin(timeoutMs, settling)) entry.settled = await settling;
  else {
    const at = performance.now();
    const overdue = {
      result: Promise.reject(new DeadlineExceeded(timeoutMs)),
      at,
      freshUntil: at + MAX_AGE_MS / 2,
    };
    overdue.result.catch(() => undefined);
    entry.settled = overdue;
    void settling.then((late) => {
      if (entry.settled === overdue)
        entry.settled = { ...late, freshUntil: Math.min(late.freshUntil, late.at + SLOW_FRESH_MS) };
    });
  }
  entry.loading = undefined;
}
