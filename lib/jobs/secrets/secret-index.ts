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

/** Spelling out a larger secret takes long, so that waits for a text that quotes its start. */
const LARGE_LENGTH = 64 * 1_024;
/** This much of a secret is enough to spell its first `QUOTED_LENGTH` characters. */
const START_LENGTH = 16 * QUOTED_LENGTH;

const BUFFER_ENCODINGS = ['utf8', 'hex', 'base64', 'base64url'] as const;

export type Secret = string | Buffer;

export class SecretIndex {
  isEmpty = true;
  readonly #short = new Set<string>();
  readonly #long = new PrefixTree(QUOTED_LENGTH);
  /** The large secrets that no text has quoted yet, with the starts of their spellings. */
  readonly #large = new Map<Secret, readonly string[]>();

  add(secret: Secret): void {
    if (secret.length < LARGE_LENGTH) return this.#addSpellings(secret);
    const start =
      typeof secret === 'string' ? secret.slice(0, START_LENGTH) : secret.subarray(0, START_LENGTH);
    this.isEmpty = false;
    this.#large.set(
      secret,
      spellingsOf(start).map((text) => text.slice(0, QUOTED_LENGTH)),
    );
  }

  #addSpellings(secret: Secret): void {
    for (const text of spellingsOf(secret)) {
      if (text.length < MIN_LENGTH || text === ENCRYPTED) continue;
      this.isEmpty = false;
      if (text.length === MIN_LENGTH) this.#short.add(text);
      else this.#long.add(text);
    }
  }

  /** The spans can overlap, because one secret may begin inside another. */
  spansIn(text: string): Span[] {
    for (const [secret, starts] of this.#large)
      if (starts.some((start) => text.includes(start)) && this.#large.delete(secret))
        this.#addSpellings(secret);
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

export function spellingsOf(secret: Secret): string[] {
  if (typeof secret !== 'string') return BUFFER_ENCODINGS.map((encoding) => secret.toString(encoding));
  // A URL leaves the escapes that a secret already has, and adds its own. Decoding it undoes both.
  return secret.includes('%') ? [secret, percentDecoded(secret)] : [secret];
}

/** Puts `[redacted]` in place of each secret, also where it is escaped. */
export function withoutSecrets(text: string, spansIn: (form: string) => Span[]): string {
  const spans = findInAnyEncoding(text, spansIn);
  if (spans.length === 0) return text;
  const kept = spans.map(([start], index) => text.slice(spans[index - 1]?.[1] ?? 0, start));
  // The quoted part of a long secret can end inside a surrogate pair.
  return [...kept, text.slice(spans.at(-1)?.[1])].join(REDACTED).toWellFormed();
}
