import { randomFillSync } from 'node:crypto';

/** Random bytes are fetched in bulk, because a call for a few costs as much as a call for thousands. */
const pool = Buffer.alloc(4_096);
let next = pool.length;

/** Returns up to 4,096 random bytes as a string. */
export function randomText(bytes: number, encoding: 'hex' | 'base64url'): string {
  if (next + bytes > pool.length) {
    randomFillSync(pool);
    next = 0;
  }
  return pool.toString(encoding, next, (next += bytes));
}

let stem = '';
let serial = 0;

/** Returns up to 15 characters that no other call in any process returns. It is cheaper than random text, but predictable. */
export function uniqueText(): string {
  if (serial === 0) stem = randomText(9, 'base64url');
  serial = (serial + 1) % 1_000;
  return stem + serial;
}
