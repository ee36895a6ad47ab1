// A factory of ioredis clients or options creates its inline functions anew in each call, so they are never identical.
import { onlyTimesReconnect } from '../../backends/redis/reconnect-functions.js';
import { settingsKey } from '../../internal/settings-key.js';
import { warnOnce } from '../names/errors.js';

/** Settings of ioredis with the same key can share their sockets. */
export function sharingKey(settings: object): string {
  return settingsKey(settings, onlyTimesReconnect);
}

/** The functions that keep a connection from being shared. */
export class UnsharedFunctions {
  readonly #byOption = new Map<string, unknown>();
  /** It is the same for settings that differ only in the identity of functions. */
  readonly #likeness: string;

  constructor(settings: object) {
    this.#likeness = settingsKey(settings, (name, value) => {
      if (!onlyTimesReconnect(name)) this.#byOption.set(name, value);
      return true;
    });
  }

  /** Warns if nothing but these functions keeps the two connections apart. */
  warnIfApartFrom(other: UnsharedFunctions): void {
    if (other.#likeness !== this.#likeness) return;
    for (const [name, value] of this.#byOption) {
      if (other.#byOption.get(name) === value) continue;
      warnOnce(
        `The option ${name} is a new function in each connection, so queues and workers cannot share their ` +
          'sockets, and each polls by itself. Define the function once, and reuse it.',
      );
    }
  }
}
