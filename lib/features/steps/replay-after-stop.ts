// One branch of a handler can await a wait while another is busy outside its steps. The worker cannot see that branch, so the job
// parks, and is woken when the branch reaches its next step. If the process exits first, that step would be held up by the
// whole wait. So a worker that stops has the jobs that it has just parked replayed once.
import { endsWithin } from '../../internal/deadline.js';
import type { Feature } from '../../queue/index.js';
import { SHORT_RETRY_MS } from '../tracking/index.js';
import { dueWithin } from './run-record.js';
import type { SessionParts } from './session.js';
import { STEPS_DELIVERY } from './verdicts.js';

const RECENT_MS = 60_000;
const MAX_JOBS = 5_000;
/** An earlier replay would often reach another worker that the same deploy is about to stop. */
const REPLAY_IN_MS = 30_000;

export function replayAfterStop({ steps, worker }: SessionParts): Feature {
  /** The `performance.now()` time at which each job has parked, oldest first. */
  const recent = new Map<string, number>();
  const dropOld = (): void => {
    for (const [id, parkedAt] of recent) {
      if (recent.size <= MAX_JOBS && performance.now() - parkedAt <= RECENT_MS) return;
      recent.delete(id);
    }
  };
  const scheduleReplays = async (): Promise<void> => {
    dropOld();
    const changes = [...recent.keys()].map((id) =>
      steps.parking.change(id, ({ value, now }) => dueWithin(value, REPLAY_IN_MS, now)),
    );
    recent.clear();
    if (changes.length > 0) await endsWithin(SHORT_RETRY_MS, Promise.allSettled(changes));
  };
  let scheduling: Promise<void> | undefined;
  // A forced stop may never reach `beforeStop()`.
  worker.stopping.addEventListener('abort', () => void (scheduling = scheduleReplays()), { once: true });
  return {
    afterSettle(delivery, { action }) {
      const state = STEPS_DELIVERY.get(delivery);
      if (state?.session === undefined) return;
      const { session, ending } = state;
      recent.delete(delivery.job.id);
      // A replay that has changed nothing needs no other, or each short-lived worker would leave work for the next.
      if (action === 'park' && ending?.how === 'waits' && session.hasWritten && !session.isUndoing)
        recent.set(delivery.job.id, performance.now());
      dropOld();
    },
    beforeStop: () => scheduling?.then(scheduleReplays),
  };
}
