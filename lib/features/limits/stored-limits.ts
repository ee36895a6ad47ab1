import { isDeepStrictEqual } from 'node:util';
import * as v from 'valibot';
import {
  type Acquired,
  acquirePermits,
  type AcquireRequest,
  controlStatus,
  type Limiter,
  LIMITS_OVERRIDE,
  type LimitSettings,
  limitsOf,
  type LimitStatus,
  mergeOverride,
  NO_LIMITS,
  NO_PERMITS,
  type Override,
  parseLimits,
  PERMITS_UNUSED_MS,
  proposeLimits,
  QueueNotAdministrableException,
  type Rate,
  settingOf,
  statusOfPermits,
  type VersionedLimits,
  withOverride,
} from '../../contract/index.js';
import type { QueueConnection } from '../../queue/index.js';
import { Records } from '../../state/index.js';

const SCHEMA = v.object({
  limits: v.nullable(v.pipe(v.string(), v.parseJson())),
  override: v.nullish(LIMITS_OVERRIDE),
  version: v.number(),
  expiresAt: v.number(),
});

interface LimitsRecord extends VersionedLimits {
  readonly override?: Override | null;
  /** Version 0.4.0 stores the rate with its pace here, and without it in `override`. It also reads a pace in `override`. */
  readonly pacedRate?: Rate | undefined;
}

function overrideIn(record: LimitsRecord | null): Override | null {
  const { override = null, pacedRate: rate } = record ?? {};
  // `pacedRate` is outdated if version 0.3.0 has set another rate since.
  return rate && isDeepStrictEqual({ ...override?.rate, pace: rate.pace }, rate)
    ? { ...override, rate }
    : override;
}

function overridden(record: LimitsRecord, override: Override | null): LimitsRecord {
  return { ...record, override, pacedRate: undefined };
}

/** The queue-wide limits of a backend that cannot apply them itself. They and their permits are records of the state store (ADR 0045). */
export class StoredLimits implements Limiter {
  /** The limits of each queue. Its permits are another record of the same kind. */
  readonly records: Records<LimitsRecord>;
  readonly #connection: QueueConnection;

  constructor(connection: QueueConnection) {
    const storage = ({ override }: LimitsRecord) =>
      override ? {} : { expires: { inMs: PERMITS_UNUSED_MS } };
    const type = { kind: `limits:${connection.name}`, prefix: 'limits:', schema: SCHEMA, storage };
    this.records = new Records<LimitsRecord>(() => connection.state('The option `limits`'), type);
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
    return withOverride(parseLimits(value?.limits ?? null) ?? own, overrideIn(value)) ?? own;
  }

  /** See `LimitControls.override()`. The CLI does not know the application's limits, so a worker's stored entry counts too. */
  async override(queue: string, override: Override | null): Promise<void> {
    const { settings, description } = this.#connection;
    const isListed = limitsOf(settings.limits, queue) !== undefined;
    const { value } = await this.records.update(queue, (stored) => {
      if (override === null) return stored?.limits ? overridden(stored, null) : stored ? null : undefined;
      if (stored === null && !isListed) return undefined;
      return overridden(stored ?? NO_LIMITS, mergeOverride(overrideIn(stored), override));
    });
    if (override === null || isListed || value !== null) return;
    throw new QueueNotAdministrableException(
      `setLimits(): the queue "${queue}" is not in the limits of ${description}, so its workers would not notice the ` +
        `override. Add the entry "${queue}": {} to ${settingOf(this.#connection.backend, 'limits')}, and deploy the workers.`,
    );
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
    const override = overrideIn(value);
    return {
      ...statusOfPermits(record, now, withOverride(limits, override)),
      groups: 0,
      largestGroups: [],
      ...controlStatus(limits, override),
    };
  }
}
