import { payloadOf } from '../compare/payload.mjs';

const BULK = 1_000;

/**
 * Pushes `count` jobs while the worker is paused, and returns the successes per second after the first fifth. The worker
 * stays open, so that its children stay warm. A driver calls its own `onSucceeded` for each job.
 */
export async function drain(library, { count }) {
  await library.worker.pause();
  const payloads = Array.from({ length: count }, (_, index) => payloadOf(index));
  for (let from = 0; from < count; from += BULK) await library.pushMany(payloads.slice(from, from + BULK));
  const skipped = Math.ceil(count / 5);
  const rate = new Promise((resolve) => {
    let [jobs, from] = [0, 0];
    library.onSucceeded = () => {
      jobs += 1;
      if (jobs === skipped) from = performance.now();
      if (jobs === count) resolve(((count - skipped) / (performance.now() - from)) * 1_000);
    };
  });
  await library.worker.resume();
  return rate;
}
