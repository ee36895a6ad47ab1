/**
 * Concatenates the parts into one run of characters. From 13 characters on, V8 stores the result of `+` as a pair of strings.
 * One such string anywhere in a value makes `JSON.stringify()` start over on its slow path, which doubles its time.
 */
export function flatText(...parts: readonly (string | number)[]): string {
  return parts.join('');
}
