// Without faults, whatever a job does comes soon after a cause. Otherwise a repair timer could hide a lost wake-up.
import { broken, type Job, type Ledger, MOMENT_MS } from '../ledger.js';
import { endsOfWait, runBefore } from './attempts.js';
import { dueTimeOf } from './debounce.js';
import { firstEndOf, isOpen } from './jobs.js';
import { pausesOf } from './limits.js';

/** Workers poll for timers every second, and the quickest repair takes five. */
export const PROMPT_MS = 2_200;

/** In the sweep, a lease and the slowest repair of a single fault take less than this. */
const REPAIR_MS = 25_000;

const endsOf = ({ runs, statuses, failures }: Job) => [
  ...runs.map(({ endedAt }) => endedAt),
  ...[...statuses.filter(({ state }) => !isOpen(state)), ...failures].map(({ at }) => at),
];

/** The times at which something happened or became due that may let a job go on. */
function causesOf(ledger: Ledger, job: Job) {
  const { plan, push, key } = job;
  const { backlogMs = 0, deadlineSeconds } = ledger.settings;
  const relatives = ledger.jobs.filter((each) => each.push === push || (key && each.key === key));
  const actions = ledger.actions.filter(
    (action) =>
      /^(signal|cancel|re(try|sume|schedule)|forget)/.test(action.type) &&
      relatives.some((each) => ledger.concerns(action, each)),
  );
  const replacements = ledger.pushesOf(key).filter(({ options }) => options.onDuplicate === 'replace');
  const triggers = [push.at, push.endedAt, ...relatives.flatMap(endsOf), ...actions.map(({ at }) => at)];
  return [
    backlogMs,
    ...triggers,
    ...triggers.map((at) => at + plan.options.delaySeconds * 1_000),
    ...replacements.map((each) => each.push.at),
    ...actions.map(({ at, event }) => at + event.options?.seconds * 1_000),
    ...[push, ...actions].map(({ at }) => at + push.event.options?.deadlineSeconds * 1_000),
    ...job.entries.map(({ at }) => at + deadlineSeconds * 1_000),
    ...job.runs.flatMap(endsOfWait),
    ...job.waits.filter(isFirstCall).map(({ at, step }) => at + step.seconds * 1_000),
    ...job.waits.map(({ endedAt }) => endedAt + 1),
    ...(job.parent?.entries ?? []).map(({ at }) => at),
    // A retry that ties with a push of its key yields to that job, and returns after five seconds.
    ...job.reports
      .filter(({ event, at }) => key && event === 'job.given-back' && at > job.failedAt)
      .map(({ at }) => at + 4_500),
    job.scheduledAt,
    plan.options.debounce && dueTimeOf(ledger, job),
  ];

  /** A replay does not move the end of a wait, but a retry can. */
  function isFirstCall(wait: Job['waits'][0]) {
    return wait.at > firstEndOf(job) || wait === job.waits.find(({ step }) => step === wait.step);
  }
}

/** A wait does not need a further signal or its timeout to notice a signal. */
function* signalsWake(ledger: Ledger, job: Job) {
  if (job.hasEverFailed || ledger.occurred.has('pause')) return;
  for (const step of new Set(job.waits.map((wait) => wait.step))) {
    const calls = job.waits.filter((wait) => wait.step === step);
    const end = calls.find(({ signal }) => signal !== undefined);
    const sent = ledger.actionsOn(job, /^signal/).find(({ signal }) => signal === end?.signal);
    // Only a timer brings a signal from another connection to the job.
    if (!sent || job.tags.has('other-connection') || job.firstTime('cancelled') < end.endedAt) continue;
    if (end.endedAt > Math.max(sent.endedAt, calls[0].at) + 2 * MOMENT_MS)
      yield broken`not-prompt: ${step.name} of ${job} notices its signal late.`;
  }
}

/** A cancelled job does not sleep on before it ends and starts its undos. */
function* cancellationWakes(ledger: Ledger, job: Job) {
  const [cancel] = ledger.actionsOn(job, job.isMember ? /^cancel/ : /^cancel$/);
  if (!cancel || job.waits.length === 0 || job.hasEverFailed || ledger.occurred.has('pause')) return;
  const dueAt =
    Math.max(
      cancel.endedAt,
      ...job.runs.filter(({ type }) => type === 'step').map(({ endedAt }) => endedAt),
    ) + PROMPT_MS;
  if (firstEndOf(job) > dueAt || job.runs.find(({ type }) => type === 'undo')?.at > dueAt)
    yield broken`not-prompt: ${job} sleeps on after its cancellation.`;
}

export function* progressIsPrompt(ledger: Ledger) {
  for (const job of ledger.settings.limits ? [] : ledger.jobs.filter(({ entries }) => entries.length > 0)) {
    yield* cancellationWakes(ledger, job);
    yield* signalsWake(ledger, job);
    const causes = causesOf(ledger, job);
    const ends = job.statuses.filter(({ state }) => state === 'succeeded' || state === 'failed');
    const times = [
      ...job.runs.map(({ at }) => at),
      ...job.waits.map(({ endedAt }) => endedAt),
      ...ends.map(({ at }) => at - 1),
    ];
    // A retried parent first deals with its earlier children, which takes many requests.
    const limitAt = (at: number) => PROMPT_MS * (job.tags.has('child') && job.root.failedAt < at ? 3 : 1);
    const late = times.find(
      (at) => at < Infinity && !causes.some((cause) => cause <= at && at <= cause + limitAt(at)),
    );
    if (late) yield broken`not-prompt: ${job} goes on at ${late} ms, long after it could have.`;
  }
  for (const { type, job, event, at, endedAt, reply, hasThrown } of ledger.actions) {
    // The caller of an open batch pauses before it adds jobs, and again before it seals the batch.
    const pausedMs = 2 * (event.options?.openMs ?? 0);
    // A reader also waits for the handler and the undos of a cancelled job.
    const ends = type === 'output' ? endsOf(job).filter((end) => end <= endedAt) : [];
    if (type === 'output' && reply === 'left') continue;
    const dueAt =
      type === 'result' && !isOpen(job.state)
        ? Math.max(at, job.statuses.at(-1)?.at)
        : Math.max(at + pausedMs, ...ends);
    if (!hasThrown && endedAt < Infinity && endedAt > dueAt + PROMPT_MS)
      yield broken`not-prompt: ${type}(${job ?? ''}) returns late.`;
  }
}

/** The library also has fallbacks of a minute or more, which would hide that the repair of one fault is missing. */
export function* repairsArePrompt(ledger: Ledger) {
  if (!ledger.hits || ledger.settings.limits) return;
  const faultEnds = ledger.faults.map(({ at, ms }) => at + ms);
  for (const job of ledger.jobs) {
    const causes = [...causesOf(ledger, job), ...faultEnds];
    const late = job.entries.find(
      ({ at }) => !causes.some((cause) => cause <= at && at <= cause + REPAIR_MS),
    );
    if (late) yield broken`not-repaired: ${job} goes on at ${late.at} ms, long after the last fault.`;
  }
}

/** A limited queue does not stay idle while a job is due, and the first attempt of a step needs no permit. */
export function* limitsLetJobsStart(ledger: Ledger) {
  if (!ledger.settings.limits) return;
  const causes = [
    ...ledger.actions.map(({ at }) => at),
    ...pausesOf(ledger).map(({ until }) => until),
    ...ledger.runs.flatMap((run) => [run.endedAt, ...endsOfWait(run)]),
    ...ledger.jobs.flatMap(({ hooks }) => hooks.map(({ endedAt }) => endedAt)),
    ...ledger.jobs.flatMap(({ entries }) => entries.map(({ at }) => at + MOMENT_MS)),
  ];
  for (const run of ledger.runs) {
    const { job, at } = run;
    // A step follows the slowest of the parallel steps before it.
    const last = job.runs
      .slice(0, job.runs.indexOf(run))
      .toSorted((a, b) => a.endedAt - b.endedAt)
      .at(-1);
    if (!causes.some((cause) => cause <= at && at <= cause + PROMPT_MS))
      yield broken`not-prompt: ${job} starts at ${at} ms, long after the limits allowed it.`;
    if (run.type === 'step' && last?.outcome === 'ok' && !runBefore(run) && at > last.endedAt + MOMENT_MS / 2)
      yield broken`not-prompt: The first attempt of ${run.step.name} of ${job} waits for a limit.`;
  }
}
