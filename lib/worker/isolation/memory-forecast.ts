import { getHeapStatistics } from 'node:v8';
import { collectGarbage, heapLimitBytes, USABLE_HEAP_SHARE } from '../../internal/heap.js';
import { BYTES_IN_MB } from './child-guard.js';

/** The shares of its limits that a child plans to use. */
const USABLE = { resident: 0.9, heap: USABLE_HEAP_SHARE };

export interface Usage {
  /** It is 0 for a job without `maxMemoryMb`. */
  readonly residentMb: number;
  readonly heapMb: number;
}

/** Tells whether a child has room for a job. A job is expected to add as much memory as any earlier one of its class. */
export class MemoryForecast {
  readonly #heapLimitMb = heapLimitBytes() / BYTES_IN_MB;
  readonly #growths = new Map<string, Usage>();

  usage(maxMemoryMb: number | undefined): Usage {
    return {
      residentMb: maxMemoryMb === undefined ? 0 : Math.ceil(process.memoryUsage.rss() / BYTES_IN_MB),
      heapMb: this.#heapLimitMb === Infinity ? 0 : getHeapStatistics().used_heap_size / BYTES_IN_MB,
    };
  }

  noteJob(name: string, before: Usage, after: Usage, peakMb: number): void {
    const { residentMb = 0, heapMb = 0 } = this.#growths.get(name) ?? {};
    this.#growths.set(name, {
      residentMb: Math.max(residentMb, Math.max(after.residentMb, peakMb) - before.residentMb),
      heapMb: Math.max(heapMb, after.heapMb - before.heapMb),
    });
  }

  /** It calls `onSlow` before it collects garbage, which can take seconds. */
  hasRoomFor(name: string, maxMemoryMb: number | undefined, now: Usage, onSlow?: () => void): boolean {
    const { residentMb = 0, heapMb = 0 } = this.#growths.get(name) ?? {};
    const fits = (used: Usage): boolean =>
      used.residentMb + residentMb <= (maxMemoryMb ?? 0) * USABLE.resident &&
      used.heapMb + heapMb <= this.#heapLimitMb * USABLE.heap;
    if (fits(now)) return true;
    onSlow?.();
    collectGarbage();
    return fits(this.usage(maxMemoryMb));
  }
}
