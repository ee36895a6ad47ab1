/**
 * A cache that forgets all its entries when `set()` finds it full. Unlike evicting the least recently used entry, that
 * adds no work to a read. Use it where the limit is rarely reached, and a forgotten entry is cheap to rebuild.
 * `getOrInsert()` and `getOrInsertComputed()` do not call `set()`, so they ignore the limit.
 */
export class BoundedCache<Key, Value> extends Map<Key, Value> {
  constructor(private readonly maxEntries: number) {
    super();
  }

  override set(key: Key, value: Value): this {
    if (this.size >= this.maxEntries) this.clear();
    return super.set(key, value);
  }
}
