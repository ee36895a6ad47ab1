import {
  type BrowsingBackend,
  InvalidQueueArgumentException,
  JOB_ID,
  type JobState,
  LIMIT,
  NAME,
  parseArgument,
} from '../contract/index.js';
import { describe } from '../internal/describe.js';
import { type BrowsedJob, browsedJobOf } from './job-view.js';

/** Which page of which jobs `browse.list()` answers. */
export interface BrowseOptions {
  readonly queue: string;
  /** By time, as counts are (ready). */
  readonly state?: JobState;
  /** How many at most (50). */
  readonly limit?: number;
  /** From the page before. */
  readonly cursor?: string;
}

const STATES: readonly JobState[] = ['ready', 'delayed', 'reserved'];

/**
 * Looks at the jobs of one connection one by one.
 *
 * @publicApi
 */
export class JobBrowser {
  readonly #backend: BrowsingBackend;

  constructor(backend: BrowsingBackend) {
    this.#backend = backend;
  }

  async list(
    options: BrowseOptions,
  ): Promise<{ readonly jobs: readonly BrowsedJob[]; readonly cursor: string | null }> {
    const { queue, state = 'ready', limit = 50, cursor } = options;
    parseArgument('browse.list(): queue', NAME, queue);
    parseArgument('browse.list(): limit', LIMIT, limit);
    if (!STATES.includes(state)) {
      throw new InvalidQueueArgumentException(
        `browse.list(): state: expected one of ${STATES.join(', ')}, came ${describe(state)}.`,
      );
    }
    const page = await this.#backend.listJobs({
      queue,
      state,
      limit,
      ...(cursor === undefined ? {} : { cursor }),
    });
    return { jobs: page.jobs.map(browsedJobOf), cursor: page.cursor };
  }

  async find(queue: string, id: string): Promise<BrowsedJob | null> {
    parseArgument('browse.find(): queue', NAME, queue);
    parseArgument('browse.find(): id', JOB_ID, id);
    const stored = await this.#backend.findJob(queue, id);
    return stored === null ? null : browsedJobOf(stored);
  }

  /** Removes a ready or delayed job; false when there is none, or a worker holds it. */
  async remove(queue: string, id: string): Promise<boolean> {
    parseArgument('browse.remove(): queue', NAME, queue);
    parseArgument('browse.remove(): id', JOB_ID, id);
    return this.#backend.removeJob(queue, id);
  }

  /** Makes a delayed job ready now; false when there is no such delayed job. */
  async promote(queue: string, id: string): Promise<boolean> {
    parseArgument('browse.promote(): queue', NAME, queue);
    parseArgument('browse.promote(): id', JOB_ID, id);
    return this.#backend.promoteJob(queue, id);
  }
}
