import { randomFillSync } from 'node:crypto';

/** Asking the system for random bytes costs the same for a few as for thousands, and more than what most texts are for. */
const pool = Buffer.alloc(4_096);
let next = pool.length;

/** That many random bytes as text, 4,096 at most. */
export function randomText(bytes: number, encoding: 'hex' | 'base64url'): string {
  if (next + bytes > pool.length) {
    randomFillSync(pool);
    next = 0;
  }
  return pool.toString(encoding, next, (next += bytes));
}
