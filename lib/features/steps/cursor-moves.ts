// The crash limit starts again when a job has made progress, so the next worker must know whether a crashed one moved a cursor.
// It cannot compare ciphertexts, which differ after each write. A plain hash would let anyone check a guess of a cursor, and a
// keyed one differs between workers with different keys. So the delivery that writes the cursors counts the move itself.
import type { StoredResult } from '../../contract/index.js';
import { decryptResult, type Keyring } from '../../encryption/index.js';
import { PURPOSES } from './encrypted-steps.js';
import type { Run } from './run-record.js';

/** Compares the cursors that one delivery stores with those that it has found. */
export class CursorMoves {
  /** The idempotency keys of the cursors that differ now. */
  readonly #moved = new Set<string>();

  constructor(
    private readonly keyring: Keyring,
    private readonly found: Run | null,
  ) {}

  /** Returns the `cursorMoves` to store with a cursor. A handler that starts over and ends where it was has moved nothing. */
  after(key: string, plain: StoredResult): Run['cursorMoves'] {
    const { cursors, cursorMoves } = this.found ?? {};
    const before = cursors?.[key] && decryptResult(this.keyring, PURPOSES.cursor, cursors[key]);
    if (before && isSame(before, plain)) this.#moved.delete(key);
    else this.#moved.add(key);
    return this.#moved.size === 0 ? cursorMoves : (cursorMoves ?? 0) + 1;
  }
}

function isSame(a: StoredResult, b: StoredResult): boolean {
  return JSON.stringify([a.result, a.exactResult]) === JSON.stringify([b.result, b.exactResult]);
}
