// Turns a seed into a plan. Even seeds are calm: they have much contention, but no fault.
import { randomMix } from './generator.js';
import type { Plan } from './plan.js';
import { calmScene, crashScene, faultyScene } from './scenes/index.js';

export function planOf(seed: number): Plan {
  if (seed % 2 === 0) return calmScene(seed, seed / 2);
  if (seed % 32 === 19) return crashScene(seed, (seed - 19) / 32);
  return seed % 8 === 7 ? faultyScene(seed, (seed - 7) / 8) : randomMix(seed);
}
