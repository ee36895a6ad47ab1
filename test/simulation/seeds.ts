// Turns a seed into a plan. Most even seeds are calm: they have much contention, but no fault.
import { crc32 } from 'node:zlib';
import { drillPlan } from './drills/index.js';
import { randomMix } from './generator.js';
import { GRACE_MS, SHUTDOWN_MS } from './ledger.js';
import type { Plan } from './plan.js';
import {
  blockedScene,
  calmScene,
  crashScene,
  encryptedScene,
  erasureScene,
  faultyScene,
  generationScene,
  lazyScene,
} from './scenes/index.js';
import { STORIES, type Story } from './sweep/stories.js';
import type { Share } from './sweep/sweep.js';

/** With its shutdown, the worker that lacks a key is gone before the grace of any job ends. */
const OUTDATED_MS = GRACE_MS - SHUTDOWN_MS - 1_000;

const STORIES_PER_SEED = 10;
/** A prime. Neighbouring stories find the same faults, so a seed takes them from all over the table. */
const STRIDE = 7_919;

/**
 * Seven in 128 seeds run a share of the cases of some stories of the sweep, and have no plan of their own. They visit all stories
 * in turn, and take the next share at each visit.
 */
export function storiesOf(seed: number, every = 4): [Story, Share][] {
  if (seed % 16 !== 9 || seed % 128 === 9) return [];
  const turn = (seed - 9) / 16 - Math.ceil(seed / 128);
  return Array.from({ length: STORIES_PER_SEED }, (_, index) => {
    const visit = turn * STORIES_PER_SEED + index;
    const [place, round] = [visit % STORIES.length, Math.floor(visit / STORIES.length)];
    return [STORIES[(place * STRIDE) % STORIES.length], { every, remainder: round + place }];
  });
}

export const planOf = (seed: number) => withEncryption(scenarioOf(seed));

function scenarioOf(seed: number): Plan {
  if (seed % 16 === 4) return drillPlan(seed, (seed - 4) / 16);
  if (seed % 16 === 10) return generationScene(seed, (seed - 10) / 16);
  if (seed % 2 === 0) return calmScene(seed, seed / 2);
  if (seed % 32 === 19) return crashScene(seed, (seed - 19) / 32);
  if (seed % 32 === 3) return encryptedScene(seed, (seed - 3) / 32);
  if (seed % 32 === 13) return lazyScene(seed, (seed - 13) / 32);
  if (seed % 32 === 29) return erasureScene(seed);
  if (seed % 16 === 9) return blockedScene(seed, (seed - 9) / 128);
  if (seed % 16 === 5) return withStrangers(randomMix(seed));
  return seed % 8 === 7 ? faultyScene(seed, (seed - 7) / 8) : randomMix(seed);
}

/**
 * A third of the seeds have a key, and half of those have workers without the marks. Their crash scenes and half of their
 * random mixes rotate the key. A hash chooses them, because the remainders of a seed already choose its scene and its profile.
 */
function withEncryption(plan: Plan): Plan {
  const hash = crc32(String(plan.seed));
  const { scene, encryptionKeys } = plan.settings;
  // Encryption would hide the markers that an erasure must delete.
  if (hash % 6 > 1 || encryptionKeys || scene === 'erasure') return plan;
  const outdatedMs = hash % 6 === 1 && scene === undefined ? OUTDATED_MS : undefined;
  const settings = {
    encryptionKeys: outdatedMs || scene === 'crashes' ? 2 : 1,
    outdatedMs,
    hasUnmarkedWorkers: hash % 12 >= 6 || undefined,
  };
  return { ...plan, settings: { ...plan.settings, ...settings } };
}

/** Another application has workers on the same queue. It may have the class of the plain jobs too. */
function withStrangers(plan: Plan): Plan {
  const turn = Math.floor(plan.seed / 16);
  const settings = { strangers: 1 + (turn % 3), sharesPlainClass: turn % 2 === 0 || undefined };
  return { ...plan, settings: { ...plan.settings, ...settings } };
}
