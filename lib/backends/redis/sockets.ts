import { setMaxListeners } from 'node:events';
import { connect, type NetConnectOpts, type Socket } from 'node:net';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { connect as connectTls, TLSSocket } from 'node:tls';
import type { AbstractConnector, Redis, RedisOptions as ClientOptions } from 'ioredis';
import { DeadlineExceeded, setSocketDeadline } from '../../internal/deadline.js';
import { responds } from '../../internal/freeze.js';
import { backoffMs } from '../../internal/time.js';
import { isReply } from './server-errors.js';

export type IoRedis = Pick<
  typeof import('ioredis'),
  'Redis' | 'Cluster' | 'Command' | 'AbstractConnector' | 'SentinelConnector'
>;

/**
 * Leaves CLIENT SETINFO and CLIENT MAINT_NOTIFICATIONS out of a login, because the documented ACL forbids both. After a
 * maintenance notification, ioredis 6.2 would also move to a socket that `Sockets` does not watch.
 */
export const PLAIN_LOGIN = { disableClientInfo: true, maintNotifications: 'disabled' } as const;

/** The value of ioredis' option `Connector`, which opens the sockets of a client. */
type ConnectorClass = new (options: unknown) => Connector;

declare class Connector extends AbstractConnector {
  connect(emit: (type: string, error: Error) => void): Promise<Socket>;
}

declare class SentinelConnector extends Connector {
  readonly options: ClientOptions;
  readonly failoverDetector: { cleanup(): void } | null;
  connectToSentinel(endpoint: unknown, options?: ClientOptions): Redis;
}

/**
 * Owns every socket that ioredis opens for the queue, including those to sentinels and cluster nodes. It replaces the
 * timeouts of ioredis, which count a blocked event loop against the server, and can close the sockets in any state.
 */
export class Sockets {
  readonly #open = new Set<Socket>();
  readonly #timeoutMs: number;
  readonly #connectTimeoutMs: number;
  readonly #heardAt = new WeakMap<object, number>();
  readonly #closing = new AbortController();
  readonly closed: AbortSignal = this.#closing.signal;

  constructor(timeoutMs: number, connectTimeoutMs = timeoutMs) {
    this.#connectTimeoutMs = Math.min(connectTimeoutMs, timeoutMs);
    this.#timeoutMs = timeoutMs;
    setMaxListeners(0, this.closed);
  }

  /** Returns the options that put a client's sockets under this object's control. */
  optionsFor(ioredis: IoRedis, given: ClientOptions = {}) {
    const Base =
      given.Connector ?? (given.sentinels ? this.#sentinelConnector(ioredis) : directConnector(ioredis));
    return {
      Connector: this.#watching(Base),
      connectTimeout: 0,
      socketTimeout: undefined,
      commandTimeout: undefined,
    };
  }

  /** Returns the `performance.now()` at which the socket connected or last received data. */
  heardAt(socket: object): number {
    return this.#heardAt.get(socket) ?? -Infinity;
  }

  /** Limits each login of the client. A socket that is dropped between two replies of a login would look idle. */
  watchLogin(client: Redis): Redis {
    let cancel: (() => void) | undefined;
    client.on('connect', () => {
      const { stream } = client;
      cancel = setSocketDeadline(this.#timeoutMs, () =>
        stream.destroy(new DeadlineExceeded(this.#timeoutMs)),
      );
    });
    for (const event of ['ready', 'close']) client.on(event, () => cancel?.());
    return client;
  }

  /** Pings a connected client. If it does not respond, this destroys its socket and waits until ioredis has noticed. */
  async dropIfDead(client: Redis, requestsEnded: () => Promise<void>): Promise<void> {
    const { status, stream } = client;
    if (status !== 'ready' && status !== 'connect') return;
    const ping = client.ping().catch((error: unknown) => isReply(error) || Promise.reject(error));
    if (await responds(ping, requestsEnded)) return;
    if (this.#open.has(stream)) await new Promise((end) => stream.once('close', end).destroy());
    // A command that waited for a connection would fail with the events that follow.
    await nextIteration();
  }

  /** Destroys all sockets, and any that ioredis opens later. */
  async close(): Promise<void> {
    this.#closing.abort();
    await Promise.all(
      [...this.#open].map((socket) => new Promise((end) => socket.once('close', end).destroy())),
    );
  }

  #watching(Base: ConnectorClass): ConnectorClass {
    const watch = (socket: Socket): void => this.#watch(socket);
    return class extends Base {
      override async connect(emit: (type: string, error: Error) => void): Promise<Socket> {
        const socket = await super.connect(emit);
        watch(socket);
        // disconnect() would start a timer that waits for a closed socket to close.
        socket.once('close', () => this.stream === socket && Reflect.deleteProperty(this, 'stream'));
        return socket;
      }
    };
  }

  /** Destroys the socket if it does not connect in time, or if it receives nothing after a write. */
  #watch(socket: Socket): void {
    if (this.closed.aborted) socket.destroy();
    if (socket.destroyed) return;
    let cancel: (() => void) | undefined;
    const expectData = (timeoutMs = this.#timeoutMs): void => {
      cancel ??= setSocketDeadline(timeoutMs, () => socket.destroy(new DeadlineExceeded(timeoutMs)));
    };
    const stopWaiting = (): void => {
      cancel?.();
      cancel = undefined;
    };
    const write = socket.write.bind(socket) as (...args: unknown[]) => boolean;
    socket.write = (...args: unknown[]) => {
      if (!socket.destroyed) expectData();
      return write(...args);
    };
    if (socket.connecting) expectData(this.#connectTimeoutMs);
    const connected = socket instanceof TLSSocket ? 'secureConnect' : 'connect';
    for (const event of [connected, 'data', 'close']) socket.on(event, stopWaiting);
    for (const event of [connected, 'data'])
      socket.on(event, () => this.#heardAt.set(socket, performance.now()));
    this.#open.add(socket);
    socket.once('close', () => this.#open.delete(socket));
  }

  /** ioredis has no option for the connections to the sentinels themselves. */
  #sentinelConnector(ioredis: IoRedis): ConnectorClass {
    const Base = ioredis.SentinelConnector as unknown as new (options: unknown) => SentinelConnector;
    const own = { ...PLAIN_LOGIN, Connector: this.#watching(directConnector(ioredis)) };
    const watchLogin = (client: Redis): Redis => this.watchLogin(client);
    return class extends Base {
      override async connect(emit: (type: string, error: Error) => void): Promise<Socket> {
        // Each connection to the master starts a failover detector. An old one would abort the search for the next master,
        // or keep its sockets after the client has ended.
        return (await super.connect(emit)).once('close', () => this.failoverDetector?.cleanup());
      }

      override connectToSentinel(endpoint: unknown, options?: ClientOptions): Redis {
        const sentinel = watchLogin(super.connectToSentinel(endpoint, { ...options, ...own }));
        // Only the connections of the failover detector have this option.
        const isDetector = options !== undefined && 'retryStrategy' in options;
        return isDetector ? listenForFailover(sentinel, this.options.name) : sentinel;
      }
    };
  }
}

const DETECTOR_RECONNECT = { firstMs: 100, longestMs: 2_000 };

/** Makes a connection of ioredis' failover detector harmless if its sentinel is down, forbids it, or has other masters. */
function listenForFailover(sentinel: Redis, master: string | undefined): Redis {
  // ioredis prints an error that has no listener, and leaves a failure to subscribe again unhandled.
  sentinel.on('error', () => undefined);
  sentinel.options.autoResubscribe = false;
  // By default, ioredis would miss a failover in the minute after a sentinel has restarted.
  sentinel.options.retryStrategy = (attempt) => backoffMs(attempt, DETECTOR_RECONNECT);
  sentinel.on('ready', () => void sentinel.subscribe('+switch-master').catch(() => undefined));
  const emit = sentinel.emit.bind(sentinel);
  sentinel.emit = (event, ...args: unknown[]) => {
    const isOtherMaster = event === 'message' && !String(args[1]).startsWith(`${master} `);
    return !isOtherMaster && emit(event, ...args);
  };
  return sentinel;
}

/** Connects to one server. ioredis does not export its own class for this. */
function directConnector({ AbstractConnector: Base }: IoRedis): ConnectorClass {
  return class extends Base {
    readonly #options: ClientOptions;

    constructor(options: unknown) {
      super((options as ClientOptions).disconnectTimeout ?? 0);
      this.#options = options as ClientOptions;
    }

    async connect(): Promise<Socket> {
      const { path, host, port, family, tls } = this.#options;
      const address = (path ? { path } : { host, port, family }) as NetConnectOpts;
      this.stream = tls ? connectTls({ ...address, ...Object(tls) }) : connect(address);
      this.stream.once('error', (error) => (this.firstError = error));
      return this.stream;
    }
  };
}
