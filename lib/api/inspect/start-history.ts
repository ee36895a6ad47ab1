// The words for the starts of a job, which the dashboard and the CLI share.
import type { JobStartHistory, StartOutcome } from '../../features/tracking/index.js';
import { formatCount } from '../../internal/format.js';

export const START_OUTCOMES: Readonly<Record<StartOutcome, string>> = {
  running: 'running',
  succeeded: 'succeeded',
  failed: 'failed',
  'timed-out': 'timed out',
  deferred: 'deferred',
  parked: 'parked',
  postponed: 'postponed',
  cancelled: 'cancelled',
  shutdown: 'requeued by a shutdown',
  requeued: 'requeued',
  'lease-lost': 'lease lost',
  'not-run': 'failed without running',
  undo: 'started to undo its steps',
  unknown: 'end not recorded',
};

export function formatStartCount({ starts, dropped, mayHaveGaps }: JobStartHistory): string {
  const count = starts.length + dropped;
  if (!mayHaveGaps) return formatCount(count);
  return count === 0 ? 'unknown' : `at least ${formatCount(count)}`;
}

/** Says which starts are missing, and what the list cannot tell. */
export function startNotes({ starts, dropped, mayHaveGaps }: JobStartHistory): string[] {
  return [
    dropped > 0 &&
      `Only the last ${starts.length} starts are kept, which leaves out ${formatCount(dropped)}.`,
    mayHaveGaps &&
      'Some starts may be missing. That happens if a delivery never reached the state store, or if the job had left ' +
        'the history.',
    starts.some(({ outcome }) => outcome === 'lease-lost') &&
      'A lease is lost when its worker does not renew it, for example because its event loop is blocked, it cannot ' +
        "reach the server, or its process has ended. The handler may still have finished. That worker's " +
        'log has `job.loop-blocked` if its event loop was blocked and has recovered.',
  ].filter((note) => note !== false);
}
