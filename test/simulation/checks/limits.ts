// Concurrency limits, rates, pauses and the order within a group.
import { broken, type Job, type Ledger, type Pause, type Run } from '../ledger.js';
import { runBefore } from './attempts.js';

/** An override applies within two seconds. */
const OVERRIDE_MS = 2_300;
/** A rate counts a job when it is fetched, and a few requests come between that and its start. */
const START_MS = 200;

const isIn = ({ plan }: Job, group?: string) => group === undefined || plan.options.group === group;

/** A failed job with steps needs more requests to start again. */
const isSlowResume = ({ job, deliveredAt, at }: Pick<Run, 'job' | 'deliveredAt' | 'at'>) =>
  job.plan.class === 'steps' &&
  job.failures.some((failure) => failure.at < deliveredAt) &&
  job.entries.some((entry) => entry.at === at && at - deliveredAt > START_MS);

/** A step that runs again in a delivery has to pass the limits like a new delivery. */
const isInlineRetry = (run: Run) => run.type === 'step' && runBefore(run)?.deliveredAt === run.deliveredAt;

export function* limitsHold(ledger: Ledger) {
  const { limits } = ledger.settings;
  if (!limits) return;
  const override = ledger.actions.find(({ type }) => type === 'setLimits');
  if (override)
    yield* concurrencyHolds(
      ledger,
      ledger.runs.filter((run) => run.deliveredAt > override.endedAt + OVERRIDE_MS),
      override.event.options,
    );
  for (const group of new Set([undefined, ...ledger.jobs.map(({ plan }) => plan.options.group)])) {
    const own = (group ? limits.perGroup : limits) ?? {};
    const jobs = ledger.jobs.filter((job) => isIn(job, group));
    yield* concurrencyHolds(
      ledger,
      jobs.flatMap(({ runs }) => runs),
      own,
    );
    if (own.rate) yield* rateHolds(ledger, jobs, own.rate);
  }
}

function* concurrencyHolds(ledger: Ledger, runs: Run[], { concurrency = Infinity }) {
  for (const { at } of runs) {
    // Exception: a worker that is held up can outlast its lease.
    const running = runs.filter((run) => run.at <= at && run.endedAt > at && !ledger.isAbandoned(run, at));
    // Parallel steps share the slot of their delivery.
    const slots = new Set(running.map(({ job, deliveredAt }) => `${job} ${deliveredAt}`));
    if (slots.size > concurrency)
      yield broken`over-concurrency: ${running.map(({ job }) => job)} run at the same time.`;
  }
}

function* rateHolds(ledger: Ledger, jobs: Job[], { max, perSeconds, burst = 0 }) {
  const entries = jobs.flatMap((job) => job.entries.map((entry) => ({ ...entry, job })));
  const retries = jobs.flatMap(({ runs }) => runs.filter(isInlineRetry));
  for (const [rule, all] of [
    ['over-rate', entries],
    ['retry-unlimited', [...entries, ...retries]],
  ] as const) {
    // Exception: a start that is delayed after its fetch falls into a later window.
    const starts = all.filter(
      (start) => !ledger.wasHeldUp(start.process, start.deliveredAt, start.at, 1) && !isSlowResume(start),
    );
    for (const first of starts) {
      const window = starts.filter(
        ({ at }) => at >= first.at && at < first.at + perSeconds * 1_000 - START_MS,
      );
      if (window.length > max + burst)
        return yield broken`${rule}: ${window.map(({ job }) => job)} start within ${perSeconds} seconds.`;
    }
  }
}

export function pausesOf({ actions, pauses }: Ledger): Pause[] {
  const resumedAt = (since: number, group?: string) =>
    actions.find(
      ({ type, event, endedAt }) =>
        type.startsWith('resume') && event.options.group === group && endedAt >= since,
    )?.at ?? Infinity;
  return [
    // Only `resumeGroup()` ends a timed pause.
    ...pauses.map((pause) =>
      pause.group
        ? { ...pause, until: Math.min(pause.until, resumedAt(pause.calledAt, pause.group)) }
        : pause,
    ),
    ...actions
      .filter(({ type }) => type.startsWith('pause'))
      .map(({ at, endedAt, event: { options } }) => ({
        calledAt: at,
        at: endedAt,
        until: resumedAt(at, options?.group),
        group: options?.group,
      })),
  ];
}

export function* pausesHold(ledger: Ledger) {
  for (const { at: from, until, group } of ledger.settings.limits ? pausesOf(ledger) : [])
    for (const run of ledger.runs.filter(({ job, at }) => isIn(job, group) && at >= from && at < until)) {
      if (run.deliveredAt > from) yield broken`pause-ignored: ${run.job} starts during a pause.`;
      else if (isInlineRetry(run) && runBefore(run).endedAt >= from)
        yield broken`retry-unlimited: ${run.step.name} of ${run.job} runs again during a pause.`;
    }
}

export function* groupsKeepOrder(ledger: Ledger) {
  for (const { job, at } of ledger.settings.limits?.perGroup?.ordered ? ledger.runs : []) {
    const { group, onDuplicate } = job.plan.options;
    // A failed job that is retried goes to the end of its group.
    if (group === undefined || job.failedAt < at) continue;
    // Exception: with a separate store, only a replacement keeps its place while it waits for its key.
    if (job.key && onDuplicate !== 'replace' && ledger.settings.profile === 'separate-store') continue;
    const later = ledger.jobs.find(
      (each) => isIn(each, group) && each.push.at > job.push.endedAt && each.runs[0]?.at < at,
    );
    if (later) yield broken`overtaken: ${job} runs after the later ${later.name} of its group.`;
  }
}
