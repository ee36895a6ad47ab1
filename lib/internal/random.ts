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
