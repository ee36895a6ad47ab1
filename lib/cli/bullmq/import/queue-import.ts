import { cronDifferenceOf } from '../../../bullmq/schedulers/cron-difference.js';
import { canPause } from '../../../contract/index.js';
import { CommandRefusedException } from '../../command.js';
import type { Progress } from '../../progress.js';
import { type Counts, QueueTransfer } from '../queue-transfer.js';
import { isStored, type LeftReason } from '../transfer-tally.js';
import { isRepeatable } from './convert.js';
import { type Copy, Destination, rejectionOf } from './destination.js';
import { type BullJob, type SourceCounts, type UnfinishedState, WAITING_STATES } from './source.js';

export class QueueImport extends QueueTransfer {
  readonly #to = new Destination(this.binding, this.binding.queue, this.isDryRun);
  readonly #leftSchedulers = new Set<string>();
  /** The jobs that a dry run would have removed with their schedulers. */
  readonly #replacedJobs = new Set<string>();

  async check(): Promise<void> {
    const { name, prefix } = this.bull;
    const { backend } = this.binding.connection;
    const meta = await this.bull.hash('meta');
    if (Object.keys(meta).length === 0) {
      throw new CommandRefusedException(
        `There is no BullMQ queue "${name}" with the prefix "${prefix}". Check --queue, --prefix and --from, including ` +
          'the database number. Queues of the older Bull cannot be imported.',
      );
    }
    if (meta['paused'] !== undefined && !canPause(backend)) {
      throw new CommandRefusedException(
        `The BullMQ queue "${name}" is paused, but the ${backend.driver} backend cannot pause a queue. Resume it in BullMQ first.`,
      );
    }
    await this.#assertNoWorker();
  }

  protected async counts() {
    const counts = await this.bull.counts();
    const waiting = WAITING_STATES.reduce((sum, state) => sum + counts[state], counts.stalled);
    return { ...counts, waiting, flow: counts['waiting-children'] };
  }

  protected async moveAll(before: Counts & SourceCounts, progress: Progress): Promise<void> {
    const { client, queue } = this.binding;
    const meta = await this.bull.hash('meta');
    this.tally.limits = await this.#to.storeLimits(meta);
    const pause = meta['paused'] === undefined ? null : () => client.admin.pause(queue);
    this.tally.paused = (await this.once(pause)) || (!!pause && (await client.queue.counts(queue)).paused);
    // Early releases of BullMQ 5 store no version.
    const isBullmq6 = meta['version']?.startsWith('bullmq:6.') === true;
    await this.#importSchedulers(before.repeat, isBullmq6, progress);
    // BullMQ would run its stalled jobs first too.
    if (before.stalled > 0) await this.#importJobs('active', before.active + before.stalled, progress);
    for (const state of WAITING_STATES) await this.#importJobs(state, before[state], progress);
  }

  async #assertNoWorker(): Promise<void> {
    const worker = await this.bull.worker();
    const wait =
      worker === 'recent'
        ? ' wait for their stalledInterval (30 seconds by default),'
        : ' wait until Redis has closed their connections,';
    if (worker !== null) this.refuseWorker('A BullMQ worker', wait);
  }

  async #importSchedulers(count: number, isBullmq6: boolean, progress: Progress): Promise<void> {
    const { tally, isDryRun } = this;
    for (let seen = 0; seen < count && !this.context.stop.aborted; seen += 1) {
      const scheduler = await this.bull.scheduler(isDryRun ? seen : this.#leftSchedulers.size);
      if (scheduler === null) return;
      const result = await this.#to.storeScheduler(scheduler).catch(rejectionOf);
      if (result instanceof Error) {
        this.#leftSchedulers.add(scheduler.id);
        tally.explain(scheduler.id, result.message);
        continue;
      }
      if (!isBullmq6) this.warnOfScheduler(scheduler.id, await cronDifferenceOf(scheduler.fields['pattern']));
      if (!isDryRun) await this.bull.removeScheduler(scheduler, result.replacesJob);
      tally.schedulers[result.isNew ? 'moved' : 'alreadyThere'] += 1;
      if (isRepeatable(scheduler)) tally.schedulers.repeatable += 1;
      if (!result.replacesJob) continue;
      if (isDryRun) this.#replacedJobs.add(scheduler.job.id);
      tally.scheduled += 1;
      progress.update(tally.total);
    }
  }

  /** `count` ends the import even if producers add jobs as fast as they are imported. */
  async #importJobs(state: UnfinishedState, count: number, progress: Progress): Promise<void> {
    const { isDryRun } = this.#to;
    for (let seen = 0, offset = 0; seen < count && !this.context.stop.aborted;) {
      if (!isDryRun) await this.#assertNoWorker();
      const page = await this.bull.jobs(state, offset);
      if (page.length === 0) return;
      const copies: Copy[] = [];
      for (const job of page.filter(({ id, isLocked }) => !isLocked && !this.#replacedJobs.has(id))) {
        const copy = this.#reasonToLeave(job) ?? this.#to.copyOf(job);
        if (typeof copy === 'string' || copy instanceof Error) await this.tally.count(job.id, copy);
        else copies.push(copy);
      }
      const results = await this.#to.store(copies);
      const stored = copies.filter((copy) => isStored(results.get(copy))).map((copy) => copy.source);
      const removals = isDryRun ? [] : await this.bull.remove(state, stored);
      for (const [copy, result] of results) {
        const removal = removals[stored.indexOf(copy.source)];
        await this.tally.count(copy.source.id, result, removal, () => this.#to.withdraw(copy));
      }
      seen += page.length;
      offset += page.length - removals.length;
      progress.update(this.tally.total);
    }
  }

  #reasonToLeave(job: BullJob): LeftReason | Error | null {
    if (job.timestamp === '' && job.data === '') return 'empty';
    // A parent whose children have finished still needs their results.
    if (job.parentKey !== '' || job.hasChildren) return 'flow';
    if (job.defa !== '')
      return new Error('It has stalled too often, and BullMQ would fail it without running it.');
    if (job.hasSuccessor) return new Error('A job of keepLastIfActive waits for it. Let a worker finish it.');
    return this.#leftSchedulers.has(job.rjk) ? 'rejected' : null;
  }
}
