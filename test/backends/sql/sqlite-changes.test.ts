// @module-tag no-server
import { setTimeout as pause } from 'node:timers/promises';
import { describe, expect, it, vi } from 'vitest';
import { migrated, newJob, openBackend, openOrm } from '../../support/sql/files.js';
import { stopTimers } from '../../support/time.js';

const WAIT = { timeoutMs: 20_000, signal: new AbortController().signal, limit: 1 };

/** Two backends on one file, each with a connection of its own, as two processes would have them. */
async function twoBackends(options: object = {}) {
  const { file, backend: pusher } = await migrated();
  const worker = await openBackend({ orm: await openOrm(file), ...options });
  return { pusher, worker };
}

// The stopped timers keep the worker from polling. They do not stop `pause()`, or the backend's watch of the file.
describe('a worker that waits on SQLite', () => {
  it('hears of the jobs of another process', async () => {
    const { pusher, worker } = await twoBackends();
    await worker.reserve(['mail'], 1);
    stopTimers();
    const woken = vi.fn<() => void>();
    void worker.waitForWork(['mail'], WAIT).then(woken);
    // The watch begins during the wait, so it may miss the first job.
    for (let tries = 0; tries < 2_000 && woken.mock.calls.length === 0; tries += 1) {
      await pusher.store([newJob()]);
      await pause(10);
    }
    expect(woken).toHaveBeenCalled();
    expect(await worker.reserve(['mail'], 1)).toHaveLength(1);
  });

  it('does not look with notify: false, and the pause finds the job', async () => {
    const { pusher, worker } = await twoBackends({ notify: false });
    await worker.reserve(['mail'], 1);
    stopTimers();
    const woken = vi.fn<() => void>();
    void worker.waitForWork(['mail'], WAIT).then(woken);
    for (let tries = 0; tries < 10; tries += 1) {
      await pusher.store([newJob()]);
      await pause(10);
    }
    expect(woken).not.toHaveBeenCalled();
    await vi.advanceTimersByTimeAsync(1_000);
    expect(woken).toHaveBeenCalled();
    expect(await worker.reserve(['mail'], 1)).toHaveLength(1);
  });
});
