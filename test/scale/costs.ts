import type { Request } from './meters.js';

/** What batching, polls and lost races can add to one statement. One scan of the large site is well above it. */
const NOISE = { read: 1_000, locked: 500, requests: 100 };
/** A cost that follows the size grows tenfold. */
export const MAX_GROWTH = 3;
const LABELS = { read: 'rows read', locked: 'rows locked', requests: 'requests' };

export type Measure = keyof typeof NOISE;

export function total(requests: readonly Request[], measure: Measure, name?: string): number {
  return requests
    .filter((request) => name === undefined || request.name === name)
    .reduce((sum, request) => sum + (measure === 'requests' ? 1 : request[measure]), 0);
}

/** Returns how much more than the usual growth a statement may cost on the large site. */
export type Allowance = (name: string, measure: Measure, onSmallSite: number) => number;

/** Describes each cost that has grown from the small site to the large one. */
export function growth([small, large]: readonly Request[][], allowance: Allowance): string[] {
  const found: string[] = [];
  for (const name of new Set(large.map((request) => request.name))) {
    for (const measure of ['read', 'locked', 'requests'] as const) {
      const [before, after] = [total(small, measure, name), total(large, measure, name)];
      const limit = MAX_GROWTH * before + NOISE[measure] + allowance(name, measure, before);
      if (after > limit) found.push(`${name}: ${LABELS[measure]} grew from ${before} to ${after}`);
    }
  }
  return found;
}
