import type { Action, Job, Ledger } from '../ledger.js';
import { isAccepted, isOpen, mayBeRemoved, mayBeRetried, RETRIES } from './jobs.js';

/** What the job must not share with another running one. BullMQ's deduplication only decides which jobs are added. */
function lockOf(job: Job) {
  if (job.key && !job.plan.options.deduplication) return job.key;
  return job.push.event.options?.overlap && !job.parent ? job.plan : job;
}

export function* keysHaveOneOwner(ledger: Ledger) {
  const { runs } = ledger;
  for (const [index, run] of runs.entries()) {
    const { job, at } = run;
    if (ledger.isAbandoned(run, at)) continue;
    const isRetried = (each: Job) => mayBeRetried(ledger, each, 0, at);
    for (const earlier of runs.slice(0, index).filter((each) => lockOf(each.job) === lockOf(job))) {
      const other = earlier.job;
      // Without a status, nothing tells a second copy of a job from the first.
      const isSameDelivery =
        other === job &&
        (earlier.deliveredAt === run.deliveredAt ||
          (job.statuses.length === 0 && !job.key && ledger.isDisturbed(job)));
      const isRetryOfSchedule = other !== job && !job.key && (isRetried(job) || isRetried(other));
      if (earlier.endedAt > at && !isSameDelivery && !isRetryOfSchedule && !ledger.isAbandoned(earlier, at))
        yield ['overlap', `${job} starts while ${other} runs.`, job, other];
      if (job.push.endedAt < other.push.at && !isRetried(job))
        yield ['older-after-newer', `${job} runs after the newer ${other}.`, job, other];
    }
    for (const { push, options } of run.type === 'undo' || isRetried(job) || ledger.isDisturbed(job)
      ? []
      : ledger.pushesOf(job.key)) {
      if (
        options.onDuplicate === 'replace' &&
        job.push.endedAt < push.at &&
        push.endedAt < job.deliveries[0].at &&
        !ledger.wasHeldUp(push.process, push.at, push.endedAt, 1)
      )
        yield [
          'older-after-newer',
          `${job} starts after its replacement was accepted.`,
          job,
          ...ledger.withId(push.reply[0]),
        ];
    }
  }
  for (const job of ledger.jobs.filter(({ plan, runs }) => plan.options.debounce && runs.length > 0)) {
    const later = ledger
      .withId(job.id)
      .find(({ push }) => push.reply?.includes(job.id) && push.at > job.push.endedAt);
    if (later) yield ['last-push-lost', `${job} runs in place of the later ${later}.`, job, later];
  }
}

export function* duplicatesHaveHolders(ledger: Ledger) {
  for (const { push, key, name, options, index } of ledger
    .keyedPushes()
    .filter((each) => each.push.reply && !each.options.debounce)) {
    const [own, id] = [ledger.named(name)[0], push.reply[index]];
    const others = ledger.jobs.filter((job) => job.key === key && job !== own && job.push.at <= push.endedAt);
    if (own && isAccepted(own)) {
      const holder = others.find((job) => surelyHolds(ledger, job, push));
      if (holder && options.onDuplicate !== 'replace')
        yield ['duplicate-accepted', `${name} is accepted while ${holder} has its key.`, own, holder];
    } else if (options.onDuplicate === 'join') {
      const joined = others.find((job) => job.id === id);
      if (!joined || isDead(ledger, joined, push))
        yield [
          'joined-dead-job',
          `${name} joins ${joined}, which can no longer run.`,
          ...(joined ? [joined] : others),
        ];
    } else if (
      options.onDuplicate === 'replace' ||
      !(
        others.some((job) => mayHold(ledger, job, push)) ||
        (own && push.type === 'add' && mayBeRemoved(ledger, own))
      )
    ) {
      yield ['key-not-freed', `${name} is dropped, although no job has its key.`, ...others];
    }
  }
  for (const action of ledger.actions.filter(({ type, endedAt }) => type === 'find' && endedAt < Infinity)) {
    const holder = ledger.jobs.find((job) => job.key === action.job.key && surelyHolds(ledger, job, action));
    if (holder && action.reply !== holder.id) yield ['holder-not-found', `find() misses ${holder}.`, holder];
  }
}

function surelyHolds(ledger: Ledger, job: Job, { at, endedAt }: Action) {
  const { jobId, removeOnComplete, deduplication } = job.plan.options;
  if (!isAccepted(job) || job.push.endedAt >= at || mayBeRemoved(ledger, job, endedAt)) return false;
  if (deduplication?.ttl) return endedAt < job.push.at + deduplication.ttl;
  if (jobId && !removeOnComplete && !ledger.settings.history && !ledger.settings.failedJobs) return true;
  // A later run shows that the job had not ended.
  const hasFailed =
    ledger.actionsOn(job, RETRIES).length > 0 &&
    (job.failures[0]?.at <= endedAt || job.firstTime('failed') <= endedAt);
  return (
    !hasFailed &&
    !(job.results[0]?.at <= endedAt) &&
    job.runs.some(
      (run) =>
        run.endedAt > endedAt && run.outcome && run.type !== 'undo' && !ledger.isAbandoned(run, endedAt),
    )
  );
}

function isDead(ledger: Ledger, job: Job, { at }: Action) {
  const isCancelled = ledger.actionsOn(job, /^cancel/).some(({ reply, endedAt }) => reply && endedAt < at);
  const state = job.stateAt(at - 1);
  return isCancelled || (state && !isOpen(state) && ledger.actionsOn(job, RETRIES).length === 0);
}

function mayHold(ledger: Ledger, job: Job, push: Action) {
  const { jobId, removeOnComplete, deduplication } = job.plan.options;
  const before = ledger.actions.slice(0, ledger.actions.indexOf(push));
  // BullMQ applies the calls of one connection in order.
  const frees = (action: Action) =>
    action.type === 'result'
      ? action.endedAt <= push.at && action.reply.startsWith('result')
      : action.reply &&
        action.at > job.push.endedAt &&
        !deduplication?.ttl &&
        (action.endedAt < push.at || action.process === push.process);
  if (
    push.event.options?.isLast ||
    ledger.actionsOn(job, /^(result|remove)$/).some((action) => before.includes(action) && frees(action))
  )
    return false;
  if (!isAccepted(job) && job.push.endedAt < push.at && push.type !== 'add') return false;
  if (
    (jobId && (!removeOnComplete || job.failures.length > 0)) ||
    ledger.isDisturbed(job) ||
    isOpen(job.state)
  )
    return true;
  const times = [...job.statuses, ...job.deliveries, ...job.failures, ...job.results].map(({ at }) => at);
  return (
    push.at <
    Math.max(
      ...times,
      ...job.runs.map(({ endedAt }) => endedAt),
      job.push.endedAt + (deduplication?.ttl ?? 0),
    ) +
      2_000
  );
}
