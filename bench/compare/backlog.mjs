// Fills the queue before a measurement.
import { LibraryProcess } from './process.mjs';

/**
 * Pushes `count` jobs from separate processes, or from the worker if the backend is in memory. `onPushed` receives the
 * size of each batch.
 */
export async function fill({ testbed, library, where, worker }, { count, bytes, ...more }) {
  const { processes = 1, inFlight = 1, onPushed = () => {} } = more;
  if (testbed.inProcess === true) return worker.ask('fill', { count, bytes });
  const share = Math.ceil(count / processes);
  const pushers = Array.from({ length: processes }, async (_, index) => {
    const pusher = await LibraryProcess.start(library, where);
    pusher.onPushed = onPushed;
    try {
      await pusher.ask('fill', { count: Math.min(share, count - index * share), bytes, inFlight });
    } finally {
      await pusher.end();
    }
  });
  await Promise.all(pushers);
  return testbed.filled?.(where);
}

/** Fills the queue with `count` jobs and measures how fast a new worker drains it. */
export async function fillAndDrain(testbed, library, { count, bytes, ...drain }) {
  const where = await testbed.fresh(library);
  const worker = await LibraryProcess.start(library, where);
  try {
    await fill({ testbed, library, where, worker }, { count, bytes });
    return await worker.ask('drain', { count, ...drain });
  } finally {
    // The rest of the backlog is discarded with the testbed.
    await worker.end({ kill: true });
  }
}
