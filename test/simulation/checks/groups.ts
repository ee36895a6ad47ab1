// Chains, batches and flows, and the failed jobs of ordered groups.
import { CALLBACKS } from '../actions.js';
import { type Action, broken, type Job, type Ledger } from '../ledger.js';
import { dependenciesOf, mayBeRemoved } from './jobs.js';

export const jobsOf = (ledger: Ledger, push: Action) =>
  ledger.jobs.filter((job) => job.push === push && job.isMember && job.isAccepted);

const mayHaveFailed = (ledger: Ledger, job: Job): boolean =>
  job.hasEverFailed ||
  job.tags.has('reject') ||
  mayBeRemoved(ledger, job) ||
  job.runs.some((run) => run.outcome !== 'ok' || run.abortReason) ||
  dependenciesOf(ledger, job).some((other) => mayHaveFailed(ledger, other));

export function* orderInGroups(ledger: Ledger) {
  for (const job of ledger.jobs.filter((each) => each.runs.length > 0 && !ledger.mayBeUnrecognized(each))) {
    for (const other of job.name.endsWith('onSuccess')
      ? jobsOf(ledger, job.push)
      : dependenciesOf(ledger, job)) {
      if (job.plan.options.runAnyway && mayHaveFailed(ledger, other)) continue;
      if (!(other.results[0]?.at <= job.runs[0].at))
        yield broken`wrong-order: ${job} starts before ${other} has succeeded.`;
      if (job.inputs && !other.results.some(({ value }) => value === job.inputs[other.name]))
        yield broken`wrong-result: ${job} does not get the result of ${other}.`;
    }
  }
}

export function* batchesEnd(ledger: Ledger) {
  for (const push of ledger.actions.filter(({ batch }) => batch?.state)) {
    const { state, hasFailed, total, succeeded, failed, pending } = push.batch;
    const jobs = jobsOf(ledger, push);
    // Exception: a batch notices the members and children that a broker has cleared only at its deadline.
    const isPurged = ledger.jobs.some((job) => job.tags.has('purged') && jobs.includes(job.root));
    if ((state === 'running' || pending > 0) && !isPurged)
      yield broken`batch-stranded: The ${push.type} of ${jobs} never ends.`;
    // A chain is one member, and has the state of the job that it has reached.
    const reached = (job: Job): Job => {
      const next = jobs.find(({ previous }) => previous === job);
      return next && job.state === 'succeeded' ? reached(next) : job;
    };
    const members = jobs.filter(({ previous }) => !previous).map(reached);
    // Exception: a member without a status can have several outcomes, and a cancellation can come between its end and its count.
    const unsure = jobs.filter((job) =>
      mayBeRemoved(ledger, job)
        ? job.deliveries.length > 0
        : ((!job.hasStatus || job.plan.class === 'gains-steps') && ledger.isDisturbed(job)) ||
          job.tags.has('reject'),
    ).length;
    const isCounted = (name: string) =>
      Math.abs(push.batch[name] - members.filter((job) => job.state === name).length) <= unsure;
    const endedAt = Math.max(push.endedAt, ...jobs.map(({ ackedAt }) => ackedAt));
    const mayFail =
      endedAt >= push.at + push.event.options.deadlineSeconds * 1_000 ||
      jobs.some((job) => mayHaveFailed(ledger, job));
    const isRight =
      total === members.length &&
      ['succeeded', 'failed'].every(isCounted) &&
      (state === 'succeeded') === (succeeded === total);
    if (state === 'cancelled' ? !ledger.occurred.has('cancel-batch') : !isRight)
      yield broken`wrong-batch: The ${push.type} of ${jobs} is ${state}: ${succeeded} succeeded and ${failed} failed of ${total}.`;
    // A rejected commit may be that of an end which a cancellation has overtaken.
    const isRejected = (job: Job) =>
      job.tags.has('reject') && !(state === 'cancelled' && job.name.endsWith('onSuccess') && !job.hasStatus);
    const [onSuccess, onFailure, onFinish] = CALLBACKS.map(
      (name) =>
        ledger.named(`${push.event.jobs[0].name}.${name}`).filter((job) => job.isAccepted || isRejected(job))
          .length,
    );
    // A batch can fail and recover between two reads of its status, so only its callback may show that.
    if ((hasFailed || onFailure) && !mayFail)
      yield broken`batch-failed: The ${push.type} of ${jobs} fails, although all succeeded in time.`;
    // An erasure drops a callback that has not been pushed.
    const differs = (name: string, count: number, isDue: boolean) =>
      count !== Number(isDue) &&
      !(count === 0 && ledger.isErasable({ name: `${push.event.jobs[0].name}.${name}` }));
    if (
      differs('onSuccess', onSuccess, state === 'succeeded') ||
      differs('onFinish', onFinish, hasFailed || state !== 'running') ||
      ((state === 'failed' || (hasFailed && !push.event.options.deadlineSeconds)) &&
        differs('onFailure', onFailure, true))
    )
      yield broken`wrong-callback: The callbacks of the ${push.type} of ${jobs} do not fit its state, ${state}.`;
  }
}

function orderedGroupsOf({ jobs, settings }: Ledger) {
  const grouped = settings.limits?.perGroup?.ordered ? jobs.filter(({ plan }) => plan.options.group) : [];
  return Map.groupBy(grouped, ({ plan }) => plan.options.group).values();
}

export function* hooksHoldGroups(ledger: Ledger) {
  for (const jobs of orderedGroupsOf(ledger))
    for (const job of jobs)
      for (const hook of job.hooks) {
        const failedAt = job.runs.findLast(({ at }) => at <= hook.at)?.endedAt ?? hook.at;
        const early = jobs.find(({ runs }) => runs.some(({ at }) => at > failedAt && at < hook.endedAt));
        if (early) yield broken`hook-overtaken: ${early} starts before the failure hook of ${job} has ended.`;
      }
}

export function* retriesKeepOrder(ledger: Ledger) {
  for (const { at, endedAt } of ledger.actions.filter(({ type }) => type === 'retryAll'))
    for (const jobs of orderedGroupsOf(ledger)) {
      // A job with a key may have to wait for the owner of that key.
      const retried = jobs.flatMap((job) => {
        const stay = job.failures.find(
          (each) => each.at < at && each.endedAt >= at && each.endedAt <= endedAt,
        );
        const run = stay && !job.key && job.runs.find((each) => each.at >= stay.endedAt);
        return run ? { job, failedAt: stay.at, ranAt: run.at } : [];
      });
      for (const { job, failedAt, ranAt } of retried) {
        const later = retried.find((each) => each.failedAt > failedAt && each.ranAt < ranAt);
        if (later) yield broken`retry-overtaken: ${job} runs after ${later.job}, which failed later.`;
      }
    }
}
