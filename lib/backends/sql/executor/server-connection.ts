import type { EventEmitter } from 'node:events';
import type { Duplex } from 'node:stream';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { endsWithin } from '../../../internal/deadline.js';
import { type Connector, type NewConnector, unsupported } from './pooled/connector.js';

/** How long the server gets to respond to a login, in milliseconds. */
export const CONNECT_TIMEOUT_MS = 10_000;

/** How long the server gets to respond to a logout, in milliseconds. */
const LOGOUT_TIMEOUT_MS = 1_000;

/** One connection to a database server. It owns its socket, so it can be closed in any state. */
export class ServerConnection {
  /** Resolves with the client library's connection after the login. */
  readonly ready: Promise<object>;
  /** Resolves when the connection has failed or is being closed. */
  readonly lost: Promise<void>;
  private readonly connector: Promise<Connector>;
  private socket: Duplex | undefined;
  private abort = (): void => undefined;
  private isLost = false;
  private markLost = (): void => undefined;
  private closing: Promise<void> | undefined;

  constructor(newConnector: NewConnector) {
    this.lost = new Promise((resolve) => {
      this.markLost = () => {
        this.isLost = true;
        resolve();
      };
    });
    this.connector = newConnector({
      keep: (socket, abort) => this.keep(socket, abort),
      onLost: (listener) => void this.lost.then(listener),
    });
    this.ready = this.connect();
  }

  get isOpen(): boolean {
    return !this.isLost && this.socket?.destroyed === false;
  }

  /** Logs out of an idle connection, so that the server does not log an aborted one. Never rejects. */
  end(): Promise<void> {
    return this.isOpen ? (this.closing ??= this.free()) : this.destroy();
  }

  /** Closes the socket at once. A running statement rejects, and the server rolls back an open transaction. Never rejects. */
  destroy(): Promise<void> {
    if (this.closing !== undefined) return this.closing;
    this.markLost();
    this.abort();
    // The client library must see the error first. After a logout it would ignore it, and never reject the statement.
    return (this.closing = nextIteration().then(() => this.free()));
  }

  private async connect(): Promise<object> {
    const connector = await this.connector;
    if (this.isLost) throw new Error('The connection was closed before it was opened.');
    const raw = await connector.connect().catch((error: unknown) => {
      // knex has removed its listeners by now, so a socket error would become an uncaught exception in mysql2.
      this.abort = () => this.socket?.destroy();
      throw error;
    });
    // An error event without a listener would end the process.
    (raw as EventEmitter).on('error', this.markLost);
    (raw as EventEmitter).on('end', this.markLost);
    // knex removes all listeners after a logout, while mysql2 may still be compressing a packet that it then fails to send.
    Reflect.set(raw, 'removeAllListeners', () => raw);
    if (this.socket === undefined) throw unsupported('database driver ignores its `stream` option');
    return raw;
  }

  private keep(socket: Duplex, abort: (socket: Duplex) => void): Duplex {
    this.socket?.destroy();
    this.socket = socket.on('error', () => undefined);
    this.abort = () => abort(socket);
    // The client library has not added its listeners yet.
    if (this.isLost) setImmediate(this.abort);
    return socket;
  }

  private async free(): Promise<void> {
    this.markLost();
    const logOut = async (): Promise<void> => {
      const raw = await this.ready.catch(() => undefined);
      await (await this.connector).end(raw);
    };
    await endsWithin(LOGOUT_TIMEOUT_MS, logOut());
    this.socket?.destroy();
  }
}
