// `commandTimeoutMs` decides when a socket is dead. The programs of BullMQ ask ioredis to give up on a command much sooner.
// With so short a limit on sockets, a slow login would never finish, and a worker would lose the jobs of a slow reserve.
import type { Redis } from 'ioredis';
import { DeadlineExceeded, setSocketDeadline } from '../../internal/deadline.js';
import type { RedisClient } from './open-client.js';
import type { RedisSettings } from './redis.options.js';
import type { Sockets } from './sockets.js';

/** After data has arrived, a command gets at least this share of its timeout, because the event loop may have been blocked. */
const SHORTEST_SHARE = 0.1;

/** Decides when the commands of one client give up early. */
export class FailFast {
  /** As in BullMQ, commands wait for the first attempt to connect. */
  isFirstAttempt = true;
  /** The socket on which a command last timed out. */
  #silence: { readonly socket: object | undefined; readonly at: number; readonly error: Error } | undefined;

  constructor(
    private readonly client: RedisClient,
    private readonly sockets: Sockets,
    private readonly settings: RedisSettings,
  ) {
    client.on('close', () => (this.isFirstAttempt = false));
  }

  /** Returns an error if the server is known to be away, so that a command should not be sent. */
  outage(): Error | undefined {
    const silence = this.#silence;
    const socket = this.#socket;
    if (socket && silence?.socket === socket && this.sockets.heardAt(socket) < silence.at)
      return silence.error;
    if (this.client.status === 'ready' || this.isFirstAttempt) return undefined;
    // An application that sees its own client ready expects calls to work, and this client is about to follow.
    const { source } = this.settings;
    if (source.kind === 'client' && source.client.status === 'ready') return undefined;
    return new Error('The connection was lost.');
  }

  /**
   * Calls `expired` when the socket of a command has received nothing for `silenceMs`, unless the returned function cancels
   * it first. A server that still replies to earlier commands is only busy.
   */
  watch(command: { readonly socket?: object }, expired: (error: Error) => void): (() => void) | undefined {
    const { silenceMs } = this.settings.impatience;
    if (silenceMs === undefined) return undefined;
    let cancel: () => void;
    const wait = (ms: number): void => {
      const since = performance.now();
      cancel = setSocketDeadline(ms, () => check(since));
    };
    const check = (since: number): void => {
      if (this.isFirstAttempt && this.client.status === 'connecting') return wait(silenceMs);
      const socket = command.socket ?? this.#socket;
      const heardAt = socket ? this.sockets.heardAt(socket) : -Infinity;
      const now = performance.now();
      if (heardAt > since) return wait(Math.max(heardAt + silenceMs - now, silenceMs * SHORTEST_SHARE));
      this.#silence = { socket, at: now, error: new DeadlineExceeded(silenceMs) };
      expired(this.#silence.error);
    };
    wait(silenceMs);
    return () => cancel();
  }

  /** A cluster has none of its own. */
  get #socket(): object | undefined {
    return (this.client as Partial<Redis>).stream;
  }
}
