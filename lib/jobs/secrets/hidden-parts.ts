// A result that holds a secret is stored twice: exactly, and with `[redacted]` in place of each secret. So the job that receives
// the result finds those secrets by comparing the copies.
import { types } from 'node:util';
import { REDACTED } from '../arguments/schema-output.js';
import { isPlainObject } from '../arguments/wire-value.js';
import { forEachText } from './argument-secrets.js';
import { decodedForms } from './encodings.js';
import { spellingsOf } from './secret-index.js';

const WORD = /[\p{L}\p{N}_-]+/gu;

/** Returns the strings that `shown` hides of `exact`. */
export function hiddenParts(exact: unknown, shown: unknown): Set<string> {
  const hidden = new Set<string>();
  const add = (texts: readonly string[]): void => texts.forEach((text) => hidden.add(text));
  const compare = (value: unknown, copy: unknown): void => {
    if (Array.isArray(value) && Array.isArray(copy)) {
      value.forEach((each, index) => compare(each, copy[index]));
    } else if (isPlainObject(value) && isPlainObject(copy)) {
      const changed = Object.keys(value).filter((key) => !Object.hasOwn(copy, key));
      const redactedKeys = Object.keys(copy).filter((key) => !Object.hasOwn(value, key));
      // Keys that differ only by their secrets have become one key, and then nothing tells whose value it has.
      const pairs = new Map(
        changed.map((key, index) => [
          key,
          changed.length === redactedKeys.length ? redactedKeys[index] : undefined,
        ]),
      );
      for (const [key, field] of Object.entries(value)) {
        const copyKey = pairs.has(key) ? pairs.get(key) : key;
        compare(key, copyKey ?? REDACTED);
        compare(field, copyKey === undefined ? REDACTED : Reflect.get(copy, copyKey));
      }
    } else if (typeof copy === 'string' && copy !== value && copy.includes(REDACTED)) {
      if (typeof value === 'string') add(hiddenIn(value, copy));
      else
        forEachText(types.isDate(value) ? value.toISOString() : value, (secret) => add(spellingsOf(secret)));
    }
  };
  compare(exact, shown);
  return hidden;
}

function hiddenIn(exact: string, shown: string): string[] {
  const gaps = gapsBetween(shown.split(REDACTED), exact);
  if (gaps !== null) return gaps.flatMap(decodedForms);
  const shownWords = new Set(shown.match(WORD));
  const words = decodedForms(exact).flatMap((form) => form.match(WORD) ?? []);
  return [exact, ...words.filter((word) => !shownWords.has(word))];
}

/** Returns what the text has between the `kept` parts. It is null unless they fit in exactly one way. */
function gapsBetween(kept: readonly string[], text: string): string[] | null {
  const [first = '', last = ''] = [kept[0], kept.at(-1)];
  if (!text.startsWith(first) || !text.endsWith(last)) return null;
  const middle = kept.slice(1, -1);
  const end = text.length - last.length;
  const earliest: number[] = [];
  const gaps: string[] = [];
  let from = first.length;
  for (const part of middle) {
    const at = text.indexOf(part, from + 1);
    if (at === -1) return null;
    earliest.push(at);
    gaps.push(text.slice(from, at));
    from = at + part.length;
  }
  const isLatestToo = middle.every(
    (part, index) =>
      text.lastIndexOf(part, (earliest[index + 1] ?? end) - part.length - 1) === earliest[index],
  );
  return isLatestToo && from < end ? [...gaps, text.slice(from, end)] : null;
}
