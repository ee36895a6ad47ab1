import {
  canBrowse,
  type JobState,
  keepsFailedJobs,
  MAX_FAILED_SCAN,
  type StoredFailedJob,
  type StoredJob,
  UNSTARTED_MARK,
} from '../../contract/index.js';
import { DEBOUNCE, Debouncer } from '../../features/debounce/index.js';
import { type Fleet, Monitoring } from '../../features/monitoring/index.js';
import { outboxOf } from '../../features/outbox/index.js';
import { runGroupOf, Steps, stepStatusOf } from '../../features/steps/index.js';
import { stateIn, type TrackedJobState, Tracker } from '../../features/tracking/index.js';
import { formatCount } from '../../internal/format.js';
import { ignoreOutage, jobIn, type QueueConnection } from '../../queue/index.js';
import type { Awaitable, Records, RecordView } from '../../state/index.js';
import { type JobSummary, lastRunIn, Summarizer } from './job-summary.js';
import { stagedJobOf } from './locate.js';
import { failedSource, queuedSource, type Scanned, type Source } from './scan.js';
import { whyWaiting } from './stuck-steps.js';

/** In the order of a search. A backlog can be the longest list by far, so it comes last. */
export const SEARCH_STATES = ['running', 'failed', 'succeeded', 'cancelled', 'delayed', 'ready'] as const;

/** The lists that a search reads. Only tracked jobs are kept once they have succeeded or were cancelled. */
export type SearchState = (typeof SEARCH_STATES)[number];

export interface ListedJob extends Scanned {
  readonly job: JobSummary;
}

/** The error of a job that a worker has postponed, which is not stored. */
export const NOT_REBUILT = {
  name: 'JobReconstructionException',
  message: 'A worker could not rebuild the job, because its class is unknown or has changed.',
};

const STATE_STORE_DOWN =
  'The errors and workers of queued jobs were not searched, because the state store is down.';

export const SAMPLE_SIZE = 50;

/** Returns the first jobs of some lists. On a broker it has only tracked jobs, so that it requeues no message. */
export async function firstJobs(
  connection: QueueConnection,
  queue: string,
  states: readonly (SearchState | 'parked')[],
): Promise<JobSummary[]> {
  const lists = new Lists(connection, new Summarizer(connection.registry, false, false), false);
  const pages = await Promise.all(
    states.map(async (state) => lists.sample(state, queue)?.({ limit: SAMPLE_SIZE })),
  );
  return pages.flatMap((page) => page?.jobs.map(({ job }) => job) ?? []);
}

/** Collects the lists in which a connection has its jobs. A key is a digit for the order, and then a description. */
export class Lists {
  readonly sources = new Map<string, Source<ListedJob>>();
  readonly notes = new Set<string>();
  #fleet: Promise<Fleet | null> | undefined;

  constructor(
    private readonly connection: QueueConnection,
    private readonly summarizer: Summarizer,
    private readonly needsRuns = true,
  ) {}

  add(state: SearchState, queues: readonly string[], areAll: boolean, parked: boolean | undefined): void {
    const { backend, hasStateStore } = this.connection;
    const add = (where: string, source: Source<ListedJob> | null): void => {
      if (source !== null) this.sources.set(`${SEARCH_STATES.indexOf(state)}${state} jobs ${where}`, source);
    };
    if (
      state === 'failed' &&
      areAll &&
      keepsFailedJobs(backend) &&
      backend.capabilities.failedJobs !== 'scan'
    )
      return add('of all queues', this.#stored(failedSource(backend, undefined)));
    if (state === 'delayed' && parked !== false)
      for (const queue of queues) add(`between steps in "${queue}"`, this.#parked(queue));
    if (state === 'delayed' && parked) return;
    for (const queue of queues) add(`of "${queue}"`, this.#of(state, queue));
    const outbox = outboxOf(this.connection);
    if (outbox && (state === 'ready' || state === 'delayed'))
      add('in the outbox', this.#stored(queuedSource(outbox.backend, outbox.queue, state), true));
    if (outbox && state === 'ready')
      add(
        'in the relay of the outbox',
        this.#stored(queuedSource(outbox.backend, outbox.queue, 'reserved'), true),
      );
    if (state !== 'delayed' || !hasStateStore) return;
    const debounced = recordSource(
      this.connection.feature(Debouncer).records,
      DEBOUNCE,
      (_, { waiting }) =>
        waiting &&
        this.summarizer.ofBody(waiting.template.queue, waiting.template.body, new Date(waiting.dueAt)),
    );
    add('that are debounced', debounced);
  }

  sample(state: SearchState | 'parked', queue: string): Source<ListedJob> | null {
    const { browse, failedJobs } = this.connection.backend.capabilities;
    if (state === 'parked') return this.#parked(queue);
    if (state === 'failed' && failedJobs === 'scan') return this.#tracked(state, queue);
    return this.#of(state === 'delayed' && !browse ? 'ready' : state, queue);
  }

  #parked(queue: string): Source<ListedJob> | null {
    if (!this.connection.hasStateStore) return null;
    const { records } = this.connection.feature(Steps).parking;
    return recordSource(records, runGroupOf(queue, 'parked'), (_, { job, waits, deadlineAt }) => {
      if (!job) return null;
      const waitingFor = waits?.steps.map((step) => stepStatusOf(step)) ?? [];
      const { error = null, attempts = 0 } = waitingFor.find((step) => step.error) ?? {};
      const redact = this.summarizer.redactorOf(job.body.class, job.body.args);
      return {
        ...this.summarizer.ofBody(queue, job.body, new Date(Math.min(waits?.until ?? Infinity, deadlineAt))),
        attempts,
        error: error && { ...error, message: redact(error.message) },
        parkedFor: whyWaiting({ waitingFor, rejection: waits?.rejection }),
      };
    });
  }

  #of(state: SearchState, queue: string): Source<ListedJob> | null {
    const { backend, driver } = this.connection;
    if (state === 'succeeded' || state === 'cancelled') return this.#tracked(state, queue);
    if (state === 'failed') {
      if (backend.capabilities.failedJobs === 'scan')
        this.notes.add(
          `The ${driver} backend can read only the oldest ${formatCount(MAX_FAILED_SCAN)} failed jobs of a queue.`,
        );
      if (keepsFailedJobs(backend)) return this.#stored(failedSource(backend, queue));
      this.notes.add(`The ${driver} backend cannot list its failed jobs, so only tracked ones are found.`);
      return this.#tracked(state, queue);
    }
    const stored: JobState = state === 'running' ? 'reserved' : state;
    if (canBrowse(backend)) return this.#stored(queuedSource(backend, queue, stored));
    this.notes.add(
      `The ${driver} backend cannot list waiting or running jobs. Only tracked ones are found, and delayed ones count as ready.`,
    );
    return state === 'delayed' ? null : this.#tracked(state === 'ready' ? 'waiting' : state, queue);
  }

  #stored(source: Source<StoredJob | StoredFailedJob>, isOutbox = false): Source<ListedJob> {
    return async (page) => {
      const { jobs, cursor } = await source(page);
      const entries = jobs.map(async (stored) => {
        const job = this.summarizer.ofStored(
          (isOutbox && 'state' in stored && stagedJobOf(stored)) || stored,
        );
        return { ...stored, job: 'failure' in stored ? job : await this.#withLastRun(stored, job) };
      });
      return { jobs: await Promise.all(entries), cursor };
    };
  }

  /** A queued job stores neither its error nor its run. Its status has them, and its worker reports a current run. */
  async #withLastRun(stored: StoredJob, job: JobSummary): Promise<JobSummary> {
    const { attempts, deferrals, graceRounds, serial } = stored.header ?? {};
    const isRunning = job.state === 'running';
    const hasEarlierRun = Boolean(attempts || deferrals);
    if (!isRunning && !hasEarlierRun) {
      if (Number(graceRounds) % UNSTARTED_MARK > 0) return { ...job, error: NOT_REBUILT };
      if (!this.needsRuns || !serial) return job;
    }
    if (!this.connection.hasStateStore || !(hasEarlierRun || this.needsRuns)) return job;
    const body = jobIn(stored)?.body;
    if (!body?.track) return isRunning && this.needsRuns ? this.#withReportedRun(job) : job;
    const status = await this.connection.feature(Tracker).records.read(body.id).catch(ignoreOutage);
    if (!status) {
      this.notes.add(STATE_STORE_DOWN);
      return job;
    }
    // Until its worker has claimed a reserved job, the status describes the previous run.
    const lastRun = isRunning && stateIn(status) === 'waiting' ? undefined : lastRunIn(status);
    const error = hasEarlierRun ? status.value?.error : null;
    const redact = this.summarizer.redactorOf(body.class, body.args);
    return {
      ...job,
      ...(error && { error: { ...error, message: redact(error.message) } }),
      ...(lastRun && { lastRun }),
    };
  }

  async #withReportedRun(job: JobSummary): Promise<JobSummary> {
    // Without monitoring, there are no reports.
    this.#fleet ??= this.connection
      .feature(Monitoring)
      .fleet()
      .catch(() => null);
    const workers = (await this.#fleet)?.workers ?? [];
    // The last report of a crashed worker still has the jobs that others have taken over.
    for (const { name, appVersion, jobs } of workers.filter(({ state }) => state !== 'silent')) {
      const reported = jobs.find(({ id, attempts }) => id === job.id && attempts >= job.attempts);
      if (reported === undefined) continue;
      const durationMs = Math.max(0, Date.now() - reported.startedAt.getTime());
      return { ...job, lastRun: { worker: name, appVersion, durationMs } };
    }
    return job;
  }

  #tracked(state: TrackedJobState, queue: string): Source<ListedJob> | null {
    const { records } = this.connection.feature(Tracker);
    if (this.connection.hasStateStore)
      return recordSource(records, records.groupOf(queue, state), async (id, record, view) => {
        const mayBeParked = state === 'waiting' && record.stepsSeconds !== undefined;
        const run = mayBeParked ? await this.connection.feature(Steps).parking.records.read(id) : null;
        return run?.value?.job && run.value.state !== 'queued'
          ? null
          : this.summarizer.ofRecord(id, record, view);
      });
    this.notes.add(
      'No state store was searched. Finished jobs are kept only with a state store on the connection and `track: true` on the job.',
    );
    return null;
  }
}

function recordSource<Value>(
  records: Records<Value>,
  group: string,
  jobOf: (id: string, value: Value, view: RecordView<Value>) => Awaitable<JobSummary | null>,
): Source<ListedJob> {
  return async (page) => {
    const { views, cursor } = await records.list(group, page.limit, page.cursor);
    const jobs = views.map(async (view) => {
      const job = view.value && (await jobOf(view.id, view.value, view));
      return job ? [{ id: job.id, body: view.record?.value ?? '', job }] : [];
    });
    return { jobs: (await Promise.all(jobs)).flat(), cursor };
  };
}
