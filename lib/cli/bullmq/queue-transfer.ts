import type { QueueBinding } from '../../bullmq/connection/queue-binding.js';
import { type CommandContext, CommandRefusedException } from '../command.js';
import { Progress } from '../progress.js';
import { formatJobs } from '../terminal.js';
import type { Source } from './import/source.js';
import type { TransferTally } from './transfer-tally.js';

const MARK_MS = 30 * 86_400_000;

/** What the source has. `waiting` includes prioritized and delayed jobs, and those whose locks have expired. */
export type Counts = Readonly<Record<'waiting' | 'active' | 'failed' | 'flow' | 'repeat', number>>;

/** Imports or exports one queue. `bull` is BullMQ's side, and `binding` is ours. */
export abstract class QueueTransfer {
  /** Until the jobs have been counted, the tally would say that there are none. */
  hasStarted = false;

  constructor(
    readonly tally: TransferTally,
    protected readonly bull: Source,
    protected readonly binding: QueueBinding,
    protected readonly isDryRun: boolean,
    protected readonly context: CommandContext,
  ) {}

  /** Throws if the queue cannot be moved now. It changes nothing. */
  abstract check(): Promise<void>;
  protected abstract counts(): Promise<Counts>;
  protected abstract moveAll(before: Counts, progress: Progress): Promise<void>;

  async run(): Promise<void> {
    const { tally } = this;
    const before = await this.counts();
    this.hasStarted = true;
    const progress = new Progress(this.context.terminal, tally.queue, before.waiting);
    try {
      await this.moveAll(before, progress);
    } finally {
      progress.end();
      const after = this.isDryRun ? null : await this.counts().catch(() => null);
      tally.leave('notReached', (after ? after.waiting + tally.removed : before.waiting) - tally.total);
      for (const reason of ['active', 'failed', 'flow'] as const)
        tally.leave(reason, (after ?? before)[reason]);
      const { schedulers } = tally;
      schedulers.left = after?.repeat ?? before.repeat - schedulers.moved - schedulers.alreadyThere;
    }
    this.#warnOfUnfinished();
  }

  /** Scripts rely on exit code 0 when these jobs stay, so the code does not show them. */
  #warnOfUnfinished(): void {
    const { direction, queue, left } = this.tally;
    const { terminal } = this.context;
    const start = `warning: The ${direction} of "${queue}" leaves`;
    if (left.active) {
      terminal.note(
        `${start} ${formatJobs(left.active, 'locked')} behind. If a worker was killed, wait for its lockDuration ` +
          '(30 seconds by default) or the leaseSeconds of its backend, and run the command again.',
      );
    }
    if (left.flow)
      terminal.note(
        `${start} ${formatJobs(left.flow)} of unfinished flows behind. Let your old workers finish those flows.`,
      );
  }

  /** Copies settings, unless an earlier run in this direction has: someone may have changed them since. */
  protected async once(copy: (() => Promise<unknown>) | null): Promise<boolean> {
    const marks = this.binding.records<object>('imported', () => ({ expires: { inMs: MARK_MS } }));
    const [own, opposite] = this.tally.direction === 'import' ? ['pause', 'export'] : ['export', 'pause'];
    if (!this.isDryRun) await marks.update(opposite, () => null);
    if (copy === null || (await marks.read(own)).value !== null) return false;
    if (!this.isDryRun) await copy().then(() => marks.update(own, () => ({})));
    return true;
  }

  protected warnOfScheduler(id: string, warning: string | null): void {
    if (warning !== null)
      this.context.terminal.note(
        `warning: Scheduler ${JSON.stringify(id)} of "${this.bull.name}": ${warning}`,
      );
  }

  /** A dry run only warns. */
  protected refuseWorker(worker: string, wait = ''): void {
    const message = `${worker} is consuming "${this.bull.name}", so jobs could run twice. Stop the queue's workers`;
    if (!this.isDryRun) throw new CommandRefusedException(`${message},${wait} and run the command again.`);
    this.context.terminal.note(`warning: ${message} before the ${this.tally.direction}.`);
  }
}
