/**
 * Matches a message that contains each fact as a whole word, in any order. A fact is what the user needs from the
 * message, such as an option, a class or a limit. The wording around the facts is free to change.
 */
export function mentions(...facts: readonly (string | number)[]): RegExp {
  const lookaheads = facts.map((fact) => {
    const text = String(fact);
    const escaped = text.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&');
    return `(?=.*${/^\w/.test(text) ? '\\b' : ''}${escaped}${/\w$/.test(text) ? '\\b' : ''})`;
  });
  return new RegExp(`^${lookaheads.join('')}`, 's');
}
