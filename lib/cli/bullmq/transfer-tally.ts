import { formatCount, formatJobs } from '../terminal.js';

/** Why a job stays. The keys appear in the JSON output. */
const LEFT = {
  active: 'locked by a worker. If it was killed, run this again when its locks have expired.',
  failed: 'failed. To move them, call retryJobs() and run this again.',
  flow: 'part of an unfinished flow or batch. Let workers finish them.',
  native: 'pushed as native jobs. Let workers finish them.',
  empty: 'only the remains of a removed or finished job.',
  idInUse: 'another job at the destination has the id. Run this again when it has completed or is removed.',
  rejected: 'the job or its scheduler cannot be stored. See below.',
  notReached: 'not reached, or added meanwhile. Run this again.',
};

const WORDS = {
  import: { moved: 'imported', already: 'alreadyImported', left: 'left in BullMQ' },
  export: { moved: 'exported', already: 'alreadyExported', left: 'left here' },
};

const MAX_PROBLEMS = 10;

export type LeftReason = keyof typeof LEFT;
/** An error says why the destination rejects the job. */
export type CopyResult = 'moved' | 'alreadyThere' | LeftReason | Error;
/** A `changed` job is still at the source, but was edited or has left its state. */
export type Removal = 'removed' | 'changed' | 'gone';

export function isStored(result: CopyResult | undefined): result is 'moved' | 'alreadyThere' {
  return result === 'moved' || result === 'alreadyThere';
}

/** Counts each job of a queue that has not completed exactly once. Its public fields are the JSON output. */
export class TransferTally {
  moved = 0;
  alreadyThere = 0;
  scheduled = 0;
  readonly left: Partial<Record<LeftReason, number>> = {};
  /** The moved jobs that something else took from the source at the same moment. */
  mayRunTwice = 0;
  /** `repeatable` counts those of the first two that came from the option `repeat`. */
  readonly schedulers = { moved: 0, alreadyThere: 0, left: 0, repeatable: 0 };
  /** The queue is paused at the destination. */
  paused = false;
  /** The names of the global limits that were copied. */
  limits: readonly string[] = [];
  /** The first few jobs and schedulers that could not be stored. */
  readonly problems: { readonly id: string; readonly message: string }[] = [];

  constructor(
    readonly direction: keyof typeof WORDS,
    readonly queue: string,
    readonly nativeName: string,
  ) {}

  /** Counts one job. If it has changed at the source since it was read, its copy is withdrawn instead. */
  async count(id: string, result: CopyResult, removal?: Removal, withdraw?: () => Promise<boolean>) {
    if (result instanceof Error) this.explain(id, result.message);
    if (result === 'idInUse') this.explain(id, 'The id is in use.');
    if (!isStored(result)) return this.leave(result instanceof Error ? 'rejected' : result);
    // The copy of a job that is gone must stay, because a second command may have removed the job.
    if (removal === 'changed' && (await withdraw?.())) return;
    if (removal === 'changed' || removal === 'gone') this.mayRunTwice += 1;
    this[result] += 1;
  }

  leave(reason: LeftReason, count = 1): void {
    if (count > 0) this.left[reason] = (this.left[reason] ?? 0) + count;
  }

  explain(id: string, message: string): void {
    if (this.problems.length < MAX_PROBLEMS) this.problems.push({ id, message });
  }

  get removed(): number {
    return this.moved + this.alreadyThere + this.scheduled;
  }

  get total(): number {
    return Object.values(this.left).reduce((sum, count) => sum + count, this.removed);
  }

  /** Locked jobs, failed jobs and flows are expected to stay. */
  get isComplete(): boolean {
    return !(this.left.idInUse || this.left.rejected || this.left.notReached || this.schedulers.left);
  }

  toJSON(): object {
    const { direction, nativeName, moved, alreadyThere, ...rest } = this;
    const words = WORDS[direction];
    const schedulers = { [words.moved]: this.schedulers.moved, ...this.schedulers, moved: undefined };
    const counts = { [words.moved]: moved, [words.already]: alreadyThere, schedulers, total: this.total };
    return { ...rest, [direction === 'import' ? 'destination' : 'source']: nativeName, ...counts };
  }

  toString(): string {
    const { direction, queue, nativeName, total, schedulers } = this;
    const words = WORDS[direction];
    const lines = [
      `"${queue}"${queue === nativeName ? '' : ` (here "${nativeName}")`}: ${formatJobs(total)}`,
    ];
    const row = (count: number | undefined, text: string): unknown =>
      count && lines.push(`  ${formatCount(count).padStart(formatCount(total).length)} ${text}`);
    const note = (when: unknown, text: string): unknown => when && lines.push(`  ${text}`);
    row(this.moved, words.moved);
    row(this.alreadyThere, `already stored by an interrupted ${direction}`);
    row(this.scheduled, 'replaced by the next run of a schedule');
    for (const [key, text] of Object.entries(LEFT))
      row(this.left[key as LeftReason], `${words.left}: ${text}`);
    const { moved, alreadyThere, left, repeatable } = schedulers;
    const counts = `${moved} ${words.moved}, ${alreadyThere} already there, ${left} ${words.left}`;
    note(moved + alreadyThere + left, `Schedulers: ${counts}`);
    note(
      repeatable,
      `${repeatable} of them came from the option repeat, with the repeat key as id. If your code creates one under ` +
        `another id, remove the ${words.moved} one, or both will run.`,
    );
    const twice = formatJobs(this.mayRunTwice, words.moved);
    note(this.mayRunTwice, `${twice} may run twice, because another process was using the queue.`);
    const resume = direction === 'import' ? `npx kinetis-queue resume --queue=${nativeName}` : 'resume()';
    note(this.paused, `The queue is paused at the destination. To start it: ${resume}`);
    note(this.limits.length, `Global limits ${words.moved}: ${this.limits.join(', ')}`);
    for (const { id, message } of this.problems) lines.push(`  ${JSON.stringify(id)}: ${message}`);
    return lines.join('\n');
  }
}
