import type { EventEmitter } from 'node:events';
import type { Duplex } from 'node:stream';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { QueueConfigurationException } from '../../../contract/index.js';
import { endsWithin } from '../../../internal/deadline.js';
import { fetchPassword, NoPassword, type PasswordFunction } from '../../../internal/password.js';

/** How long the server gets to respond to a login, in milliseconds. */
export const CONNECT_TIMEOUT_MS = 10_000;

/** How long the server gets to respond to a logout, in milliseconds. */
const LOGOUT_TIMEOUT_MS = 1_000;

/** A connection of pg, mysql2 or mariadb. */
export interface RawConnection extends EventEmitter {
  end(done: () => void): unknown;
}

/** A connection before its login. */
export interface Unconnected extends RawConnection {
  connect(done: (error?: Error | null) => void): unknown;
}

/** The options of a driver. */
export type Options = { readonly [name: string]: unknown };

export interface SocketOwner {
  /** Records the socket of a connection, and returns it. `abort` destroys it in a way that the driver notices. */
  readonly keep: (socket: Duplex, abort: (socket: Duplex) => void) => Duplex;
  /** Resolves when the connection has failed or is being closed. */
  readonly lost: Promise<void>;
  /** Calls a password function. Rejects if the connection was closed meanwhile. */
  readonly fetchPassword: (password: PasswordFunction) => Promise<string>;
}

/** Opens one connection, logs in, and hands its socket to the owner. */
export type Connect = (owner: SocketOwner) => Promise<RawConnection>;

/** One connection to a database server. It owns its socket, so it can be closed in any state. */
export class ServerConnection {
  /** Resolves after the login. */
  readonly ready: Promise<RawConnection>;
  readonly #loss = Promise.withResolvers<void>();
  /** Resolves when the connection has failed or is being closed. */
  readonly lost: Promise<void> = this.#loss.promise;
  awaitsPassword = false;
  #raw: RawConnection | undefined;
  #socket: Duplex | undefined;
  #abort = (): void => undefined;
  #isLost = false;
  #closing: Promise<void> | undefined;

  readonly #markLost = (): void => {
    this.#isLost = true;
    this.#loss.resolve();
  };

  constructor(connect: Connect) {
    this.ready = this.#logIn(connect);
  }

  get isOpen(): boolean {
    return !this.#isLost && this.#socket?.destroyed === false;
  }

  /** Logs out of an idle connection, so that the server does not log an aborted one. Never rejects. */
  end(): Promise<void> {
    return this.isOpen ? (this.#closing ??= this.#logOut()) : this.destroy();
  }

  /** Closes the socket at once. A running statement rejects, and the server rolls back an open transaction. Never rejects. */
  destroy(): Promise<void> {
    if (this.#closing !== undefined) return this.#closing;
    this.#markLost();
    this.#abort();
    return (this.#closing = nextIteration());
  }

  async #logIn(connect: Connect): Promise<RawConnection> {
    const keep: SocketOwner['keep'] = (socket, abort) => this.#keep(socket, abort);
    // A function of the application, such as one for the password, may never return.
    const closed = this.lost.then(() =>
      Promise.reject(new Error('The connection was closed during the login.')),
    );
    const owner: SocketOwner = {
      keep,
      lost: this.lost,
      fetchPassword: (given) => this.#fetchPassword(given),
    };
    const raw = await Promise.race([connect(owner), closed]).catch((error: unknown) => {
      // knex removes its listeners after a failed login, so a socket error would become an uncaught exception in mysql2.
      this.#abort = () => this.#socket?.destroy();
      throw error;
    });
    // An error event without a listener would end the process.
    this.#raw = raw.on('error', this.#markLost).on('end', this.#markLost);
    if (this.#socket !== undefined) return raw;
    raw.end(() => undefined);
    throw new QueueConfigurationException(
      'sql(): the database driver ignores its `stream` option, which the queue needs. Give sql() the `url` of the ' +
        'database, and install a current version of pg or mysql2.',
    );
  }

  async #fetchPassword(given: PasswordFunction): Promise<string> {
    this.awaitsPassword = true;
    const password = await fetchPassword(given).finally(() => (this.awaitsPassword = false));
    if (this.#isLost) throw new NoPassword();
    return password;
  }

  #keep(socket: Duplex, abort: (socket: Duplex) => void): Duplex {
    this.#socket?.destroy();
    this.#socket = socket.on('error', () => undefined);
    this.#abort = () => abort(socket);
    // The driver has not added its listeners yet.
    if (this.#isLost) setImmediate(this.#abort);
    return socket;
  }

  async #logOut(): Promise<void> {
    this.#markLost();
    await endsWithin(LOGOUT_TIMEOUT_MS, new Promise<void>((resolve) => this.#raw?.end(resolve)));
    this.#socket?.destroy();
  }
}
