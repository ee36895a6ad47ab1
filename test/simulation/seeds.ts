// Turns a seed into a plan. Even seeds are calm: they have much contention, but no fault.
import { drillPlan } from './drills/index.js';
import { randomMix } from './generator.js';
import type { Plan } from './plan.js';
import { calmScene, crashScene, faultyScene, mishapScene } from './scenes/index.js';

export function planOf(seed: number): Plan {
  if (seed % 16 === 4) return drillPlan(seed, (seed - 4) / 16);
  if (seed % 2 === 0) return calmScene(seed, seed / 2);
  if (seed % 32 === 19) return crashScene(seed, (seed - 19) / 32);
  if (seed % 16 === 9) return mishapScene(seed, (seed - 9) / 16);
  if (seed % 16 === 5) return withStrangers(randomMix(seed));
  return seed % 8 === 7 ? faultyScene(seed, (seed - 7) / 8) : randomMix(seed);
}

/** Another application has workers on the same queue. It may have the class of the plain jobs too. */
function withStrangers(plan: Plan): Plan {
  const turn = Math.floor(plan.seed / 16);
  const settings = { strangers: 1 + (turn % 3), sharesPlainClass: turn % 2 === 0 || undefined };
  return { ...plan, settings: { ...plan.settings, ...settings } };
}
