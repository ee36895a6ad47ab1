import {
  hasGroups,
  InvalidQueueArgumentException,
  type Limiter,
  limitsOf,
  type LimitStatus,
  parseArgument,
  POSITIVE_SECONDS,
  QueueConfigurationException,
} from '../../contract/index.js';
import type { Feature, QueueConnection } from '../../queue/index.js';
import type { WorkerContext, WorkerFeature } from '../../worker/index.js';
import { sharedLimits } from './shared-limits.js';
import { StoredLimits } from './stored-limits.js';

const UNLIMITED: LimitStatus = { limits: null, heldBy: null, groups: 0, largestGroups: [] };

/** The limits of one connection. A backend with groups applies them itself, and the state store serves the others. */
export class Limits implements WorkerFeature {
  readonly #connection: QueueConnection;

  /** Throws if the backend cannot apply the connection's limits. */
  constructor(connection: QueueConnection) {
    this.#connection = connection;
    const { backend, settings, description } = connection;
    const [queue] = Object.entries(settings.limits).find(([, limits]) => limits.perGroup !== undefined) ?? [];
    if (queue === undefined || hasGroups(backend) || !backend.capabilities.delivers) return;
    throw new QueueConfigurationException(
      `limits.${queue}.perGroup is set, but ${description} does not support groups. Remove perGroup, or move the ` +
        'queue to a SQL or Redis connection.',
    );
  }

  get needsStateStore(): string | undefined {
    const { backend, settings } = this.#connection;
    const isNeeded =
      Object.keys(settings.limits).length > 0 && backend.capabilities.delivers && !hasGroups(backend);
    return isNeeded ? 'The option `limits`' : undefined;
  }

  inWorker(worker: WorkerContext): Feature {
    return { ...sharedLimits(this.#connection, worker), pauseFor: (...given) => this.pauseFor(...given) };
  }

  async limitStatus(queue: string, largest: number): Promise<LimitStatus | null> {
    return limitsOf(this.#connection.settings.limits, queue) === undefined
      ? null
      : this.status(queue, largest);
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

  /** The CLI does not know the application's limits, so the state store is asked about every queue. */
  get #limiter(): Limiter | undefined {
    const { backend, hasStateStore } = this.#connection;
    if (hasGroups(backend)) return backend;
    return hasStateStore ? new StoredLimits(this.#connection) : undefined;
  }
}
