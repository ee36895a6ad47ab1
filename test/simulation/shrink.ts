import type { Plan } from './plan.js';

const REQUIRED = new Set(
  'seed settings leaseSeconds events type name options jobs child target job moment key id everySeconds calls isCalm scene concurrency limits group queues amount count'.split(
    ' ',
  ),
);
/** These would be invalid without one of their parts. */
const WHOLE = new Set(['backoff', 'signals', 'debounce', 'rate', 'budget', 'queues', 'ownSlots']);
const MAX_TRIES = 600;

/** Removes list entries and optional fields from a plan, the outermost first, for as long as it still fails. */
export async function shrink(plan: Plan, stillFails: (plan: Plan) => Promise<boolean>) {
  const smallest = JSON.parse(JSON.stringify(plan));
  for (let tries = 0, hasShrunk = true; hasShrunk;) {
    hasShrunk = false;
    const parents = [smallest.events, smallest.settings];
    for (const parent of parents) {
      for (const [key, value] of Object.entries(parent).toReversed()) {
        if (!REQUIRED.has(key) && value !== undefined && value !== 'bullmq' && ++tries <= MAX_TRIES) {
          const restore = remove(parent, key, value);
          if (await stillFails(smallest)) {
            hasShrunk = true;
            continue;
          }
          restore();
        }
        if (typeof value === 'object' && !WHOLE.has(key)) parents.push(value);
      }
    }
  }
  return smallest as Plan;
}

function remove(parent, key: string, value: unknown) {
  if (!Array.isArray(parent)) {
    parent[key] = undefined;
    return () => (parent[key] = value);
  }
  parent.splice(Number(key), 1);
  return () => parent.splice(Number(key), 0, value);
}
