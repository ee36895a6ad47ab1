// A story is one operation in one starting state, on one kind of server.
import { type Plan, type PlannedEvent, VOCABULARY, words } from '../plan.js';
import { OPERATIONS } from './operations.js';
import { type State, STATES } from './states.js';

/** The workers have started by then. */
const WORK_AT_MS = 200;
/** The time between two operations. It lets the workers finish what the first one has set off. */
const GAP_MS = 1_000;
const SETTINGS = { scene: 'sweep', leaseSeconds: 4, workers: 2, concurrency: 3 };
/** With this seed, an operator retries each failed job after the faults. */
const SEED = 1;

export interface Story {
  /** As in `sleeping/cancel/broker`. */
  name: string;
  plan: Plan;
  /** The faults begin at this time. */
  sweptAt: number;
  /** The state that `job` must have at a time. */
  expected?: { state: string; at: number };
}

function storyOf(name: string, state: State, operation: string, profile: string): Story {
  const { work, after, is, settings } = state;
  const before = after ? words(after) : [];
  const own = operation.split('+').filter((each) => each !== 'run');
  const timeOf = (index: number) => WORK_AT_MS + GAP_MS * (index + 1);
  let rivals = 0;
  const calls = [...before, ...own].map((each, index): PlannedEvent => {
    const event = OPERATIONS[each](work, `rival${rivals + 1}`);
    if (event.jobs) rivals += 1;
    // Each call has a process of its own, so that it can overtake a stalled one.
    return { ...event, by: `ops${index + 1}`, afterMs: timeOf(index) + (event.afterMs ?? 0) };
  });
  const events = [{ ...work, by: 'web1', afterMs: WORK_AT_MS }, ...calls];
  const at = timeOf(before.length);
  return {
    name: `${name}/${operation}/${profile}`,
    plan: { seed: SEED, settings: { ...SETTINGS, ...settings, profile }, events },
    sweptAt: operation.startsWith('run') && operation !== 'runNow' ? WORK_AT_MS : at,
    expected: is && { state: is, at },
  };
}

/** For each state and operation, its stories on the kinds of servers. */
export const ROWS: Story[][] = Object.entries(STATES).flatMap(([name, state]) =>
  words(state.operations).map((operation) =>
    (state.profiles ? words(state.profiles) : VOCABULARY.profiles)
      .filter((profile) => profile !== 'broker' || !(state.needsGroups || operation.includes('erase')))
      .map((profile) => storyOf(name, state, operation, profile)),
  ),
);

export const STORIES = ROWS.flat();
