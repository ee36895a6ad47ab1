import { endsWithin } from '../../internal/deadline.js';
import { NotificationThrottle, Notifier } from '../../internal/notifier.js';
import type { SqlClient } from './sql-client.js';

/** How long `close()` waits for the last notifications to be sent. */
const CLOSE_TIMEOUT_MS = 1_000;

const UNDELIVERABLE =
  'sql(): notifications do not reach this worker, probably because it connects through a pooler in transaction mode. It ' +
  'polls every second instead. Connect it directly to PostgreSQL for faster pickup, or set `notify: false` ' +
  '(QUEUE_DB_NOTIFY=false) to turn this warning off.';

type Listener = { close(): Promise<void> } | undefined;

/**
 * Wakes idle workers when a queue has new jobs: those of this process, and on PostgreSQL also those of others. A lost
 * notification delays a job until the next poll.
 */
export class Notifications {
  /** Wakes the workers of this process. */
  readonly local = new Notifier();
  /** PostgreSQL commits only one transaction with a NOTIFY at a time. */
  readonly #throttle = new NotificationThrottle((queue) => this.#send(queue), 10);
  readonly #client: SqlClient;
  readonly #warn: (message: string) => void;
  #isEnabled: boolean;
  #listening: Promise<Listener> | undefined;

  constructor(client: SqlClient, isEnabled: boolean, warn: (message: string) => void) {
    this.#client = client;
    this.#isEnabled = isEnabled;
    this.#warn = warn;
  }

  /** Starts to listen in the background, unless it has started. */
  listen(): void {
    if (this.#isEnabled) this.#listening ??= this.#startListening();
  }

  /** Wakes the workers of all processes. */
  notify(queue: string): void {
    this.local.notify(queue);
    this.publish(queue);
  }

  /** Wakes the workers of other processes. */
  publish(queue: string): void {
    if (this.#isEnabled) this.#throttle.notify(queue);
  }

  /** Returns the queues that the caller must notify itself, in the transaction that stores their jobs. */
  claim(queues: Iterable<string>): ReadonlySet<string> {
    return this.#throttle.claim(this.#isEnabled ? queues : []);
  }

  /** Sends the notifications that were held back, and stops listening. */
  async close(): Promise<void> {
    const stopped = this.#listening?.then((listener) => listener?.close());
    await endsWithin(CLOSE_TIMEOUT_MS, Promise.all([this.#throttle.close(), stopped]));
  }

  async #send(queue: string): Promise<void> {
    const { dialect } = await this.#client.database();
    if (dialect.notify === undefined) this.#isEnabled = false;
    else await this.#client.session(async (session) => dialect.notify?.(session, queue));
  }

  async #startListening(): Promise<Listener> {
    try {
      const { listen } = await this.#client.database();
      return listen?.(
        (queue) => (queue === null ? this.local.notifyAll() : this.local.notify(queue)),
        () => this.#warn(UNDELIVERABLE),
      );
    } catch {
      // The database is unreachable. The next wait tries again.
      this.#listening = undefined;
      return undefined;
    }
  }
}
