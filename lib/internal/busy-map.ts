/**
 * A map for entries that come and go with each job. Once a plain map is in V8's old space, every table that it outgrows
 * stays there with its entries until a full garbage collection. This one is copied often enough to stay young.
 */
export class BusyMap<Key, Value> {
  #map = new Map<Key, Value>();
  #deletes = 0;

  get size(): number {
    return this.#map.size;
  }

  keys(): Key[] {
    return [...this.#map.keys()];
  }

  values(): Iterable<Value> {
    return this.#map.values();
  }

  get(key: Key): Value | undefined {
    return this.#map.get(key);
  }

  set(key: Key, value: Value): void {
    this.#map.set(key, value);
  }

  delete(key: Key): void {
    this.#map.delete(key);
    if ((this.#deletes += 1) < 100 + 2 * this.#map.size) return;
    this.#map = new Map(this.#map);
    this.#deletes = 0;
  }
}
