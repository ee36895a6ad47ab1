// Finds secrets in a text. The time is linear in the length of the text and in the size of the secrets.
import { ENCRYPTED } from '../../contract/index.js';
import { PrefixTree } from '../../internal/prefix-tree.js';
import { REDACTED } from '../arguments/schema-output.js';
import { findInAnyEncoding, percentDecoded, type Span } from './encodings.js';

/** Hiding shorter values would hide ordinary counts and flags. */
const MIN_LENGTH = 3;
/** A secret of that least length is hidden only as a whole value, because it is also a part of ordinary words and numbers. */
const SHORT_VALUE = /^.{3}$|(?<=[='"]|":|: )\w{3}\b/g;
/** A text that has this much of a secret's start quotes it, even if the rest was cut off. */
const QUOTED_LENGTH = 128;

export class SecretIndex {
  isEmpty = true;
  readonly #short = new Set<string>();
  readonly #long = new PrefixTree(QUOTED_LENGTH);

  add(secret: string): void {
    if (secret.length < MIN_LENGTH || secret === ENCRYPTED) return;
    this.isEmpty = false;
    if (secret.length === MIN_LENGTH) return void this.#short.add(secret);
    this.#long.add(secret);
    // A URL leaves the escapes that a secret already has, and adds its own. Decoding it undoes both.
    const decoded = secret.includes('%') ? percentDecoded(secret) : '';
    if (decoded.length > MIN_LENGTH && decoded !== secret) this.#long.add(decoded);
  }

  /** The spans can overlap, because one secret may begin inside another. */
  spansIn(text: string): Span[] {
    const spans: Span[] = [];
    let covered = 0;
    for (let at = 0; at + MIN_LENGTH < text.length;) {
      const length = this.#long.matchAt(text, at);
      if (length > 0 && at + length > covered) spans.push([at, (covered = at + length)]);
      // In a text that repeats itself, a long secret would match again at each of its characters.
      at += Math.max(1, length - QUOTED_LENGTH);
    }
    if (this.#short.size === 0) return spans;
    for (const { 0: value, index } of text.matchAll(SHORT_VALUE))
      if (this.#short.has(value)) spans.push([index, index + value.length]);
    return spans;
  }
}

/** Puts `[redacted]` in place of each secret, also where it is escaped. */
export function withoutSecrets(text: string, spansIn: (form: string) => Span[]): string {
  const spans = findInAnyEncoding(text, spansIn);
  if (spans.length === 0) return text;
  const kept = spans.map(([start], index) => text.slice(spans[index - 1]?.[1] ?? 0, start));
  // The quoted part of a long secret can end inside a surrogate pair.
  return [...kept, text.slice(spans.at(-1)?.[1])].join(REDACTED).toWellFormed();
}
