/**
 * Whether the prefix in effect separates jobs as the `wanted` one would. It may have more words and other separators, so
 * "shop_staging_" covers "staging:". A default prefix separates nothing, so it covers only itself.
 */
export function coversPrefix(inEffect: string, wanted: string, defaultPrefix: string): boolean {
  const words = wordsOf(wanted);
  return inEffect === defaultPrefix ? wordsOf(inEffect) === words : wordsOf(inEffect).includes(words);
}

function wordsOf(prefix: string): string {
  return `:${(prefix.toLowerCase().match(/[a-z\d]+/g) ?? []).join(':')}:`;
}
