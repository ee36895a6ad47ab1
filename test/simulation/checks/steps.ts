// Steps, undos and children.
import { broken, type Job, type Ledger, type Run } from '../ledger.js';
import { mayBeRetried } from './jobs.js';

/** A child stands for one step of its parent, so its replacement continues the same work. */
const isSameWork = (a: Job, b: Job) => a.plan === b.plan && a.root === b.root;

/** Neither a flush nor the deletion of a parent gives up a debt. */
const isForgotten = (ledger: Ledger, job: Job) => ledger.had(job, /^forget/);

/** A retry starts a new round after an undo. Exception: so does one after an operator has deleted the steps. */
function mayStartRound(ledger: Ledger, job: Job, from: number, to: number) {
  const hasUndone = ({ runs }: Job) => runs.some(({ type, at }) => type === 'undo' && at >= from && at <= to);
  const isReset = job.ancestry.some(
    (each) => hasUndone(each) || ledger.had(each, /^(forget|flush)/, from, to),
  );
  // The retry of an ancestor takes effect when that ancestor runs.
  const since = ({ statuses }: Job) =>
    statuses.findLast(({ at, state }) => at <= from && state === 'running')?.at ?? from;
  // A second message starts a round only after an operator has retried or deleted the job.
  const isRetried = (each: Job) =>
    mayBeRetried(ledger, each, each === job ? from : since(each), to) &&
    ledger.had(each, /^(retry|forget|flush)/, 0, to);
  return isReset && job.ancestry.some(isRetried);
}

const mayRepeat = (ledger: Ledger, job: Job) => job.ancestry.some((each) => ledger.mayBeUnrecognized(each));

/** Exception: a job whose steps were forgotten starts new children, even while a retry of an earlier one is running. */
function areOfTwoStarts(ledger: Ledger, one: Job, other: Job) {
  if (one === other) return false;
  const [from, to] = [one, other].map(({ storedAt }) => storedAt).sort((a, b) => a - b);
  const wasForgotten = (each: Job) =>
    other.ancestry.includes(each) && ledger.had(each, /^forgetSteps/, from, to);
  return one.ancestry.some(wasForgotten);
}

export function* stepsStayFinished(ledger: Ledger) {
  for (const child of ledger.jobs.filter(({ parent, state }) => parent && state === 'succeeded')) {
    for (const twin of ledger.jobs.filter((each) => isSameWork(each, child))) {
      if (areOfTwoStarts(ledger, twin, child)) continue;
      const [from, to] = [twin.firstTime('succeeded'), child.firstTime('succeeded')];
      if (from < to && !mayRepeat(ledger, child) && !mayStartRound(ledger, twin.parent, from, to))
        yield broken`child-repeated: Both ${twin} and ${child} succeed for one step.`;
    }
  }
  for (const run of ledger.runs.filter(({ step, job }) => step && !mayRepeat(ledger, job)))
    yield* (run.type === 'undo' ? undoIsDue : stepIsDue)(ledger, run);
}

function* stepIsDue(ledger: Ledger, { job, step, calledAt: at, idempotencyKey }: Run) {
  const charges = [...ledger.charges.values()].filter(({ run }) => run.at < at && isSameWork(run.job, job));
  for (const { run: first, finishedAt, refundedAt } of charges.filter(({ run }) => run.step === step)) {
    if (first.idempotencyKey === idempotencyKey) {
      if (refundedAt < at)
        yield broken`undone-key-reused: ${step.name} of ${job} runs under a key that was undone.`;
      else if (finishedAt < at && !mayStartRound(ledger, job, first.at, at))
        yield broken`step-repeated: ${step.name} of ${job} runs again.`;
    } else if (areOfTwoStarts(ledger, first.job, job)) continue;
    else if (!mayStartRound(ledger, first.job, first.at, at))
      yield broken`charged-twice: ${step.name} of ${job} runs again under a new key.`;
    else if (step.undo && refundedAt > at && !isForgotten(ledger, first.job)) {
      // Exception: a parent whose steps were forgotten no longer waits for the debts below it.
      if (first.job.ancestry.some((each) => ledger.had(each, /^forgetSteps/, first.at, at))) continue;
      // Exception: a child that has succeeded is not undone with its parent.
      if (first.job === job || first.job.state !== 'succeeded')
        yield broken`round-before-undo: ${step.name} of ${job} runs in a new round, but was not undone.`;
    }
  }
}

function* undoIsDue(ledger: Ledger, { job, step, at, idempotencyKey }: Run) {
  const own = ledger.charges.get(idempotencyKey);
  for (const { run, finishedAt } of ledger.charges.values()) {
    const isLater = run.job === job && run.step.undo && run.at >= own.finishedAt && finishedAt < at;
    if (
      isLater &&
      !job.tags.has('undo-failed') &&
      !job.runs.some((each) => each.code === run.step.undo && each.at <= at)
    )
      yield broken`undo-order: ${step.name} of ${job} is undone before the later ${run.step.name}.`;
  }
  for (const run of ledger.runs.filter((each) => each.job.parent === job && each.endedAt > at)) {
    const isRetried = run.job.ancestry.some((each) => ledger.had(each, /^retry/, 0, run.at));
    if (!isRetried && !ledger.isAbandoned(run, Math.max(at, run.at)))
      yield broken`undo-before-child: ${step.name} of ${job} is undone before the child ${run.job} has ended.`;
  }
}

export function* debtsArePaid(ledger: Ledger) {
  for (const { run, finishedAt, refundedAt } of ledger.charges.values()) {
    const { job, step, idempotencyKey } = run;
    const isLatest = job.runs.findLast(({ code }) => code === step).idempotencyKey === idempotencyKey;
    if (
      job.state === 'succeeded' &&
      isLatest &&
      refundedAt < Infinity &&
      !step.added &&
      !ledger.lostRetryToDeletion(job) &&
      !(step.caught && job.tags.has('caught'))
    )
      yield broken`wrong-undo: ${job} has succeeded, but ${step.name} was undone.`;
    if (!step.undo || refundedAt < Infinity || !['failed', 'cancelled'].includes(job.state)) continue;
    const isReported =
      ledger.isDisturbed(job) ||
      job.reports.some((each) => each.event === 'job.undo-failed' && each.step === step.name);
    // Exception: a push that is repeated after the job has left the history gives it a new status.
    const hasSucceeded =
      ledger.mayBeUnrecognized(job) && job.statuses.some(({ state }) => state === 'succeeded');
    if (hasSucceeded || isForgotten(ledger, job)) continue;
    if (!isReported || !job.owed.includes(step.name))
      yield broken`${finishedAt < Infinity ? 'undo-lost' : 'effect-unreported'}: ${step.name} of ${job} is neither undone nor kept as a debt.`;
    else if (
      finishedAt < Infinity &&
      ledger.actions.some((each) => each.job === job && each.event.options?.isLast)
    )
      yield broken`undo-lost: ${step.name} of ${job} is not undone by a retry.`;
  }
}
