import { formatCount, formatJobs } from '../terminal.js';

/** Why a job stays at the source. The keys appear in the JSON output. */
const SKIP_REASONS = {
  undecodable: 'that could not be decoded',
  newer: 'written by a newer version of this package',
  delay: 'with a longer delay than the destination supports',
  'unique-key': 'whose unique key is in use at the destination',
  group:
    'in a group, which the destination does not support. Move them to SQL or Redis, or let workers finish them.',
  steps: 'with steps or a waiting parent, which belong to their connection. Let its workers finish them.',
  refused: 'that the destination rejected, for example as too large',
};

export type SkipReason = keyof typeof SKIP_REASONS;

/** Counts what happened to the jobs of one queue. Its public fields are the JSON output. */
export class MoveTally {
  readonly queue: string;
  moved = 0;
  /** The moved jobs that are still delayed. */
  delayed = 0;
  /** Jobs that an interrupted move had already stored, and that only had to be removed from the source. */
  alreadyThere = 0;
  /** Jobs that may be in both stores, because a server did not respond or a worker fetched the job during the move. */
  mayRunTwice = 0;
  stayed: Partial<Record<SkipReason, number>> = {};
  /** Jobs that were reserved at the source when the move ended. */
  held = 0;
  /** Jobs that were ready or delayed at the source when the move ended. */
  left = 0;

  constructor(queue: string) {
    this.queue = queue;
  }

  skip(reason: SkipReason): void {
    this.stayed[reason] = (this.stayed[reason] ?? 0) + 1;
  }

  get skipped(): number {
    return Object.values(this.stayed).reduce((sum, count) => sum + count, 0);
  }

  get processed(): number {
    return this.moved + this.alreadyThere + this.skipped;
  }

  toString(): string {
    const delayed = this.delayed === 0 ? '' : `, ${formatCount(this.delayed)} of them delayed`;
    const lines = [`"${this.queue}": moved ${formatJobs(this.moved)}${delayed}`];
    const add = (label: string, count: number, explanation: string): void => {
      if (count > 0) lines.push(`  ${label}: ${formatJobs(count)} ${explanation}`);
    };
    add('already moved', this.alreadyThere, 'from an interrupted move');
    add('may run twice', this.mayRunTwice, 'that may be in both stores');
    for (const [reason, count] of Object.entries(this.stayed))
      add('not moved', count, SKIP_REASONS[reason as SkipReason]);
    add('running', this.held, 'held by a worker or an interrupted move. Run the command again later.');
    add('left', this.left - this.skipped, 'at the source. Run the command again.');
    return lines.join('\n');
  }
}
