import * as v from 'valibot';
import { POSITIVE_SECONDS } from '../contract/index.js';
import { type Hints, strictOptions } from '../internal/options.js';

/** The options of a method that deletes jobs. */
export function deletionOptions<const Entries extends v.ObjectEntries>(entries: Entries, hints?: Hints) {
  return strictOptions({ ...entries, olderThanSeconds: v.optional(POSITIVE_SECONDS) }, hints);
}

/** Returns the time that many seconds ago, but not before 1970, which some servers cannot represent. */
export function timeAgo(seconds: number): Date {
  return new Date(Math.max(Date.now() - seconds * 1_000, 0));
}
