import { Random } from '../../support/random.js';
import { type Plan, VOCABULARY } from '../plan.js';
import { repeaters, trees } from './bullmq.js';
import { calendars } from './calendars.js';
import { clashes } from './clashes.js';
import { crowds } from './crowds.js';
import { blockers, deploys, namesakes } from './deploys.js';
import { generations } from './generations.js';
import { flowViews, foundJobs } from './handles.js';
import { changingRows, erasedRows, inboxes, stuckRows } from './inbox.js';
import { backlogs, fleets, idleQueues } from './operations.js';
import { streams } from './streams.js';
import { completions, outboxes, transactions } from './transactions.js';

export const DRILLS = {
  calendars,
  deploys,
  blockers,
  namesakes,
  repeaters,
  trees,
  backlogs,
  idleQueues,
  fleets,
  flowViews,
  foundJobs,
  transactions,
  outboxes,
  inboxes,
  stuckRows,
  changingRows,
  clashes,
  crowds,
  streams,
  completions,
  generations,
  erasedRows,
};

/** A broker cannot list delayed jobs, and has no flows of BullMQ. */
const NOT_ON_BROKER = ['repeaters', 'trees'];

/** The drills and the profiles take turns. */
export function drillPlan(seed: number, turn: number): Plan {
  const random = new Random(Math.imul(seed, 0x9e3779b1));
  const names = Object.keys(DRILLS);
  const scene = names[turn % names.length];
  const profiles = VOCABULARY.profiles.filter((name) => name !== 'broker' || !NOT_ON_BROKER.includes(scene));
  const settings = {
    scene,
    profile: profiles[Math.floor(turn / names.length) % profiles.length],
    leaseSeconds: 10,
    jitterMs: random.pick([undefined, 3, 12]),
    workerLagMs: random.pick([undefined, 8]),
  };
  return { seed, settings, events: [] };
}
