// Sleeps, waits and signals. A signal's data identifies it, and the signals with one key have the same data.
import { type Action, broken, type Job, type Ledger, MOMENT_MS } from '../ledger.js';
import type { StepPlan } from '../plan.js';
import { isOpen } from './jobs.js';

export const namesOf = (step: StepPlan) => step.signals ?? ['go'];
const nameOf = ({ event }: Action) => event.options?.name ?? 'go';

/** The accepted signals of a job's latest round that match a step, and that no wait has returned. */
export function unreadSignals(ledger: Ledger, job: Job, step: StepPlan) {
  const since = job.statuses.findLast(({ state }) => state === 'failed' || state === 'cancelled')?.at ?? -1;
  const sent = ledger.actionsOn(job, /^signal/);
  const old = [...job.waits, ...sent.filter(({ at }) => at <= since)].map(({ signal }) => signal);
  return sent.filter(
    (each) => each.reply && !old.includes(each.signal) && namesOf(step).includes(nameOf(each)),
  );
}

/** The earliest time at which a step can time out. */
export const timeoutOf = (job: Job, step: StepPlan) =>
  job.waits.find((wait) => wait.step === step).at +
  (step.seconds ?? (step.type === 'sleep' ? 0 : Infinity)) * 1_000;

export function* waitsEndRightly(ledger: Ledger) {
  for (const job of ledger.jobs) {
    const ended = job.waits.filter((wait) => wait.endedAt < Infinity);
    // A retry can start afresh, with other signals.
    const hasOneRound =
      !job.ancestry.some((each) => ledger.mayBeUnrecognized(each)) &&
      job.statuses.slice(0, -1).every(({ state }) => isOpen(state));
    for (const wait of ended) {
      const { step, endedAt, signal } = wait;
      const first = ended.find((each) => each.step === step);
      if (signal === undefined && endedAt < timeoutOf(job, step))
        yield broken`too-early: ${step.name} of ${job} ends early.`;
      const isRepeated = (other) =>
        other.signal === signal &&
        other.step !== step &&
        other.endedAt <= endedAt &&
        !ledger.had(job.root, /^retry/, other.endedAt, endedAt);
      if (signal !== undefined && ended.some(isRepeated))
        yield broken`signal-repeated: Two waits of ${job} get the same signal.`;
      if (!hasOneRound || step.type !== 'wait') continue;
      if (signal !== first.signal)
        yield broken`wrong-replay: ${step.name} of ${job} ends differently in a replay.`;
      if (wait === first) yield* takesOldestSignal(ledger, job, wait);
    }
    if (hasOneRound && job.state === 'succeeded') yield* dropsNoSignal(ledger, job);
  }
}

/** The job's last wait for the name of a signal, among those that had begun by a time. */
function lastWaitFor(job: Job, signal: Action, time = Infinity) {
  const hasBegun = (step: StepPlan) => job.waits.some((wait) => wait.step === step && wait.at <= time);
  return job.plan.steps?.findLast(
    (step) => step.type === 'wait' && namesOf(step).includes(nameOf(signal)) && hasBegun(step),
  );
}

/** Whether `signal()` may return false for a job that has not ended. */
export function mayBeTooLate(ledger: Ledger, job: Job, signal: Action) {
  const { at, endedAt } = signal;
  // The record learns of a wait a moment after the handler has called it.
  const waits = [at - MOMENT_MS, endedAt].flatMap((time) => lastWaitFor(job, signal, time) ?? []);
  // A wait that would end after the deadline fails its job at once.
  const ends = job.waits.filter((wait) => wait.at <= endedAt).map(({ step }) => timeoutOf(job, step));
  const latest = Math.max(endedAt, ...ends.filter(Number.isFinite));
  const isOverdue = job.entries[0]?.at + ledger.settings.deadlineSeconds * 1_000 <= latest + MOMENT_MS;
  const mayBeFailing = job.stepResults.some(({ error, at: time }) => error && time <= endedAt);
  return isOverdue || mayBeFailing || waits.some((step) => timeoutOf(job, step) <= endedAt);
}

/** Whether the last wait for a signal's name has got another signal. If it had timed out, a parallel wait that was still open counts. */
function isSurplus(job: Job, sent: Action, last: StepPlan) {
  const endOf = (step: StepPlan) => job.waits.find((wait) => wait.step === step && wait.endedAt < Infinity);
  if (job.waits.some((wait) => wait.step === last && wait.signal)) return true;
  const begun = job.waits.filter(({ at }) => at <= sent.endedAt).map(({ step }) => endOf(step));
  return (
    timeoutOf(job, last) <= sent.endedAt &&
    begun.some((wait) => wait?.signal && namesOf(wait.step).includes(nameOf(sent)) && wait.endedAt >= sent.at)
  );
}

/** Exception: a job may be sent more signals than it waits for. */
function* dropsNoSignal(ledger: Ledger, job: Job) {
  for (const sent of ledger.actionsOn(job, /^signal/)) {
    const step = lastWaitFor(job, sent);
    const isRead = job.waits.some(({ signal }) => signal === sent.signal);
    if (sent.reply === false && isRead && !sent.event.options?.key)
      yield broken`wrong-signal: ${job} gets a signal that signal() has rejected.`;
    if (sent.reply && !isRead && step && !isSurplus(job, sent, step))
      yield broken`signal-lost: signal() returns true, but ${step.name} of ${job} times out without that signal.`;
  }
}

function* takesOldestSignal(ledger: Ledger, job: Job, { step, endedAt, signal, name }: Job['waits'][0]) {
  const sent = ledger.actions.filter(
    (each) => each.type === 'signal' && each.job === job && namesOf(step).includes(nameOf(each)),
  );
  const own = sent.find((each) => each.signal === signal && nameOf(each) === name);
  if (signal !== undefined && !own)
    yield broken`wrong-signal: ${step.name} of ${job} gets a signal that was not sent for it.`;
  // Exception: a name stays open for as long as any of its parallel waits does.
  const isAlone = !job.plan.steps.some(({ parallel }) => parallel);
  if (ledger.isCalm && isAlone && own?.at > timeoutOf(job, step) + MOMENT_MS)
    yield broken`wrong-signal: ${step.name} of ${job} gets a signal that came after its timeout.`;
  const rivals = job.waits
    .filter((each) => each.at < endedAt && each.step !== step && each.step.type === 'wait')
    .map((rival) => job.waits.find((each) => each.step === rival.step && each.endedAt < Infinity));
  // A wait that never returned may have taken any signal.
  if (rivals.includes(undefined)) return;
  const isOlder = (each: Action) =>
    each.reply &&
    each.endedAt < (own?.at ?? timeoutOf(job, step)) &&
    rivals.every((rival) => rival.signal !== each.signal);
  if (sent.some(isOlder))
    yield broken`signal-lost: ${step.name} of ${job} misses the oldest signal that was accepted in time.`;
}
