import { VOCABULARY, words } from '../plan.js';
import { blockedLoops } from './blocked-loops.js';
import { crashes } from './crashes.js';
import { erasure } from './erasure.js';
import { budgets, generationFaults, gracefulStops, outputs } from './generations.js';
import { batches, schedules, statuses } from './groups.js';
import { bursts, duels, keys } from './keys.js';
import { lazyJobs, lazyFaults } from './lazy-jobs.js';
import { limits, orderedGroups } from './limits.js';
import { Scene } from './scene.js';
import { lateKeys, secrets } from './secrets.js';
import { families, sagas, signals, stalls } from './steps.js';

const COMMON = [signals, sagas, duels, bursts, batches, limits];
const CALM = [...COMMON, statuses, schedules, ...COMMON, statuses, keys, families, duels, orderedGroups];
const FAULTY = [...COMMON, keys, schedules, stalls];

/** The scenes and the profiles take turns, because chance leaves out some pairs for hundreds of seeds. */
function play(scenes: typeof COMMON, seed: number, turn: number) {
  const scene = new Scene(Math.imul(seed, 0x9e3779b1));
  const write = scenes[turn % scenes.length];
  scene.settings.profile = VOCABULARY.profiles[Math.floor(turn / scenes.length) % 3];
  write(scene);
  scene.settings.scene = write.name;
  return scene;
}

export function calmScene(seed: number, turn: number) {
  const { settings, events } = play(CALM, seed, turn);
  return { seed, settings: { ...settings, isCalm: true }, events };
}

/** The jobs themselves cause the only faults. */
export function crashScene(seed: number, turn: number) {
  const { settings, events } = play([crashes], seed, turn);
  return { seed, settings, events };
}

/** These always run with encryption. */
export function encryptedScene(seed: number, turn: number) {
  const { settings, events } = play([secrets, secrets, lateKeys], seed, turn);
  return { seed, settings, events };
}

export function blockedScene(seed: number, turn: number) {
  const { settings, events } = play([blockedLoops], seed, turn);
  return { seed, settings, events };
}

export function erasureScene(seed: number) {
  const { settings, events } = play([erasure], seed, 0);
  return { seed, settings, events };
}

/** One in three has no faults. */
export function lazyScene(seed: number, turn: number) {
  const scene = play([lazyJobs], seed, 0);
  if (turn % 3 === 0) scene.settings.isCalm = true;
  else lazyFaults(scene);
  return { seed, settings: scene.settings, events: scene.events };
}

/** A third have no faults. In a quarter of the other scenes with budgets, workers only stop. */
export function generationScene(seed: number, turn: number) {
  const scene = play([budgets, outputs], seed, turn);
  // Each round has both scenes on all profiles.
  const round = Math.floor(turn / 6);
  if (round % 3 === 1) scene.settings.isCalm = true;
  else if (scene.settings.scene === 'budgets' && round % 6 === 2) gracefulStops(scene);
  else generationFaults(scene);
  return { seed, settings: scene.settings, events: scene.events };
}

/** One kind of fault keeps hitting one kind of call. */
export function faultyScene(seed: number, turn: number) {
  const scene = play(FAULTY, seed, turn);
  const [calls, rate] = scene.pick([
    ['worker (store|commit)', 0.3],
    ['settle|worker commit', 0.2],
    ['worker write', 0.05],
    ['web|ops', 0.08],
  ]);
  const type = scene.pick(words('kill kill lose-reply refuse slow'));
  // A worker that dies while it pushes a job needs the repair that every feature has.
  const fault =
    turn % 2 === 0 ? { type: 'kill', calls: 'worker (store|commit)', rate: 0.5 } : { type, calls, rate };
  const faults = [
    fault,
    ...(scene.settings.scene === 'batches' ? [{ type, calls: 'collector', rate: 0.4 }] : []),
  ];
  scene.add('fault', { faults: faults.map((each) => ({ ...each, ms: 400, forMs: 10_000 })) });
  return { seed, settings: { ...scene.settings, leaseSeconds: 4 }, events: scene.events };
}
