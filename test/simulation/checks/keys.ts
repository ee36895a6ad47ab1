// One job has a key at a time, and a push is a duplicate exactly while one does.
import { SPARED_MS } from '../../../lib/features/keys/key-record.js';
import { type Action, broken, type Job, type Ledger, MOMENT_MS } from '../ledger.js';
import { isTracked } from '../plan.js';
import { isMissedByClear, isOpen, mayBeRemoved, mayBeRetried, mayMissOwner } from './jobs.js';

/** What the job must not share with another running one. BullMQ's deduplication only decides which jobs are added. */
function lockOf(job: Job) {
  if (job.key && !job.plan.options.deduplication) return job.key;
  return job.push.event.options?.overlap && !job.parent ? job.plan : job;
}

export function* keysHaveOneOwner(ledger: Ledger) {
  for (const [index, run] of ledger.runs.entries()) {
    const { job, at } = run;
    if (ledger.isAbandoned(run, at) || ledger.mayBeUnrecognized(job)) continue;
    // Exception: an operator's retry can run an older job after a newer one, or alongside the next job of its schedule.
    const isRetried = (each: Job) => mayBeRetried(ledger, each, 0, at);
    for (const earlier of ledger.runs.slice(0, index).filter((each) => lockOf(each.job) === lockOf(job))) {
      const other = earlier.job;
      // Without a status, nothing tells a second copy of a job from the first.
      const mayOverlap =
        other === job
          ? earlier.deliveredAt === run.deliveredAt ||
            (!job.hasStatus && !job.key && ledger.isDisturbed(job)) ||
            // Exception: a worker without the steps can run a job whose conversion has crashed.
            (job.tags.has('gains-steps') &&
              (job.key ? job.tags.has('kill') && !isTracked(job.plan) : ledger.isDisturbed(job)))
          : !job.key && (isRetried(job) || isRetried(other));
      // Exception: as in BullMQ, `obliterate()` frees the id of an active job, whose processor continues.
      const isObliterated =
        other !== job &&
        other.isBullMq &&
        ledger.had(other, /^removeAll/, earlier.deliveredAt, job.push.endedAt);
      if (
        earlier.endedAt > at &&
        !mayOverlap &&
        !isObliterated &&
        !ledger.mayBeUnrecognized(other) &&
        !ledger.isAbandoned(earlier, at)
      )
        yield broken`overlap: ${job} starts while ${other} runs.`;
      if (job.push.endedAt < other.push.at && !isRetried(job))
        yield broken`older-after-newer: ${job} runs after the newer ${other}.`;
    }
    if (run.type === 'undo' || isRetried(job) || ledger.isDisturbed(job)) continue;
    if (
      job.key &&
      run.abortReason === 'JobCancelledException' &&
      !job.isMember &&
      !ledger.had(job, /^(cancel|clear|remove)/)
    )
      yield broken`cancelled-without-cause: A replacement interrupts the running ${job}.`;
    for (const { name, push } of ledger
      .pushesOf(job.key)
      .filter(({ options }) => options.onDuplicate === 'replace')) {
      const isBetween = job.push.endedAt < push.at && push.endedAt < run.deliveredAt;
      if (
        isBetween &&
        !mayBeSpared(ledger, job, run.at) &&
        !ledger.wasHeldUp(push.process, push.at, push.endedAt, 1)
      )
        yield broken`replaced-job-runs: ${job} starts after its replacement ${ledger.named(name)} was accepted.`;
    }
  }
}

/** Exception: a job has its first run although it was replaced, if a worker has just fetched another replaced job of its key. */
function mayBeSpared(ledger: Ledger, job: Job, at: number) {
  const wasJustFetched = (other: Job) =>
    other.deliveries.some((each) => each.at <= at && at <= each.at + SPARED_MS + 2 * MOMENT_MS);
  const others = ledger.jobs.filter((other) => other !== job && other.key === job.key);
  return job.runs[0].at === at && others.some(wasJustFetched);
}

/** A replacement or a debounced push runs, unless one that is no older does. */
export function* lastPushesRun(ledger: Ledger) {
  const hadItsTurn = (job: Job) =>
    job.deliveries.length > 0 ||
    job.tags.has('reject') ||
    job.push.endedAt === Infinity ||
    ledger.had(job, /^(cancel|clear)/);
  for (const { key, push } of ledger
    .keyedPushes()
    .filter((each) => each.replaces && each.push.type !== 'add')) {
    const jobs = ledger.jobs.filter((job) => job.key === key && job.push.endedAt >= push.at);
    if (push.reply && !jobs.some(hadItsTurn))
      yield broken`last-push-lost: None of the last pushes of a key runs: ${jobs}.`;
  }
  for (const job of ledger.jobs.filter(({ plan, runs }) => plan.options.debounce && runs.length > 0)) {
    const later = ledger
      .withId(job.id)
      .find(({ push }) => push.reply?.includes(job.id) && push.at > job.push.endedAt);
    if (later) yield broken`last-push-lost: ${job} runs in place of the later ${later}.`;
  }
}

export function* duplicatesHaveHolders(ledger: Ledger) {
  const rivalsOf = (key: string, own: Job, { endedAt }: Action) =>
    ledger.jobs.filter((job) => job.key === key && job !== own && job.push.at <= endedAt);
  for (const { push, key, name, options, index } of ledger.keyedPushes()) {
    if (!push.reply?.length || options.debounce) continue;
    const [own] = ledger.named(name);
    const others = rivalsOf(key, own, push);
    const mayBeDuplicate =
      others.some((job) => mayHold(ledger, job, push)) ||
      (own?.isBullMq && (own.hasEverFailed || mayBeRemoved(ledger, own)));
    if (own?.isAccepted) {
      const holder =
        options.onDuplicate !== 'replace' && others.find((job) => surelyHolds(ledger, job, push));
      if (holder && !mayMissOwner(ledger, own))
        yield broken`duplicate-accepted: ${own} is accepted while ${holder} has its key.`;
    } else if (options.onDuplicate === 'join') {
      const joined = others.find((job) => job.id === push.reply[index]);
      // A replacement from the same process can overwrite a new job before it is in any request.
      const mayBeUnsent = others.some(
        (job) => job.tags.has('replace') && job.push.process === push.process && job.push.endedAt >= push.at,
      );
      if (joined ? isDead(ledger, joined, push) : !mayBeUnsent)
        yield broken`joined-dead-job: ${name} joins ${joined}, which can no longer run.`;
    } else if (options.onDuplicate === 'replace' || !mayBeDuplicate)
      yield broken`key-not-freed: ${name} is dropped, although none of [${others}] has its key.`;
  }
  for (const action of ledger.actions.filter(({ job, endedAt }) => job?.key && endedAt < Infinity)) {
    const jobs = rivalsOf(action.job.key, undefined, action);
    const holder = action.type === 'find' && jobs.find((job) => surelyHolds(ledger, job, action));
    // Exception: with a separate store, two pushes that overlap can both be accepted.
    const hasSeparateStore = ledger.settings.profile === 'separate-store';
    const isRival = (job: Job) =>
      job.id === action.reply &&
      job.isAccepted &&
      hasSeparateStore &&
      job.push.at <= holder.push.endedAt &&
      holder.push.at <= job.push.endedAt;
    if (holder && action.reply !== holder.id && !jobs.some(isRival))
      yield broken`holder-not-found: find() misses ${holder}.`;
    if (action.reply === 'duplicate' && !jobs.some((job) => mayHold(ledger, job, action)))
      yield broken`key-not-freed: retry() is refused, although none of [${jobs}] has the key.`;
  }
}

/** Without faults, a job has its key for as long as its code runs, even if it is cancelled. */
export function* keysAreExact(ledger: Ledger) {
  for (const { push, name, index } of ledger.keyedPushes()) {
    const [joined] = push.reply?.[index] ? ledger.withId(push.reply[index]) : [];
    const isUndoing = joined?.runs.some(({ type, at }) => type === 'undo' && at < push.at);
    if (isUndoing && !ledger.had(joined, /^retry/, 0, push.endedAt))
      yield broken`joined-dead-job: ${name} joins ${joined}, which undoes its steps.`;
  }
  for (const retry of ledger.actions.filter(
    ({ job, reply }) => job?.key?.startsWith('key') && reply === 'retried',
  )) {
    const { job } = retry;
    const holder = ledger.jobs.find(
      (each) => each !== job && each.key === job.key && surelyHolds(ledger, each, retry),
    );
    if (holder && retry.type === 'retry')
      yield broken`duplicate-accepted: ${job} is retried while ${holder} has its key.`;
  }
  for (const job of ledger.jobs.filter(({ tags, isAccepted }) => tags.has('drop') && isAccepted)) {
    const { at, endedAt } = job.push;
    const run = ledger.runs.find(
      (each) => each.job.key === job.key && each.at < at && each.endedAt > endedAt,
    );
    if (run) yield broken`duplicate-accepted: ${job} is accepted while ${run.job} runs.`;
  }
}

function surelyHolds(ledger: Ledger, job: Job, { at, endedAt }: Action) {
  const { jobId, deduplication } = job.plan.options;
  if (!job.isAccepted || job.push.endedAt >= at || mayBeRemoved(ledger, job, endedAt)) return false;
  if (deduplication?.ttl) return endedAt < job.push.at + deduplication.ttl;
  if (jobId && !job.tags.has('auto-remove') && !ledger.settings.history && !ledger.mayBeEvicted(job))
    return true;
  if (job.results[0]?.at <= endedAt || (job.failedAt <= endedAt && mayBeRetried(ledger, job, 0, Infinity)))
    return false;
  const { expiresInSeconds = Infinity } = job.plan.options;
  if (job.push.at + expiresInSeconds * 1_000 <= endedAt && !(job.runs[0]?.at < at)) return false;
  // A later run shows that the job had not ended, unless it follows a retry.
  return job.runs.some(
    (run) =>
      run.endedAt > endedAt &&
      !(job.failedAt < run.at) &&
      run.outcome &&
      run.type !== 'undo' &&
      !ledger.isAbandoned(run, endedAt),
  );
}

function isDead(ledger: Ledger, job: Job, { at }: Action) {
  const isCancelled = ledger.actionsOn(job, /^cancel/).some(({ reply, endedAt }) => reply && endedAt < at);
  return isCancelled || (!isOpen(job.stateAt(at - 1) ?? 'waiting') && !ledger.had(job, /^retry/));
}

function mayHold(ledger: Ledger, job: Job, push: Action) {
  const { jobId, removeOnComplete, deduplication: { ttl = 0 } = {} } = job.plan.options;
  const before = ledger.actions.slice(0, ledger.actions.indexOf(push));
  // BullMQ applies the calls of one connection in order.
  const frees = ({ type, at, endedAt, reply, process }: Action) =>
    type === 'result'
      ? endedAt <= push.at && reply.startsWith('result')
      : reply && at > job.push.endedAt && !ttl && (endedAt < push.at || process === push.process);
  const isFreed = ledger
    .actionsOn(job, /^(result|remove)$/)
    .some((each) => before.includes(each) && frees(each));
  // Exception: a parent keeps waiting for a child that a broker has cleared.
  if (
    isOpen(job.state) &&
    ledger.jobs.some((each) => each !== job && each.root === job && each.tags.has('purged'))
  )
    return true;
  // Exception: a job keeps its key with the status that `clear()` has missed.
  if (isOpen(job.state) && isMissedByClear(ledger, job)) return true;
  if (push.event.options?.isLast || isFreed) return false;
  const hasOutcome = /succeeded|failed/.test(job.stateAt(push.at));
  const isRetry = ({ type, at, job: target = job }: Action) =>
    type.startsWith('retry') && target.push === job.push && at <= push.endedAt;
  if (ledger.isCalm && hasOutcome && push.event.jobs && !(job.hasEverFailed && ledger.actions.some(isRetry)))
    return false;
  if (!job.isAccepted && job.push.endedAt < push.at && !job.isBullMq) return false;
  if ((jobId && (!removeOnComplete || job.hasEverFailed)) || ledger.isDisturbed(job) || isOpen(job.state))
    return true;
  const times = [...job.statuses, ...job.deliveries, ...job.failures, ...job.results].map(({ at }) => at);
  return (
    push.at <
    Math.max(...times, ...job.runs.map(({ endedAt }) => endedAt), job.push.endedAt + ttl) +
      (ledger.isCalm ? MOMENT_MS : 2_000)
  );
}
