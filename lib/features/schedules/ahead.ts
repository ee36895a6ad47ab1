// A BullMQ scheduler pushes its next job ahead of the due time, as a delayed job. The plan's `startAt` then moves to the
// following due time. So the timers leave that job's time alone, and go on if nobody pushes ahead again.
import { canBrowse } from '../../contract/index.js';
import { newJobOf } from '../../state/index.js';
import { cancelStatus, removeCancelled, type Tracker, waitForWorker } from '../tracking/index.js';
import { aheadOf, type Firing, newestPlan, type ScheduleState, withFiring } from './schedule-record.js';

const DROP_WAITS_MS = [10, 50, 200, 1_000];

/** The job that the next one waits for. */
export function latestOf(state: ScheduleState): Firing | undefined {
  const id = state.jobIds.at(-1);
  return aheadOf(state) ?? (id === undefined ? undefined : { id, at: state.lastRunAt ?? 0 });
}

/** Makes the job that was pushed ahead an ordinary firing, because it is due or has started. */
export function caughtUp(state: ScheduleState): ScheduleState {
  const job = aheadOf(state);
  if (job === undefined) return state;
  return { ...withFiring(state, job), ahead: null, cursor: job.at, lastRunAt: job.at, jobIds: [job.id] };
}

/** Takes back the latest job, which will never run, so that its time is due again. */
export function rewound(state: ScheduleState, { id, at }: Firing): ScheduleState {
  const plan = newestPlan(state);
  const before = Math.max(at - 1, 0);
  return {
    ...state,
    plans: [
      { ...plan, startAt: plan.startAt && Math.min(plan.startAt, at), since: Math.min(plan.since, before) },
    ],
    cursor: state.paused ? state.cursor : Math.min(state.cursor, before),
    runs: (state.runs ?? 1) - 1,
    ahead: null,
    jobIds: [],
    firings: state.firings?.filter((each) => each.id !== id) ?? [],
  };
}

/** Cancels the latest job and rewinds the schedule. Returns the same state if that job has started. */
export async function withdrawLatest(tracker: Tracker, state: ScheduleState): Promise<ScheduleState> {
  const job = latestOf(state);
  if (job === undefined) return state;
  const pending = state.pending.find(({ body }) => body.id === job.id);
  const { view } = await cancelStatus(tracker.records, job.id, {
    select({ value: stored }) {
      const status = stored ?? (pending && tracker.recordOf(newJobOf(pending)));
      return { status: status?.state === 'waiting' && status.startedAt === undefined ? status : null };
    },
  });
  const { value } = view;
  if (value?.state !== 'cancelled' || value.startedAt !== undefined) return state;
  if (value.isQueued) await removeCancelled(tracker, job.id, value, 'all');
  // If a worker has just reserved the job, its unique key is taken until that worker drops it.
  if (!pending)
    await waitForWorker(
      () => tracker.records.read(job.id),
      (status) => Boolean(status.value?.isQueued),
      DROP_WAITS_MS,
    );
  return rewound(state, job);
}

/** Like `withdrawLatest()`, but only for a job that was pushed ahead and is not ready yet. */
export async function withdrawDelayed(tracker: Tracker, state: ScheduleState): Promise<ScheduleState> {
  const { backend } = tracker.connection;
  const job = latestOf(state);
  if (state.ahead === undefined || job === undefined || !canBrowse(backend)) return state;
  const stored = await backend.findJob(newestPlan(state).queue, job.id);
  return stored === null || stored.state === 'delayed' ? withdrawLatest(tracker, state) : state;
}

/** The timer's part. A job that was cancelled, by a `clear()` or by an upsert that then crashed, must not cost its due time. */
export async function checkAhead(
  tracker: Tracker,
  state: ScheduleState,
  now: number,
): Promise<ScheduleState> {
  const job = aheadOf(state);
  if (job === undefined || job.at > now) return state;
  const { value } = await tracker.records.read(job.id);
  return value?.state === 'cancelled' && value.startedAt === undefined
    ? rewound(state, job)
    : caughtUp(state);
}
