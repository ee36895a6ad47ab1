// A factory of ioredis clients or options creates its inline functions anew in each call, so they are never identical.
import { settingsKey } from '../../internal/settings-key.js';
import { warnOnce } from '../names/errors.js';

/** These only say when a socket reconnects. Any other function can choose the server or the login by what it has captured. */
const TIMING = new Set([
  'retryStrategy',
  'reconnectOnError',
  'clusterRetryStrategy',
  'clusterNodeRetryStrategy',
  'sentinelRetryStrategy',
  'sentinelReconnectStrategy',
]);

/** Settings of ioredis with the same key can share their sockets. */
export function sharingKey(settings: object): string {
  return settingsKey(settings, (name) => TIMING.has(name));
}

/** The functions that keep a connection from being shared. */
export class UnsharedFunctions {
  readonly #byOption = new Map<string, unknown>();
  /** It is the same for settings that differ only in the identity of functions. */
  readonly #likeness: string;

  constructor(settings: object) {
    this.#likeness = settingsKey(settings, (name, value) => {
      if (!TIMING.has(name)) this.#byOption.set(name, value);
      return true;
    });
  }

  /** Warns if nothing but these functions keeps the two connections apart. */
  warnIfApartFrom(other: UnsharedFunctions | undefined): void {
    if (other === undefined || other.#likeness !== this.#likeness) return;
    for (const [name, value] of this.#byOption) {
      if (other.#byOption.get(name) === value) continue;
      warnOnce(
        `The Redis option ${name} is a new function in each connection, so queues and workers cannot share their ` +
          'sockets, and each polls by itself. Define the function once, and reuse it.',
      );
    }
  }
}
