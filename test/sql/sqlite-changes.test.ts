import { describe, expect, it, vi } from 'vitest';
import type { SqlBackend } from '../../lib/backends/sql/sql.backend.js';
import { waitFor } from '../support/eventually.js';
import { migrated, newJob, openBackend, openOrm } from '../support/sql-files.js';

const WAIT = { timeoutMs: 20_000, signal: new AbortController().signal, limit: 1 };

/** How often a backend is told from now on that there may be work; it would find it without being told, only later. */
function toldOf(backend: SqlBackend) {
  return vi.spyOn(Reflect.get(backend, 'wakeUp') as { notifyAll(): void }, 'notifyAll');
}

/** Two backends on one file, each with a connection of its own, as two processes would have them. */
async function twoBackends(options: object = {}) {
  const { file, backend: pusher } = await migrated();
  const worker = await openBackend({ orm: await openOrm(file), ...options });
  return { pusher, worker };
}

describe('a worker that waits on SQLite', () => {
  it('hears of the jobs of another process', async () => {
    const { pusher, worker } = await twoBackends();
    const told = toldOf(worker);
    await worker.reserve(['mail'], 1);
    const waiting = worker.waitForWork(['mail'], WAIT);
    // It begins to look while it waits: what was stored before that is found without.
    await waitFor('word of a job', async () => {
      await pusher.store([newJob()]);
      return told.mock.calls.length > 0;
    });
    await waiting;
    expect(await worker.reserve(['mail'], 1)).toHaveLength(1);
  });

  it('does not look with notify: false, and the pause finds the job', async () => {
    const { pusher, worker } = await twoBackends({ notify: false });
    const told = toldOf(worker);
    await worker.reserve(['mail'], 1);
    const waiting = worker.waitForWork(['mail'], WAIT);
    await pusher.store([newJob()]);
    await waiting;
    expect(told).not.toHaveBeenCalled();
    expect(await worker.reserve(['mail'], 1)).toHaveLength(1);
  });
});
