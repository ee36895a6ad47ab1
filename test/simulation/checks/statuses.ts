// Without faults, each field of a status and each reply follows from what the job has done.
import { EPOCH } from '../clock.js';
import { plannedError } from '../handlers.js';
import { type Action, broken, type Job, type Ledger, MOMENT_MS } from '../ledger.js';
import { isTracked } from '../plan.js';
import { redacted } from '../secrets.js';
import { firstEndOf, isOpen, mayBeRemoved } from './jobs.js';
import { mayBeTooLate } from './signals.js';

/** Whether each field is right in the status of a job without steps that has succeeded or failed. */
function fieldsOf(ledger: Ledger, job: Job) {
  const { lastStatus: status, runs, plan, state, statuses } = job;
  const last = runs.at(-1);
  const { message } = plannedError(ledger, last);
  const isBetween = (date: Date, from: number, to: number) => date - EPOCH >= from && date - EPOCH <= to;
  return {
    attempts: status.attempts === last.attempt,
    error: state === 'failed' ? status.error?.message === redacted(message) : status.error === null,
    progress: !plan.hasProgress || status.progress === redacted(job.progress),
    startedAt: isBetween(status.startedAt, last.deliveredAt - MOMENT_MS, last.at),
    finishedAt: isBetween(status.finishedAt, last.endedAt, statuses.at(-1).at),
  };
}

export function* statusesAreExact(ledger: Ledger) {
  for (const job of ledger.jobs.filter(({ plan, isAccepted }) => isTracked(plan) && isAccepted)) {
    const { state, runs, previous } = job;
    if (!job.hasStatus && runs.length > 0) yield broken`wrong-status: The tracked ${job} has no status.`;
    // Exception: the rest of a chain is cancelled only once the chain has reached the cancelled job.
    const isCutOff =
      previous?.state === 'cancelled' && (previous.previous?.state ?? 'succeeded') === 'succeeded';
    if (isOpen(state) && job.hasStatus && isCutOff)
      yield broken`cancel-ignored: ${job} still waits for the cancelled ${previous}.`;
    if (!job.hasStatus || job.mayHaveSteps || runs.length === 0) continue;
    // An attempt in a chunk ends with that chunk.
    for (const { endedAt, deliveredAt } of job.plan.class === 'chunk' ? [] : runs)
      if (
        job.deliveries.find(({ at }) => at > deliveredAt)?.at > endedAt + MOMENT_MS &&
        job.stateAt(endedAt + MOMENT_MS) === 'running'
      )
        yield broken`wrong-status: ${job} is running between its attempts.`;
    for (const { at, error } of job.statuses.filter(
      (each) => each.state === 'waiting' && each.at < job.failedAt,
    ))
      if (Boolean(error) !== runs.some((run) => run.outcome === 'throw' && run.endedAt <= at))
        yield broken`wrong-status: The waiting ${job} does not show the error of its last failed attempt.`;
    // A retried member of a cancelled batch fails again without starting.
    if (state !== 'succeeded' && (state !== 'failed' || ledger.had(job, /^cancel-batch/))) continue;
    for (const [field, isRight] of Object.entries(fieldsOf(ledger, job)))
      if (!isRight) yield broken`wrong-status: ${job} has ${field} ${JSON.stringify(job.lastStatus[field])}.`;
  }
}

const hasEndedBefore = (job: Job, { at, endedAt }: Action) =>
  !isOpen(job.stateAt(at - 1) ?? 'waiting') &&
  !job.statuses.some((each) => each.at >= at && each.at <= endedAt);

const IS_WRONG: Record<string, (ledger: Ledger, job: Job, action: Action) => unknown> = {
  signal: (ledger, job, action) =>
    action.reply
      ? hasEndedBefore(job, action)
      : firstEndOf(job) > action.endedAt && !mayBeTooLate(ledger, job, action),
  cancel(ledger, job, action) {
    // Two removals can both succeed. A call that comes before the job's push finds no status, and so removes the job too.
    const wins = ledger
      .actionsOn(job, /^cancel$/)
      .filter(
        ({ at, reply, event }) =>
          reply && !event.options?.removes && (job.storedAt <= at || job.push.endedAt <= at),
      );
    // Only a broker keeps the message of a cancelled job.
    const isLeftInQueue =
      !ledger.isBroker &&
      !job.mayHaveSteps &&
      job.storedAt < action.at &&
      job.deliveries[0]?.at > action.endedAt;
    return (
      isTracked(job.plan) &&
      wins.includes(action) &&
      (wins.length > 1 || isLeftInQueue || hasEndedBefore(job, action))
    );
  },
  retry: (_, job, action) =>
    action.reply === 'retried' && isTracked(job.plan) && !job.isMember && hasEndedBefore(job, action),
  'retry-batch': (_, { push }, { at, reply }) =>
    reply > 0 && push.batchStates?.some((each) => each.state === 'cancelled' && each.at < at),
  reschedule(ledger, job, action) {
    const { at, endedAt, reply } = action;
    const dueAt =
      at +
      Math.min(...ledger.actionsOn(job, /^reschedule/).map(({ event }) => event.options?.seconds ?? 0)) *
        1_000;
    if (reply)
      return hasEndedBefore(job, action) || job.runs.some((run) => run.at < dueAt && run.endedAt > endedAt);
    const isWaiting = job.push.endedAt <= at && job.deliveries[0]?.at > endedAt + MOMENT_MS;
    const isReachable = !ledger.isBroker || job.key;
    return isWaiting && isReachable && !job.previous && !mayBeRemoved(ledger, job, endedAt);
  },
  result: (ledger, job, { reply, message, endedAt }) =>
    reply === 'JobFailedException' &&
    !job.mayHaveSteps &&
    !message.includes('Planned.') &&
    !ledger.had(job, /^(forget|flush)$/, 0, endedAt),
  find(ledger, { key }, { at, endedAt, reply }) {
    const jobs = ledger.jobs.filter((job) => job.key === key && job.push.at <= endedAt);
    if (reply) return !jobs.some(({ id }) => id === reply);
    // A job that is being retried is between the history and its queue.
    if (jobs.some((job) => ledger.had(job, /^retry/, at, endedAt))) return false;
    return jobs.every(({ plan }) => isTracked(plan)) && jobs.some((job) => job.firstTime('succeeded') < at);
  },
};

export function* repliesAreExact(ledger: Ledger) {
  for (const action of ledger.actions.filter(({ endedAt }) => endedAt < Infinity)) {
    const { type, job, reply, event } = action;
    if (job?.isAccepted && IS_WRONG[type]?.(ledger, job, action))
      yield broken`wrong-reply: ${type}() of ${job} returns ${reply}.`;
    for (const [index, { name, options }] of type.startsWith('push') ? event.jobs.entries() : []) {
      const [id, joins] = [reply[index], options.debounce || options.onDuplicate === 'join'];
      const other = ledger.named(name).find((each) => each.runs.length > 0 && each.id !== id);
      if (other) yield broken`wrong-reply: ${other} runs, but its push has returned ${id}.`;
      if (id ? !joins && ledger.withId(id).length > 1 : options.onDuplicate || !options.uniqueKey)
        yield broken`wrong-reply: The push of ${name} returns ${id}.`;
    }
  }
}
