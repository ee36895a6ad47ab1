import { nearestKey } from './near-miss.js';

/** Every key of an options type. The value is `true`, or the keys of a nested object that is checked too. */
export type OptionKeys<Options = Record<string, unknown>> = {
  readonly [Key in keyof Options]-?: true | NestedKeys;
};

interface NestedKeys {
  readonly [key: string]: true | NestedKeys;
}

/**
 * Returns a warning for each key of `options` that is not known. `owner` begins the message, such as "redis()". An
 * unknown key is not an error, because released programs may pass one. Values are never shown.
 */
export function unknownOptionWarnings(
  owner: string,
  options: unknown,
  known: OptionKeys,
  path = '',
): string[] {
  if (typeof options !== 'object' || options === null || Array.isArray(options)) return [];
  return Object.entries(options).flatMap(([key, value]) => {
    const nested = Object.hasOwn(known, key) ? known[key] : undefined;
    if (value === undefined || nested === true) return [];
    if (nested !== undefined) return unknownOptionWarnings(owner, value, nested, `${path}${key}.`);
    const names = Object.keys(known);
    const meant = nearestKey(key, names);
    const advice =
      meant === null ? `The options are ${names.join(', ')}.` : `Did you mean "${path}${meant}"?`;
    return `${owner}: the option "${path}${key}" is unknown and is ignored. ${advice}`;
  });
}
