// The budgets of a queue and of its groups. The rules see only the calls of `spend()` and `correct()`, and never a record.
import type { Process } from '../clock.js';
import { broken, type Ledger, MOMENT_MS, type Spend } from '../ledger.js';
import { titleOf } from './attempts.js';

/** Without faults, a write to a budget takes less than this, even if those of other workers make it start over. */
const WRITE_MS = 300;
/** The resolution of the time at which a call must be covered. */
const STEP_MS = 50;
const ROUNDING = 1e-6;

interface Budget {
  title: string;
  max: number;
  /** What it gains in a millisecond. */
  rate: number;
  calls: Spend[];
}

/** An amount that leaves or reaches a budget at an unknown moment between two times. */
interface Change {
  amount: number;
  from: number;
  to: number;
}

const sumOf = (entries: { amount: number }[]) => entries.reduce((sum, { amount }) => sum + amount, 0);
const isGranted = ({ endedAt, error }: Spend) => endedAt < Infinity && !error;
const nameOf = ({ amount, run }: Spend) => `spend(${amount}) of ${run.job}`;

/** In the order in which a call passes them: those of the groups, and then that of the queue. */
function budgetsOf({ settings: { limits }, spends }: Ledger): Budget[] {
  const groups = new Set(spends.flatMap(({ run }) => run.job.plan.options.group ?? []));
  return [...groups, undefined].flatMap((group) => {
    const { max, perSeconds } = (group ? limits?.perGroup : limits)?.budget ?? {};
    const calls = spends.filter(({ run }) => !group || run.job.plan.options.group === group);
    const title = group ? `the budget of the group ${group}` : 'the budget of the queue';
    return max ? { title, max, rate: max / perSeconds / 1_000, calls } : [];
  });
}

/** The last time at which the write of a call can be applied. A call stops waiting for its write after a second. */
function appliedBy(ledger: Ledger, process: Process, { at, endedAt }: { at: number; endedAt: number }) {
  if (endedAt < at + 1_000 && !ledger.wasHeldUp(process, at, endedAt, 1)) return endedAt;
  let end = Math.min(endedAt, process.killedAt) + MOMENT_MS;
  for (const fault of ledger.faults)
    if (fault.process === process && fault.at <= end) end = Math.max(end, fault.at + fault.ms + MOMENT_MS);
  return end;
}

/** With `sign` 1 the amounts that `correct()` has added, and with -1 those that it has returned. */
function correctionsOf(ledger: Ledger, calls: Spend[], sign: 1 | -1) {
  return calls
    .filter(({ correction }) => Math.sign(correction?.difference) === sign)
    .map(({ run: { process }, correction }) => ({
      amount: Math.abs(correction.difference),
      from: correction.at,
      to: appliedBy(ledger, process, correction),
      isCertain:
        correction.endedAt < Infinity && !ledger.wasHeldUp(process, correction.at, correction.endedAt, 1),
    }));
}

/** In no period do the calls get more than `max`, the refill and the refunds. */
function* staysWithin(ledger: Ledger, { title, max, rate, calls }: Budget) {
  const granted = calls.filter(isGranted);
  const refunds = correctionsOf(ledger, calls, -1);
  const surcharges = correctionsOf(ledger, calls, 1).filter(({ isCertain }) => isCertain);
  for (const { at: from } of granted) {
    // A rejected call returns only what it has taken, so it adds to a period only if it began earlier.
    const returned = calls.filter(
      (call) => call.at < from && !isGranted(call) && appliedBy(ledger, call.run.process, call) >= from,
    );
    for (const { endedAt: to } of granted.filter(({ at }) => at >= from)) {
      const inside = granted.filter(({ at, endedAt }) => at >= from && endedAt <= to);
      // A surcharge surely holds back only the calls that begin after it.
      const added = surcharges.filter((each) => each.from >= from && each.to < inside.at(-1).at);
      const refunded = refunds.filter((each) => each.from <= to && each.to >= from);
      const used = sumOf(inside) + sumOf(added) - sumOf(refunded) - sumOf(returned);
      if (used > max + rate * (to - from) + ROUNDING)
        return yield broken`over-budget: From ${from} to ${to} ms, ${inside.map(({ run }) => run.job)} use ${used} of ${title}.`;
    }
  }
}

/**
 * Returns the latest time at which a budget covers each call. `arrivalOf` gives the latest time at which a call joins it.
 * A call may wait only while, since some moment, more was taken up to that call than `max`, the refill and the refunds.
 */
function coveringTimes(ledger: Ledger, { max, rate, calls }: Budget, arrivalOf: (call: Spend) => number) {
  const refunds = correctionsOf(ledger, calls, -1);
  const surcharges = correctionsOf(ledger, calls, 1);
  const demands = calls.map((call) => ({
    amount: call.amount,
    from: call.at,
    to: arrivalOf(call),
    returnedAt: call.error ? call.endedAt : Infinity,
  }));
  const mayWait = (arrival: number, time: number) => {
    const taken: Change[] = [
      ...demands.filter(({ from, returnedAt }) => from <= arrival && returnedAt > time),
      ...surcharges.filter(({ from }) => from <= time),
    ];
    return taken.some(({ to }) => {
      // The budget was full at that moment, so it has lost none of the later refunds.
      const since = Math.min(to, arrival);
      const refunded = refunds.filter((each) => each.from > since && each.to <= time);
      return sumOf(taken.filter((each) => each.to >= since)) - sumOf(refunded) > max + rate * (time - since);
    });
  };
  return new Map(
    calls.map((call) => {
      let time = arrivalOf(call);
      while (time < Math.min(call.endedAt, call.run.process.killedAt) && mayWait(arrivalOf(call), time))
        time += STEP_MS;
      return [call, time];
    }),
  );
}

/** Later calls never explain a wait, so no call starves. Nor do rejected ones, so those must return their amounts. */
function* waitsAreNeeded(ledger: Ledger, budgets: Budget[]) {
  /** When each call must have passed the budgets so far. */
  const dueAt = new Map(ledger.spends.map((call) => [call, call.at]));
  for (const budget of budgets) {
    const arrivalOf = (call: Spend) => Math.min(dueAt.get(call) + WRITE_MS, call.endedAt);
    for (const [call, time] of coveringTimes(ledger, budget, arrivalOf)) dueAt.set(call, time + MOMENT_MS);
  }
  for (const [call, time] of dueAt)
    if (call.endedAt > time && call.endedAt < Infinity)
      yield broken`budget-unused: ${nameOf(call)} waits until ${call.endedAt} ms, although it was covered before ${time} ms.`;
}

/** A call joins its second budget at an unknown time, so only a call with one budget can be seen to be overtaken. */
function* callsKeepOrder(budgets: Budget[]) {
  for (const budget of budgets)
    for (const call of budget.calls.filter(({ endedAt }) => endedAt < Infinity)) {
      if (budgets.some((other) => other !== budget && other.calls.includes(call))) continue;
      const later = budget.calls.find(
        (each) => isGranted(each) && each.at > call.at + WRITE_MS && each.endedAt < call.endedAt - MOMENT_MS,
      );
      if (later) yield broken`spend-overtaken: ${nameOf(call)} waits longer than the later ${nameOf(later)}.`;
    }
}

function* waitCausesNoTimeout(ledger: Ledger, { run, at, endedAt }: Spend) {
  if (run.abortReason !== 'JobTimeoutException') return;
  if (ledger.wasHeldUp(run.process, run.deliveredAt, run.abortedAt, 1)) return;
  const workedMs = run.abortedAt - run.at - (Math.min(endedAt, run.abortedAt) - at);
  if (workedMs < ledger.settings.timeoutSeconds * 1_000 - MOMENT_MS)
    yield broken`wait-timed-out: ${titleOf(run)} of ${run.job} times out after only ${workedMs} ms of work.`;
}

/** A graceful stop ends a wait soon, and costs no attempt. */
function* stopRequeues(ledger: Ledger, call: Spend) {
  const { job, process, code, attempt, abortReason } = call.run;
  const stop = ledger.faults.find((each) => each.type === 'stop' && each.process === process);
  if (!stop || call.endedAt < stop.at) return;
  // Exception: after another fault, an attempt can be lost.
  if (ledger.faults.some(({ type, process: hit }) => type !== 'stop' && job.processes.has(hit))) return;
  if (call.endedAt > Math.max(stop.at, call.at) + 2 * MOMENT_MS)
    yield broken`not-prompt: ${nameOf(call)} keeps waiting while its worker stops.`;
  if (!call.error || abortReason || ledger.had(job, /^cancel/)) return;
  const next = job.runs.find((run) => run.code === code && run.at > call.run.at);
  const hasFailed = job.failures.some(({ at }) => at >= call.endedAt && at <= (next?.at ?? Infinity));
  // Another step can fail the job meanwhile.
  const hasOtherCause = job.plan.steps?.some(({ parallel }) => parallel);
  if (hasFailed ? !hasOtherCause : next && next.attempt !== attempt)
    yield broken`wrong-attempt: The stop of its worker during ${nameOf(call)} costs an attempt.`;
}

export function* budgetsHold(ledger: Ledger) {
  const budgets = budgetsOf(ledger);
  for (const budget of budgets) yield* staysWithin(ledger, budget);
  for (const call of ledger.spends) {
    yield* waitCausesNoTimeout(ledger, call);
    yield* stopRequeues(ledger, call);
  }
  // Exception: a crash keeps an estimate, a lost reply can take it twice, and a refund that fails is not repeated.
  if (ledger.faults.some(({ type }) => type !== 'stop')) return;
  yield* callsKeepOrder(budgets);
  yield* waitsAreNeeded(ledger, budgets);
}
