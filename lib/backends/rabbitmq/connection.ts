import { ConnectionFailed, QueueUnavailableException } from '../../contract/index.js';
import { within } from '../../internal/deadline.js';
import { FreezeWatch } from '../../internal/freeze.js';
import { InFlight } from '../../internal/in-flight.js';
import { importPeer, type Peer } from '../../internal/peer.js';
import { backoffMs, sleep } from '../../internal/time.js';
import { importDriver } from '../import-driver.js';
import type { BrokerAddress } from './address.js';
import { type FailedHost, INTERNAL_ERROR, NoConnection, replyCodeOf } from './errors.js';
import type { RabbitMqSettings } from './rabbitmq.options.js';
import { type OpenSocket, Session } from './session.js';

type AmqpLib = Pick<typeof import('amqplib'), 'connect'>;

const DEFAULT_HEARTBEAT_SECONDS = 20;

const AMQPLIB: Peer = {
  name: 'amqplib',
  supported: '^0.10 || ^1 || ^2',
  neededBy: 'rabbitmq()',
  Exception: QueueUnavailableException,
};

/** Loads amqplib. Throws `QueueUnavailableException` if it is missing or unsupported. */
export function importAmqpLib(): Promise<AmqpLib> {
  return importPeer(AMQPLIB, () => importDriver('amqplib'));
}

/** A connection to the broker that opens at first use, and again at the first use after it was lost. */
export class Connection {
  #opening: Promise<Session> | undefined;
  /** The value of `#opening`, once it has one. */
  #session: Session | undefined;
  #freezes = new FreezeWatch();
  readonly #requests = new InFlight();
  #closing: Promise<void> | undefined;
  #isClosed = false;
  #cancelOpening = new AbortController();
  /** The index of the host that last accepted a connection. It is tried first. */
  #lastHost = 0;

  constructor(
    readonly settings: RabbitMqSettings,
    readonly warn: (message: string) => void,
  ) {}

  get isBlocked(): boolean {
    return typeof this.#session?.alarm === 'string';
  }

  /** Rejects with `NoConnection` if no host can be reached. */
  session(): Promise<Session> {
    const checking = this.#freezes.afterFreeze(async () =>
      this.#session?.dropIfDead(() => this.#requests.ended()),
    );
    return checking === undefined ? this.#connect() : checking.then(() => this.#connect());
  }

  #connect(): Promise<Session> {
    if (this.#isClosed) {
      return Promise.reject(
        new ConnectionFailed(
          'The RabbitMQ connection is closed, so nothing was sent. Use the queue before the application shuts down.',
        ),
      );
    }
    if (this.#opening !== undefined) return this.#opening;
    const forget = (): void => {
      if (this.#opening === opening) this.#opening = this.#session = undefined;
    };
    const opening = this.#open(forget);
    opening.then((session) => this.#opening === opening && (this.#session = session), forget);
    return (this.#opening = opening);
  }

  /**
   * RabbitMQ ends a connection with an internal error if it reads or purges a quorum queue that is still starting. The
   * request is then repeated for up to `confirmTimeoutMs`.
   */
  async whenStarted<T>(request: (session: Session) => Promise<T>): Promise<T> {
    let giveUpAt: number | undefined;
    for (let tries = 1; ; tries += 1) {
      const session = await this.session();
      try {
        return await this.#requests.track(request(session));
      } catch (error) {
        if (replyCodeOf(session.error) !== INTERNAL_ERROR) throw error;
        giveUpAt ??= performance.now() + this.settings.confirmTimeoutMs;
        if (!(await waitForQueueStart(tries, giveUpAt))) throw session.error;
      }
    }
  }

  /** Allows connecting again after `close()`. */
  reopen(): void {
    if (this.#isClosed) this.#freezes = new FreezeWatch();
    this.#isClosed = false;
  }

  /** A second call waits for the first one to finish. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#freezes.close();
    this.#cancelOpening.abort();
    this.#cancelOpening = new AbortController();
    if (this.#opening !== undefined) {
      this.#closing = this.#opening.then(
        (session) => session.close(),
        () => undefined,
      );
      this.#opening = this.#session = undefined;
    }
    await this.#closing;
  }

  async #open(onClose: () => void): Promise<Session> {
    const cancelled = this.#cancelOpening.signal;
    const amqplib = await importAmqpLib();
    const hosts = [...this.settings.addresses.entries()];
    const tried: FailedHost[] = [];
    for (const [index, address] of [...hosts.slice(this.#lastHost), ...hosts.slice(0, this.#lastHost)]) {
      if (cancelled.aborted) break;
      try {
        const socket = await openSocket(amqplib, address, this.settings, cancelled);
        this.#lastHost = index;
        return new Session(socket, this.settings, onClose, this.warn);
      } catch (reason) {
        tried.push({ address, reason });
      }
    }
    throw new NoConnection(tried);
  }
}

async function openSocket(
  amqplib: AmqpLib,
  address: BrokerAddress,
  { tls, heartbeatSeconds, connectTimeoutMs, connectionName }: RabbitMqSettings,
  cancelled: AbortSignal,
): Promise<OpenSocket> {
  const socket = new AbortController();
  const destroy = (): void => socket.abort();
  const heartbeat = heartbeatSeconds ?? address.heartbeatSeconds ?? DEFAULT_HEARTBEAT_SECONDS;
  const socketOptions = {
    ...tls,
    // Frames are small, so Nagle's algorithm would delay them by about 40 ms.
    noDelay: true,
    keepAlive: true,
    // amqplib's own timeout would count a blocked event loop.
    timeout: 0,
    signal: socket.signal,
    clientProperties: { connection_name: connectionName },
  };
  // The default frame size of amqplib before 0.10.6 is too small for the headers of a failed job, and for RabbitMQ 4.1.
  const opening = amqplib.connect({ ...address, heartbeat, frameMax: 131_072 }, socketOptions);
  cancelled.addEventListener('abort', destroy);
  try {
    const client = await within(connectTimeoutMs, opening, (late) => late.on('error', () => undefined));
    return { client, destroy };
  } catch (error) {
    destroy();
    throw error;
  } finally {
    cancelled.removeEventListener('abort', destroy);
  }
}

/**
 * While one connection declares a quorum queue, others see the queue before its process runs. How long that lasts depends
 * on the broker's disk. Returns false at once if the wait would end after `giveUpAt`, on the monotonic clock.
 */
export async function waitForQueueStart(tries: number, giveUpAt: number): Promise<boolean> {
  const delayMs = backoffMs(tries, { firstMs: 50, longestMs: 800 });
  return performance.now() + delayMs < giveUpAt && sleep(delayMs);
}
