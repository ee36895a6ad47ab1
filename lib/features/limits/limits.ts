import {
  type FeatureSettings,
  hasGroups,
  InvalidQueueArgumentException,
  type Limiter,
  limitsOf,
  type LimitStatus,
  parseArgument,
  POSITIVE_SECONDS,
  type QueueBackend,
  QueueConfigurationException,
} from '../../contract/index.js';

interface Connection {
  readonly backend: QueueBackend;
  readonly settings: FeatureSettings;
  readonly description: string;
  readonly hasStateStore: boolean;
}

const UNLIMITED: LimitStatus = { limits: null, heldBy: null, groups: 0, largestGroups: [] };

/** The limits of one connection. A backend with groups applies them itself, and `fallback` serves the other backends. */
export class ConnectionLimits {
  readonly #connection: Connection;
  readonly #fallback: Limiter | undefined;

  /** Throws if the backend cannot apply the connection's limits. */
  constructor(connection: Connection, fallback?: Limiter) {
    this.#connection = connection;
    this.#fallback = fallback;
    const { backend, settings, description } = connection;
    const [queue] = Object.entries(settings.limits).find(([, limits]) => limits.perGroup !== undefined) ?? [];
    if (queue === undefined || hasGroups(backend) || !backend.capabilities.delivers) return;
    throw new QueueConfigurationException(
      `limits.${queue}.perGroup is set, but ${description} does not support groups. Remove perGroup, or move the ` +
        'queue to a SQL or Redis connection.',
    );
  }

  get needsStateStore(): boolean {
    const { backend, settings } = this.#connection;
    return Object.keys(settings.limits).length > 0 && backend.capabilities.delivers && !hasGroups(backend);
  }

  /** `largest` is the most groups to list. */
  async status(queue: string, largest: number): Promise<LimitStatus> {
    return (await this.#limiter?.limitStatus(queue, largest)) ?? UNLIMITED;
  }

  /** Pauses a group, or the whole queue if `group` is null. `call` begins an error message. */
  async pauseFor(call: string, queue: string, group: string | null, seconds: number): Promise<void> {
    const { backend, settings, description } = this.#connection;
    parseArgument(`${call}: seconds`, POSITIVE_SECONDS, seconds);
    const limiter = this.#limiter;
    const isNoticed = group === null ? limitsOf(settings.limits, queue) !== undefined : hasGroups(backend);
    if (limiter !== undefined && isNoticed) return limiter.pauseFor(queue, group, seconds);
    throw new InvalidQueueArgumentException(
      group === null
        ? `${call}: the queue "${queue}" is not in the limits of ${description}, so its workers would not notice the ` +
            `pause. Add \`limits: { '${queue}': {} }\` to the options of the connection.`
        : `${call}: ${description} does not support groups. Use pauseQueue(), or a SQL or Redis connection.`,
    );
  }

  /** The CLI does not know the application's limits, so the fallback is asked about every queue. */
  get #limiter(): Limiter | undefined {
    const { backend, hasStateStore } = this.#connection;
    if (hasGroups(backend)) return backend;
    return hasStateStore ? this.#fallback : undefined;
  }
}
