import { endsWithin } from '../../../internal/deadline.js';
import { NotificationThrottle } from '../../../internal/notifier.js';
import type { SqlClient } from '../sql-client.js';
import type { SqlSettings } from '../sql.options.js';

/** The limit of a notification. The names that do not fit are left out. */
const MAX_BYTES = 7_999;
/** A name has up to 200 characters, so a listener knows that a notification of this length may lack some. */
const FULL_BYTES = MAX_BYTES - 200;
const CLOSE_TIMEOUT_MS = 1_000;

/** Implements `StateStore.listen()` on PostgreSQL. Workers do not listen on this channel, because it names every finished job. */
export class WriteNotifications {
  readonly #client: SqlClient;
  readonly #channel: string;
  /** PostgreSQL commits only one transaction with a NOTIFY at a time, so it is not part of the write. */
  readonly #throttle = new NotificationThrottle(() => this.#send(), 5);
  /** A worker that has its next jobs will soon have more to report. */
  readonly #busyThrottle = new NotificationThrottle(() => this.#send(), 50);
  readonly #listeners = new Set<{ close(): Promise<void> }>();
  #isEnabled: boolean;
  #names = '';
  #isSending = false;

  constructor(client: SqlClient, { tables, notify }: SqlSettings) {
    this.#client = client;
    this.#channel = `${tables.prefix}results`;
    this.#isEnabled = notify;
  }

  get isAvailable(): boolean {
    return this.#isEnabled && this.#client.opened?.listenOn !== undefined;
  }

  notify(names: readonly string[], isBusy: boolean): void {
    if (names.length === 0 || !this.isAvailable) return;
    for (const name of names) if (this.#names.length + name.length <= MAX_BYTES) this.#names += `\n${name}`;
    (isBusy ? this.#busyThrottle : this.#throttle).notify(this.#channel);
  }

  async listen(onWritten: (names: readonly string[] | null) => void, signal: AbortSignal): Promise<void> {
    const { listenOn } = await this.#client.database();
    if (listenOn === undefined || !this.#isEnabled || signal.aborted) return;
    const listener = listenOn(this.#channel, (message) => {
      if (message !== null) onWritten(message.split('\n'));
      if (message === null || message.length >= FULL_BYTES) onWritten(null);
    });
    this.#listeners.add(listener);
    signal.addEventListener(
      'abort',
      () => void listener.close().then(() => this.#listeners.delete(listener)),
    );
  }

  async close(): Promise<void> {
    this.#isEnabled = false;
    await endsWithin(
      CLOSE_TIMEOUT_MS,
      Promise.all([this.#throttle, this.#busyThrottle, ...this.#listeners].map((each) => each.close())),
    );
  }

  /** One is in flight at a time, so that slow notifications cannot use up the pool. */
  async #send(): Promise<void> {
    if (this.#isSending || this.#names === '') return;
    this.#isSending = true;
    const message = this.#names.slice(1);
    this.#names = '';
    await this.#client
      .session(async (session, dialect) => dialect.notifyIfHeard?.(session, this.#channel, message))
      .catch(() => undefined);
    this.#isSending = false;
    if (this.#names !== '' && this.#isEnabled) this.#throttle.notify(this.#channel);
  }
}
