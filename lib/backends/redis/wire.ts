import type { Cluster, Command, Redis } from 'ioredis';
import { InFlight } from '../../internal/in-flight.js';
import { DeadlineExceeded, setDeadline } from '../../internal/deadline.js';
import { Gate } from './gate.js';
import { importIoRedis, type IoRedis, unsupportedIoRedis } from './import-ioredis.js';
import { openClient, type RedisClient } from './open-client.js';
import type { RedisSettings } from './redis.options.js';
import { isReply } from './reply-errors.js';
import { Sockets } from './sockets.js';
import { WireFailed } from './wire-failed.js';
import { withoutArguments } from './without-arguments.js';

export type WireArgument = string | Buffer | number;

interface Open {
  readonly client: RedisClient;
  readonly gate: Gate;
  readonly ioredis: IoRedis;
}

/** What goes in place of a command that nobody waits for any more, so that replies stay in step. */
const IN_ITS_PLACE = '*1\r\n$4\r\nPING\r\n';

/** How far a command came. */
interface CommandState {
  /** Its bytes were handed to a socket, and no answer says that they had no effect. */
  sent: boolean;
  /** Nobody waits for it any more. */
  givenUp: boolean;
  /** The error that the server answered last, if nothing was sent since. */
  refusal?: Error | undefined;
}

/** A command of ioredis that notes when it is written, and is not written when it was given up on. */
type NotingCommand = new (name: string, args: readonly WireArgument[], state: CommandState) => Command;

/** One class for all commands of an ioredis, which is there only at run time. */
const noting = new WeakMap<IoRedis['Command'], NotingCommand>();

function notingCommandOf({ Command }: IoRedis): NotingCommand {
  class Noting extends Command {
    constructor(
      name: string,
      args: readonly WireArgument[],
      private readonly state: CommandState,
    ) {
      // ioredis copies them.
      super(name, args as WireArgument[], { replyEncoding: null });
    }

    override toWritable(socket: object): string | Buffer {
      if (this.state.givenUp) return IN_ITS_PLACE;
      this.state.sent = true;
      this.state.refusal = undefined;
      return super.toWritable(socket);
    }
  }
  noting.set(Command, Noting);
  return Noting;
}

/**
 * What is answered with an error was not applied. On a cluster that may be a redirection: what the command then waits for
 * may never come, and its outcome is known all the same.
 */
function noteRefusals(command: Command, state: CommandState): void {
  const reject = command.reject;
  command.reject = (error) => {
    if (state.sent && isReply(error)) {
      state.sent = false;
      state.refusal = error;
    }
    reject.call(command, error);
  };
}

/**
 * The way to the server: opened at first use, bounded in its waits, shut by `close()`. It knows of each command whether
 * its bytes were handed to a socket, and a command that was given up on before is never sent.
 *
 * Rejects with `WireFailed` when no answer came, and with ioredis' `ReplyError` when the server answered an error.
 */
export class Wire {
  private opening: Promise<Open> | undefined;
  private client: RedisClient | undefined;
  private closed = false;
  private lastTrouble: unknown;
  private readonly inFlight = new InFlight();
  private readonly sockets: Sockets;
  /** Called with the error of each command that fails. */
  onFailure: (error: unknown) => void = () => undefined;

  constructor(private readonly settings: RedisSettings) {
    this.sockets = new Sockets(settings.commandTimeoutMs);
  }

  /** Sends a command once. The reply's texts are buffers. */
  async send(name: string, args: readonly WireArgument[]): Promise<unknown> {
    const open = await this.open();
    return this.inFlight.track(this.dispatch(open, name, args));
  }

  /** A separate connection for a subscriber, which the caller disconnects. On a cluster it goes to a random node. */
  async another(): Promise<Redis> {
    const { client, ioredis } = await this.open();
    if (!client.isCluster) return openClient(ioredis, this.settings.source, this.sockets) as Redis;
    // The subscriber that a cluster client has built in ignores our options, so nothing would watch its socket.
    if (client.status === 'wait') client.connect().catch(() => undefined);
    const nodes = client.status === 'ready' ? (client as Cluster).nodes('master') : [];
    const node = nodes[Math.floor(Math.random() * nodes.length)];
    if (node === undefined) throw new WireFailed(false, { cause: this.lastTrouble });
    return this.sockets.watchLogin(node.duplicate({ retryStrategy: null }));
  }

  /** Waits for the commands in flight, which takes `commandTimeoutMs` at most, and then destroys every socket. */
  async close(): Promise<void> {
    this.closed = true;
    await this.opening?.catch(() => undefined);
    await this.inFlight.ended();
    this.client?.disconnect();
    await this.sockets.close();
  }

  private open(): Promise<Open> {
    if (this.closed) {
      return Promise.reject(
        new WireFailed(false, { cause: new Error('This connection of the queue was closed.') }),
      );
    }
    this.opening ??= this.openNow().catch((error: unknown) => {
      this.opening = undefined;
      throw error;
    });
    return this.opening;
  }

  private async openNow(): Promise<Open> {
    const ioredis = await importIoRedis();
    const client = openClient(ioredis, this.settings.source, this.sockets);
    // ioredis prints what nobody listens to; what matters of it is the cause of the next command that fails.
    for (const event of ['error', 'node error']) {
      client.on(event, (error: unknown) => (this.lastTrouble = withoutArguments(error)));
    }
    client.on('ready', () => (this.lastTrouble = undefined));
    // By its options it tries no longer. The next command has another one.
    client.once('end', () => {
      if (this.client === client) this.opening = undefined;
    });
    this.client = client;
    return { client, gate: new Gate(client), ioredis };
  }

  private dispatch(
    { client, gate, ioredis }: Open,
    name: string,
    args: readonly WireArgument[],
  ): Promise<unknown> {
    const { commandTimeoutMs } = this.settings;
    return new Promise((resolve, reject) => {
      const state: CommandState = { sent: false, givenUp: false };
      const Noting = noting.get(ioredis.Command) ?? notingCommandOf(ioredis);
      const command = new Noting(name, args, state);
      const end = (): void => {
        state.givenUp = true;
        cancelDeadline();
      };
      const fail = (cause: unknown): void => {
        end();
        const error = state.refusal ?? new WireFailed(state.sent, { cause });
        reject(error);
        this.onFailure(error);
      };
      const cancelDeadline = setDeadline(commandTimeoutMs, () => {
        takeBack();
        fail(Object.assign(new DeadlineExceeded(commandTimeoutMs), { cause: this.lastTrouble }));
      });
      command.promise.then(
        (reply: unknown) => {
          end();
          // Otherwise ioredis writes commands without toWritable(), and a sent push would be reported as not sent. No push
          // gets that far, because the command that registers its queue fails here first.
          if (state.sent) resolve(reply);
          else reject(unsupportedIoRedis('Command.toWritable()'));
        },
        (error: unknown) => fail(this.causeOf(withoutArguments(error))),
      );
      const takeBack = gate.pass({
        send() {
          try {
            client.sendCommand(command);
            noteRefusals(command, state);
          } catch (error) {
            end();
            reject(error);
          }
        },
        refuse: () => fail(this.lastTrouble ?? new Error('The connection was closed.')),
      });
    });
  }

  /** ioredis says only that it flushed its queue; the error of the connection says why. */
  private causeOf(error: unknown): unknown {
    const says = error instanceof Error && (isReply(error) || 'code' in error);
    return says ? error : (this.lastTrouble ?? error);
  }
}
