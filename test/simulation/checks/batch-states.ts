// Without faults, a batch ends and pushes its callbacks exactly when its members, its deadline or a cancellation say so.
import { type Action, broken, type Job, type Ledger, MOMENT_MS } from '../ledger.js';
import { jobsOf } from './groups.js';
import { dependenciesOf } from './jobs.js';
import { PROMPT_MS } from './promptness.js';

/** Whether a job has a run after a time, although nobody has retried or cancelled anything of its batch. */
function isBusyAfter(ledger: Ledger, job: Job, time: number) {
  const isTouched = (at: number) =>
    jobsOf(ledger, job.push).some((each) => ledger.had(each, /^(retry|cancel)/, 0, at));
  return job.runs.some(({ endedAt }) => endedAt > time && !isTouched(endedAt));
}

export function* dependentsWait(ledger: Ledger) {
  for (const job of ledger.jobs.filter(({ runs }) => runs.length > 0)) {
    const delayMs = ledger.had(job, /^reschedule/) ? 0 : (job.plan.options.delaySeconds ?? 0) * 1_000;
    for (const other of dependenciesOf(ledger, job))
      if (isBusyAfter(ledger, other, job.runs[0].at - delayMs))
        yield broken`too-early: ${job} does not wait for ${other} and then for its delay.`;
    if (Object.keys(job.inputs ?? {}).some((name) => !job.plan.options.after.includes(name)))
      yield broken`wrong-result: ${job} gets the result of a job that it does not depend on.`;
  }
}

export function* batchStatesAreExact(ledger: Ledger) {
  for (const push of ledger.actions.filter(({ batchStates }) => batchStates)) {
    const jobs = jobsOf(ledger, push);
    if (jobs.length === 0) continue;
    for (const [problem, applies] of Object.entries(problemsOf(ledger, push, jobs)))
      if (applies) yield broken`wrong-batch: The ${push.type} of ${jobs} ${problem}.`;
  }
}

function problemsOf(ledger: Ledger, push: Action, jobs: Job[]) {
  const { batch, batchStates, event } = push;
  const [onFailure, onFinish] = ['onFailure', 'onFinish'].map(
    (name) => ledger.named(`${event.jobs[0].name}.${name}`)[0]?.storedAt ?? Infinity,
  );
  const firstCallback = Math.min(onFailure, onFinish);
  const deadline = push.at + (event.options.deadlineSeconds ?? Infinity) * 1_000;
  const isBusy = (time: number) => jobs.some((job) => isBusyAfter(ledger, job, time));
  const hasCancellation = jobs.some((job) => ledger.had(job, /^cancel/));
  const retries = ledger.actionsOn(jobs[0], /^retry-batch/).filter(({ reply }) => reply > 0);
  const isBeforeDeadline = (time: number) =>
    time < deadline ||
    retries.some(({ at, endedAt }) => time > endedAt + MOMENT_MS && time < at + deadline - push.at);
  return {
    'pushes a callback before its members have ended': firstCallback < deadline && isBusy(firstCallback),
    'pushes a callback before it is sealed': firstCallback < push.sealedAt,
    'pushes onFailure without a failure':
      onFailure < Infinity && onFailure > batchStates[0].at && !batch.hasFailed,
    'does not fail at its deadline': onFailure > deadline + PROMPT_MS && isBusy(deadline + PROMPT_MS),
    'fails before its deadline': batchStates.some(
      ({ at, reason }) => reason === 'deadline' && isBeforeDeadline(at),
    ),
    'leaves a permanent state': batchStates
      .slice(0, -1)
      .some(({ state }) => /succeeded|cancelled/.test(state)),
    'ignores its cancellation': batch.state !== 'cancelled' && ledger.had(jobs[0], /^cancel-batch/),
    'has a wrong reason':
      batch.state === 'failed' &&
      batch.reason !== (batch.failed > 0 ? 'members-failed' : 'members-cancelled'),
    'counts a member as cancelled that nobody has cancelled': batch.cancelled > 0 && !hasCancellation,
    'counts a member as skipped that has no dependency':
      batch.skipped > jobs.filter((job) => job.plan.options.after?.length > 0).length,
  };
}
