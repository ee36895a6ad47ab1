import * as v from 'valibot';
import { POSITIVE_SECONDS } from '../contract/index.js';
import { type Hints, type OptionsSchema, strictOptions } from '../internal/options.js';

/**
 * The options that select the jobs of a change. An undefined value or an empty list is rejected. It usually comes from a
 * variable that was not set, and ignoring it would change more jobs than the caller meant.
 */
export function changeOptions<const Entries extends v.ObjectEntries>(
  entries: Entries,
  hints?: Hints,
): OptionsSchema<Entries> {
  const check = v.rawCheck<unknown>(({ dataset: { value: given }, addIssue }) => {
    if (typeof given !== 'object' || given === null) return;
    for (const key of Object.keys(entries).filter((each) => each in given)) {
      const value: unknown = Reflect.get(given, key);
      const isEmpty = Array.isArray(value) && value.length === 0;
      if (value !== undefined && !isEmpty) continue;
      return addIssue({
        message: `is ${isEmpty ? 'an empty list' : 'undefined'}. Give it a value, or leave it out to select jobs regardless of it.`,
        path: [{ type: 'unknown', origin: 'value', input: given, key, value }],
      });
    }
  });
  return { ...v.pipe(v.unknown(), check, strictOptions(entries, hints)), entries } as OptionsSchema<Entries>;
}

/** The options of a method that deletes jobs. */
export function deletionOptions<const Entries extends v.ObjectEntries>(entries: Entries, hints?: Hints) {
  return changeOptions({ ...entries, olderThanSeconds: v.optional(POSITIVE_SECONDS) }, hints);
}

/** Leaves out the flags or form fields that an operator has not set, so that `changeOptions()` accepts the rest. */
export function withoutUndefined<Options extends object>(options: Options): Options {
  return Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined)) as Options;
}

/** Returns the time that many seconds ago, but not before 1970, which some servers cannot represent. */
export function timeAgo(seconds: number): Date {
  return new Date(Math.max(Date.now() - seconds * 1_000, 0));
}
