import type { Job, Ledger } from '../ledger.js';

export const RETRIES = /^retry/;
export const isOpen = (state?: string) => state === 'waiting' || state === 'running';

/** The jobs that must end before this one is pushed. */
export function dependenciesOf(ledger: Ledger, { plan, push }: Job) {
  const { jobs } = push.event;
  const earlier =
    push.type === 'chain'
      ? jobs.slice(0, Math.max(jobs.indexOf(plan), 0)).map(({ name }) => name)
      : plan.options.after;
  return earlier?.flatMap((name) => ledger.named(name)) ?? [];
}

export const isAccepted = (job: Job) => job.storedAt < Infinity || job.push.reply?.includes(job.id) === true;

/** Exception: a second message of a failed job looks like a retry, on a broker or once the failed job is deleted. */
export function mayBeRetried(ledger: Ledger, job: Job, from: number, to: number) {
  const isUnlisted = ledger.settings.profile === 'broker' || job.failures[0]?.endedAt <= to;
  return (
    (job.tags.has('copy') && job.failures.length > 0 && isUnlisted) ||
    ledger.actionsOn(job, RETRIES, from, to).length > 0
  );
}

/** Whether anyone had asked by a time that the job be cancelled or removed. */
export function mayBeRemoved(ledger: Ledger, job: Job, time = Infinity): boolean {
  const isClearable =
    job.tags.has('cleared') ||
    job.key ||
    job.push.event.options?.overlap ||
    job.plan.class?.endsWith('steps');
  if (
    ledger.actionsOn(job, isClearable ? /^(cancel|clear|remove)/ : /^(cancel|remove)/, job.push.at, time)
      .length > 0
  )
    return true;
  // A batch that could not be stored cancels itself.
  if (/batch|flow/.test(job.push.type) && !job.push.batch) return true;
  const isReplaced = ledger.pushesOf(job.key).some(({ push, options }) => {
    const replaces = options.onDuplicate === 'replace' || options.debounce || options.deduplication?.replace;
    return (
      replaces &&
      push !== job.push &&
      push.at <= time &&
      (push.endedAt >= job.push.at || job.failures.length > 0)
    );
  });
  const isStopped = (other: Job) => mayBeRemoved(ledger, other, time) || other.hasEverFailed;
  // A parent cancels its children before it counts as failed.
  return isReplaced || [...dependenciesOf(ledger, job), ...(job.parent ? [job.parent] : [])].some(isStopped);
}

export function* jobsEnd(ledger: Ledger) {
  for (const job of ledger.jobs.filter(isAccepted)) {
    const { state, statuses, plan } = job;
    const isBlocked = dependenciesOf(ledger, job).some(
      (other) =>
        (other.state !== 'succeeded' || (job.tags.has('reject') && other.failures.length > 0)) &&
        (!plan.options.runAnyway || isOpen(other.state)),
    );
    if (isOpen(state) && !isBlocked) {
      if (statuses.length === 0 ? !mayBeRemoved(ledger, job) : !isPurged(ledger, job))
        yield [statuses.length === 0 ? 'lost' : 'stranded', `${job} was accepted, but never ends.`, job];
    }
    if (state !== 'failed' || ledger.withId(job.id).some((each) => each.isListedAsFailed)) continue;
    const isDeleted =
      ledger.settings.failedJobs ||
      job.ancestry.some((each) => ledger.actionsOn(each, /^(forget|flush|remove)/).length > 0);
    const isRetriedAndRemoved = ledger.actionsOn(job, RETRIES).length > 0 && mayBeRemoved(ledger, job);
    // Exception: a job that the backend rejects before its first run has only its status.
    const isRejected = job.tags.has('reject') && job.runs.length === 0;
    if (!isDeleted && !isRejected && !isRetriedAndRemoved)
      yield ['not-retryable', `${job} has failed, but is not among the failed jobs.`, job];
  }
}

/** Exception: a broker does not say which messages it has cleared, so a job without a key or begun steps keeps its status. */
function isPurged(ledger: Ledger, job: Job) {
  const isKnown = job.plan.options.uniqueKey || job.tags.has('child') || job.hasFinishedStep;
  return ledger.settings.profile === 'broker' && !isKnown && job.tags.has('cleared');
}

export function* outcomesAgree(ledger: Ledger) {
  for (const job of ledger.jobs.filter((each) => !ledger.mayBeUnrecognized(each))) {
    const { statuses, runs, plan } = job;
    const burst = ledger.withId(job.id);
    const results = burst.flatMap((each) => each.results);
    for (const [index, { at, state, result }] of statuses.entries()) {
      const before = statuses[index - 1];
      const isRetried = job.ancestry.some((each) => mayBeRetried(ledger, each, 0, at));
      if (
        before &&
        !isOpen(before.state) &&
        !(before.state === 'failed' && (isRetried || state === 'cancelled' || job.tags.has('reject')))
      )
        yield ['outcome-changed', `${job} was ${before.state}, and then ${state}.`, job];
      if (
        state === 'succeeded' &&
        !results.some((each) => each.at <= at && (each.value === result || plan.class === 'bullmq'))
      )
        yield ['wrong-result', `${job} has a result that its handler has not returned.`, job];
      if (state === 'cancelled' && isAccepted(job) && !mayBeRemoved(ledger, job, at))
        yield ['cancelled-without-cause', `${job} was cancelled, although nobody asked for that.`, job];
    }
    // Without a status, a job can run twice, but only for a reason.
    const isDisturbed = ledger.isDisturbed(job);
    const mayTimeOut = job.tags.has('timeout') || (plan.class === 'chunk' && ledger.settings.timeoutSeconds);
    const succeededAt =
      statuses.length > 0 || isDisturbed || mayTimeOut ? job.firstTime('succeeded') : results[0]?.at;
    if (
      runs.some(
        (run) => run.at > succeededAt && (run.deliveredAt > succeededAt || !ledger.isAbandoned(run, run.at)),
      )
    )
      yield ['ran-again', `${job} runs after it has succeeded.`, job];
    const maxAttempts = plan.options.maxAttempts ?? plan.options.attempts ?? 1;
    const rounds = 1 + job.ancestry.flatMap((each) => ledger.actionsOn(each, RETRIES)).length;
    for (const run of isDisturbed || plan.class === 'gains-steps' ? [] : runs) {
      const earlier = runs.filter(
        ({ at, type, step, abortReason }) =>
          at < run.at && type === run.type && step === run.step && !abortReason,
      );
      const spent = earlier.reduce(
        (sum, { outcome }) => sum + ({ throw: 1, fail: maxAttempts }[outcome] ?? 0),
        0,
      );
      if (spent >= maxAttempts * rounds + (rounds - 1) * (maxAttempts - 1))
        yield ['too-many-attempts', `${job} runs although it has no attempt left.`, job];
    }
    for (const failure of job.failures)
      if (!hasCause(ledger, job, failure, maxAttempts))
        yield ['failed-without-cause', `${job} failed too early, with a ${failure.error}.`, job];
    const count = (name: string) => job.reports.filter(({ event }) => event === name).length;
    const failures = burst.flatMap((each) => each.failures).length;
    const isExact = !isDisturbed && !ledger.settings.failedJobs && plan.class !== 'bullmq';
    const successes = Number(job.state === 'succeeded');
    if (
      (count('onSucceeded') > 0 && results.length === 0) ||
      (isExact && count('onFailed') !== failures) ||
      (isExact && ledger.settings.usesNest && statuses.length > 0 && count('onSucceeded') !== successes)
    )
      yield ['wrong-event', `The events of ${job} do not agree with its outcomes.`, job];
    if (job.isListedAsFailed && job.stateAt(Infinity) === 'succeeded' && !isDisturbed)
      yield ['wrong-count', `${job} has succeeded, but is among the failed jobs.`, job];
  }
}

function hasCause(ledger: Ledger, job: Job, { at, cause, error }: Job['failures'][0], maxAttempts: number) {
  const { crashAllowance = 3, deadlineSeconds = Infinity } = ledger.settings;
  const deliveries = job.deliveries.filter((each) => each.at <= at);
  if (error === 'UnserializableJobException') return ledger.occurred.has('reject');
  if (job.plan.class === 'bullmq')
    return ledger.isDisturbed(job) || job.runs.some(({ outcome }) => outcome !== 'ok');
  if (error === 'JobExpiredException')
    return at >= ledger.withId(job.id)[0].push.at + job.plan.options.expiresInSeconds * 1_000;
  if (/StepsDeadline|InvalidStep/.test(error))
    return at + 4_000 >= deliveries[0].at + deadlineSeconds * 1_000;
  if (cause === 'crash-limit') {
    const progressAt = Math.max(
      0,
      ...[...ledger.charges.values()].map(({ run, finishedAt }) =>
        run.job === job && finishedAt < run.endedAt + 1_000 && finishedAt < at ? run.deliveredAt : 0,
      ),
    );
    return deliveries.filter((each) => each.at >= progressAt).length > maxAttempts + crashAllowance;
  }
  const outcomes = job.runs.filter((run) => run.at <= at).map(({ outcome }) => outcome);
  if (outcomes.includes('fail') || outcomes.includes('bad-value')) return true;
  if (error !== 'StepFailedException') return cause === 'exhausted' && deliveries.length >= maxAttempts;
  const hasLostChild = ledger.jobs.some(
    (child) =>
      child.parent === job &&
      (child.tags.has('failed') || child.tags.has('cancelled') || child.tags.has('cleared')),
  );
  return hasLostChild || outcomes.filter((outcome) => outcome === 'throw').length >= maxAttempts;
}

export function* repliesAreTrue(ledger: Ledger) {
  for (const action of ledger.actions.filter(({ endedAt }) => endedAt < Infinity)) {
    const { type, job, reply, at, endedAt } = action;
    const affected = ledger.jobs.filter(
      (each) => each.push.endedAt < at && ledger.actionsOn(each, /./).includes(action),
    );
    const runsLater = (each: Job, ms = 0) =>
      each.runs.some((run) => run.type !== 'undo' && run.deliveredAt > endedAt + ms);
    const isUnchanged = (each: Job) =>
      !each.statuses.some((status) => status.at >= at && status.at <= endedAt);
    if (type === 'cancel' && reply) {
      const isIgnored = job.statuses.length > 0 ? job.firstTime('cancelled') > endedAt : false;
      const isDeaf = job.runs.some(
        (run) =>
          run.type !== 'undo' &&
          run.at < at &&
          Math.min(run.endedAt, run.abortedAt, run.process.killedAt) > endedAt + 1_000 &&
          !ledger.wasHeldUp(run.process, run.deliveredAt, endedAt + 1_000, 1),
      );
      if (isIgnored || runsLater(job) || (isDeaf && job.statuses.length > 0))
        yield ['cancel-ignored', `${job} goes on after cancel() has returned true.`, job];
    }
    if (type === 'cancel' && !reply && isOpen(job.stateAt(at)) && isUnchanged(job) && isAccepted(job))
      yield ['cancel-refused', `cancel() returns false for the unfinished ${job}.`, job];
    if (type === 'result') {
      const state = { JobFailedException: 'failed', JobCancelledException: 'cancelled' }[reply];
      // The first status is read late if the job's arguments were in no request.
      const known = job.statuses.filter((status, index) => index === 0 || status.at <= endedAt);
      const isTrue = known.some((status) => (state ? status.state === state : status.result === reply));
      if (!isTrue && !action.process.isRetired && !ledger.settings.history)
        yield ['wrong-result', `result() of ${job} gives ${reply}.`, job];
    }
    if (type === 'count') {
      const waiting = affected.filter(
        (each) =>
          each.waits[0]?.at < at &&
          each.stateAt(at) === 'waiting' &&
          isUnchanged(each) &&
          !mayBeRemoved(ledger, each),
      );
      const { failed: _, oldestReadySeconds: __, paused: ___, ...counts } = reply;
      if (Object.values(counts).reduce((sum, count) => sum + count) < waiting.length)
        yield ['wrong-count', `The counts leave out ${waiting.join(', ')}.`, ...waiting];
    }
    for (const each of affected) {
      const failure = each.failures.find((stay) => stay.at < at && stay.endedAt >= at);
      const isCopied =
        each.tags.has('copy') || (ledger.settings.profile === 'broker' && ledger.isDisturbed(each));
      const isRetried =
        type === 'retry' || (type === 'retryAll' && reply.duplicates === 0) || type === 'retryJobs';
      const isRivalled =
        ledger.actionsOn(each, /^(forget|flush|retry)/, at, endedAt).length > 1 || ledger.settings.failedJobs;
      const hasGoneOn = [
        ...each.runs,
        ...each.results,
        ...each.statuses,
        ...(each.statuses.length > 0 ? [] : each.failures),
      ].some((later) => later.at >= at);
      if (isRetried && failure && !hasGoneOn && !isRivalled && !isCopied && !mayBeRemoved(ledger, each))
        yield ['retry-ignored', `${each} does not run after ${type}() has returned.`, each];
      if (/forget|flush/.test(type) && failure?.endedAt > endedAt && !isCopied)
        yield ['forget-ignored', `${each} is still listed after ${type}().`, each];
      const isIdle = each.storedAt < at && each.deliveries.every((delivery) => delivery.at > endedAt);
      const isParked =
        each.waits[0]?.at < at - 1_000 &&
        each.stateAt(at - 1_000) === 'waiting' &&
        !each.deliveries.some((delivery) => delivery.at > at - 1_000 && delivery.at <= endedAt) &&
        !ledger.isDisturbed(each);
      if (
        ((type === 'clear' && ((isIdle && !ledger.isDisturbed(each)) || isParked)) ||
          (type === 'remove' && each.storedAt < at)) &&
        runsLater(each)
      )
        yield ['clear-ignored', `${each} runs after ${type}() has returned.`, each];
      // A worker knows the state of a batch from its last poll.
      if (type === 'cancel-batch' && each.push.event.jobs.includes(each.plan) && runsLater(each, 300))
        yield ['cancel-ignored', `${each} starts after its batch was cancelled.`, each];
      if (
        type === 'pause' &&
        each.deliveries.some(
          (delivery) =>
            delivery.at > endedAt && ledger.actionsOn(each, /resume/, at, delivery.at).length === 0,
        )
      )
        yield ['pause-ignored', `${each} is delivered from a paused queue.`, each];
    }
  }
}

/** Delays, backoffs, new due times and expiries. */
export function* startsAreDue(ledger: Ledger) {
  for (const job of ledger.jobs) {
    const { delaySeconds = 0, delay = 0, expiresInSeconds, debounce, backoff = 0 } = job.plan.options;
    const delayMs =
      delay + 1_000 * (delaySeconds + (debounce && !debounce.maxWaitSeconds ? debounce.seconds : 0));
    for (const [index, run] of job.runs.entries()) {
      const moves = ledger.actionsOn(job, /^(reschedule|retry)/, 0, run.at);
      const [move, previous] = [moves[0], job.runs[index - 1]];
      let dueAt = moves.length > 0 ? 0 : Math.max(job.push.at + delayMs, job.scheduledAt ?? 0);
      if (
        moves.length === 1 &&
        move.reply === true &&
        move.endedAt < run.deliveredAt &&
        !ledger.isDisturbed(job)
      )
        dueAt = move.at + (move.event.options?.seconds ?? 0) * 1_000;
      if (
        moves.length === 0 &&
        previous?.outcome === 'throw' &&
        previous.type === run.type &&
        previous.step === run.step &&
        !previous.abortReason &&
        !ledger.isDisturbed(job)
      )
        dueAt = previous.endedAt + backoff * 1_000;
      if (run.at < dueAt) yield ['too-early', `${job} starts ${dueAt - run.at} ms before it is due.`, job];
      const isFirst =
        moves.length === 0 &&
        job.push.type === 'push' &&
        !debounce &&
        run.deliveredAt === job.deliveries[0].at;
      if (
        isFirst &&
        run.deliveredAt >
          job.push.endedAt + delayMs + expiresInSeconds * 1_000 + (job.plan.class === 'chunk' ? 500 : 0)
      )
        yield ['too-late', `${job} starts after its expiry.`, job];
    }
  }
}
