import { BoundedCache } from '../../internal/bounded-cache.js';
import { REDACTED } from '../arguments/schema-output.js';
import { findInAnyEncoding } from './encodings.js';
import type { SecretIndex } from './secret-index.js';

const MIN_REMEMBERED_LENGTH = 1_000;
const MAX_REMEMBERED = 16;

/** Puts `[redacted]` in place of each secret, also where it is escaped. Its indexes may grow. */
export class Redactor {
  readonly #indexes: readonly SecretIndex[];
  /** Each job of a chunk reports the same error, which may quote all of them. */
  readonly #longTexts = new BoundedCache<string, { readonly size: number; readonly shown: string }>(
    MAX_REMEMBERED,
  );

  constructor(indexes: readonly SecretIndex[]) {
    this.#indexes = indexes;
  }

  redact(text: string): string {
    if (this.#size === 0) return text;
    if (text.length < MIN_REMEMBERED_LENGTH) return this.#withoutSecrets(text);
    const known = this.#longTexts.get(text);
    if (known?.size === this.#size) return known.shown;
    const shown = this.#withoutSecrets(text);
    this.#longTexts.set(text, { size: this.#size, shown });
    return shown;
  }

  get #size(): number {
    return this.#indexes.reduce((sum, { size }) => sum + size, 0);
  }

  #withoutSecrets(text: string): string {
    const spans = findInAnyEncoding(text, (form) =>
      this.#indexes.flatMap((index) => (index.size === 0 ? [] : index.spansIn(form))),
    );
    if (spans.length === 0) return text;
    const kept = spans.map(([start], index) => text.slice(spans[index - 1]?.[1] ?? 0, start));
    // The quoted part of a long secret can end inside a surrogate pair.
    return [...kept, text.slice(spans.at(-1)?.[1])].join(REDACTED).toWellFormed();
  }
}
