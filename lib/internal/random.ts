import { randomFillSync } from 'node:crypto';
import { startupSnapshot } from 'node:v8';
import { flatText } from './flat-text.js';

/** Random bytes are fetched in bulk, because a call for a few costs as much as a call for thousands. */
const pool = Buffer.alloc(4_096);
let next = pool.length;

/** Returns where the next unused bytes of the pool begin. */
function take(bytes: number): number {
  if (next + bytes > pool.length) {
    randomFillSync(pool);
    next = 0;
  }
  return (next += bytes) - bytes;
}

/** Returns up to 4,096 random bytes as a string. */
export function randomText(bytes: number, encoding: 'hex' | 'base64url'): string {
  const start = take(bytes);
  return pool.toString(encoding, start, start + bytes);
}

let stem = '';
let serial = 0;

/** Returns up to 15 characters that no other call in any process returns. It is cheaper than random text, but predictable. */
export function uniqueText(): string {
  if (serial === 0) stem = randomText(9, 'base64url');
  serial = (serial + 1) % 1_000;
  return flatText(stem, serial);
}

/** Encoding the random bytes of 50 ids takes as long as encoding those of one. */
let digits = '';

/** Returns 20 random hexadecimal digits. */
export function randomIdDigits(): string {
  if (digits === '') digits = randomText(500, 'hex');
  const taken = digits.slice(0, 20);
  digits = digits.slice(20);
  return taken;
}

/** Discards the random bytes that were fetched ahead. A simulated run calls it, so as not to depend on the run before it. */
export function resetRandom(): void {
  next = pool.length;
  serial = 0;
  digits = '';
}

// All processes that start from one snapshot would otherwise create the same ids and receipts. The application's own callbacks
// may draw bytes after the first of these two, or before the second.
if (startupSnapshot.isBuildingSnapshot()) {
  startupSnapshot.addSerializeCallback(resetRandom);
  startupSnapshot.addDeserializeCallback(resetRandom);
}
