import type { Queue } from '../../api/index.js';
import { queueNameOf } from '../../bullmq/stored-job.js';
import { canPause } from '../../contract/index.js';
import { type CommandContext, CommandRefusedException } from '../command.js';
import { Progress } from '../progress.js';
import { isRepeatable } from './convert.js';
import { type Copy, Destination, isStored, rejectionOf } from './destination.js';
import { ImportTally, type LeftReason } from './import-tally.js';
import {
  type BullJob,
  type Source,
  type SourceCounts,
  WAITING_STATES,
  waitingIn,
  type WaitingState,
} from './source.js';

/**
 * Imports one queue, a page at a time: read, store, remove. It stores no position, because the next run
 * reads the same page again and recognizes its copies.
 */
export class QueueImport {
  readonly tally: ImportTally;
  /** Until the jobs have been counted, the tally would claim that there are none. */
  hasStarted = false;
  readonly #source: Source;
  readonly #queue: Queue;
  readonly #to: Destination;
  readonly #context: CommandContext;
  readonly #leftSchedulers = new Set<string>();
  /** The jobs that a dry run would have removed with their schedulers. */
  readonly #replacedJobs = new Set<string>();
  /** How many of the counted jobs have left BullMQ. */
  #removed = 0;

  constructor(source: Source, queue: Queue, isDryRun: boolean, context: CommandContext) {
    this.#source = source;
    this.#queue = queue;
    this.#to = new Destination(queue, queueNameOf(source.name, source.prefix), isDryRun);
    this.#context = context;
    this.tally = new ImportTally(source.name, this.#to.name);
  }

  /** Throws if the queue cannot be imported now. It changes nothing. */
  async check(): Promise<void> {
    const { name, prefix } = this.#source;
    const { backend } = this.#queue.connection;
    const meta = await this.#source.meta();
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
    if (!this.#to.isDryRun) await this.#assertNoWorker();
    else if (await this.#source.worker())
      this.#context.terminal.note(
        `warning: A BullMQ worker is consuming "${name}". Stop it before the import.`,
      );
  }

  async run(): Promise<void> {
    const { tally } = this;
    const before = await this.#source.counts();
    this.hasStarted = true;
    const progress = new Progress(this.#context.terminal, tally.queue, waitingIn(before));
    try {
      const meta = await this.#source.meta();
      tally.limits = await this.#to.storeLimits(meta);
      tally.paused = meta['paused'] !== undefined && (await this.#to.pauseOnce());
      await this.#importSchedulers(before.repeat, progress);
      for (const state of WAITING_STATES) await this.#importJobs(state, before[state], progress);
    } finally {
      progress.end();
      const after = this.#to.isDryRun ? null : await this.#source.counts().catch(() => null);
      this.#countRest(before, after);
    }
  }

  #countRest(before: SourceCounts, after: SourceCounts | null): void {
    const { tally } = this;
    const counts = after ?? before;
    tally.leave('notReached', waitingIn(counts) + (after ? this.#removed : 0) - tally.total);
    tally.leave('active', counts.active);
    tally.leave('failed', counts.failed);
    tally.leave('flow', counts['waiting-children']);
    tally.schedulers.left =
      after?.repeat ?? before.repeat - tally.schedulers.imported - tally.schedulers.alreadyThere;
  }

  async #assertNoWorker(): Promise<void> {
    const worker = await this.#source.worker();
    if (worker === null) return;
    const wait = worker === 'recent' ? ' wait for their stalledInterval (30 seconds by default),' : '';
    throw new CommandRefusedException(
      `A BullMQ worker is consuming "${this.#source.name}", so jobs could run twice. Stop the queue's workers,${wait} and run the command again.`,
    );
  }

  async #importSchedulers(count: number, progress: Progress): Promise<void> {
    const { tally } = this;
    const { isDryRun } = this.#to;
    for (let seen = 0; seen < count && !this.#context.stop.aborted; seen += 1) {
      const scheduler = await this.#source.scheduler(isDryRun ? seen : this.#leftSchedulers.size);
      if (scheduler === null) return;
      const result = await this.#to.storeScheduler(scheduler).catch(rejectionOf);
      if (result instanceof Error) {
        this.#leftSchedulers.add(scheduler.id);
        tally.explain(scheduler.id, result.message);
        continue;
      }
      if (!isDryRun) await this.#source.removeScheduler(scheduler, result.replacesJob);
      tally.schedulers[result.isNew ? 'imported' : 'alreadyThere'] += 1;
      if (isRepeatable(scheduler)) tally.schedulers.repeatable += 1;
      if (!result.replacesJob) continue;
      if (isDryRun) this.#replacedJobs.add(scheduler.job.id);
      tally.scheduled += 1;
      this.#removed += 1;
      progress.update(tally.total);
    }
  }

  /** `count` ends the import even if producers add jobs as fast as they are imported. */
  async #importJobs(state: WaitingState, count: number, progress: Progress): Promise<void> {
    const { isDryRun } = this.#to;
    for (let seen = 0, offset = 0; seen < count && !this.#context.stop.aborted;) {
      if (!isDryRun) await this.#assertNoWorker();
      const page = await this.#source.jobs(state, offset);
      if (page.length === 0) return;
      const stored = await this.#store(page.filter(({ id }) => !this.#replacedJobs.has(id)));
      const removals = isDryRun
        ? []
        : await this.#source.remove(
            state,
            stored.map(([copy]) => copy.source),
          );
      for (const [index, [copy, result]] of stored.entries()) {
        const removal = removals[index] ?? 'removed';
        // The copy of a job that is gone must stay, because a second import may have removed the job.
        if (removal === 'changed' && (await this.#to.withdraw(copy))) continue;
        if (removal !== 'removed') this.tally.mayRunTwice += 1;
        this.tally[result] += 1;
        this.#removed += 1;
      }
      seen += page.length;
      offset += page.length - removals.length;
      progress.update(this.tally.total);
    }
  }

  /** Returns the jobs that are now at the destination, and counts the others. */
  async #store(jobs: readonly BullJob[]): Promise<[Copy, 'imported' | 'alreadyImported'][]> {
    const leave = ({ id }: BullJob, reason: LeftReason | Error): [] => {
      this.tally.leave(reason instanceof Error ? 'rejected' : reason);
      if (reason instanceof Error) this.tally.explain(id, reason.message);
      if (reason === 'idInUse') this.tally.explain(id, 'The id is in use.');
      return [];
    };
    const copies = jobs.flatMap((job) => {
      const copy = this.#reasonToLeave(job) ?? this.#to.copyOf(job);
      return typeof copy === 'string' || copy instanceof Error ? leave(job, copy) : [copy];
    });
    return [...(await this.#to.store(copies))].flatMap(([copy, result]) =>
      isStored(result) ? [[copy, result]] : leave(copy.source, result),
    );
  }

  #reasonToLeave(job: BullJob): LeftReason | Error | null {
    if (job.timestamp === '' && job.data === '') return 'empty';
    // A parent whose children have finished still needs their results.
    if (job.parentKey !== '' || job.hasChildren) return 'flow';
    if (job.defa !== '')
      return new Error('It has stalled too often, and BullMQ would fail it without running it.');
    return this.#leftSchedulers.has(job.rjk) ? 'rejected' : null;
  }
}
