// What the server stores for lazy jobs (ADR 0094), just before and just after each write.
import { STATUS_KIND } from '../../lib/features/tracking/job-record.js';
import { isErased } from '../../lib/features/tracking/job-status.js';
import { broken, type Job, type Ledger } from './ledger.js';

export class LazyJobs {
  constructor(
    private readonly ledger: Ledger,
    private readonly backend,
  ) {}

  /** The outcomes in the form of records. It includes those that have expired, because only a worker removes them. */
  async storedOutcomes() {
    const pages = this.ledger.queues.map((queue) => this.backend.outcomes.list(queue, { limit: Infinity }));
    return (await Promise.all(pages))
      .flatMap(({ records }) => records)
      .map(({ id, value }) => ({ kind: 'outcome', name: id, value }));
  }

  /** Applies a write that concerns `jobs`, and returns its reply. */
  async watch(method: string, [first]: any[], jobs: Job[], write: () => Promise<any>) {
    const { ledger } = this;
    const lazy = jobs.filter(({ isLazy }) => isLazy);
    const placesOf = () => Promise.all(lazy.map((job) => this.#placesOf(job)));
    const [before, reply, after] = [await placesOf(), await write(), await placesOf()];
    for (const [index, job] of lazy.entries()) {
      const [was, is] = [before[index], after[index]];
      const isCreated = is.record && !was.record;
      const isMarked = first?.marks?.some(({ id, isOwn }) => id === job.id && !isOwn);
      const mark = was.message?.state === 'reserved' ? 'marked-reserved' : 'marked-waiting';
      if (isCreated) ledger.tag(isMarked ? mark : 'late-record', job);
      if (is.outcome !== was.outcome) ledger.tag(is.outcome ? 'outcome' : 'outcome-removed', job);
      if (method === 'settle' && is.message && first.some(({ outcome }) => outcome?.id === job.id))
        ledger.tag('stale-outcome', job);
      if (is.outcome && !was.outcome && was.record)
        ledger.report(broken`status-doubled: The ack of ${job} appends an outcome, but it has a record.`);
      // A failed job may have left the history, and its retry gives it a new status.
      if (isCreated && !was.message && !job.hasEverFailed && !isErased(JSON.parse(is.record.value)))
        ledger.report(broken`status-revived: ${job} gets a record after it has left its queue.`);
    }
    return reply;
  }

  async #placesOf({ id, plan }: Job) {
    const { backend } = this;
    const [{ records }, { records: found }, message] = await Promise.all([
      backend.stateStore().read(STATUS_KIND, [id]),
      backend.outcomes.find([id]),
      backend.findJob(plan.options.queue ?? 'default', id),
    ]);
    return { record: records[0], outcome: found[0]?.value !== undefined, message };
  }
}
