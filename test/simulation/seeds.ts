// Turns a seed into a plan. Even seeds are calm: they have much contention, but no fault.
import { crc32 } from 'node:zlib';
import { drillPlan } from './drills/index.js';
import { randomMix } from './generator.js';
import type { Plan } from './plan.js';
import { calmScene, crashScene, faultyScene, mishapScene } from './scenes/index.js';

export const planOf = (seed: number) => withEncryption(scenarioOf(seed));

function scenarioOf(seed: number): Plan {
  if (seed % 16 === 4) return drillPlan(seed, (seed - 4) / 16);
  if (seed % 2 === 0) return calmScene(seed, seed / 2);
  if (seed % 32 === 19) return crashScene(seed, (seed - 19) / 32);
  if (seed % 16 === 9) return mishapScene(seed, (seed - 9) / 16);
  if (seed % 16 === 5) return withStrangers(randomMix(seed));
  return seed % 8 === 7 ? faultyScene(seed, (seed - 7) / 8) : randomMix(seed);
}

/**
 * A third of the seeds have a key, and half of their random mixes rotate it. A hash chooses them, because the remainders of a
 * seed already choose its scene and its profile.
 */
function withEncryption(plan: Plan): Plan {
  const turn = crc32(String(plan.seed)) % 6;
  if (turn > 1) return plan;
  const encryptionKeys = turn === 1 && plan.settings.scene === undefined ? 2 : 1;
  return { ...plan, settings: { ...plan.settings, encryptionKeys } };
}

/** Another application has workers on the same queue. It may have the class of the plain jobs too. */
function withStrangers(plan: Plan): Plan {
  const turn = Math.floor(plan.seed / 16);
  const settings = { strangers: 1 + (turn % 3), sharesPlainClass: turn % 2 === 0 || undefined };
  return { ...plan, settings: { ...plan.settings, ...settings } };
}
