import {
  type BackendContext,
  type BackendFactory,
  BASIC_CAPABILITIES,
  type Capabilities,
  type NewJob,
  parseBackendOptions,
  type QueueBackend,
  type QueueCounts,
  QueueNotConsumableException,
  type ReservedItem,
  type SettleOutcome,
  type StoreOutcome,
} from '../../contract/index.js';
import { knownOptions } from '../../internal/options.js';

/**
 * Runs each job inside its push, with its own injection scope. If the job throws, the push throws the same error. Delay,
 * priority and unique key are validated but have no effect. Use it in tests and scripts.
 *
 * @publicApi
 */
export function sync(): BackendFactory;
export function sync(options: unknown = {}): BackendFactory {
  parseBackendOptions('sync()', knownOptions([]), options);
  return (context) => new SyncBackend(context);
}

export const SYNC_CAPABILITIES: Capabilities = {
  ...BASIC_CAPABILITIES,
  durable: false,
  delivers: false,
  exactCounts: true,
};

class SyncBackend implements QueueBackend {
  readonly driver = 'sync';
  readonly capabilities = SYNC_CAPABILITIES;
  readonly leaseSeconds = null;
  readonly #context: BackendContext;

  constructor(context: BackendContext) {
    this.#context = context;
  }

  async connect(): Promise<void> {}

  /** Runs the jobs one after the other. A job's error becomes its outcome. */
  async store(jobs: readonly NewJob[]): Promise<readonly StoreOutcome[]> {
    const outcomes: StoreOutcome[] = [];
    for (const job of jobs) outcomes.push(await this.#run(job));
    return outcomes;
  }

  async reserve(): Promise<readonly ReservedItem[]> {
    throw this.#notConsumable();
  }

  async waitForWork(): Promise<readonly ReservedItem[]> {
    throw this.#notConsumable();
  }

  async settle(): Promise<readonly SettleOutcome[]> {
    throw this.#notConsumable();
  }

  async count(): Promise<QueueCounts> {
    return { ready: 0, delayed: 0, reserved: 0, failed: 0, oldestReadySeconds: null, paused: false };
  }

  async close(): Promise<void> {}

  async #run(job: NewJob): Promise<StoreOutcome> {
    try {
      await this.#context.runInline(job);
      return { status: 'applied' };
    } catch (error) {
      // A handler may throw any value. The push rethrows it unchanged.
      return { status: 'refused', error: error as Error };
    }
  }

  #notConsumable(): QueueNotConsumableException {
    return new QueueNotConsumableException(
      `The connection "${this.#context.connection}" runs each job inside its push, so there is nothing to reserve or settle. Use another backend with a worker.`,
    );
  }
}
