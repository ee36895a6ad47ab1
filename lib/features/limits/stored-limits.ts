import {
  type Acquired,
  acquirePermits,
  type AcquireRequest,
  type FeatureSettings,
  type Limiter,
  limitsOf,
  type LimitStatus,
  NO_PERMITS,
  statusOfPermits,
} from '../../contract/index.js';
import type { StateClient } from '../../state/index.js';

/** What the limits need of their `QueueConnection`. */
interface Connection {
  readonly name: string;
  readonly settings: FeatureSettings;
  state(feature: string): StateClient;
}

/** The queue-wide limits of a backend that cannot apply them itself. Each queue has one record in the state store (ADR 0045). */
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

  async pauseFor(queue: string, _group: string | null, seconds: number): Promise<void> {
    await this.acquire(queue, { ...NO_PERMITS, pauseMs: Math.ceil(seconds * 1_000) });
  }

  async limitStatus(queue: string): Promise<LimitStatus> {
    const { record, now } = await this.client.read(this.#kind, queue);
    const own = limitsOf(this.#connection.settings.limits, queue);
    return { ...statusOfPermits(record, now, own), groups: 0, largestGroups: [] };
  }

  get #kind(): string {
    return `limits:${this.#connection.name}`;
  }
}
