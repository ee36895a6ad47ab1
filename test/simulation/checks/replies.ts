// If a call reports success, its whole effect happens.
import { type Action, broken, type Job, type Ledger } from '../ledger.js';
import { redacted } from '../secrets.js';
import { missesNewDueTime } from './bullmq.js';
import { isOpen, mayBeRemoved } from './jobs.js';

const runsAfter = (job: Job, time: number) =>
  job.runs.some((run) => run.type !== 'undo' && run.deliveredAt > time);
const stateDuring = (job: Job, { at, endedAt }: Action) =>
  job.statuses.some((status) => status.at >= at && status.at <= endedAt) ? undefined : job.stateAt(at);
const failureAt = (job: Job, time: number) =>
  job.failures.find(({ at, endedAt }) => at < time && endedAt >= time);

type Check = (ledger: Ledger, job: Job, action: Action) => unknown;

const isStillFailed: Check = (ledger, job, { at, endedAt, reply }) =>
  failureAt(job, at) &&
  !reply?.duplicates &&
  // A success that is recorded elsewhere stands.
  !((job.tags.has('copy') || job.isMember || job.tags.has('succeeded')) && job.results.length > 0) &&
  ![...job.runs, ...job.results, ...(job.hasStatus ? job.statuses : job.failures)].some(
    (each) => each.at >= at,
  ) &&
  ledger.actionsOn(job, /^(forget|flush|retry)/, at, endedAt).length === 1 &&
  !ledger.mayBeEvicted(job) &&
  !mayBeRemoved(ledger, job);

const isStillListed: Check = (_, job, { at, endedAt }) =>
  failureAt(job, at)?.endedAt > endedAt && !job.tags.has('copy');

/** Whether a job had failed by a time, and still owes an undo that nobody has retried or given up. */
const isUntouchedDebtor = (ledger: Ledger, job: Job, time: number) =>
  job.firstTime('failed') <= time &&
  job.isListedAsFailed &&
  job.owed.length > 0 &&
  !job.isUncertain &&
  !job.ancestry.some((each) => ledger.had(each, /^(retry|forget|flush)/)) &&
  // Exception: a call waits only a second for the worker of a job that has just ended.
  job.failures[0].at < time + 1_000 &&
  !ledger.isDisturbed(job);

/** Exception: a broker cannot stop a stalled worker from listing a job that has already failed. */
function isListedLate(ledger: Ledger, job: Job, { at, endedAt }: Action) {
  return (
    ledger.isBroker &&
    ledger.isDisturbed(job) &&
    job.firstTime('failed') <= endedAt &&
    job.failures.some(
      (failure) => failure.at > at && !job.runs.some((run) => run.at > endedAt && run.at < failure.at),
    )
  );
}

/** For each action, whether a job that it applies to has ignored it. */
const IS_IGNORED: Record<string, Check> = {
  cancel(ledger, job, { at, endedAt }) {
    const isDeaf = job.runs.some(
      (run) =>
        run.type !== 'undo' &&
        run.at < at &&
        Math.min(run.endedAt, run.abortedAt, run.process.killedAt) > endedAt + 1_000 &&
        !ledger.wasHeldUp(run.process, run.deliveredAt, endedAt + 1_000, 1),
    );
    return runsAfter(job, endedAt) || (job.hasStatus && (isDeaf || job.firstTime('cancelled') > endedAt));
  },
  clear(ledger, job, { at, endedAt }) {
    // A child that its parent has already stopped is not cleared, and resumes with that parent.
    if (job.parent && job.stateAt(at) === 'cancelled') return false;
    const since = job.waits[0]?.at < at - 1_000 && job.stateAt(at - 1_000) === 'waiting' ? at - 1_000 : 0;
    const isIdle = job.storedAt < at && !job.deliveries.some((each) => each.at > since && each.at <= endedAt);
    // Exception: a job that a crashed or frozen worker holds counts as running.
    return (
      isIdle && job.stateAt(endedAt) !== 'running' && !ledger.isDisturbed(job) && runsAfter(job, endedAt)
    );
  },
  clearGroup: (ledger, job, action) => !job.hasEverFailed && IS_IGNORED.clear(ledger, job, action),
  remove(ledger, job, action) {
    const { at, endedAt } = action;
    // After `removeAll()`, the job is unknown until it is listed.
    if (ledger.had(job, /^removeAll/, 0, at) && isListedLate(ledger, job, action)) return false;
    return job.storedAt < at && runsAfter(job, endedAt);
  },
  removeAll: (ledger, job, action) => IS_IGNORED.remove(ledger, job, action),
  reschedule: (ledger, job, action) => job.isBullMq && missesNewDueTime(ledger, job, action),
  updateData: (_, { runs }, { endedAt }) => runs.some((run) => run.deliveredAt > endedAt && !run.isUpdated),
  unschedule: (_, job, { endedAt }) => job.scheduledAt > endedAt && job.runs.length > 0,
  pause: (ledger, job, { at, endedAt }) =>
    job.deliveries.some((each) => each.at > endedAt && !ledger.had(job, /resume/, at, each.at)),
  retry: (ledger, job, action) => job.id === action.job.id && isStillFailed(ledger, job, action),
  retryUndos: (ledger, job, { at }) =>
    ![...job.deliveries, ...job.runs].some((each) => each.at >= at) &&
    !job.reports.some((each) => each.event === 'job.undo-failed' && each.at >= at) &&
    !ledger.had(job, /^forget/, at) &&
    job.owed.length > 0,
  retryAll: isStillFailed,
  retryJobs: isStillFailed,
  forget: isStillListed,
  flush: isStillListed,
  // Exception: a worker knows the state of a batch from its last poll.
  'cancel-batch': (_, job, { endedAt }) => job.isMember && runsAfter(job, endedAt + 300),
  'retry-batch': (ledger, job, action) =>
    // The counts of a batch lag, and the reply says how many members it knew as failed.
    action.reply >= ledger.jobs.filter((each) => each.push === job.push && each.hasEverFailed).length &&
    job.isMember &&
    !job.key &&
    !ledger.had(job, /^(forget|flush)$/, 0, action.endedAt) &&
    isStillFailed(ledger, job, action),
};

export function* repliesAreTrue(ledger: Ledger) {
  for (const action of ledger.actions.filter(({ endedAt }) => endedAt < Infinity)) {
    const { type, job, reply, at } = action;
    const affected = ledger.jobs.filter(
      (each) => (each === job || each.push.endedAt < at) && ledger.concerns(action, each),
    );
    for (const each of affected)
      if (!ledger.mayBeUnrecognized(each) && IS_IGNORED[type]?.(ledger, each, action))
        yield broken`${type.match(/[a-z]+/)}-ignored: ${type}() has returned, but has no effect on ${each}.`;
    if (
      type === 'cancel' &&
      !reply &&
      !action.event.options?.removes &&
      isOpen(stateDuring(job, action)) &&
      job.push.endedAt <= action.at &&
      job.isAccepted
    )
      yield broken`cancel-refused: cancel() returns false for the unfinished ${job}.`;
    // Exception: if `batch.retry()` overtakes the settlement of a failure, the next failure can be listed under a new id.
    const isOvertaken = () => job.tags.has('slow') && ledger.had(job, /^retry-batch/, 0, job.failures[0]?.at);
    if (type === 'retry' && reply === 'missing' && isStillListed(ledger, job, action) && !isOvertaken())
      yield broken`not-retryable: retry() does not find the failed ${job}.`;
    const hasMissed = reply === 'missing' || reply === false;
    if (/^(retryUndos|forget|forgetSteps)$/.test(type) && hasMissed && isUntouchedDebtor(ledger, job, at))
      yield broken`debt-not-found: ${type}() does not find ${job}, which has failed and owes an undo.`;
    if (type === 'result' && !action.process.isRetired && !isOutcome(ledger, action))
      yield broken`wrong-result: result() of ${job} gives ${reply}.`;
    // Exception: in an outage of the state store, the counts leave out the parked jobs.
    if (type !== 'count' || ledger.wasHeldUp(action.process, at, action.endedAt, 1_000)) continue;
    // Exception: the counts are not one snapshot, so they can miss a job that parks or wakes meanwhile.
    const hasMoved = ({ moves }: Job) => moves.some((time) => time >= at && time <= action.endedAt);
    const waiting = affected.filter(
      (each) =>
        each.waits[0]?.at < at &&
        stateDuring(each, action) === 'waiting' &&
        !mayBeRemoved(ledger, each) &&
        !hasMoved(each),
    );
    const { failed: _, oldestReadySeconds: __, paused: ___, ...counts } = reply;
    if (Object.values(counts).reduce((sum, count) => sum + count) < waiting.length)
      yield broken`wrong-count: The counts leave out ${waiting}.`;
  }
}

/** It checks the parents whose only step is that child, since those have nothing to undo and cannot have gone on. */
export function* retriesNameParents(ledger: Ledger) {
  for (const action of ledger.actions.filter(({ type, reply }) => type === 'retry' && reply === 'retried')) {
    const { job, at, endedAt, parents = [] } = action;
    const staysFailed = (each: Job) => failureAt(each, at)?.endedAt > endedAt;
    const [, parent, ...above] = job.ancestry;
    const isOnlyStep = parent?.plan.steps.length === 1 && !parent.plan.steps[0].caught;
    const isTouched = ledger.actions.some(
      (other) =>
        /^(retry|forget|flush)/.test(other.type) &&
        other.job !== job &&
        other.at <= endedAt &&
        (other.job ?? parent) === parent,
    );
    if (isOnlyStep && above.length === 0 && staysFailed(parent) && !isTouched && !parents.includes(parent.id))
      yield broken`parent-not-named: retry() of ${job} does not say that ${parent} stays failed.`;
    if (parents.some((id) => !job.ancestry.some((each) => each !== job && each.id === id)))
      yield broken`wrong-reply: retry() of ${job} names a job that is not its ancestor.`;
  }
}

function isOutcome(ledger: Ledger, { job, reply, at, endedAt }: Action) {
  const state = { JobFailedException: 'failed', JobCancelledException: 'cancelled' }[reply];
  if (reply === 'UnknownJobException')
    return (
      ledger.settings.history ||
      Math.min(job.storedAt, job.push.endedAt) >= at ||
      ledger.had(job, /^wipeHistory/, 0, endedAt)
    );
  // The first status is read late if the job's arguments were in no request.
  const known = job.statuses.filter((status, index) => index === 0 || status.at <= endedAt);
  if (state) return known.some((status) => status.state === state);
  const isExact = ledger.withId(job.id).some(({ results }) => results.some(({ value }) => value === reply));
  return isExact && known.some(({ result }) => result === redacted(reply));
}

export function* callsReturn(ledger: Ledger) {
  for (const { type, job, process, endedAt, hasThrown } of ledger.actions)
    if (
      endedAt === Infinity &&
      !hasThrown &&
      process.isAlive &&
      !(/^(result|output)$/.test(type) && isOpen(job.state))
    )
      yield broken`call-stranded: ${type}(${job ?? ''}) never returns.`;
}
