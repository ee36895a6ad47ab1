import { setTimeout as pause } from 'node:timers/promises';
import {
  pushBatch,
  pushCancelled,
  pushDebounced,
  pushFlow,
  pushReplaced,
  pushTracked,
  pushWithSteps,
} from './features.mjs';
import { jobOf } from './soak-job.mjs';

const TICK_MS = 10;
const MOST_IN_FLIGHT = 64;
/** Pushing pauses at this backlog, so that a slow worker cannot fill the server. */
const MOST_PENDING = 10_000;
const UNIQUE_KEYS = 50;

/** The mix of pushes per hundred job numbers: how many numbers each kind uses, and how it pushes. */
const KINDS = [
  { from: 0, numbers: 1, push: (queue, [n]) => pushOne(queue, jobOf(n, 'retry')) },
  { from: 4, numbers: 1, push: (queue, [n]) => pushOne(queue, jobOf(n), { delaySeconds: 1 + (n % 3) }) },
  { from: 8, numbers: 3, push: (queue, numbers) => queue.chain(numbers.map((n) => jobOf(n))) },
  {
    from: 14,
    numbers: 1,
    push: (queue, [n]) => pushOne(queue, jobOf(n), { uniqueKey: `key-${n % UNIQUE_KEYS}` }),
  },
  { from: 17, numbers: 1, push: (queue, [n]) => pushOne(queue, jobOf(n, 'defer')) },
  { from: 19, numbers: 1, push: (queue, [n]) => pushOne(queue, jobOf(n, 'fail')) },
  { from: 21, numbers: 1, push: (queue, [n]) => pushOne(queue, jobOf(n), { priority: (n % 3) - 1 }) },
  { from: 30, numbers: 10, push: (queue, numbers) => queue.pushMany(numbers.map((n) => jobOf(n))) },
  { from: 60, numbers: 1, push: (queue, [n]) => pushOne(queue, jobOf(n)) },
  { from: 70, numbers: 1, push: pushTracked },
  { from: 71, numbers: 1, push: pushCancelled },
  { from: 72, numbers: 1, push: pushDebounced },
  { from: 73, numbers: 5, push: pushBatch },
  { from: 78, numbers: 3, push: pushFlow },
  { from: 81, numbers: 1, push: pushReplaced },
  { from: 82, numbers: 1, push: pushWithSteps },
  { from: 83, numbers: 1, push: (queue, [n]) => pushOne(queue, jobOf(n)) },
];

async function pushOne(queue, job, options = {}) {
  return [await queue.push(job, options)];
}

function kindOf(n) {
  const testbed = n % 100;
  return KINDS.findLast(({ from }) => from <= testbed);
}

/** Pushes at a steady rate until the signal aborts, then waits for the pushes in flight. */
export async function pushJobs({ queue, tally, rate, signal, onError }) {
  const startedAt = performance.now();
  const inFlight = new Set();
  let next = 0;
  const launch = () => {
    const { numbers: count, push } = kindOf(next);
    const numbers = Array.from({ length: count }, (_, index) => next + index);
    next += count;
    const pushing = note(push(queue, numbers), numbers, tally, onError).finally(() =>
      inFlight.delete(pushing),
    );
    inFlight.add(pushing);
  };
  const mayPush = (due) => next < due && inFlight.size < MOST_IN_FLIGHT && tally.pending < MOST_PENDING;
  while (!signal.aborted) {
    const due = Math.floor(((performance.now() - startedAt) / 1_000) * rate);
    while (mayPush(due)) launch();
    await pause(TICK_MS);
  }
  await Promise.all(inFlight);
}

async function note(answer, numbers, tally, onError) {
  try {
    const ids = await answer;
    for (const [index, n] of numbers.entries()) {
      if (ids[index] === null) tally.refused += 1;
      else if (ids[index] !== undefined) tally.push(n);
    }
  } catch (error) {
    tally.unknown += numbers.length;
    onError(error);
  }
}
