import type { WireValue } from '../contract/index.js';

/** A whole value may be this many times as long as `maxTextLength`. */
const TOTAL_FACTOR = 10;
/** The characters that each value counts for in addition to its text, such as digits and punctuation. */
const VALUE_OVERHEAD = 8;

export function truncateText(text: string, maxLength: number): string {
  if (text.length <= maxLength) return text;
  return `${text.slice(0, maxLength).toWellFormed()}… (${text.length} characters)`;
}

/** Copies a value, with its strings, arrays and objects cut short. Each cut is marked with the size of the original. */
export function truncate(root: unknown, maxTextLength: number): WireValue {
  let budget = maxTextLength * TOTAL_FACTOR;
  return copy(root);

  function copy(value: unknown): WireValue {
    if (typeof value === 'string') {
      const text = truncateText(value, Math.min(maxTextLength, Math.max(budget, 0)));
      budget -= text.length + VALUE_OVERHEAD;
      return text;
    }
    budget -= VALUE_OVERHEAD;
    if (Array.isArray(value)) return copyItems(value, copy, (omitted) => `… (${omitted} more)`);
    if (typeof value !== 'object' || value === null)
      return typeof value === 'number' || typeof value === 'boolean' ? value : null;
    // Unlike an assignment, fromEntries() also copies a key named `__proto__`.
    return Object.fromEntries(
      copyItems(Object.entries(value), copyEntry, (omitted) => ['…', `(${omitted} more)`]),
    );
  }

  function copyEntry([key, value]: [string, unknown]): [string, WireValue] {
    const shownKey = truncateText(key, maxTextLength);
    budget -= shownKey.length;
    return [shownKey, copy(value)];
  }

  function copyItems<Item, Copy>(
    items: Item[],
    copyItem: (item: Item) => Copy,
    marker: (omitted: number) => NoInfer<Copy>,
  ): Copy[] {
    const copies: Copy[] = [];
    for (const item of items) {
      if (budget <= 0) return [...copies, marker(items.length - copies.length)];
      copies.push(copyItem(item));
    }
    return copies;
  }
}
