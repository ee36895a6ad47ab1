import type { WireValue } from '../../contract/index.js';

/** After this much work, a value counts as large. Nearly every job stays below it, and pays only for the counting. */
const LARGE_AFTER = 32 * 1_024;

/** The remembered copies are dropped at this size in JSON. */
const MAX_REMEMBERED_BYTES = 16 * 1_024 * 1_024;
/** Remembering every small part would be slow. One is remembered after this many bytes, so a shared one soon is. */
const REMEMBER_EVERY = 512;

/** Thrown by `SizeBudget`. Whoever created the budget turns it into a public exception. */
export class BudgetExceeded extends Error {}

interface Copy {
  /** What made the copy. Another codec may store the same value differently. */
  readonly maker: unknown;
  readonly level: number;
  readonly bytes: number;
  readonly copy: WireValue;
}

/**
 * Counts the size in JSON of what is being copied, so that an oversized value is rejected before it fills the heap. It
 * never counts more than the true size, so the caller still checks the final text.
 */
export class SizeBudget {
  /** The caller discards the copies, so they need no validation, and one copy can serve many arguments. */
  readonly onlyMeasures: boolean;
  #left: number;
  #largeBelow: number;
  #copies: Map<unknown, Copy> | null = null;
  #rememberedBytes = 0;
  #newBytes = 0;

  constructor(limit: number, onlyMeasures = false) {
    this.#left = limit;
    this.#largeBelow = onlyMeasures ? Infinity : limit - LARGE_AFTER;
    this.onlyMeasures = onlyMeasures;
  }

  get left(): number {
    return this.#left;
  }

  get isLarge(): boolean {
    return this.#left < this.#largeBelow;
  }

  spend(bytes: number): void {
    this.#left -= bytes;
    if (this.#left < 0) throw new BudgetExceeded();
  }

  /** Call before creating a text of at least this length. */
  assertRoom(bytes: number): void {
    if (bytes > this.#left) throw new BudgetExceeded();
  }

  /** Call for a value that took time to read but is not stored. */
  skip(): void {
    this.#largeBelow += 1;
    this.#newBytes += 1;
  }

  /** The application's getters and codecs run between two arguments, and may change a value that was already copied. */
  nextArgument(): void {
    if (this.#copies !== null && !this.onlyMeasures) this.#forget();
  }

  /**
   * Copies a part that appears many times once or a few times, and counts it every time. A value of shared parts is small in memory,
   * and this keeps its copy small too. A part that appears at a deeper `level` is copied again, which checks its depth.
   */
  once(value: unknown, maker: unknown, level: number, makeCopy: () => WireValue): WireValue {
    const known = this.#copies?.get(value);
    if (known !== undefined && known.maker === maker && level <= known.level) {
      this.spend(known.bytes);
      return known.copy;
    }
    const before = this.#left;
    const copy = makeCopy();
    const bytes = before - this.#left;
    this.#newBytes += bytes;
    if (this.#newBytes < REMEMBER_EVERY) return copy;
    if (this.#rememberedBytes > MAX_REMEMBERED_BYTES) this.#forget();
    this.#rememberedBytes += this.#newBytes;
    this.#newBytes = 0;
    (this.#copies ??= new Map()).set(value, { maker, level, bytes, copy });
    return copy;
  }

  #forget(): void {
    this.#copies = null;
    this.#rememberedBytes = 0;
  }
}
