// Chains, batches, flows and schedules.
import { CALLBACKS, SCHEDULE_RUNS } from '../actions.js';
import type { Ledger } from '../ledger.js';
import { dependenciesOf, isAccepted, mayBeRemoved } from './jobs.js';

export function* orderInGroups(ledger: Ledger) {
  for (const job of ledger.jobs.filter(({ runs }) => runs.length > 0)) {
    const { at } = job.runs[0];
    const isCallback = job.name.endsWith('onSuccess');
    const members = ledger.jobs.filter((each) => job.push.event.jobs.includes(each.plan) && isAccepted(each));
    for (const other of isCallback ? members : dependenciesOf(ledger, job)) {
      const mayFail = job.plan.options.runAnyway;
      const hasFailed = other.hasEverFailed || mayBeRemoved(ledger, other) || ledger.isDisturbed(other);
      if (!(other.results[0]?.at <= at) && !(mayFail && hasFailed))
        yield ['wrong-order', `${job} starts before ${other} has succeeded.`, job, other];
      if (
        job.inputs &&
        !mayFail &&
        !ledger.settings.history &&
        !other.results.some(({ value }) => value === job.inputs[other.name])
      )
        yield ['wrong-result', `${job} does not get the result of ${other}.`, job, other];
    }
  }
}

export function* batchesEnd(ledger: Ledger) {
  for (const { batch, event, reply, endedAt } of ledger.actions.filter((action) => action.batch?.state)) {
    const { state, hasFailed, total, succeeded, failed, pending } = batch;
    const members = reply.flatMap((id) => ledger.withId(id));
    const title = `The ${event.type} of ${event.jobs[0].name}`;
    // Exception: a batch notices cleared members only at its deadline.
    const isCleared = members.some((job) => job.tags.has('cleared'));
    if ((state === 'running' || pending > 0) && !isCleared)
      yield ['batch-stranded', `${title} never ends.`, ...members];
    const inState = (wanted: string) => members.filter((job) => job.state === wanted).length;
    // A member without a status can have several outcomes, and a cancellation can come between its end and its count.
    const unsure = members.filter((job) =>
      mayBeRemoved(ledger, job)
        ? job.deliveries.length > 0
        : job.statuses.length === 0 && ledger.isDisturbed(job),
    ).length;
    const isCounted =
      total === members.length &&
      Math.abs(succeeded - inState('succeeded')) <= unsure &&
      Math.abs(failed - inState('failed')) <= unsure;
    const hasReason =
      event.options.deadlineSeconds ||
      members.some(
        (job) =>
          job.hasEverFailed || mayBeRemoved(ledger, job) || job.runs.some(({ outcome }) => outcome !== 'ok'),
      );
    if (
      state !== 'cancelled' &&
      (!isCounted || (state === 'succeeded') !== (succeeded === total) || (hasFailed && !hasReason))
    )
      yield [
        'wrong-batch',
        `${title} is ${state}, with ${succeeded} succeeded and ${failed} failed of ${total}.`,
        ...members,
      ];
    const isDue = {
      onSuccess: state === 'succeeded',
      onFailure: hasFailed,
      onFinish: hasFailed || state !== 'running',
    };
    for (const name of CALLBACKS) {
      const isPushed = ledger
        .named(`${event.jobs[0].name}.${name}`)
        .some((job) => job.storedAt < Infinity || job.tags.has('reject'));
      // A deadline can pass between two reads of the status, and nobody can read it before the producer has its id.
      const mayHaveFailed =
        event.options.deadlineSeconds || members.some(({ failures }) => failures[0]?.at < endedAt);
      if (isPushed !== isDue[name] && !(name === 'onFailure' && mayHaveFailed && state !== 'failed'))
        yield [
          'wrong-callback',
          `${title} is ${state}, and ${name} is ${isPushed ? '' : 'not '}pushed.`,
          ...members,
        ];
    }
  }
}

export function* schedulesFire(ledger: Ledger) {
  for (const { event } of ledger.actions.filter(({ type, reply }) => type === 'schedule' && reply)) {
    const jobs = ledger.named(event.jobs[0].name).filter((job) => isAccepted(job) || job.statuses.length > 0);
    const times = jobs.flatMap(({ scheduledAt }) => scheduledAt ?? []);
    if (jobs.length < SCHEDULE_RUNS)
      yield [
        'schedule-stranded',
        `The schedule of ${event.jobs[0].name} stops after ${jobs.length} jobs.`,
        ...jobs,
      ];
    if (jobs.length > SCHEDULE_RUNS || new Set(times).size < times.length)
      yield ['ran-again', `The schedule of ${jobs[0]} fires too often.`, ...jobs];
  }
}
