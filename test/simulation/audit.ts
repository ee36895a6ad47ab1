// When a run is at rest, the lists, counts and results of the public API must match the ledger.
import type { QueueClient } from '../../lib/index.js';
import { isOpen, mayBeAddedLate } from './checks/jobs.js';
import { clock } from './clock.js';
import { broken, type Ledger, type Run } from './ledger.js';
import { isTracked } from './plan.js';

/** These hold only without faults. */
export async function audit(ledger: Ledger, client: QueueClient) {
  for (const check of [auditRetention, auditBatches, auditSteps, auditSchedules]) await check(ledger, client);
}

export async function auditRetention(ledger: Ledger, { queue, admin }: QueueClient) {
  const { maxAgeSeconds = 86_400, maxCount } = ledger.settings.history ?? {};
  const ended = ledger.jobs.filter(
    (job) => isTracked(job.plan) && job.hasStatus && job.runs.length > 0 && !isOpen(job.state),
  );
  for (const { batch, event } of ledger.actions.filter(
    (each) => each.batch?.finishedAt && !each.batch.isRemoved,
  )) {
    const isOver = Date.now() - batch.finishedAt > event.options.retentionSeconds * 1_000;
    if (isOver !== ((await queue.batch(batch.id).status()) === null))
      ledger.report(
        broken`${isOver ? 'kept-too-long' : 'dropped-too-soon'}: The batch of ${event.jobs[0].name} ignores its retention.`,
      );
  }
  if (maxCount) {
    const { succeeded } = await admin.history.counts('default');
    if (succeeded > maxCount) ledger.report(broken`kept-too-long: The history has ${succeeded} successes.`);
    return;
  }
  for (const job of ended) {
    const leftMs =
      job.statuses.at(-1).at +
      (job.plan.options.track?.retentionSeconds ?? maxAgeSeconds) * 1_000 -
      clock.now;
    const { jobs } = await admin.history.list({ queue: 'default', state: job.state, limit: 100 });
    const isKnown = (await queue.job(job.id).status()) !== null;
    if (
      leftMs > 1_000 &&
      !ledger.had(job, /^wipeHistory/) &&
      !(isKnown && jobs.some(({ id }) => id === job.id))
    )
      ledger.report(broken`dropped-too-soon: ${job} is not in the history.`);
    // The retention of a cancelled job starts when it leaves its queue.
    if (leftMs < -10_000 && isKnown)
      ledger.report(broken`kept-too-long: The status of ${job} outlives its retention.`);
  }
}

/** Returns the ids of a list. Its pages are small, so that they end between outcomes and records. */
export async function listHistory(admin: QueueClient['admin'], state: string, queue = 'default') {
  const ids: string[] = [];
  for (let cursor; cursor !== null;) {
    const page = await admin.history.list({ queue, state, limit: 2, cursor });
    ids.push(...page.jobs.map(({ id }) => id));
    ({ cursor } = page);
  }
  return ids;
}

/** This also holds after faults. */
export async function auditHistory(ledger: Ledger, { admin }: QueueClient, queue: string) {
  const lazy = ledger.jobs.filter(
    ({ isLazy, plan }) => isLazy && (plan.options.queue ?? 'default') === queue,
  );
  if (lazy.length === 0) return;
  const { maxAgeSeconds, maxCount } = ledger.settings.history ?? {};
  for (const [state, count] of Object.entries(await admin.history.counts(queue))) {
    const ids = await listHistory(admin, state, queue);
    // Exception: an expired job counts until a worker removes it.
    const mayExpire = maxAgeSeconds || ledger.jobs.some(({ plan }) => plan.options.track?.retentionSeconds);
    if (new Set(ids).size < ids.length || (mayExpire ? count < ids.length : count !== ids.length))
      ledger.report(broken`wrong-history: The history counts ${count} jobs as ${state}, but lists ${ids}.`);
    const ended = lazy.filter((job) => job.state === state);
    for (const job of ended.filter(({ id }) => !ids.includes(id)))
      // Exception: a cancelled job is listed when it has left its queue, and a fault can keep its worker from noting that.
      if (!ledger.mayBeDropped(job, clock.now) && !(state === 'cancelled' && ledger.isDisturbed(job)))
        ledger.report(broken`dropped-too-soon: ${job} is not in the history.`);
    const isOnlyTrimmed =
      state === 'succeeded' &&
      !mayExpire &&
      !['wipeHistory', 'erase'].some((type) => ledger.occurred.has(type));
    if (isOnlyTrimmed && ids.length < Math.min(maxCount, ended.length))
      ledger.report(broken`dropped-too-soon: The history keeps only ${ids.length} successes.`);
  }
}

/** A start may end before its handler is called, so a history can have more starts than the ledger has runs. */
export async function auditStarts(ledger: Ledger, { queue }: QueueClient) {
  for (const job of ledger.jobs.filter(
    ({ hasStatus, runs, state }) => hasStatus && runs.length > 0 && !isOpen(state),
  )) {
    const history = (await queue.job(job.id).details())?.startHistory;
    // Exception: a request that arrives after the job's removal gives it a new status.
    if (history === undefined || history.mayHaveGaps || mayBeAddedLate(ledger, job)) continue;
    const count = history.starts.length + history.dropped;
    // The starts are part of the status. An untracked job gets one with its steps, and a removal or its retention deletes it.
    const mayLoseStatus = ledger.settings.history || job.tags.has('auto-remove');
    const isRecorded = ({ at, process }: Run) =>
      !(job.plan.class === 'gains-steps' && !isTracked(job.plan) && process.version === 'old') &&
      !(job.tags.has('copy') && (ledger.had(job, /^remove/, at) || mayLoseStatus));
    // A job that has gained steps runs its code in a step, which can be retried within one start.
    const isStart = (run: Run, index: number) =>
      !run.step &&
      !(job.plan.class === 'gains-steps' && job.runs[index - 1]?.deliveredAt === run.deliveredAt);
    const calls = job.runs.filter((run, index) => isStart(run, index) && isRecorded(run)).length;
    if (count < calls)
      ledger.report(broken`wrong-status: ${job} ran ${calls} times, but its history has ${count} starts.`);
  }
}

async function auditBatches(ledger: Ledger, { queue }: QueueClient) {
  for (const push of ledger.actions.filter(({ batch }) => batch && batch.state !== 'cancelled')) {
    const batch = queue.batch(push.batch.id);
    const jobs = ledger.jobs.filter((job) => job.push === push && job.isMember);
    const { members } = await batch.failed();
    const results = push.type === 'flow' && (await batch.results());
    for (const job of jobs.filter((each) => !ledger.had(each, /^cancel/))) {
      if (members.some(({ id }) => id === job.id) !== (job.state === 'failed'))
        ledger.report(broken`wrong-batch: failed() of its batch is wrong about ${job}.`);
      if (results && results[job.name] !== job.results.at(-1)?.value)
        ledger.report(broken`wrong-result: results() of its flow is wrong about ${job}.`);
    }
  }
}

async function auditSchedules(ledger: Ledger, { schedules }: QueueClient) {
  for (const job of ledger.jobs.filter(({ scheduledAt }) => scheduledAt !== undefined)) {
    const { recentRuns } = await schedules.get(job.plan.name);
    if (recentRuns.find(({ id }) => id === job.id)?.state !== job.state)
      ledger.report(broken`wrong-status: The recent runs of its schedule are wrong about ${job}.`);
  }
}

async function auditSteps(ledger: Ledger, { queue, admin }: QueueClient) {
  if ((await admin.steps.count('default')) > 0)
    ledger.report(broken`wrong-count: A job that has ended counts as parked.`);
  for (const job of ledger.jobs.filter(({ plan, state }) => plan.steps && state === 'succeeded')) {
    const timeline = await queue.job(job.id).steps();
    for (const step of job.plan.steps) {
      const { error } = job.stepResults.findLast((each) => each.step === step) ?? {};
      const shown = timeline?.steps.findLast(({ name }) => name === step.name);
      if (step.sensitive && !error && shown?.value !== '[redacted]')
        ledger.report(broken`wrong-status: steps() shows the sensitive value of ${step.name} of ${job}.`);
      if (shown?.state !== (error ? 'failed' : 'succeeded'))
        ledger.report(broken`wrong-status: steps() shows ${step.name} of ${job} as ${shown?.state}.`);
    }
  }
}
