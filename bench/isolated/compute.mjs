const ITERATIONS = 15_000_000;

/** A fixed amount of arithmetic. A loop that watched the clock would seem to scale even on one core. */
export function compute() {
  let hash = 1;
  for (let index = 0; index < ITERATIONS; index += 1) hash = Math.imul(hash ^ (hash >>> 15), 31) ^ index;
  return hash;
}
