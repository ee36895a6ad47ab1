// A failed job that an operator has deleted leaves no data and never runs again, even if that call was interrupted.
import type { QueueClient } from '../../lib/index.js';
import { broken, type Job, type Ledger } from './ledger.js';
import type { Servers } from './servers.js';

/** Returns when a job left the failed jobs for good, if only `forget()` or a flush can have done that. */
function deletionOf(ledger: Ledger, job: Job): number | undefined {
  const { endedAt } =
    job.failures.find((each) => ledger.had(job, /^(forget|flush)$/, each.endedAt, each.endedAt)) ?? {};
  // An erasure has its own rules.
  if (ledger.isErasable(job.plan)) return undefined;
  if (endedAt === undefined || endedAt === Infinity || ledger.mayBeEvicted(job)) return undefined;
  // Exception: a second message of a deleted job joins the failed jobs again, or looks like a retry.
  if (job.tags.has('copy') || job.tags.has('late-request')) return undefined;
  // Exception: a parent keeps the error of its child, and its retry resumes that child.
  if (job.parent) return undefined;
  // Exception: a retry may win against the deletion, and the undos that a flush has kept can be retried.
  const lastRetryAt = job.tags.has('undo-failed') ? Infinity : endedAt;
  return ledger.had(job, /^retry/, 0, lastRetryAt) ? undefined : endedAt;
}

export async function auditDeletions(ledger: Ledger, { queue }: QueueClient, servers: Servers) {
  for (const job of ledger.jobs) {
    const deletedAt = deletionOf(ledger, job);
    if (deletedAt === undefined) continue;
    if (job.runs.some(({ type, deliveredAt }) => type !== 'undo' && deliveredAt > deletedAt))
      ledger.report(broken`deleted-job-runs: ${job} runs after its deletion.`);
    const details = await queue.job(job.id).details();
    const { args, error, progress, log, startHistory } = details ?? {};
    const data = [
      args,
      error,
      progress,
      ...(log?.lines ?? []),
      ...(startHistory?.starts.map((each) => each.error) ?? []),
    ];
    if (details?.state === 'failed' && data.some((each) => each !== null && each.name !== 'Stalled'))
      ledger.report(broken`deleted-data-kept: The status of the deleted ${job} still has its data.`);
    for (const { kind, name, value } of job.isMember ? await servers.storedRecords() : []) {
      const copies =
        name.includes(job.push.batch?.id) && value.includes('"body":') ? [JSON.parse(value)].flat() : [];
      const bodies = copies.map((each) => (each.failure ?? each).body);
      if (bodies.some((body) => body?.id === job.id && Object.keys(body.args).length > 0))
        ledger.report(
          broken`deleted-data-kept: The record ${kind} ${name} has a copy of the deleted ${job}.`,
        );
    }
  }
}
