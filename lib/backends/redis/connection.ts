import type { Cluster, Command, Redis } from 'ioredis';
import { DeadlineExceeded, setSocketDeadline } from '../../internal/deadline.js';
import { FreezeWatch } from '../../internal/freeze.js';
import { InFlight } from '../../internal/in-flight.js';
import { NoPassword } from '../../internal/password.js';
import { NO_SENTINEL_PASSWORD } from './credentials.js';
import { FailFast } from './fail-fast.js';
import { importIoRedis, openClient, type RedisClient, unsupportedIoRedis } from './open-client.js';
import type { RedisSettings } from './redis.options.js';
import { ReplicaWatch } from './replica-watch.js';
import {
  DatabaseNotSelected,
  isFromReplica,
  isReply,
  isSelectRejected,
  isTimeout,
  NoResponse,
  withoutArguments,
} from './server-errors.js';
import { type IoRedis, Sockets } from './sockets.js';

export type Argument = string | Buffer | number;

/**
 * Only a `call` or a `write` may fail fast. Giving up on a reserve or a settlement would leave its jobs stalled. A replica may
 * answer a `call`, and rejects the others.
 */
export type Purpose = 'call' | 'write' | 'reserve' | 'settlement';

/** See `BuiltInBackend.readsAtOnce`. A push on the same socket waits for these reads. */
export const READS_AT_ONCE = 100;

/** Replaces an abandoned command, so that the replies still match their commands. */
const PING = '*1\r\n$4\r\nPING\r\n';

interface Opened {
  readonly ioredis: IoRedis;
  readonly client: RedisClient;
  readonly failFast: FailFast | undefined;
  /**
   * The commands that wait until the client is ready. The offline queue of ioredis would also keep abandoned commands, for
   * as long as a cluster or all sentinels are down.
   */
  readonly waiting: Set<{ send(): void; fail(): void }>;
}

interface CommandState {
  /** Its bytes were written to a socket, and no reply says that they had no effect. */
  isSent: boolean;
  isAbandoned: boolean;
  /** The socket that it was last written to. */
  socket?: object;
  /** The last error reply, if the command was not written again since. */
  errorReply?: Error | undefined;
}

/**
 * Connects on first use and sends each command at most once. A command that timed out before it was written is never sent.
 * Rejects with `NoResponse`, or with the `ReplyError` of ioredis if the server returned an error.
 */
export class RedisConnection {
  /** Called when later commands may reach another server, or one that has restarted. */
  onServerChange = (): unknown => undefined;
  readonly replicaWatch = new ReplicaWatch({
    readInfo: () => this.#sendLater(this.#freezes.checking, 'info', ['replication'], 'call'),
    reconnect: () => this.#retireClient(),
  });
  readonly #settings: RedisSettings;
  readonly #onFailure: ((error: unknown) => void) | undefined;

  readonly #sockets: Sockets;
  readonly #inFlight = new InFlight();
  readonly #freezes = new FreezeWatch();
  #opening: Promise<Opened> | undefined;
  #opened: Opened | undefined;
  /** The commands that wait for the client to be created or for a check of the sockets. */
  #deferred = 0;
  #client: RedisClient | undefined;
  #lastError: unknown;
  #isClosed = false;

  /** `onFailure` is called with the error of each command that fails. */
  constructor(settings: RedisSettings, onFailure?: (error: unknown) => void) {
    this.#settings = settings;
    this.#onFailure = onFailure;
    this.#sockets = new Sockets(settings.commandTimeoutMs, settings.impatience.connectTimeoutMs);
  }

  /** Strings in the reply are buffers. Every command but a settlement waits for the checks that are due. */
  send(name: string, args: readonly Argument[], purpose: Purpose = 'call'): Promise<unknown> {
    const checking = purpose === 'settlement' ? undefined : this.#checksBefore(purpose);
    // No command may overtake one that waits.
    if (checking !== undefined || this.#opened === undefined || this.#deferred > 0 || this.#isClosed)
      return this.#sendLater(checking, name, args, purpose);
    return this.#inFlight.track(this.#dispatch(this.#opened, name, args, purpose));
  }

  /** The sockets are checked after a freeze, and the server before a call that a former primary would answer. A cluster redirects that call. */
  #checksBefore(purpose: Purpose): Promise<unknown> | undefined {
    const ofSockets = this.#freezes.afterFreeze(this.#checkSockets);
    const { replicaWatch } = this;
    const client = this.#opened?.client;
    const isDue = purpose === 'call' && client?.status === 'ready' && !client.isCluster && replicaWatch.isDue;
    const ofServer = isDue ? replicaWatch.check() : replicaWatch.checking;
    return ofSockets && ofServer ? Promise.all([ofSockets, ofServer]) : (ofServer ?? ofSockets);
  }

  /** The commands in flight still get their replies. */
  #retireClient(): void {
    const client = this.#opened?.client;
    if (client === undefined || this.#isClosed) return;
    this.#opening = this.#opened = this.#client = undefined;
    void this.#inFlight.ended().then(() => client.disconnect());
  }

  async #sendLater(
    checking: Promise<unknown> | undefined,
    name: string,
    args: readonly Argument[],
    purpose: Purpose,
  ): Promise<unknown> {
    this.#deferred += 1;
    try {
      if (checking !== undefined) await checking;
      return this.#inFlight.track(this.#dispatch(await this.#open(), name, args, purpose));
    } finally {
      this.#deferred -= 1;
    }
  }

  /** For a library or a scan that needs the client itself. */
  async client(): Promise<RedisClient> {
    return (await this.#open()).client;
  }

  /** Returns a separate client, which the caller disconnects. On a cluster it goes to a random node. */
  async newSubscriber(): Promise<Redis> {
    const { client, ioredis } = await this.#open();
    if (!client.isCluster) return openClient(ioredis, this.#settings.source, this.#sockets) as Redis;
    // The subscriber that a cluster client has built in ignores our options, so nothing would watch its socket.
    if (client.status === 'wait') client.connect().catch(() => undefined);
    const nodes = client.status === 'ready' ? (client as Cluster).nodes('master') : [];
    const node = nodes[Math.floor(Math.random() * nodes.length)];
    if (node === undefined) throw new NoResponse(false, this.#lastError);
    return this.#sockets.watchLogin(node.duplicate({ retryStrategy: null }));
  }

  /** Waits for the commands in flight, which takes `commandTimeoutMs` at most, and then destroys every socket. */
  async close(): Promise<void> {
    this.#freezes.close();
    // The commands that wait for a check count as in flight.
    const checks = [this.#freezes.checking, this.replicaWatch.checking].filter((each) => each !== undefined);
    if (checks.length > 0) await Promise.allSettled(checks);
    this.#isClosed = true;
    await this.#opening?.catch(() => undefined);
    await this.#inFlight.ended();
    this.#client?.disconnect();
    await this.#sockets.close();
  }

  readonly #checkSockets = async (): Promise<void> => {
    const client = this.#client;
    if (client === undefined) return;
    const nodes = client.isCluster ? (client as Cluster).nodes() : [client as Redis];
    const failFast = client.status === 'ready' ? this.#opened?.failFast : undefined;
    await Promise.all(nodes.map((node) => this.#sockets.dropIfDead(node, () => this.#inFlight.ended())));
    // A socket that died during a freeze says nothing about the server.
    if (failFast) failFast.isFirstAttempt = true;
  };

  #open(): Promise<Opened> {
    if (this.#isClosed)
      return Promise.reject(new NoResponse(false, new Error('This queue connection was closed.')));
    this.#opening ??= this.#createClient().catch((error: unknown) => {
      this.#opening = undefined;
      throw error;
    });
    return this.#opening;
  }

  async #createClient(): Promise<Opened> {
    const ioredis = await importIoRedis();
    const client = (this.#client = openClient(ioredis, this.#settings.source, this.#sockets));
    const waiting: Opened['waiting'] = new Set();
    const release = (action: 'send' | 'fail'): void => {
      const commands = [...waiting];
      waiting.clear();
      for (const command of commands) command[action]();
    };
    const failFast = this.#settings.impatience.failsFast
      ? new FailFast(client, this.#sockets, this.#settings)
      : undefined;
    let timedOut = false;
    // After a rejected SELECT, ioredis would go on in database 0, where other applications may have jobs too.
    let isOnOtherDatabase = false;
    // ioredis prints an error that has no listener. It becomes the cause of the next command that fails.
    for (const event of ['error', 'node error']) {
      client.on(event, (error: unknown) => {
        if (isOnOtherDatabase) return;
        isOnOtherDatabase = isSelectRejected(error);
        this.#lastError = isOnOtherDatabase ? new DatabaseNotSelected(error) : withoutArguments(error);
        if (isOnOtherDatabase) {
          release('fail');
          client.disconnect();
        }
        timedOut ||= isTimeout(error) && !this.#isConnectTimeout(error);
      });
    }
    client.on(NO_SENTINEL_PASSWORD, (error: NoPassword) => {
      if (client.status === 'ready') return;
      this.#lastError = error;
      release('fail');
    });
    const serverChanged = (): void => void this.onServerChange();
    client.on('close', serverChanged).on('end', serverChanged);
    // The nodes of a cluster connect by themselves. One that stays away must not cause a call for each failed attempt.
    client.on('+node', (node: Redis) =>
      node.once('ready', () => {
        serverChanged();
        node.once('close', serverChanged);
      }),
    );
    client.on('connecting', () => (timedOut = false));
    client.on('ready', () => {
      if (isOnOtherDatabase) return;
      this.#lastError = undefined;
      timedOut = false;
      this.replicaWatch.connected();
      release('send');
    });
    // Some timers of ioredis and Node also fire after a blocked event loop. Commands then wait for the next attempt.
    client.on('close', () => timedOut || release('fail'));
    // The client has stopped reconnecting, so the next command gets a new one.
    client.on('end', () => {
      if (this.#client === client) this.#opening = this.#opened = undefined;
      release('fail');
    });
    return (this.#opened = { ioredis, client, failFast, waiting });
  }

  #isConnectTimeout(error: unknown): boolean {
    return (
      error instanceof DeadlineExceeded && error.timeoutMs === this.#settings.impatience.connectTimeoutMs
    );
  }

  #dispatch(opened: Opened, name: string, args: readonly Argument[], purpose: Purpose): Promise<unknown> {
    const { ioredis, client, waiting } = opened;
    const failFast = purpose === 'call' || purpose === 'write' ? opened.failFast : undefined;
    const outage = failFast?.outage();
    if (outage !== undefined) return Promise.reject(new NoResponse(false, this.#lastError ?? outage));
    const { commandTimeoutMs } = this.#settings;
    return new Promise((resolve, reject) => {
      const state: CommandState = { isSent: false, isAbandoned: false };
      // The constructor flattens its arguments, which is slow.
      const isScript = name === 'evalsha' && args.every((each) => typeof each !== 'object');
      const command = new ioredis.Command(name, isScript ? [] : [...args], { replyEncoding: null });
      if (isScript) command.args = args.map(String);
      const end = (): void => {
        state.isAbandoned = true;
        cancelDeadline();
        cancelWatch?.();
      };
      const fail = (cause: unknown): void => {
        end();
        const error = state.errorReply ?? new NoResponse(state.isSent, cause);
        reject(error);
        if (isFromReplica(error)) this.replicaWatch.observe(true);
        this.#onFailure?.(error);
      };
      const expire = (error: Error): void => {
        waiting.delete(entry);
        fail(Object.assign(error, { cause: this.#lastError }));
      };
      const cancelDeadline = setSocketDeadline(commandTimeoutMs, () =>
        expire(new DeadlineExceeded(commandTimeoutMs)),
      );
      const cancelWatch = failFast?.watch(state, expire);
      command.promise.then(
        (reply: unknown) => {
          end();
          if (purpose !== 'call') this.replicaWatch.observe(false);
          // Otherwise ioredis writes commands without toWritable(), and a sent push would be reported as not sent. No push
          // gets that far, because the command that registers its queue fails here first.
          if (state.isSent) resolve(detach(command, reply));
          else reject(unsupportedIoRedis('Command.toWritable()'));
        },
        (error: unknown) => fail(this.#causeOf(withoutArguments(error))),
      );
      const entry = {
        send(): void {
          try {
            sendTracked(client, command, state);
          } catch (error) {
            end();
            reject(error);
          }
        },
        fail: () => fail(this.#lastError ?? new Error('The connection was closed.')),
      };
      // The "ready" event comes a tick after the status, and the waiting commands must go first.
      if (client.status === 'ready' && waiting.size === 0) return entry.send();
      waiting.add(entry);
      if (client.status === 'wait') client.connect().catch(() => undefined);
    });
  }

  /** ioredis says only that it flushed its queue. The error of the connection says why. */
  #causeOf(error: unknown): unknown {
    if (error instanceof NoPassword) return error;
    const isSpecific = error instanceof Error && (isReply(error) || 'code' in error);
    return isSpecific ? error : (this.#lastError ?? error);
  }
}

/** V8 puts some functions of a command straight into its old space, so whatever it holds waits for a full collection. */
function detach(command: Command, reply: unknown): unknown {
  command.args = [];
  return Array.isArray(reply) ? reply.splice(0) : reply;
}

/** Sends a command and keeps its `state` up to date. */
function sendTracked(client: RedisClient, command: Command, state: CommandState): void {
  const { toWritable } = command;
  command.toWritable = (socket) => {
    if (state.isAbandoned) return PING;
    state.isSent = true;
    state.socket = socket;
    state.errorReply = undefined;
    return toWritable.call(command, socket);
  };
  client.sendCommand(command);
  // A cluster client has replaced `reject` by now, to follow redirections. A redirected command was not applied, so its
  // outcome is known even if the next node is never reached.
  const { reject } = command;
  command.reject = (error) => {
    if (state.isSent && isReply(error)) {
      state.isSent = false;
      state.errorReply = error;
    }
    reject.call(command, error);
  };
}
