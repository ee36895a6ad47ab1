import { QueueConfigurationException } from '../../../contract/index.js';
import { endsWithin, setDeadline, within } from '../../../internal/deadline.js';
import { AcquireFailed } from './sql-executor.js';
import type { NewConnector } from './pooled/connector.js';
import { CONNECT_TIMEOUT_MS, ServerConnection } from './server-connection.js';

/** A connection that was unused for this long is closed, in milliseconds. */
const IDLE_MS = 30_000;

/**
 * A connection is replaced at this age, in milliseconds. A worker with an empty queue only reads, so it gets no error from
 * a former primary and would otherwise poll that server forever.
 */
const LIFETIME_MS = 300_000;

export interface ConnectionPoolOptions {
  readonly newConnector: NewConnector;
  /** The most connections that are in use at once. */
  readonly size: number;
  /** Runs once on each new connection. */
  setUp(raw: object): Promise<void>;
}

export interface PooledConnection {
  /** The client library's connection. */
  readonly raw: object;
  readonly server: ServerConnection;
  readonly openedAt: number;
  releasedAt: number;
}

interface Waiter {
  readonly timeoutMs: number;
  resolve(connection: PooledConnection): void;
  reject(error: Error): void;
}

/** The queue's connections to a server. They are opened on demand, and callers get them in the order of their requests. */
export class ConnectionPool {
  private readonly opening = new Set<ServerConnection>();
  private readonly inUse = new Set<PooledConnection>();
  private readonly closing = new Set<Promise<void>>();
  private readonly waiters = new Set<Waiter>();
  private idle: PooledConnection[] = [];
  private idleTimer: NodeJS.Timeout | undefined;
  private isClosed = false;
  private onUnused = (): void => undefined;

  constructor(private readonly options: ConnectionPoolOptions) {}

  /** Rejects with `AcquireFailed`: `timeout` when no connection was free in time, `lost` when none can be opened. */
  acquire(timeoutMs: number): Promise<PooledConnection> {
    if (this.isClosed) return Promise.reject(closed());
    const connection = this.takeIdle();
    if (connection !== undefined) return Promise.resolve(connection);
    return new Promise((resolve, reject) => {
      const leaveWith =
        <T>(settle: (result: T) => void) =>
        (result: T): void => {
          cancel();
          this.waiters.delete(waiter);
          settle(result);
        };
      const waiter: Waiter = { timeoutMs, resolve: leaveWith(resolve), reject: leaveWith(reject) };
      const cancel = setDeadline(timeoutMs, () => waiter.reject(timedOut(timeoutMs)));
      this.waiters.add(waiter);
      this.serveWaiters();
    });
  }

  release(connection: PooledConnection): void {
    connection.releasedAt = performance.now();
    if (this.isClosed) this.track(connection.server.end());
    else this.idle.push(connection);
    this.afterUse(connection);
  }

  /** Closes a connection that failed. The idle ones lead to the same server, so they are replaced too. */
  discard(connection: PooledConnection): void {
    this.track(connection.server.destroy());
    this.endIdle(0);
    this.afterUse(connection);
  }

  /** Closes every connection. Those in use get `graceMs` to be released. */
  async close(graceMs: number): Promise<void> {
    this.isClosed = true;
    clearInterval(this.idleTimer);
    for (const waiter of this.waiters) waiter.reject(closed());
    for (const server of this.opening) this.track(server.destroy());
    this.endIdle(0);
    if (this.inUse.size > 0) {
      await endsWithin(graceMs, new Promise<void>((resolve) => (this.onUnused = resolve)));
    }
    for (const { server } of this.inUse) this.track(server.destroy());
    await Promise.all(this.closing);
  }

  private afterUse(connection: PooledConnection): void {
    this.inUse.delete(connection);
    if (this.inUse.size === 0) this.onUnused();
    this.serveWaiters();
  }

  private takeIdle(): PooledConnection | undefined {
    for (let found = this.idle.pop(); found !== undefined; found = this.idle.pop()) {
      if (found.server.isOpen && performance.now() - found.openedAt < LIFETIME_MS) {
        this.inUse.add(found);
        return found;
      }
      this.track(found.server.end());
    }
    return undefined;
  }

  private serveWaiters(): void {
    for (const waiter of this.waiters) {
      const connection = this.takeIdle();
      if (connection === undefined) break;
      waiter.resolve(connection);
    }
    const { opening, waiters, inUse } = this;
    while (opening.size < waiters.size && opening.size + inUse.size < this.options.size) void this.open();
  }

  /** A login continues after its waiter has left, so that a server that is slow to wake up is reached in the end. */
  private async open(): Promise<void> {
    this.idleTimer ??= setInterval(() => this.endIdle(IDLE_MS), IDLE_MS / 10).unref();
    const server = new ServerConnection(this.options.newConnector);
    this.opening.add(server);
    const logIn = async (): Promise<object> => {
      const raw = await server.ready;
      await this.options.setUp(raw);
      return raw;
    };
    try {
      const raw = await within(Math.max(CONNECT_TIMEOUT_MS, this.firstWaiter?.timeoutMs ?? 0), logIn());
      this.opening.delete(server);
      this.release({ raw, server, openedAt: performance.now(), releasedAt: 0 });
    } catch (error) {
      this.opening.delete(server);
      this.track(server.destroy());
      this.firstWaiter?.reject(error instanceof QueueConfigurationException ? error : cannotOpen(error));
      this.serveWaiters();
    }
  }

  private get firstWaiter(): Waiter | undefined {
    return this.waiters.values().next().value;
  }

  private endIdle(unusedMs: number): void {
    const before = performance.now() - unusedMs;
    for (const { server, releasedAt } of this.idle) if (releasedAt <= before) this.track(server.end());
    this.idle = this.idle.filter(({ releasedAt }) => releasedAt > before);
  }

  private track(closing: Promise<void>): void {
    this.closing.add(closing);
    void closing.then(() => this.closing.delete(closing));
  }
}

function closed(): AcquireFailed {
  return new AcquireFailed('lost', 'The connection pool of the queue was closed.');
}

function cannotOpen(cause: unknown): AcquireFailed {
  return new AcquireFailed('lost', 'No connection to the database can be opened.', { cause });
}

function timedOut(timeoutMs: number): AcquireFailed {
  return new AcquireFailed('timeout', `No connection of the queue's pool was free for ${timeoutMs} ms.`);
}
