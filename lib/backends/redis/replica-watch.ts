import { READ_ONLY_CHECK_MS, type ReadOnlyWatch } from '../../contract/index.js';
import { infoField } from './info.js';
import { isReply, NoResponse } from './server-errors.js';

interface Watched {
  /** Sends `INFO replication`, ahead of the commands that wait for the check. */
  readInfo(): Promise<unknown>;
  /** Makes later commands use a new connection. */
  reconnect(): void;
}

/** Knows whether a connection is to a replica. A write shows that. A replica answers reads, so those need a check from time to time. */
export class ReplicaWatch implements ReadOnlyWatch {
  isReadOnly = false;
  observedAt = performance.now();
  /** They have connections of their own, which must move too. */
  readonly subscriptions = new Set<{ reconnect(): void }>();
  /** The check that is in flight. */
  checking: Promise<void> | undefined;

  constructor(private readonly connection: Watched) {}

  get isDue(): boolean {
    return performance.now() - this.observedAt >= READ_ONLY_CHECK_MS;
  }

  /** A new connection has reached the server that has the host name now, so its first reads need no check. */
  connected(): void {
    this.observedAt = performance.now();
  }

  observe(isReadOnly: boolean): void {
    // On the way back too: a subscription may have reconnected just before the host name moved.
    if (isReadOnly || this.isReadOnly) for (const each of this.subscriptions) each.reconnect();
    this.isReadOnly = isReadOnly;
    this.observedAt = performance.now();
  }

  /** Rejects with `NoResponse`, as the commands that wait for it must. They were never sent. */
  check(): Promise<void> {
    return (this.checking ??= this.#check());
  }

  async #check(): Promise<void> {
    let info = '';
    try {
      info = String(await this.connection.readInfo());
    } catch (error) {
      // A server that forbids or lacks the command counts as a primary.
      if (!isReply(error)) throw error instanceof NoResponse ? new NoResponse(false, error.cause) : error;
    } finally {
      this.checking = undefined;
    }
    this.observe(infoField(info, 'role') === 'slave' && infoField(info, 'slave_read_only') !== '0');
    if (this.isReadOnly) this.connection.reconnect();
  }
}
