import type { Job, Ledger } from '../ledger.js';
import { isOpen, mayBeRetried, RETRIES } from './jobs.js';

/** A child stands for one step of its parent, so its replacement continues the same work. */
const isSameWork = (a: Job, b: Job) => a.plan === b.plan && a.ancestry.at(-1) === b.ancestry.at(-1);

/** A retry starts a new round after an undo, or after an operator has deleted the steps. */
function mayStartRound(ledger: Ledger, job: Job, from: number, to: number) {
  const isReset = (each: Job) =>
    each.runs.some(({ type, at }) => type === 'undo' && at >= from && at <= to) ||
    ledger.actionsOn(each, /^(forget|flush)/, from, to).length > 0;
  return job.ancestry.some(isReset) && job.ancestry.some((each) => mayBeRetried(ledger, each, from, to));
}

export function* stepsStayFinished(ledger: Ledger) {
  for (const child of ledger.jobs.filter(({ parent, state }) => parent && state === 'succeeded')) {
    const at = child.firstTime('succeeded');
    const twin = ledger.jobs.find(
      (each) =>
        isSameWork(each, child) &&
        each.firstTime('succeeded') < at &&
        !mayStartRound(ledger, each.parent, each.firstTime('succeeded'), at),
    );
    if (twin) yield ['child-repeated', `Both ${twin} and ${child} succeed for one step.`, child, twin];
  }
  const charges = [...ledger.charges.values()];
  for (const run of ledger.runs.filter(({ step }) => step)) {
    const { job, step, at, idempotencyKey } = run;
    const title = `${step.name} of ${job}`;
    if (run.type === 'undo') {
      const own = ledger.charges.get(idempotencyKey);
      const later = charges.find(
        (each) =>
          each.run.job === job &&
          each.run.step.undo &&
          each.run.at >= own.finishedAt &&
          each.finishedAt < at &&
          !job.runs.some((undo) => undo.type === 'undo' && undo.step === each.run.step && undo.at <= at),
      );
      if (later && !job.tags.has('undo-failed'))
        yield ['undo-order', `${title} is undone before the later ${later.run.step.name}.`, job];
      const isBusy = (child: Job) =>
        child.runs.some(
          (each) =>
            each.endedAt > at &&
            !ledger.isAbandoned(each, Math.max(at, each.at)) &&
            child.ancestry.every((above) => ledger.actionsOn(above, RETRIES, 0, each.at).length === 0),
        );
      const child = ledger.jobs.find((each) => each.parent === job && isBusy(each));
      if (child)
        yield ['undo-before-child', `${title} is undone before the child ${child} has ended.`, child];
      continue;
    }
    for (const charge of charges.filter(
      (each) => each.run.step === step && each.run.at < at && isSameWork(each.run.job, job),
    )) {
      const [first, isSameKey] = [charge.run.job, charge.run.idempotencyKey === idempotencyKey];
      if (isSameKey && charge.refundedAt < at)
        yield ['undone-key-reused', `${title} runs under the key of a step that was undone.`, job];
      else if (!mayStartRound(ledger, first, charge.run.at, at)) {
        if (charge.finishedAt < at || !isSameKey)
          yield [
            isSameKey ? 'step-repeated' : 'charged-twice',
            `${title} runs again${isSameKey ? '' : ' under a new key'}.`,
            job,
            first,
          ];
      } else if (
        !isSameKey &&
        step.undo &&
        charge.finishedAt < at &&
        charge.refundedAt > at &&
        (first === job || first.state !== 'succeeded') &&
        !isForgotten(ledger, first)
      )
        yield ['round-before-undo', `${title} runs in a new round, but was not undone.`, job, first];
    }
  }
}

const isForgotten = (ledger: Ledger, job: Job) =>
  job.ancestry.some((each) =>
    each.failures.some(
      ({ endedAt }) =>
        ledger.actionsOn(each, /^(forget|flush)/, endedAt, endedAt).length > 0 && endedAt < Infinity,
    ),
  );

export function* debtsArePaid(ledger: Ledger) {
  for (const { run, finishedAt, refundedAt } of ledger.charges.values()) {
    const { job, step } = run;
    const title = `${step.name} of ${job}`;
    const isLatest =
      job.runs.findLast((each) => each.type === 'step' && each.step === step).idempotencyKey ===
      run.idempotencyKey;
    if (job.state === 'succeeded' && isLatest && refundedAt < Infinity && !step.added && !step.caught)
      yield ['wrong-undo', `${job} has succeeded, but ${step.name} was undone.`, job];
    if (!step.undo || refundedAt < Infinity || !['failed', 'cancelled'].includes(job.state)) continue;
    const isReported = job.reports.some(
      (report) => report.event === 'job.undo-failed' && report.step === step.name,
    );
    if (finishedAt < Infinity) {
      const isKept = job.isListedAsFailed || isForgotten(ledger, job);
      if (!isKept || !(isReported || ledger.isDisturbed(job)))
        yield ['undo-lost', `${title} is neither undone nor kept as a debt.`, job];
    } else if (!isReported && !ledger.isDisturbed(job)) {
      // Exception: nothing records the start of a step, so the effect of one whose worker was lost stays unknown.
      yield ['effect-unreported', `${title} had its effect, which is neither undone nor reported.`, job];
    }
  }
}

/** The accepted signals of a job's latest round that no wait has returned. A signal's data is the number of its action. */
export function unreadSignals(ledger: Ledger, job: Job) {
  const since = job.statuses.findLast(({ state }) => !isOpen(state))?.at ?? -1;
  return ledger.actions.filter(
    ({ type, job: target, reply, at }, number) =>
      type === 'signal' &&
      target === job &&
      reply &&
      at > since &&
      !job.waits.some(({ signal }) => signal === number),
  );
}

export function* waitsEndRightly(ledger: Ledger) {
  for (const job of ledger.jobs) {
    for (const { step, endedAt, signal } of job.waits.filter((wait) => wait.endedAt < Infinity)) {
      const dueAt = job.waits.find((wait) => wait.step === step).at + (step.seconds ?? 0) * 1_000;
      if (signal !== undefined) {
        if (job.waits.some((wait) => wait.signal === signal && wait.step !== step))
          yield ['signal-repeated', `Two waits of ${job} get the same signal.`, job];
      } else if (endedAt < dueAt) yield ['too-early', `${step.name} of ${job} ends early.`, job];
      else if (
        step.type === 'wait' &&
        job.state === 'succeeded' &&
        unreadSignals(ledger, job).some((sent) => sent.endedAt < dueAt)
      )
        yield [
          'signal-lost',
          `${step.name} of ${job} times out, although a signal was accepted in time.`,
          job,
        ];
    }
  }
}
