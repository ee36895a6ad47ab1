// What the state of a job allows. A job's page offers these changes, and a selection counts only the jobs that they fit.
import type { ExplainedJob } from '../api/index.js';

/** With these reasons a job is not in its queue, or a worker holds it, so it has no due time to change. */
const UNMOVABLE_REASONS = new Set(['flow', 'not-queued', 'debounced', 'reserved']);

export function canDelete({ failure }: ExplainedJob): boolean {
  return failure !== null;
}

/** A job that cannot be decoded has no name. */
export function canRetry(job: ExplainedJob): boolean {
  return canDelete(job) && job.name !== null;
}

export function canReschedule({ state, timeline, startedAt, reasons }: ExplainedJob): boolean {
  const hasBegunSteps = timeline !== null && startedAt !== null;
  return state === 'waiting' && !hasBegunSteps && !reasons.some(({ code }) => UNMOVABLE_REASONS.has(code));
}

export function canRunNow(job: ExplainedJob): boolean {
  return canReschedule(job) && job.runAt !== null;
}

export function canCancel({ state, isTracked }: ExplainedJob): boolean {
  return state === 'waiting' || (state === 'running' && isTracked);
}
