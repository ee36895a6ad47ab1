// Each job ends, at the right time and for a reason.
import { type Action, broken, GRACE_MS, type Job, type Ledger } from '../ledger.js';
import { isTracked, STRANGER } from '../plan.js';
import { OUTDATED_WORKER, redacted } from '../secrets.js';
import { waitAfter } from './attempts.js';

export const isOpen = (state?: string) => state === 'waiting' || state === 'running';

/** When a job first succeeded, failed or was cancelled, as far as its status shows. */
export const firstEndOf = ({ statuses }: Job) => statuses.find(({ state }) => !isOpen(state))?.at ?? Infinity;

/** The jobs that must end before this one is pushed. */
export const dependenciesOf = (ledger: Ledger, { plan, previous }: Job): Job[] =>
  previous
    ? [previous, ...dependenciesOf(ledger, previous)]
    : (plan.options.after ?? []).flatMap((name) => ledger.named(name));

/** Exception: a second message of a failed job looks like a retry, on a broker or once the failed job is deleted. */
export function mayBeRetried(ledger: Ledger, job: Job, from: number, to: number) {
  // After `forget()`, the failure of another message may still be listed under a new id.
  const isUnlisted = ledger.isBroker || job.failures[0]?.endedAt <= to || ledger.had(job, /^forget$/, 0, to);
  return (
    (job.tags.has('copy') && job.failures.length > 0 && isUnlisted) || ledger.had(job, /^retry/, from, to)
  );
}

/** Whether anyone had asked by a time that the job be cancelled or removed. */
export function mayBeRemoved(ledger: Ledger, job: Job, time = Infinity): boolean {
  const { parent, push: own } = job;
  const isClearable =
    !ledger.isBroker || job.tags.has('purged') || job.key || own.event.options?.overlap || job.mayHaveSteps;
  if (ledger.had(job, isClearable ? /^(cancel|clear|remove)/ : /^(cancel|remove)/, own.at, time)) return true;
  if (mayMissOwner(ledger, job) && ledger.pushesOf(job.key).some(({ replaces }) => replaces)) return true;
  if (isDroppedLate(ledger, job)) return true;
  // BullMQ stores the next job of a scheduler ahead, and removes it with the scheduler or replaces it in an upsert.
  // That includes an upsert that repeats itself after an error.
  const replacesNext = (action: Action) =>
    action !== own || ledger.wasHeldUp(own.process, own.at, own.endedAt, 1);
  if (job.isBullMq && ledger.actionsOn(job, /^(un)?schedule$/, own.at, time).some(replacesNext)) return true;
  // A retry of only its undos cancels a failed job.
  if (job.tags.has('undo-failed') && ledger.had(job, /^retry/, own.at, time)) return true;
  // A batch that could not be stored cancels itself.
  if (/batch|flow/.test(own.type) && !own.batch) return true;
  const isReplacement = ({ name, push, replaces }) =>
    replaces && name !== job.plan.name && push.at <= time && (push.endedAt >= own.at || job.hasEverFailed);
  const isStopped = (other: Job) =>
    mayBeRemoved(ledger, other, time) || ledger.had(other, /^(forget|flush)/) || other.tags.has('reject');
  // A parent cancels its children before it counts as failed, and can be cancelled in between.
  if (parent && (parent.hasEverFailed || mayBeRemoved(ledger, parent))) return true;
  return ledger.pushesOf(job.key).some(isReplacement) || dependenciesOf(ledger, job).some(isStopped);
}

/** Exception: with a separate store, a disturbed push can miss an owner that is outside the queue. */
export function mayMissOwner(ledger: Ledger, { key, push, plan, tags }: Job) {
  const isOutside = (other: Job) =>
    other.key === key && other.plan !== plan && (other.mayHaveSteps || other.plan.options.onDuplicate);
  return (
    ledger.settings.profile === 'separate-store' &&
    plan.options.uniqueKey &&
    plan.class !== 'steps' &&
    !tags.has('replace') &&
    ledger.wasHeldUp(push.process, push.at, push.endedAt, 1) &&
    ledger.jobs.some(isOutside)
  );
}

/** Exception: with a separate store, a worker drops an untracked duplicate of an older job that is still open. */
function isDroppedLate(ledger: Ledger, job: Job) {
  if (ledger.settings.profile !== 'separate-store' || !job.key || job.hasStatus || job.isMember) return false;
  const overlaps = ({ push }: Job) => push.endedAt >= job.push.at;
  const isOpenAt = (other: Job, time: number) =>
    other.hasStatus
      ? isOpen(other.stateAt(time) ?? 'waiting')
      : other.isAccepted && other.deliveries.every(({ at }) => at > time);
  const isOwner = (other: Job) =>
    other !== job &&
    other.key === job.key &&
    other.push.at <= job.push.endedAt &&
    (mayMissOwner(ledger, job) || overlaps(other)) &&
    isOpenAt(other, job.deliveries.at(-1).at);
  return job.deliveries.length > 0 && ledger.jobs.some(isOwner);
}

/**
 * Exception: after its warning of an outage, `clear()` leaves the status of any job and of its parent. The same holds for a
 * job that reaches the queue during a purge whose caller crashes or gets no reply.
 */
export function isMissedByClear(ledger: Ledger, job: Job) {
  const isMissed = ({ purgedBy, storedAt }: Job) =>
    purgedBy?.hasWarnedOfClear ||
    ledger.actions.some(
      ({ type, process, at, endedAt }) =>
        type === 'clear' && process === purgedBy && endedAt === Infinity && at <= storedAt,
    );
  return ledger.jobs.some((each) => each.ancestry.includes(job) && isMissed(each));
}

export function* jobsEnd(ledger: Ledger) {
  for (const job of ledger.jobs.filter(({ isAccepted }) => isAccepted)) {
    const { state, hasStatus, plan, tags } = job;
    // Exception: if the backend rejects the next job of a chain, the job before it fails in its place.
    const blocks = (other: Job) =>
      (other.state !== 'succeeded' || (tags.has('reject') && other.hasEverFailed)) &&
      (!plan.options.runAnyway || isOpen(other.state));
    // Exception: a broker does not say which messages it has cleared, so a job without a key, a parent or begun steps keeps
    // its status.
    const isPurged =
      (tags.has('purged') && !tags.has('key') && !job.parent && !job.hasFinishedStep) ||
      isMissedByClear(ledger, job);
    // Exception: a push that is repeated or arrives after the job has left the history gives it a new status. So does a retry.
    const isRetriedLate =
      ledger.settings.history &&
      ledger
        .actionsOn(job, /^retry/)
        .some(({ process, at, endedAt }) => ledger.wasHeldUp(process, at, endedAt));
    const isForgotten =
      (ledger.mayBeUnrecognized(job) || isRetriedLate || mayBeAddedLate(ledger, job)) &&
      job.statuses.some((each) => !isOpen(each.state));
    const isOver = hasStatus ? isPurged || isForgotten : mayBeRemoved(ledger, job);
    if (isOpen(state) && !isOver && !dependenciesOf(ledger, job).some(blocks))
      yield broken`${hasStatus ? 'stranded' : 'lost'}: ${job} was accepted, but never ends.`;
    if (state !== 'failed' || ledger.withId(job.id).some((each) => each.isListedAsFailed)) continue;
    const isDeleted =
      tags.has('purged') ||
      ledger.mayBeEvicted(job) ||
      // A failed child goes with the round of its parent.
      (job.parent &&
        job.parent.ancestry.some(
          (each) =>
            each.tags.has('cancelled') ||
            (each.tags.has('undo') &&
              each.ancestry.some((above) => mayBeRetried(ledger, above, 0, Infinity))),
        )) ||
      job.ancestry.some((each) => ledger.had(each, /^(forget|flush|remove)/));
    // Exception: a job that the backend rejects before its first run has only its status. A child is retried through its parent.
    const isRejected = tags.has('reject') && (job.runs.length === 0 || job.parent);
    // A retry does not run a member whose success its batch has counted.
    const isDone = mayBeRemoved(ledger, job) || (job.isMember && !hasStatus && job.results.length > 0);
    if (!isDeleted && !isRejected && !(ledger.had(job, /^retry/) && isDone))
      yield broken`not-retryable: ${job} has failed, but is not among the failed jobs.`;
  }
}

/**
 * Whether a request that creates a job's status may arrive after that status is gone. It does not name the job, so it leaves no tag.
 * BullMQ's options can remove a job at once, and a short history soon drops a child.
 */
export function mayBeAddedLate(ledger: Ledger, job: Job) {
  const { isBullMq, tags, push, parent } = job;
  const late = ledger.faults.filter(({ type }) => type === 'late-request');
  if (parent && ledger.settings.history)
    return late.some(({ process, at }) => parent.processes.has(process) && at <= job.storedAt);
  if (!isBullMq || !(tags.has('auto-remove') || ledger.had(job, /^remove/))) return false;
  return late.some(({ process, at }) => process === push.process && at >= push.at && at <= push.endedAt);
}

function* statusesAgree(ledger: Ledger, job: Job) {
  for (const [index, { at, state, result }] of job.statuses.entries()) {
    const before = job.statuses[index - 1]?.state ?? 'waiting';
    const isRetried = job.ancestry.some((each) => mayBeRetried(ledger, each, 0, at));
    // A child that its parent has cancelled resumes with it.
    const isResumed =
      before === 'cancelled' &&
      job.parent &&
      isRetried &&
      !ledger
        .actionsOn(job, /^cancel$/, 0, at - 1)
        .some(({ reply, event }) => reply && !event.options?.removes);
    if (
      !isOpen(before) &&
      !isResumed &&
      // Exception: a delayed request is recognized only while the job's status is kept.
      !(state === 'waiting' && mayBeAddedLate(ledger, job)) &&
      !(before === 'failed' && (isRetried || state === 'cancelled' || job.tags.has('reject')))
    )
      yield broken`outcome-changed: ${job} was ${before}, and then ${state}.`;
    if (
      state === 'succeeded' &&
      !job.results.some((each) => each.at <= at && (redacted(each.value) === result || job.isBullMq))
    )
      yield broken`wrong-result: ${job} has a result that its handler has not returned.`;
    // A removal that no longer finds a failed job on a broker cancels it, in case it is being retried.
    const isAutoRemoved = ledger.isBroker && before === 'failed' && job.plan.options.removeOnFail;
    if (state === 'cancelled' && job.isAccepted && !isAutoRemoved && !mayBeRemoved(ledger, job, at))
      yield broken`cancelled-without-cause: ${job} was cancelled, although nobody asked for that.`;
  }
}

/** Exception: after a fault, an attempt can be repeated until its outcome is recorded. */
function* runsHaveCauses(ledger: Ledger, job: Job) {
  const { runs, plan } = job;
  const isDisturbed = ledger.isDisturbed(job);
  const mayTimeOut = job.tags.has('timeout') || (plan.class === 'chunk' && ledger.settings.timeoutSeconds);
  const succeededAt =
    job.hasStatus || isDisturbed || mayTimeOut ? job.firstTime('succeeded') : job.results[0]?.at;
  const retries = job.ancestry.flatMap((each) => ledger.actionsOn(each, /^retry/)).length;
  for (const run of runs) {
    const { maxAttempts } = job.retriesOf(run.step);
    // A chunk that times out has returned no outcome for any of its jobs.
    const costOfFail = plan.class === 'chunk' && mayTimeOut ? 1 : maxAttempts;
    // Exception: a worker without the new class knows nothing of the status that an untracked job got with its steps.
    const isUnaware =
      plan.class === 'gains-steps' && !isTracked(plan) && run.process.version === 'old' && isDisturbed;
    if (
      run.at > succeededAt &&
      !isUnaware &&
      (run.deliveredAt > succeededAt || !ledger.isAbandoned(run, run.at))
    )
      yield broken`ran-again: ${job} runs after it has succeeded.`;
    if (
      run.process.version === 'old' &&
      run.deliveredAt > job.steppedAt &&
      !isUnaware &&
      !ledger.had(job.root, /^(forget|flush)/)
    )
      yield broken`step-repeated: ${job} runs without its steps, after it has finished one.`;
    const spent = runs
      .filter(({ at, code, abortReason }) => at < run.at && code === run.code && !abortReason)
      .reduce((sum, { outcome }) => sum + ({ throw: 1, fail: costOfFail }[outcome] ?? 0), 0);
    // Each ancestor that is undone tries the owed undos below it.
    const rounds = retries * (run.type === 'undo' ? job.ancestry.length : 1);
    if (!isDisturbed && plan.class !== 'gains-steps' && spent >= maxAttempts + rounds * (2 * maxAttempts - 1))
      yield broken`too-many-attempts: ${job} runs although it has no attempt left.`;
  }
  const crashes = runs.filter(({ type, does }) => type === 'handler' && does === 'crash').length;
  if (
    !job.isBullMq &&
    !job.mayHaveSteps &&
    !job.tags.has('copy') &&
    crashes > (job.maxAttempts + ledger.settings.crashAllowance) * (retries + 1)
  )
    yield broken`too-many-attempts: ${job} crashes more workers than it may.`;
  for (const failure of job.failures.filter((each) => !hasCause(ledger, job, each)))
    yield broken`failed-without-cause: ${job} failed too early, with a ${failure.error}.`;
}

function hasCause(ledger: Ledger, job: Job, { at, cause, error }: Job['failures'][0]) {
  const { crashAllowance = 3, deadlineSeconds = Infinity } = ledger.settings;
  const { maxAttempts } = job;
  // What went wrong before the repair does not count for it. But nothing of a cancelled batch runs again.
  const isFinal = ledger.had(job, /cancel-batch/) || (job.isMember && !job.push.batch);
  const since =
    at > ledger.repairedAt && job.root.failedAt < ledger.repairedAt && !isFinal ? ledger.repairedAt : 0;
  const deliveries = job.deliveries.filter((each) => each.at >= since && each.at <= at);
  const runs = job.runs.filter((run) => run.at >= since && run.at <= at);
  const outcomes = runs.map(({ outcome }) => outcome);
  // Only a fault keeps the worker that lacks a key alive for as long as the grace. Nothing changes a ciphertext.
  if (error === 'MissingEncryptionKeyException' && ledger.settings.outdatedMs) {
    const { process } = deliveries.at(-1);
    return (
      process.name === OUTDATED_WORKER && at >= job.push.at + GRACE_MS && ledger.wasHeldUp(process, 0, at, 1)
    );
  }
  if (/MissingEncryptionKey|DecryptionFailed/.test(error)) return false;
  if (error === 'UnserializableJobException') return ledger.occurred.has('reject');
  // After a rollback, a job that has begun its steps waits for the class that has them.
  if (error === 'JobReconstructionException')
    return (
      deliveries.at(-1)?.process.version === 'old' && job.runs.some((run) => run.process.version === 'new')
    );
  if (error === 'JobExpiredException')
    return since === 0 && at >= ledger.withId(job.id)[0].push.at + job.plan.options.expiresInSeconds * 1_000;
  if (/StepsDeadline|InvalidStep/.test(error))
    return at + 4_000 >= deliveries[0].at + deadlineSeconds * 1_000;
  if (job.isBullMq && ledger.isDisturbed(job) && since === 0) return true;
  // A retried child is refused if it cannot take its undone ancestor along.
  if (
    error === 'FailJobException' &&
    job.parent?.ancestry.some(({ tags }) => tags.has('has-undo')) &&
    job.failedAt < at &&
    mayBeRetried(ledger, job, 0, at)
  )
    return true;
  // A retried job starts no round while a descendant owes an undo.
  const owes = (each: Job) =>
    each.parent?.ancestry.includes(job) &&
    (each.tags.has('undo-failed') || (each.tags.has('has-undo') && ledger.isDisturbed(each)));
  if (error === 'Error' && cause === 'fatal' && job.failedAt < at && ledger.jobs.some(owes)) return true;
  if (error === 'Error' && cause === 'fatal') {
    // Nor does a child that its parent's retry resumes, if its own undo fails again.
    const failedUndos = runs.filter(({ type, outcome }) => type === 'undo' && outcome === 'throw');
    if (failedUndos.length > 1 && job.parent && mayBeRetried(ledger, job.parent, 0, at)) return true;
    // A member that an operator has retried returns to the failed jobs if its batch is cancelled.
    if (job.failedAt < at && ledger.had(job, /cancel-batch/, 0, at)) return true;
  }
  if (cause === 'crash-limit') {
    const progress = [...ledger.charges.values()].findLast(
      ({ run, finishedAt }) => run.job === job && finishedAt < Math.min(run.endedAt + 1_000, at),
    );
    return (
      deliveries.filter((each) => !(each.at < progress?.run.deliveredAt)).length >
      maxAttempts + crashAllowance
    );
  }
  // A failed step is fatal if it did not merely throw. A child passes its own cause on.
  if (error === 'StepFailedException' && !ledger.jobs.some(({ parent }) => parent === job)) {
    const reasons = cause === 'fatal' ? ['fail', 'bad-value'] : ['throw'];
    if (!job.runs.some(({ outcome }) => reasons.includes(outcome))) return false;
  }
  if (outcomes.includes('fail') || outcomes.includes('bad-value')) return true;
  if (error !== 'StepFailedException')
    return (cause === 'exhausted' || job.isBullMq) && deliveries.length >= maxAttempts;
  const isLost = (child: Job) =>
    child.parent === job &&
    (ledger.had(child, /^(cancel|clear)/) ||
      child.statuses.some((each) => each.at >= since && /failed|cancelled/.test(each.state)));
  const thrown = runs.filter(({ outcome }) => outcome === 'throw');
  return (
    ledger.jobs.some(isLost) || thrown.some(({ step }) => thrown.length >= job.retriesOf(step).maxAttempts)
  );
}

/** Exception: events are not stored, so a fault can lose one, and a second message can repeat one. */
function* eventsAgree(ledger: Ledger, job: Job) {
  const count = (name: string) => job.reports.filter(({ event }) => event === name).length;
  if (count('onSucceeded') > 0 && job.results.length === 0)
    yield broken`wrong-event: ${job} has an event of a success that never happened.`;
  if (ledger.isDisturbed(job) || job.tags.has('copy') || ledger.mayBeEvicted(job) || job.isBullMq) return;
  // After a purge, a job with steps gets a second message in case its first is gone.
  const isRepeated = count('onSucceeded') > 1 || count('onFailed') > job.failures.length;
  if (ledger.isBroker && job.mayHaveSteps && isRepeated && ledger.had(job, /^clear/)) return;
  // Exception: a worker that lacks the class can find that a job has expired or crashed too often, but has no hook for it.
  const mayLackHook =
    !ledger.settings.usesNest && job.deliveries.some(({ process }) => process.version === STRANGER);
  if (count('onFailed') > job.failures.length || (count('onFailed') < job.failures.length && !mayLackHook))
    yield broken`wrong-event: ${job} has ${count('onFailed')} events of a failure.`;
  if (ledger.settings.usesNest && job.hasStatus && count('onSucceeded') !== Number(job.state === 'succeeded'))
    yield broken`wrong-event: ${job} has ${count('onSucceeded')} events of a success.`;
  if (job.isListedAsFailed && job.state === 'succeeded')
    yield broken`wrong-count: ${job} has succeeded, but is among the failed jobs.`;
}

/** Delays, backoffs, new due times and expiries. */
function* startsAreDue(ledger: Ledger, job: Job) {
  const { delaySeconds = 0, delay = 0, expiresInSeconds, debounce } = job.plan.options;
  const delayMs =
    delay + 1_000 * (delaySeconds + (debounce && !debounce.maxWaitSeconds ? debounce.seconds : 0));
  const expiresAt =
    job.push.endedAt + delayMs + expiresInSeconds * 1_000 + (job.plan.class === 'chunk' ? 500 : 0);
  for (const [index, run] of job.runs.entries()) {
    const [move, ...others] = ledger.actionsOn(job, /^(reschedule|retry)/, 0, run.at);
    const last = job.runs[index - 1];
    let dueAt = move ? 0 : Math.max(job.push.at + delayMs, job.scheduledAt ?? 0);
    if (!ledger.isDisturbed(job) && others.length === 0) {
      if (move?.reply === true && move.endedAt < run.deliveredAt)
        dueAt = move.at + (move.event.options?.seconds ?? 0) * 1_000;
      const isResumed = job.ancestry.some((each) => ledger.had(each, /^retry/, last?.endedAt, run.at));
      if (!move && !isResumed && last?.outcome === 'throw' && last.code === run.code && !last.abortReason)
        dueAt = last.endedAt + waitAfter(last);
    }
    if (run.at < dueAt) yield broken`too-early: ${job} starts ${dueAt - run.at} ms before it is due.`;
    if (
      !move &&
      job.push.type === 'push' &&
      !debounce &&
      run.deliveredAt === job.deliveries[0].at &&
      run.deliveredAt > expiresAt
    )
      yield broken`too-late: ${job} starts after its expiry.`;
  }
}

export function* outcomesAgree(ledger: Ledger) {
  // Of the pushes that share a debounced job, the one that is delivered stands for all.
  const isMerged = (job: Job) =>
    job.deliveries.length === 0 && ledger.withId(job.id).some((each) => each.deliveries.length > 0);
  for (const job of ledger.jobs.filter((each) => !ledger.mayBeUnrecognized(each) && !isMerged(each)))
    for (const check of [statusesAgree, runsHaveCauses, eventsAgree, startsAreDue]) yield* check(ledger, job);
}
