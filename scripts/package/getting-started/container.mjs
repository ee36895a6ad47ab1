import { readFileSync } from 'node:fs';
import { Terminal } from './terminal.mjs';

const UNSHARE = 'unshare --user --map-root-user --pid --fork --mount-proc --kill-child --';

const quoted = (word) => `'${word.replaceAll("'", String.raw`'\''`)}'`;

/**
 * Runs a command as process 1 of its own namespace, as a container does. Process 1 ignores the signals that it does not
 * handle, and its exit kills the other processes. This needs `unshare` and user namespaces.
 */
export class Container extends Terminal {
  constructor(words, options) {
    super(`exec ${UNSHARE} ${words.map(quoted).join(' ')}`, options);
  }

  /** Sends SIGTERM to process 1 from outside, as a container runtime does. */
  terminate() {
    const child = readFileSync(`/proc/${this.pid}/task/${this.pid}/children`, 'utf8').trim();
    if (!/^\d+$/.test(child)) throw new Error(`Expected one child of unshare, but got "${child}".`);
    process.kill(Number(child), 'SIGTERM');
  }
}
