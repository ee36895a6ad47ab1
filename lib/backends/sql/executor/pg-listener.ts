import { randomText } from '../../../internal/random.js';
import { endsWithin, within } from '../../../internal/deadline.js';
import type { NewConnector } from './pooled/connector.js';
import { CONNECT_TIMEOUT_MS, ServerConnection } from './server-connection.js';

/** Pauses before a lost connection is made again, in milliseconds: the first, and the longest. */
const FIRST_PAUSE_MS = 1_000;
const LONGEST_PAUSE_MS = 30_000;

/** The time between two checks of the connection, and the longest wait for the response to one, in milliseconds. */
const HEARTBEAT_MS = 10_000;

/** How long a test notification is given to arrive on an idle connection, in milliseconds. */
const TEST_NOTIFICATION_MS = 250;

export interface ListenOptions {
  readonly channel: string;
  onMessage(payload: string): void;
  /** Called each time that the channel is heard from then on; what was sent before may have been missed. */
  onListening(): void;
  /** Called when a pooler turns out to drop notifications. The listener has stopped then. */
  onUndeliverable?(): void;
}

export interface ListenHandle {
  /** Stops to listen and ends the connection; resolves when it has ended. */
  close(): Promise<void>;
}

export interface ListenerParts {
  readonly newConnector: NewConnector;
  readonly commandTimeoutMs: number;
  /** Sends a notification over another connection. */
  notify(channel: string): Promise<unknown>;
}

/** A client of pg, as far as it is used here. */
interface PgClient {
  /** The process id that the server gave at the login. Without it, every connection is tested as if it were pooled. */
  readonly processID?: unknown;
  query(text: string): Promise<{ readonly rows: readonly { readonly pid?: unknown }[] }>;
  on(event: 'notification', listener: (message: { channel: string; payload?: string }) => void): unknown;
}

/**
 * Listens on a channel over a dedicated connection. One that fails or goes silent is replaced after 1 second, doubling to
 * 30. Nothing waits for the listener, because a worker also polls.
 */
export class PgListener implements ListenHandle {
  private readonly done: Promise<void>;
  private isStopped = false;
  private pauseMs = FIRST_PAUSE_MS;
  /** Ends the current wait. */
  private interrupt = (): void => undefined;

  constructor(
    private readonly parts: ListenerParts,
    private readonly options: ListenOptions,
  ) {
    this.done = this.keepListening();
  }

  close(): Promise<void> {
    this.isStopped = true;
    this.interrupt();
    return this.done;
  }

  private async keepListening(): Promise<void> {
    while (!this.isStopped) {
      const connection = new ServerConnection(this.parts.newConnector);
      await this.untilClosed(Promise.race([this.listen(connection), connection.lost]));
      await connection.destroy();
      if (this.isStopped) return;
      let timer: NodeJS.Timeout | undefined;
      await this.untilClosed(new Promise((resolve) => (timer = setTimeout(resolve, this.pauseMs).unref())));
      clearTimeout(timer);
      this.pauseMs = Math.min(this.pauseMs * 2, LONGEST_PAUSE_MS);
    }
  }

  /** Ends only when the connection is of no more use. */
  private async listen(connection: ServerConnection): Promise<void> {
    const { options } = this;
    const client = (await within(CONNECT_TIMEOUT_MS, connection.ready)) as PgClient;
    if (!(await this.getsNotifications(client))) {
      this.isStopped = true;
      return options.onUndeliverable?.();
    }
    client.on('notification', ({ channel, payload }) => {
      if (channel === options.channel && !this.isStopped) options.onMessage(payload ?? '');
    });
    const listen = `listen "${options.channel.replaceAll('"', '""')}"`;
    await this.query(client, listen);
    if (!connection.isOpen) return;
    this.pauseMs = FIRST_PAUSE_MS;
    options.onListening();
    // To listen again changes nothing, so it serves as the heartbeat.
    await new Promise((_, reject) => {
      const timer = setInterval(() => void this.query(client, listen).catch(reject), HEARTBEAT_MS).unref();
      void connection.lost.then(() => clearInterval(timer));
    });
  }

  /**
   * A pooler makes up the process id of the login. In transaction mode it also accepts LISTEN and then drops the
   * notifications. The test has a channel of its own, because its LISTEN stays on a shared server connection.
   */
  private async getsNotifications(client: PgClient): Promise<boolean> {
    const { rows } = await this.query(client, 'select pg_backend_pid() as pid');
    if (Number(rows[0]?.pid) === client.processID) return true;
    const testChannel = `kinetis_test_${randomText(8, 'hex')}`;
    let hasArrived = false;
    const arrival = new Promise<boolean>((resolve) => {
      client.on('notification', ({ channel }) => channel === testChannel && resolve((hasArrived = true)));
    });
    await this.query(client, `listen ${testChannel}`);
    await this.parts.notify(testChannel);
    await endsWithin(TEST_NOTIFICATION_MS, arrival);
    // However slow a server is, it sends a waiting notification before its next response.
    await this.query(client, 'select 1');
    await this.query(client, `unlisten ${testChannel}`);
    return hasArrived;
  }

  private query(client: PgClient, sql: string): ReturnType<PgClient['query']> {
    return within(Math.min(this.parts.commandTimeoutMs, HEARTBEAT_MS), client.query(sql));
  }

  /** Resolves when the work has ended, with or without an error, or when the listener is closed. */
  private untilClosed(work: Promise<unknown>): Promise<void> {
    return new Promise((resolve) => {
      this.interrupt = resolve;
      work.then(
        () => resolve(),
        () => resolve(),
      );
    });
  }
}
