import type { JobDelivery } from '../../jobs/index.js';
import type { Notes, QueueBinding } from '../connection/queue-binding.js';
import type { JobEntry } from '../jobs/find-jobs.js';

/** What a job shares with its worker while the processor runs. */
export interface Activity {
  readonly entry: JobEntry;
  view: JobDelivery | undefined;
  isDiscarded: boolean;
  annotate(
    change: (notes: Notes) => Notes,
    bytes: number,
    after?: (binding: QueueBinding, entry: JobEntry) => unknown,
  ): Promise<void>;
  /** The job is requeued for this time when its processor has ended. */
  dueAt: number | undefined;
}
