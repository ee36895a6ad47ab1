// A schedule pushes one job for each due time that it has no reason to drop.
import { type Action, broken, type Job, type Ledger, MOMENT_MS } from '../ledger.js';
import { SCHEDULE_RUNS } from '../plan.js';
import { firstEndOf, isMissedByClear, isOpen } from './jobs.js';

export function* schedulesFire(ledger: Ledger) {
  for (const { event } of ledger.actions.filter(({ type, reply }) => type === 'schedule' && reply)) {
    const [{ name, options }] = event.jobs;
    // A job that has ended on its way to the queue counts too, but not one that has nothing but a waiting status.
    const jobs = ledger
      .named(name)
      .filter((job) => job.isAccepted || (job.hasStatus && !job.key && !isOpen(job.state)))
      // BullMQ stores the next job ahead. If that job is cancelled or rejected, another takes its due time.
      .filter((job) => !job.isBullMq || job.runs.length > 0 || isOpen(job.state));
    const times = jobs.flatMap(({ scheduledAt }) => scheduledAt ?? []);
    const isBlocked = event.options.overlap && jobs.some((job) => isMissedByClear(ledger, job));
    const extra = ledger.actions.filter(({ type }) => type === 'runNow').length;
    // If its timer pushes a job, as after a crash, a rejected job counts like that of a native schedule.
    const rejected = ledger
      .named(name)
      .filter((job) => !jobs.includes(job) && job.state === 'failed' && job.isBullMq);
    if (
      jobs.length + rejected.length < SCHEDULE_RUNS &&
      !options.uniqueKey &&
      !isBlocked &&
      !ledger.isErasable(event.jobs[0]) &&
      !ledger.occurred.has('unschedule')
    )
      yield broken`schedule-stranded: The schedule of ${name} stops after [${jobs}].`;
    if (jobs.length > SCHEDULE_RUNS + extra || new Set(times).size < times.length)
      yield broken`ran-again: A schedule fires too often: ${jobs}.`;
  }
}

export function* dueTimesAreExact(ledger: Ledger) {
  for (const push of ledger.actions.filter(({ type }) => type === 'schedule')) {
    const jobs = ledger.named(push.event.jobs[0].name);
    // Only a handler learns the due time of its job.
    if (jobs.some(({ scheduledAt }) => scheduledAt === undefined)) continue;
    jobs.sort((a, b) => a.scheduledAt - b.scheduledAt);
    for (const [index, job] of jobs.entries()) yield* followsRightly(ledger, push, job, jobs[index - 1]);
  }
}

function* followsRightly(ledger: Ledger, push: Action, job: Job, last?: Job) {
  const { everySeconds, overlap, missed } = push.event.options;
  const { backlogMs = 0 } = ledger.settings;
  const { scheduledAt } = job;
  const everyMs = everySeconds * 1_000;
  const [pause, resume] = ['suspend', 'continue'].map((type) =>
    ledger.actions.find((each) => each.type === type && each.job.plan === job.plan),
  );
  const catchesUp = missed === 'all' && !overlap;
  const gapMs = scheduledAt - (last?.scheduledAt ?? push.endedAt);
  if (last && gapMs % everyMs !== 0) yield broken`wrong-due-time: ${job} is due ${gapMs} ms after ${last}.`;
  if (scheduledAt > pause?.endedAt && scheduledAt < resume?.at)
    yield broken`pause-ignored: ${job} is due while its schedule is paused.`;
  if (!catchesUp && scheduledAt + everyMs < backlogMs)
    yield broken`wrong-due-time: ${job} is not for the latest of the missed due times.`;
  if (overlap && last && job.storedAt < firstEndOf(last))
    yield broken`overlap: ${job} is pushed before ${last} has ended.`;
  const busyUntil =
    overlap && last ? Math.max(last.statuses.at(-1).at, ...last.runs.map(({ endedAt }) => endedAt)) : 0;
  const dropsUntil = Math.max(catchesUp ? 0 : backlogMs, busyUntil, resume?.endedAt ?? 0);
  if (gapMs > everyMs && scheduledAt - everyMs > dropsUntil + MOMENT_MS)
    yield broken`wrong-due-time: The due time before that of ${job} is dropped without a reason.`;
}
