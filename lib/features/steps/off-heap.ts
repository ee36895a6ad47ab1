// Keeps the large values of steps and children from filling the heap.

/** A shorter record is not worth the work. */
export const LARGE_RECORD_LENGTH = 4_096;
const CHILDREN_PER_READ = 50;

/**
 * Keeps a field as the bytes of its JSON, and parses it at each read. A delivery holds all values of its job, which as objects
 * could fill the heap, but needs each for only a moment.
 */
export function moveOffHeap<Owner extends object>(owner: Owner, field: keyof Owner): void {
  if (owner[field] === undefined) return;
  const bytes = Buffer.from(JSON.stringify(owner[field]));
  const plain = { enumerable: true, configurable: true };
  Object.defineProperty(owner, field, {
    ...plain,
    get: (): unknown => JSON.parse(bytes.toString()),
    set(value: unknown) {
      Object.defineProperty(owner, field, { ...plain, value, writable: true });
    },
  });
}

/** Like `Promise.all(children.map(work))`, but with few at a time, because the records of each may hold a large result. */
export async function mapChildren<Child, Result>(
  children: readonly Child[],
  work: (child: Child) => Promise<Result>,
): Promise<Result[]> {
  const results: Result[] = [];
  for (let start = 0; start < children.length; start += CHILDREN_PER_READ)
    results.push(...(await Promise.all(children.slice(start, start + CHILDREN_PER_READ).map(work))));
  return results;
}
