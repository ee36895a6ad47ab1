import {
  type Acquired,
  acquirePermits,
  type AcquireRequest,
  type FeatureSettings,
  type Limiter,
  type LimitSettings,
  limitsOf,
  type LimitStatus,
  NO_LIMITS,
  NO_PERMITS,
  parseLimits,
  PERMITS_UNUSED_MS,
  proposeLimits,
  type StateRecord,
  statusOfPermits,
  type VersionedLimits,
} from '../../contract/index.js';
import { randomText } from '../../internal/random.js';
import type { StateClient } from '../../state/index.js';

/** What the limits need of their `QueueConnection`. */
interface Connection {
  readonly name: string;
  readonly settings: FeatureSettings;
  state(feature: string): StateClient;
}

/** The queue-wide limits of a backend that cannot apply them itself. They and their permits are records of the state store (ADR 0045). */
export class StoredLimits implements Limiter {
  readonly #connection: Connection;

  constructor(connection: Connection) {
    this.#connection = connection;
  }

  get client(): StateClient {
    return this.#connection.state('The option `limits`');
  }

  acquire(queue: string, request: AcquireRequest): Promise<Acquired> {
    return acquirePermits(this.client.store, this.#kind, queue, request);
  }

  /** Returns the limits that all workers apply. */
  async propose(queue: string, own: LimitSettings, isFirst: boolean): Promise<LimitSettings> {
    const [{ store }, kind, name] = [this.client, this.#kind, limitsName(queue)];
    for (;;) {
      const {
        now,
        records: [record = null],
      } = await store.read(kind, [name]);
      const stored = limitsIn(record);
      const next = proposeLimits(stored, JSON.stringify(own), isFirst, now);
      const limits = parseLimits(next.limits) ?? own;
      if (next === stored) return limits;
      const put = {
        version: randomText(9, 'base64url'),
        value: JSON.stringify(next),
        expires: { at: Math.ceil(now) + PERMITS_UNUSED_MS },
      };
      const [outcome] = await store.write([{ kind, name, ifVersion: record?.version ?? null, put }]);
      if (outcome?.status === 'applied') return limits;
      if (outcome !== undefined && 'error' in outcome) throw outcome.error;
    }
  }

  async pauseFor(queue: string, _group: string | null, seconds: number): Promise<void> {
    await this.acquire(queue, { ...NO_PERMITS, pauseMs: Math.ceil(seconds * 1_000) });
  }

  async limitStatus(queue: string): Promise<LimitStatus> {
    const {
      now,
      records: [permits = null, stored = null],
    } = await this.client.store.read(this.#kind, [queue, limitsName(queue)]);
    const limits = parseLimits(limitsIn(stored).limits) ?? limitsOf(this.#connection.settings.limits, queue);
    return { ...statusOfPermits(permits, now, limits), groups: 0, largestGroups: [] };
  }

  get #kind(): string {
    return `limits:${this.#connection.name}`;
  }
}

/** The limits are not in the record of the permits, because version 0.2.0 rewrites that. */
function limitsName(queue: string): string {
  return `${queue}:limits`;
}

/** A record that something else has overwritten counts as absent. */
function limitsIn(record: StateRecord | null): VersionedLimits {
  try {
    const stored = JSON.parse(record?.value ?? '{}') as VersionedLimits;
    return parseLimits(stored.limits) ? stored : NO_LIMITS;
  } catch {
    return NO_LIMITS;
  }
}
