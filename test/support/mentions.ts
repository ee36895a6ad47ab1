/**
 * Matches a message that names each fact, in any order and any wording. A fact must stand as a whole word, so QUEUE_CONNECTION
 * is not found in QUEUE_CONNECTIONS. A number may have thousands separators.
 */
export function mentions(...facts: readonly (string | number)[]): RegExp {
  return new RegExp(`^${facts.map((fact) => `(?=[^]*${patternOf(fact)})`).join('')}`);
}

function patternOf(fact: string | number): string {
  const text = String(fact).replaceAll(/[$()*+.?[\\\]^{|}]/g, '\\$&');
  const pattern = typeof fact === 'number' ? text.replaceAll(/\B(?=(\d{3})+$)/g, ',?') : text;
  return `${/^\w/.test(text) ? '\\b' : ''}${pattern}${/\w$/.test(text) ? '\\b' : ''}`;
}
