import { endsWithin, within } from '../../../internal/deadline.js';
import { randomText } from '../../../internal/random.js';
import { backoffMs } from '../../../internal/time.js';
import { MAY_READ_DEFAULTS, readOnlyExpression } from './pg-read-only.js';
import {
  type Connect,
  CONNECT_TIMEOUT_MS,
  type RawConnection,
  ServerConnection,
} from './server-connection.js';
import type { SqlExecutor, SqlRow } from './sql-executor.js';

/** A standby rejects LISTEN, so the longest delay also bounds the move to a new primary. */
const RECONNECT = { firstMs: 1_000, longestMs: 15_000 };

/** The time between two checks of the connection, and the longest wait for the response to one, in milliseconds. */
const HEARTBEAT_MS = 10_000;

/** How long a test notification is given to arrive on an idle connection, in milliseconds. */
const TEST_NOTIFICATION_MS = 250;

const READ_SESSION = `select pg_backend_pid() as pid, (${MAY_READ_DEFAULTS})::text as may_read_defaults`;

interface ListenerOptions {
  readonly connect: Connect;
  /** Sends the test notification over another connection. */
  readonly executor: SqlExecutor;
  readonly commandTimeoutMs: number;
  /** The connection is not checked more often than this. */
  readonly idlePollSeconds: number;
  readonly channel: string;
  /** Holds a shared lock, by which `notifyIfHeard` knows that the channel has a listener. */
  readonly holdsLock?: boolean;
  /** Called with each payload. It gets null when listening starts, because earlier notifications were missed. */
  onWork(payload: string | null): void;
  /** Called when a pooler turns out to drop notifications. The listener has stopped then. */
  onUndeliverable(): void;
}

interface PgClient extends RawConnection {
  /** The process id that the server gave at the login. Without it, every connection is tested as if it were pooled. */
  readonly processID?: unknown;
  /** Several statements give a list. */
  query(text: string): Promise<PgResult | PgResult[]>;
}

interface PgResult {
  readonly rows: readonly SqlRow[];
}

/**
 * Listens on a channel over a dedicated connection, which is replaced when it fails or goes silent. Nothing waits for the
 * listener, because a worker also polls.
 */
export function listenToPostgres(options: ListenerOptions): { close(): Promise<void> } {
  let isStopped = false;
  /** Ends the current connection, or the delay before the next one. */
  let interrupt = (): void => undefined;
  let failures = 0;

  /** Ends only when the connection is of no more use. */
  async function listen(connection: ServerConnection): Promise<void> {
    const client = (await within(CONNECT_TIMEOUT_MS, connection.ready)) as PgClient;
    const session = await query(client, READ_SESSION, options);
    const isDirect = Number(session?.['pid']) === client.processID;
    if (!isDirect && !(await getsNotifications(client, options))) {
      isStopped = true;
      return options.onUndeliverable();
    }
    client.on('notification', ({ channel, payload }) => {
      if (channel === options.channel && !isStopped) options.onWork(payload ?? '');
    });
    if (options.holdsLock)
      await query(
        client,
        `select pg_advisory_lock_shared(hashtextextended('${options.channel}', 0))`,
        options,
      );
    const subscribe = `listen "${options.channel}"`;
    await query(client, subscribe, options);
    if (!connection.isOpen) return;
    failures = 0;
    options.onWork(null);
    // To listen again changes nothing, so it serves as the heartbeat. The application may have replaced pg's parser of booleans.
    const isReadOnly = readOnlyExpression(isDirect && session?.['may_read_defaults'] === 'true');
    const heartbeat = async (): Promise<void> => {
      const row = await query(client, `${subscribe}; select (${isReadOnly})::text as is_read_only`, options);
      if (row?.['is_read_only'] !== 'true') return;
      // New connections may reach the new primary.
      options.executor.closeIdle?.();
      await connection.end();
    };
    const intervalMs = Math.max(HEARTBEAT_MS, options.idlePollSeconds * 1_000);
    const timer = setInterval(() => void heartbeat().catch(() => connection.destroy()), intervalMs).unref();
    await connection.lost;
    clearInterval(timer);
  }

  async function keepListening(): Promise<void> {
    const connection = new ServerConnection(options.connect);
    interrupt = () => void connection.destroy();
    await Promise.race([listen(connection), connection.lost]).catch(() => undefined);
    await connection.destroy();
    if (isStopped) return;
    failures += 1;
    const timer = setTimeout(() => void (running = keepListening()), backoffMs(failures, RECONNECT)).unref();
    interrupt = () => clearTimeout(timer);
  }

  let running = keepListening();
  return {
    close() {
      isStopped = true;
      interrupt();
      return running;
    },
  };
}

/**
 * A pooler makes up the process id of the login. In transaction mode it also accepts LISTEN and then drops the
 * notifications. The test has its own channel, because its LISTEN stays on a shared server connection.
 */
async function getsNotifications(client: PgClient, options: ListenerOptions): Promise<boolean> {
  const testChannel = `kinetis_test_${randomText(8, 'hex')}`;
  let hasArrived = false;
  const arrival = new Promise<boolean>((resolve) => {
    client.on('notification', ({ channel }) => channel === testChannel && resolve((hasArrived = true)));
  });
  await query(client, `listen ${testChannel}`, options);
  const { executor, commandTimeoutMs } = options;
  await executor.session({ acquireTimeoutMs: commandTimeoutMs }, ({ run }) => run(`notify ${testChannel}`));
  await endsWithin(TEST_NOTIFICATION_MS, arrival);
  // However slow a server is, it sends a waiting notification before its next response.
  await query(client, 'select 1', options);
  await query(client, `unlisten ${testChannel}`, options);
  return hasArrived;
}

/** Returns the first row of the last statement. */
async function query(client: PgClient, sql: string, options: ListenerOptions): Promise<SqlRow | undefined> {
  const result = await within(Math.min(options.commandTimeoutMs, HEARTBEAT_MS), client.query(sql));
  return [result].flat().at(-1)?.rows[0];
}
