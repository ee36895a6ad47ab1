// What only the BullMQ classes promise. The other rules apply to their jobs too.
import { TIMER_LEASE_MS } from '../../../lib/state/index.js';
import { type Action, broken, type Job, type Ledger } from '../ledger.js';
import { mayBeRemoved } from './jobs.js';
import { PROMPT_MS } from './promptness.js';

/** Whether a job is fetched before or long after the due time that a call has given it. */
export function missesNewDueTime(ledger: Ledger, job: Job, { at, endedAt, event, process }: Action) {
  const delayMs = (event.options.seconds ?? 0) * 1_000;
  const fetchedAt = job.deliveries[0]?.at;
  const areWorkersWell = ledger.faults.every((fault) => fault.process === process);
  // On a broker, a timer repeats a push that has failed.
  const repairMs = ledger.isBroker && ledger.faults.length > 0 ? TIMER_LEASE_MS : 0;
  const isLate = areWorkersWell && fetchedAt > endedAt + delayMs + repairMs + PROMPT_MS;
  return isLate || (fetchedAt > endedAt && fetchedAt < at + delayMs);
}

/** A tree is added whole or not at all, even if its producer crashes. */
export function* treesAreWhole(ledger: Ledger) {
  for (const push of ledger.actions.filter(({ event }) => event.options?.method === 'addFlow')) {
    const jobs = ledger.jobs.filter((job) => job.push === push);
    const isHeldBack = jobs.some((job) => job.state === 'failed' || mayBeRemoved(ledger, job));
    const started = jobs.filter(({ runs }) => runs.length > 0);
    if (started.length > 0 && started.length < push.event.jobs.length && !isHeldBack)
      yield broken`lost: Only [${started}] of a tree have run.`;
  }
}

/** The retry of a completed job adds a copy of it, and concurrent or repeated retries add only one. */
export function* completedJobsRunAgain(ledger: Ledger) {
  const retries = ledger.actions.filter(
    ({ type, event }) => type === 'retry' && event.options?.state === 'completed',
  );
  if (retries.length === 0) return;
  const { job } = retries[0];
  const copies = ledger.named(job.plan.name).filter((each) => each !== job && each.isAccepted);
  if (copies.length === 0 && retries.some(({ reply }) => reply))
    yield broken`retry-ignored: retry() has returned, but has no effect on the completed ${job}.`;
  if (copies.length > retries.length) yield broken`ran-again: A retry adds ${job} more than once.`;
}
