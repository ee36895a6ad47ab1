// A burst of pushes becomes one job, which is due when the burst has ended.
import { broken, type Job, type Ledger, MOMENT_MS } from '../ledger.js';
import { firstEndOf } from './jobs.js';

/** One entry for each push that has returned, under the id that it has returned. */
const debounced = (ledger: Ledger) =>
  ledger.jobs.filter(({ plan, push, id }) => plan.options.debounce && push.reply?.[0] === id);

/** When the job is due after this push, at the earliest. */
export function dueTimeOf(ledger: Ledger, { plan, push, id }: Job) {
  const { seconds, maxWaitSeconds = Infinity } = plan.options.debounce;
  const firstAt = Math.min(...ledger.withId(id).map((each) => each.push.at));
  return Math.min(push.at + seconds * 1_000, firstAt + maxWaitSeconds * 1_000);
}

export function* burstsJoinLiveJobs(ledger: Ledger) {
  for (const job of debounced(ledger)) {
    const endedAt = Math.min(...ledger.withId(job.id).map(firstEndOf));
    // A push counts as older than one that it overlaps, which may have joined in time.
    const isOverlapped = ledger
      .pushesOf(job.key)
      .some(({ push }) => push.at < endedAt && push.endedAt >= job.push.at);
    if (endedAt <= job.push.at && !isOverlapped)
      yield broken`joined-dead-job: ${job} joins a burst that has ended.`;
  }
}

/** Of three jobs of a key that wait in the queue, the one in the middle is cancelled, and the oldest is not. */
export function* backlogsShrink(ledger: Ledger) {
  const queued = debounced(ledger)
    .filter(({ storedAt }) => storedAt < Infinity)
    .sort((a, b) => a.storedAt - b.storedAt);
  for (const key of new Set(queued.map((job) => job.key))) {
    const jobs = queued.filter((job) => job.key === key);
    const [oldest, middle, newest] = jobs;
    const startedAt = Math.min(...jobs.map(({ deliveries }) => deliveries[0]?.at ?? Infinity));
    if (!(newest?.storedAt + MOMENT_MS < startedAt) || ledger.had(oldest, /^cancel/, 0)) continue;
    if (middle.firstTime('cancelled') > startedAt)
      yield broken`replaced-job-runs: ${middle} stays in a backlog, although ${newest} is due.`;
    if (oldest.firstTime('cancelled') < startedAt)
      yield broken`cancelled-without-cause: ${oldest} loses its place in a backlog.`;
  }
}

export function* burstsAreExact(ledger: Ledger) {
  const jobs = debounced(ledger);
  for (const job of jobs) {
    const dueAt = dueTimeOf(ledger, job);
    const burst = ledger.withId(job.id);
    if (job.runs[0]?.at < dueAt) yield broken`too-early: ${job} starts before its burst has ended.`;
    const isLater = ({ push }: Job) =>
      push.reply?.[0] === job.id &&
      push.process === job.push.process &&
      ledger.actions.indexOf(push) > ledger.actions.indexOf(job.push);
    if (job.runs.length > 0 && burst.some(isLater))
      yield broken`last-push-lost: ${job} runs in place of a later push of its own process.`;
    if (burst.some(({ key }) => key !== job.key))
      yield broken`wrong-reply: ${job} joins the burst of another key.`;
    if (ledger.had(job, /^cancel/, 0)) continue;
    const rivals = jobs.filter(({ key, id }) => key === job.key && id !== job.id);
    const isLast = burst.every(({ push }) => push === job.push || push.endedAt < job.push.at);
    const split = rivals.find(({ push }) => push.at > job.push.endedAt && push.endedAt < dueAt);
    if (split && isLast) yield broken`burst-split: ${split} does not join ${job}, which is not due yet.`;
    const during = job.runs.map((run) =>
      rivals.filter(
        (each) => each.push.at > run.at && each.push.endedAt < run.endedAt && !ledger.had(each, /^cancel/, 0),
      ),
    );
    if (!job.hasEverFailed && during.some((each) => new Set(each.map(({ id }) => id)).size > 1))
      yield broken`burst-split: The pushes during a run of ${job} become several jobs.`;
  }
}
