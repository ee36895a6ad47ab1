import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

/** V8 may give up on a heap that is 80 % full. */
export const USABLE_HEAP_SHARE = 0.8;

/** V8's own figure includes the space for young objects, which lasting ones cannot use. Bun has no such limit. */
export function heapLimitBytes(): number {
  if (process.versions['bun'] !== undefined) return Infinity;
  const options = [process.env['NODE_OPTIONS'], ...process.execArgv].join(' ');
  const givenMb = [...options.matchAll(/--max[-_]old[-_]space[-_]size=(\d+)/g)].at(-1)?.[1];
  return Number(givenMb) * 2 ** 20 || getHeapStatistics().heap_size_limit;
}

/** It blocks the process, and can take seconds. */
export function collectGarbage(): void {
  // Only the second collection waits until the memory of the first has been freed.
  setFlagsFromString('--expose-gc');
  runInNewContext('gc(); gc();');
}
