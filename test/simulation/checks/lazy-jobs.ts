// The status of a lazy job moves between its message, an outcome and a record. No call may notice that.
import { broken, type Job, type Ledger, MOMENT_MS } from '../ledger.js';
import { isOpen } from './jobs.js';

/** Whether a read between two times must have found a status. */
export const isUnknownTooSoon = (ledger: Ledger, job: Job, at: number, endedAt: number) =>
  // Exception: after its warning of an outage, `clear()` removes a message, which may be the job's only status.
  job.isLazy && job.storedAt < at && !job.tags.has('purged') && !ledger.mayBeDropped(job, endedAt);

/** An expired claim shows as waiting before the observer sees that, so the two open states count as one. */
function hadState(job: Job, state: string, at: number, endedAt: number) {
  const changes = job.statuses.filter((each) => each.at >= at && each.at <= endedAt);
  const states = [job.stateAt(at - 1) ?? 'waiting', ...changes.map((each) => each.state)];
  return isOpen(state) ? states.some(isOpen) : states.includes(state);
}

export function* readsAreTrue(ledger: Ledger) {
  for (const action of ledger.actions.filter(({ endedAt }) => endedAt < Infinity)) {
    const { type, job, reply } = action;
    for (const { at, state, endedAt } of type === 'status' && job.isLazy ? reply : []) {
      if (state === null && isUnknownTooSoon(ledger, job, at, endedAt))
        yield broken`unknown-id: status() does not know ${job}.`;
      if (state !== null && !hadState(job, state, at, endedAt))
        yield broken`wrong-status: status() shows ${job} as ${state}, which it was not during the call.`;
    }
    if (type === 'result' && reply === 'UnknownJobException')
      if (isUnknownTooSoon(ledger, job, action.at, action.endedAt))
        yield broken`unknown-id: result() does not know ${job}.`;
    for (const each of type === 'history' ? ledger.jobs.filter(({ isLazy }) => isLazy) : []) {
      const times = reply.filter((id) => id === each.id).length;
      const isKept = each.firstTime('succeeded') < action.at && !ledger.mayBeDropped(each, action.endedAt);
      if (times > Number(each.firstTime('succeeded') <= action.endedAt) || times < Number(Boolean(isKept)))
        yield broken`wrong-history: history.list() shows ${each} ${times} times.`;
    }
  }
}

/** A job that a worker has only fetched never starts. One that was claimed already may start at once, and is then aborted. */
export function* cancelledJobsRest(ledger: Ledger) {
  for (const { type, job, reply, endedAt } of ledger.actions) {
    if (type !== 'cancel' || reply !== true || !job.isLazy || job.plan.middleware) continue;
    const cancelledAt = job.firstTime('cancelled');
    const wasClaimed = job.stateAt(cancelledAt - 1) === 'running';
    const isLate = ({ at, process, deliveredAt }: Job['runs'][0]) =>
      at > (wasClaimed ? endedAt + MOMENT_MS : cancelledAt) && !ledger.wasHeldUp(process, deliveredAt, at, 1);
    if (job.runs.some(isLate)) yield broken`cancel-ignored: ${job} starts after cancel() has returned true.`;
  }
}
