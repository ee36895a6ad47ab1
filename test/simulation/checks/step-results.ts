// What steps and children give their handler, and when a job may no longer start any.
import { plannedError } from '../handlers.js';
import { broken, type Job, type Ledger, MOMENT_MS, type StepResult } from '../ledger.js';
import { hasFailedForGood, titleOf } from './attempts.js';
import { firstEndOf, isOpen } from './jobs.js';

export function* stepsNeedClaims(ledger: Ledger) {
  for (const { job, step, process, deliveredAt, askedAt, idempotencyKey } of ledger.runs.filter(
    ({ type }) => type === 'step',
  )) {
    const own = job.entries.findLast((each) => each.process === process && each.at <= askedAt);
    const isTaken = job.entries.some(
      (each) => each.deliveredAt > Math.max(deliveredAt, own.at) && each.at < askedAt,
    );
    if (isTaken && !ledger.mayBeUnrecognized(job))
      yield broken`claim-ignored: ${step.name} of ${job} starts after another worker has taken the job.`;
    const first = ledger.charges.get(idempotencyKey)?.run;
    if (first && (first.step !== step || first.job !== job))
      yield broken`wrong-key: ${step.name} of ${job} gets the idempotency key of another step.`;
  }
}

export function* stepResultsAreExact(ledger: Ledger) {
  for (const job of ledger.jobs)
    for (const result of job.stepResults) {
      const { step, error } = result;
      if (error && (error.name !== 'StepFailedException' || error.step !== step.name))
        yield broken`wrong-error: ${step.name} of ${job} throws ${error}.`;
      else yield* step.child ? matchesChild(ledger, job, result) : matchesRun(ledger, job, result);
    }
}

/** A retry that keeps its finished steps does not repeat a child that was cancelled on request after its start. */
export function* cancelledChildrenStay(ledger: Ledger) {
  for (const child of ledger.jobs.filter(({ parent, runs }) => parent && runs.length > 0)) {
    const { parent, plan, storedAt } = child;
    if (!ledger.had(child, /^cancel$/) || parent.runs.some(({ type }) => type === 'undo')) continue;
    const twin = ledger.named(plan.name).find((each) => each.parent === parent && each.storedAt > storedAt);
    if (twin) yield broken`child-repeated: ${twin} takes the place of the cancelled ${child}.`;
  }
}

export function* racesHaveOneWinner(ledger: Ledger) {
  for (const job of ledger.jobs.filter(
    ({ ancestry }) => !ancestry.some((each) => ledger.had(each, /^retry/)),
  ))
    for (const [index, order] of job.orders.slice(1).entries())
      if (job.orders[index].some((step, place) => place < order.length && step !== order[place]))
        yield broken`wrong-replay: The steps of ${job} end in another order in a replay.`;
}

function* matchesRun(ledger: Ledger, job: Job, { step, at, value, error }: StepResult) {
  const last = job.runs.findLast((run) => run.code === step && run.at <= at);
  const { message, code } = plannedError(ledger, last);
  if (!error) {
    if (last?.outcome !== 'ok' || value.on.getTime?.() !== last.endedAt)
      yield broken`wrong-replay: ${step.name} of ${job} does not return the value of its last run.`;
  } else if (!last || !hasFailedForGood(last))
    yield broken`wrong-attempt: ${step.name} of ${job} fails with attempts left.`;
  else if (error.cause.message !== message || (last.outcome === 'throw' && error.cause.code !== code))
    yield broken`error-fields-lost: ${step.name} of ${job} loses the fields of its error.`;
}

function* matchesChild(ledger: Ledger, job: Job, { step, at, value, error }: StepResult) {
  const child = ledger
    .named(step.child.name)
    .findLast((each) => each.parent === job && each.statuses[0]?.at <= at);
  const isFailure = child?.failedAt <= at && error?.cause.message.includes('Planned.');
  const isCancellation = child?.firstTime('cancelled') <= at && error?.cause.name === 'JobCancelledException';
  if (error && !isFailure && !isCancellation && !(child && ledger.had(child, /^retry/, 0, at)))
    yield broken`wrong-error: ${job} gets an error that does not fit ${child}: ${error.cause}`;
  const last = child?.runs.findLast((run) => run.at < child.failedAt);
  const hasCode =
    isFailure && last.type === 'handler' && last.outcome === 'throw' && child.failures.length === 1;
  const planned = hasCode && plannedError(ledger, last);
  if (planned && (error.cause.code !== planned.code || error.cause.message !== planned.message))
    yield broken`error-fields-lost: ${job} does not get the exact error of ${child}.`;
  if (!error && (child?.stateAt(at) !== 'succeeded' || child.results.at(-1).value !== value))
    yield broken`wrong-result: ${job} gets a result that does not fit ${child}.`;
}

/** After a cancellation or the deadline, only undos run. After a failure, nothing does. */
export function* stoppedJobsRest(ledger: Ledger) {
  const { deadlineSeconds = Infinity } = ledger.settings;
  for (const run of ledger.runs) {
    const { job, type, at, endedAt, abortedAt } = run;
    const title = titleOf(run);
    if (job.stateAt(at) === 'failed')
      yield broken`ended-too-soon: ${title} of ${job} starts while the job is failed.`;
    if (type === 'undo' || job.ancestry.some((each) => ledger.had(each, /^retry/, 0, at))) continue;
    const stops = job.isMember ? ledger.actionsOn(job, /^cancel-batch/).map((each) => each.endedAt) : [];
    const stoppedAt = Math.min(job.firstTime('cancelled'), ...stops);
    const isAfterAbort = job.runs.some((each) => each.abortedAt < run.calledAt);
    if (isAfterAbort || Math.min(endedAt, abortedAt) > stoppedAt + MOMENT_MS)
      yield broken`cancel-ignored: ${title} of ${job} runs after the cancellation.`;
    if (abortedAt < Infinity && !ledger.had(job, /^cancel/) && abortedAt < stoppedAt)
      yield broken`cancelled-without-cause: ${title} of ${job} is aborted with a ${run.abortReason}.`;
    if (type === 'step' && at > job.entries[0].at + deadlineSeconds * 1_000 + MOMENT_MS)
      yield broken`too-late: ${title} of ${job} starts after the deadline.`;
  }
  for (const child of ledger.jobs.filter(({ parent }) => parent && !ledger.had(parent, /^retry/))) {
    const { parent } = child;
    const restsAt =
      Math.max(firstEndOf(parent), ...parent.runs.map(({ endedAt }) => endedAt)) + 2 * MOMENT_MS;
    if (/failed|cancelled/.test(parent.state) && !child.hasEverFailed && isOpen(child.stateAt(restsAt)))
      yield broken`cancel-ignored: ${child} goes on after its parent ${parent} has stopped.`;
  }
}
