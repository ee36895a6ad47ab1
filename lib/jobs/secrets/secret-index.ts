// Finds secrets in a text. The time is linear in the length of the text and in the size of the secrets.
import { ENCRYPTED } from '../../contract/index.js';
import { PrefixTree } from '../../internal/prefix-tree.js';
import { percentDecoded, type Span } from './encodings.js';

/** Hiding shorter values would hide ordinary counts and flags. */
export const MIN_LENGTH = 3;
/** A secret of that least length is hidden only as a whole value, because it is also a part of ordinary words and numbers. */
const SHORT_VALUE = /^.{3}$|(?<=[='"]|":|: )\w{3}\b/g;
/** A text that has this much of a secret's start quotes it, even if the rest was cut off. */
export const QUOTED_LENGTH = 128;

/** Spelling out a larger secret takes long, so that waits for a text that quotes its start. */
const LARGE_LENGTH = 64 * 1_024;
/** This much of a secret is enough to spell its first `QUOTED_LENGTH` characters. */
const START_LENGTH = 16 * QUOTED_LENGTH;

const BUFFER_ENCODINGS = ['utf8', 'hex', 'base64', 'base64url'] as const;

/** The last one is a buffer in its stored form. */
export type Secret = string | Buffer | { readonly base64: string };

export class SecretIndex {
  /** How many secrets were added. Some may count several times. */
  size = 0;
  readonly #short = new Set<string>();
  readonly #long = new PrefixTree(QUOTED_LENGTH);
  /** The large secrets that no text has quoted yet, with the starts of their spellings. */
  readonly #large = new Map<Secret, readonly string[]>();

  add(secret: Secret): void {
    const start = startIfLarge(secret);
    if (start === null) return this.#addSpellings(secret);
    this.size += 1;
    this.#large.set(
      secret,
      spellingsOf(start).map((text) => text.slice(0, QUOTED_LENGTH)),
    );
  }

  #addSpellings(secret: Secret): void {
    // Most secrets have one spelling, and a job can have hundreds of thousands.
    if (typeof secret === 'string' && !secret.includes('%')) this.#addText(secret);
    else for (const text of spellingsOf(secret)) this.#addText(text);
  }

  #addText(text: string): void {
    if (text.length < MIN_LENGTH || text === ENCRYPTED) return;
    this.size += 1;
    if (text.length === MIN_LENGTH) this.#short.add(text);
    else this.#long.add(text);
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

function startIfLarge(secret: Secret): Secret | null {
  if (typeof secret === 'string') return secret.length < LARGE_LENGTH ? null : secret.slice(0, START_LENGTH);
  if (Buffer.isBuffer(secret)) return secret.length < LARGE_LENGTH ? null : secret.subarray(0, START_LENGTH);
  return secret.base64.length < LARGE_LENGTH ? null : { base64: secret.base64.slice(0, START_LENGTH) };
}

export function spellingsOf(secret: Secret): string[] {
  // A URL leaves the escapes that a secret already has, and adds its own. Decoding it undoes both.
  if (typeof secret === 'string') return [secret, percentDecoded(secret)];
  const buffer = Buffer.isBuffer(secret) ? secret : Buffer.from(secret.base64, 'base64');
  return BUFFER_ENCODINGS.map((encoding) => buffer.toString(encoding));
}
