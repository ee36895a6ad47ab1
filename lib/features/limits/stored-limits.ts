import * as v from 'valibot';
import {
  type Acquired,
  acquirePermits,
  type AcquireRequest,
  type Limiter,
  type LimitSettings,
  limitsOf,
  type LimitStatus,
  NO_LIMITS,
  NO_PERMITS,
  parseLimits,
  PERMITS_UNUSED_MS,
  proposeLimits,
  statusOfPermits,
  type VersionedLimits,
} from '../../contract/index.js';
import type { QueueConnection } from '../../queue/index.js';
import { Records } from '../../state/index.js';

const SCHEMA = v.object({
  limits: v.pipe(v.string(), v.parseJson()),
  version: v.number(),
  expiresAt: v.number(),
});

/** The queue-wide limits of a backend that cannot apply them itself. They and their permits are records of the state store (ADR 0045). */
export class StoredLimits implements Limiter {
  /** The limits are not in the record of the permits, because version 0.2.0 rewrites that. */
  readonly records: Records<VersionedLimits>;
  readonly #connection: QueueConnection;

  constructor(connection: QueueConnection) {
    const storage = () => ({ expires: { inMs: PERMITS_UNUSED_MS } });
    const type = { kind: `limits:${connection.name}`, prefix: 'limits:', schema: SCHEMA, storage };
    this.records = new Records<VersionedLimits>(() => connection.state('The option `limits`'), type);
    this.#connection = connection;
  }

  acquire(queue: string, request: AcquireRequest): Promise<Acquired> {
    return acquirePermits(this.records.client.store, this.records.kind, queue, request);
  }

  /** Returns the limits that all workers apply. */
  async propose(queue: string, own: LimitSettings, isFirst: boolean): Promise<LimitSettings> {
    const { value } = await this.records.update(queue, (stored, { now }) => {
      const next = proposeLimits(stored ?? NO_LIMITS, JSON.stringify(own), isFirst, now);
      return next === stored ? undefined : next;
    });
    return parseLimits(value?.limits ?? null) ?? own;
  }

  async pauseFor(queue: string, _group: string | null, seconds: number): Promise<void> {
    await this.acquire(queue, { ...NO_PERMITS, pauseMs: Math.ceil(seconds * 1_000) });
  }

  async limitStatus(queue: string): Promise<LimitStatus> {
    const { client, kind } = this.records;
    const [{ record, now }, { value }] = await Promise.all([
      client.read(kind, queue),
      this.records.read(queue),
    ]);
    const limits = parseLimits(value?.limits ?? null) ?? limitsOf(this.#connection.settings.limits, queue);
    return { ...statusOfPermits(record, now, limits), groups: 0, largestGroups: [] };
  }
}
