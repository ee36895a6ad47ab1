import { QueueConfigurationException } from '../../../contract/index.js';
import { endsWithin, setDeadline, within } from '../../../internal/deadline.js';
import { FreezeWatch } from '../../../internal/freeze.js';
import { InFlight } from '../../../internal/in-flight.js';
import { NoPassword } from '../../../internal/password.js';
import { type Connect, CONNECT_TIMEOUT_MS, ServerConnection } from './server-connection.js';
import { AcquireFailed, cannotConnect } from './sql-executor.js';

/** A connection that was unused for this long is closed, in milliseconds. */
const IDLE_MS = 30_000;

/** A connection is replaced at this age, in milliseconds, in case its host name has moved to another server. */
const LIFETIME_MS = 300_000;

/** The same on a read-only server. It may be a former primary, whose host name is about to move and whose answers are stale. */
const READ_ONLY_LIFETIME_MS = 5_000;

export interface PooledConnection {
  /** The driver's connection. */
  readonly raw: object;
  readonly server: ServerConnection;
  readonly openedAt: number;
  releasedAt: number;
  /** When a result last showed whether the server is read-only, or else when the connection was opened. */
  observedAt: number;
  isReadOnly: boolean;
  /** How many freezes the process had had when this connection was opened or last pinged. */
  freezes: number;
}

interface Waiter {
  readonly timeoutMs: number;
  resolve(connection: PooledConnection): void;
  reject(error: Error): void;
}

/** The queue's connections to a server. They are opened on demand, and callers get them in the order of their requests. */
export class ConnectionPool {
  readonly freezes = new FreezeWatch();
  readonly #size: number;
  readonly #connect: Connect;
  readonly #opening = new Set<ServerConnection>();
  readonly #inUse = new Set<PooledConnection>();
  readonly #closing = new InFlight();
  readonly #waiters = new Set<Waiter>();
  #idle: PooledConnection[] = [];
  #idleTimer: NodeJS.Timeout | undefined;
  #isClosed = false;
  #onUnused = (): void => undefined;

  constructor(size: number, connect: Connect) {
    this.#size = size;
    this.#connect = connect;
  }

  /** Rejects with `AcquireFailed`: `timeout` when no connection was free in time, `lost` when none can be opened. */
  acquire(timeoutMs: number): Promise<PooledConnection> {
    if (this.#isClosed) return Promise.reject(closed());
    const connection = this.#takeIdle();
    if (connection !== undefined) return Promise.resolve(connection);
    return new Promise((resolve, reject) => {
      const leaveWith =
        <T>(settle: (result: T) => void) =>
        (result: T): void => {
          cancel();
          this.#waiters.delete(waiter);
          settle(result);
        };
      const waiter: Waiter = { timeoutMs, resolve: leaveWith(resolve), reject: leaveWith(reject) };
      const cancel = setDeadline(timeoutMs, () => waiter.reject(this.#timeoutError(timeoutMs)));
      this.#waiters.add(waiter);
      this.#serveWaiters();
    });
  }

  release(connection: PooledConnection): void {
    connection.releasedAt = performance.now();
    if (this.#isClosed) void this.#closing.track(connection.server.end());
    else this.#idle.push(connection);
    this.#afterUse(connection);
  }

  /** Closes a connection that failed. The idle ones lead to the same server, so they are replaced too. */
  discard(connection: PooledConnection): void {
    void this.#closing.track(connection.server.destroy());
    this.#endIdle(0);
    this.#afterUse(connection);
  }

  closeIdle(): void {
    this.#endIdle(0);
  }

  /** Closes every connection. Those in use get `graceMs` to be released. */
  async close(graceMs: number): Promise<void> {
    this.#isClosed = true;
    clearInterval(this.#idleTimer);
    this.freezes.close();
    for (const waiter of this.#waiters) waiter.reject(closed());
    for (const server of this.#opening) void this.#closing.track(server.destroy());
    this.#endIdle(0);
    if (this.#inUse.size > 0)
      await endsWithin(graceMs, new Promise<void>((resolve) => (this.#onUnused = resolve)));
    for (const { server } of this.#inUse) void this.#closing.track(server.destroy());
    await this.#closing.ended();
  }

  #timeoutError(timeoutMs: number): AcquireFailed {
    const lacksPassword =
      this.#inUse.size === 0 && [...this.#opening].some((server) => server.awaitsPassword);
    if (lacksPassword) return cannotConnect(new NoPassword());
    return new AcquireFailed('timeout', `No connection of the queue was free within ${timeoutMs} ms.`);
  }

  #afterUse(connection: PooledConnection): void {
    this.#inUse.delete(connection);
    if (this.#inUse.size === 0) this.#onUnused();
    this.#serveWaiters();
  }

  #takeIdle(): PooledConnection | undefined {
    for (let found = this.#idle.pop(); found !== undefined; found = this.#idle.pop()) {
      if (isUsable(found)) {
        this.#inUse.add(found);
        return found;
      }
      void this.#closing.track(found.server.end());
    }
    return undefined;
  }

  #serveWaiters(): void {
    for (const waiter of this.#waiters) {
      const connection = this.#takeIdle();
      if (connection === undefined) break;
      waiter.resolve(connection);
    }
    while (this.#opening.size < Math.min(this.#waiters.size, this.#size - this.#inUse.size))
      void this.#open();
  }

  /** A login continues after its waiter has left, so that a server that is slow to wake up is reached in the end. */
  async #open(): Promise<void> {
    this.#idleTimer ??= setInterval(() => this.#endIdle(IDLE_MS), IDLE_MS / 10).unref();
    const server = new ServerConnection(this.#connect);
    const freezes = this.freezes.count();
    this.#opening.add(server);
    try {
      const raw = await within(Math.max(CONNECT_TIMEOUT_MS, this.#firstWaiter?.timeoutMs ?? 0), server.ready);
      this.#opening.delete(server);
      const openedAt = performance.now();
      this.release({
        raw,
        server,
        openedAt,
        releasedAt: 0,
        observedAt: openedAt,
        isReadOnly: false,
        freezes,
      });
    } catch (error) {
      this.#opening.delete(server);
      void this.#closing.track(server.destroy());
      const cause = server.awaitsPassword ? new NoPassword() : error;
      this.#firstWaiter?.reject(cause instanceof QueueConfigurationException ? cause : cannotConnect(cause));
      this.#serveWaiters();
    }
  }

  get #firstWaiter(): Waiter | undefined {
    return this.#waiters.values().next().value;
  }

  #endIdle(unusedMs: number): void {
    const before = performance.now() - unusedMs;
    for (const { server, releasedAt } of this.#idle)
      if (releasedAt <= before) void this.#closing.track(server.end());
    this.#idle = this.#idle.filter(({ releasedAt }) => releasedAt > before);
  }
}

/** A connection that was not observed for a long time has been idle for most of it, and its server may have been replaced. */
function isUsable({ server, openedAt, observedAt, isReadOnly }: PooledConnection): boolean {
  const now = performance.now();
  const lifetimeMs = isReadOnly ? READ_ONLY_LIFETIME_MS : LIFETIME_MS;
  return server.isOpen && now - openedAt < lifetimeMs && now - observedAt < IDLE_MS;
}

function closed(): AcquireFailed {
  return new AcquireFailed('lost', "The queue's connection pool was closed.");
}
