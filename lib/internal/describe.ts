/**
 * Describes a value for an error message. Numbers, booleans and short strings are shown. Anything else is described by
 * its type only. Do not pass a payload value or a secret: use `describeType()` for those.
 */
export function describe(value: unknown): string {
  if (typeof value === 'boolean') return String(value);
  if (typeof value === 'number') return Object.is(value, -0) ? '-0' : String(value);
  if (typeof value !== 'string' || value === '' || value.length > 100) return describeType(value);
  // A URL may contain a password.
  return value.includes('://') ? 'a URL' : JSON.stringify(value);
}

/** Describes a value by its type and size, without showing its content. */
export function describeType(value: unknown): string {
  if (value === null || value === undefined) return String(value);
  if (typeof value === 'string')
    return value === '' ? 'an empty string' : `a string of length ${value.length}`;
  if (Array.isArray(value)) return `an array of length ${value.length}`;
  if (typeof value === 'function') return value.name === '' ? 'a function' : `the function ${value.name}`;
  if (typeof value !== 'object') return `a ${typeof value}`;
  const name: unknown = Object.getPrototypeOf(value)?.constructor?.name;
  return typeof name === 'string' && name !== 'Object' && name !== ''
    ? `an instance of ${name}`
    : 'an object';
}
