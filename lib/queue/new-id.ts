import { randomText } from '../internal/random.js';
import { hexNow } from './push-time.js';

const RANDOM_DIGITS = 20;
/** To make text of bytes takes as long for one id as for these. */
const IDS_A_DRAW = 50;

let digits = '';
let next = 0;

/**
 * A job's id, 32 hexadecimal digits: the milliseconds since 1970 in 12, then 80 random bits. Jobs that are pushed at about
 * the same time are neighbours in an index of ids, which a database then keeps in a few pages, however many jobs wait.
 */
export function newId(): string {
  if (next === digits.length) {
    digits = randomText((IDS_A_DRAW * RANDOM_DIGITS) / 2, 'hex');
    next = 0;
  }
  return hexNow() + digits.slice(next, (next += RANDOM_DIGITS));
}
