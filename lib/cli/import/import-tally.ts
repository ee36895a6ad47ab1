import { formatCount, formatJobs } from '../terminal.js';

/** What became of a job. The keys of both tables appear in the JSON output. */
const MOVED = {
  imported: 'imported',
  alreadyImported: 'already stored by an interrupted import',
  scheduled: 'replaced by the next run of a schedule',
};

const LEFT = {
  active: 'active when a worker stopped. Let a BullMQ worker finish them.',
  failed: 'failed. To import them, call retryJobs() in BullMQ and run this again.',
  flow: 'part of an unfinished flow. Let BullMQ workers finish them.',
  empty: 'only an id, without a job.',
  idInUse: 'another job at the destination has the id. Run this again when it has finished.',
  rejected: 'the job or its scheduler cannot be stored. See below.',
  notReached: 'not reached, or added during the import. Run this again.',
};

const MAX_PROBLEMS = 10;

export type LeftReason = keyof typeof LEFT;

/** Counts each job of a queue that has not completed exactly once. Its public fields are the JSON output. */
export class ImportTally {
  imported = 0;
  alreadyImported = 0;
  scheduled = 0;
  readonly left: Partial<Record<LeftReason, number>> = {};
  /** The imported jobs that something else took from BullMQ at the same moment. */
  mayRunTwice = 0;
  /** `repeatable` counts those of the first two that came from the option `repeat`. */
  readonly schedulers = { imported: 0, alreadyThere: 0, left: 0, repeatable: 0 };
  /** The queue is paused on both sides. */
  paused = false;
  /** The names of the global limits that were imported. */
  limits: readonly string[] = [];
  /** The first few jobs and schedulers that could not be stored. */
  readonly problems: { readonly id: string; readonly message: string }[] = [];

  constructor(
    readonly queue: string,
    readonly destination: string,
  ) {}

  leave(reason: LeftReason, count = 1): void {
    if (count > 0) this.left[reason] = (this.left[reason] ?? 0) + count;
  }

  explain(id: string, message: string): void {
    if (this.problems.length < MAX_PROBLEMS) this.problems.push({ id, message });
  }

  get total(): number {
    return [this.imported, this.alreadyImported, this.scheduled, ...Object.values(this.left)].reduce(
      (a, b) => a + b,
    );
  }

  /** Active jobs, failed jobs and flows are expected to stay. */
  get isComplete(): boolean {
    return !(this.left.idInUse || this.left.rejected || this.left.notReached || this.schedulers.left);
  }

  toJSON(): object {
    return { ...this, total: this.total };
  }

  toString(): string {
    const { queue, destination, total, schedulers } = this;
    const lines = [
      `"${queue}"${queue === destination ? '' : ` (here "${destination}")`}: ${formatJobs(total)}`,
    ];
    const row = (count: number | undefined, text: string): unknown =>
      count && lines.push(`  ${formatCount(count).padStart(formatCount(total).length)} ${text}`);
    const note = (when: unknown, text: string): unknown => when && lines.push(`  ${text}`);
    for (const [key, text] of Object.entries(MOVED)) row(this[key as keyof typeof MOVED], text);
    for (const [key, text] of Object.entries(LEFT))
      row(this.left[key as LeftReason], `left in BullMQ: ${text}`);
    const { imported, alreadyThere, left, repeatable } = schedulers;
    note(
      imported + alreadyThere + left,
      `Schedulers: ${imported} imported, ${alreadyThere} already there, ${left} left in BullMQ`,
    );
    note(
      repeatable,
      `${repeatable} of them came from the option repeat, with the repeat key as id. If your code creates one under ` +
        'another id, remove the imported one, or both will run.',
    );
    note(
      this.mayRunTwice,
      `${formatJobs(this.mayRunTwice, 'imported')} may run twice, because another process was using the queue.`,
    );
    note(
      this.paused,
      `The queue is paused, as it was in BullMQ. To start it: npx kinetis-queue resume --queue=${destination}`,
    );
    note(this.limits.length, `Global limits imported: ${this.limits.join(', ')}`);
    for (const { id, message } of this.problems) lines.push(`  ${JSON.stringify(id)}: ${message}`);
    return lines.join('\n');
  }
}
