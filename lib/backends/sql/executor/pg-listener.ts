import { endsWithin, within } from '../../../internal/deadline.js';
import { randomText } from '../../../internal/random.js';
import { backoffMs } from '../../../internal/time.js';
import {
  type Connect,
  CONNECT_TIMEOUT_MS,
  type RawConnection,
  ServerConnection,
} from './server-connection.js';
import type { SqlExecutor } from './sql-executor.js';

const RECONNECT = { firstMs: 1_000, longestMs: 30_000 };

/** The time between two checks of the connection, and the longest wait for the response to one, in milliseconds. */
const HEARTBEAT_MS = 10_000;

/** How long a test notification is given to arrive on an idle connection, in milliseconds. */
const TEST_NOTIFICATION_MS = 250;

interface ListenerOptions {
  readonly connect: Connect;
  /** Sends the test notification over another connection. */
  readonly executor: SqlExecutor;
  readonly commandTimeoutMs: number;
  readonly channel: string;
  /** Called with each payload. It gets null when listening starts, because earlier notifications were missed. */
  onWork(payload: string | null): void;
  /** Called when a pooler turns out to drop notifications. The listener has stopped then. */
  onUndeliverable(): void;
}

interface PgClient extends RawConnection {
  /** The process id that the server gave at the login. Without it, every connection is tested as if it were pooled. */
  readonly processID?: unknown;
  query(text: string): Promise<{ readonly rows: readonly { readonly pid?: unknown }[] }>;
}

/**
 * Listens on a channel over a dedicated connection, which is replaced when it fails or goes silent. Nothing waits for the
 * listener, because a worker also polls.
 */
export class PgListener {
  readonly #options: ListenerOptions;
  readonly #done: Promise<void>;
  #isStopped = false;
  #failures = 0;
  /** Ends the current wait. */
  #interrupt = (): void => undefined;

  constructor(options: ListenerOptions) {
    this.#options = options;
    this.#done = this.#keepListening();
  }

  /** Resolves when the connection has ended. */
  close(): Promise<void> {
    this.#isStopped = true;
    this.#interrupt();
    return this.#done;
  }

  async #keepListening(): Promise<void> {
    while (!this.#isStopped) {
      const connection = new ServerConnection(this.#options.connect);
      await this.#untilClosed(Promise.race([this.#listen(connection), connection.lost]));
      await connection.destroy();
      if (this.#isStopped) return;
      this.#failures += 1;
      const delayMs = backoffMs(this.#failures, RECONNECT);
      let timer: NodeJS.Timeout | undefined;
      await this.#untilClosed(new Promise((resolve) => (timer = setTimeout(resolve, delayMs).unref())));
      clearTimeout(timer);
    }
  }

  /** Ends only when the connection is of no more use. */
  async #listen(connection: ServerConnection): Promise<void> {
    const options = this.#options;
    const client = (await within(CONNECT_TIMEOUT_MS, connection.ready)) as PgClient;
    if (!(await this.#getsNotifications(client))) {
      this.#isStopped = true;
      return options.onUndeliverable();
    }
    client.on('notification', ({ channel, payload }) => {
      if (channel === options.channel && !this.#isStopped) options.onWork(payload ?? '');
    });
    const listen = `listen "${options.channel}"`;
    await this.#query(client, listen);
    if (!connection.isOpen) return;
    this.#failures = 0;
    options.onWork(null);
    // To listen again changes nothing, so it serves as the heartbeat.
    await new Promise((_, reject) => {
      const timer = setInterval(() => void this.#query(client, listen).catch(reject), HEARTBEAT_MS).unref();
      void connection.lost.then(() => clearInterval(timer));
    });
  }

  /**
   * A pooler makes up the process id of the login. In transaction mode it also accepts LISTEN and then drops the
   * notifications. The test has its own channel, because its LISTEN stays on a shared server connection.
   */
  async #getsNotifications(client: PgClient): Promise<boolean> {
    const { rows } = await this.#query(client, 'select pg_backend_pid() as pid');
    if (Number(rows[0]?.pid) === client.processID) return true;
    const testChannel = `kinetis_test_${randomText(8, 'hex')}`;
    let hasArrived = false;
    const arrival = new Promise<boolean>((resolve) => {
      client.on('notification', ({ channel }) => channel === testChannel && resolve((hasArrived = true)));
    });
    await this.#query(client, `listen ${testChannel}`);
    const { executor, commandTimeoutMs } = this.#options;
    await executor.session({ acquireTimeoutMs: commandTimeoutMs }, ({ run }) => run(`notify ${testChannel}`));
    await endsWithin(TEST_NOTIFICATION_MS, arrival);
    // However slow a server is, it sends a waiting notification before its next response.
    await this.#query(client, 'select 1');
    await this.#query(client, `unlisten ${testChannel}`);
    return hasArrived;
  }

  #query(client: PgClient, sql: string): ReturnType<PgClient['query']> {
    return within(Math.min(this.#options.commandTimeoutMs, HEARTBEAT_MS), client.query(sql));
  }

  /** Resolves when the work has ended, with or without an error, or when the listener is closed. */
  #untilClosed(work: Promise<unknown>): Promise<void> {
    return new Promise((resolve) => {
      this.#interrupt = resolve;
      void work.catch(() => undefined).then(() => resolve());
    });
  }
}
