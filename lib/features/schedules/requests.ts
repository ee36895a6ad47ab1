// `runNow()` in a process that cannot create the job leaves a request, and returns the id of the job that a worker will push. The
// status of that job is stored with the request, so that the caller can wait for the job or cancel it.
import { summaryOf } from '../../queue/index.js';
import { assertWritten, NEW_VERSION, newJobOf, WithEffects } from '../../state/index.js';
import { neverStored, rejected, type Tracker, waitingRecord } from '../tracking/index.js';
import { type Fireable, type Transition, withJob } from './firing.js';
import { type Firing, newestPlan, type ScheduleState } from './schedule-record.js';

export function withRequest(
  { records }: Tracker,
  state: ScheduleState,
  requested: Pick<Firing, 'id' | 'at'>,
): WithEffects<ScheduleState> {
  const { job, queue } = newestPlan(state);
  const status = waitingRecord({ class: job, pushedAt: new Date(requested.at).toISOString() }, queue);
  return new WithEffects({ ...state, requested }, { creates: [records.creationOf(requested.id, status)] });
}

/** Turns a request into a pending job, and completes its status with what only the job's class knows. It is safe to repeat. */
export async function fireRequest(
  tracker: Tracker,
  schedule: Fireable,
  state: ScheduleState,
  requested: Pick<Firing, 'id' | 'at'>,
  now: number,
): Promise<Transition> {
  const { records } = tracker;
  const { id } = requested;
  const fired = withJob({ state: { ...state, requested: null }, reports: [] }, schedule, requested, now);
  const job = fired.state.pending.at(-1);
  if (job === undefined) {
    const error = summaryOf(fired.reports[0]?.error);
    await records.update(id, (status) => (status && rejected(status, error, Date.now())) ?? undefined);
  } else {
    // It keeps its version, by which the push knows that the job has not been stored.
    const write = { ...records.creationOf(id, tracker.recordOf(newJobOf(job))), ifVersion: NEW_VERSION };
    assertWritten([await records.client.write(write)]);
  }
  return fired;
}

/** Call it once the schedule is deleted. */
export async function cancelRequest({ records }: Tracker, state: ScheduleState | null): Promise<void> {
  if (state?.requested)
    await records.update(
      state.requested.id,
      (status) => (status && neverStored(status, Date.now())) ?? undefined,
    );
}
