import { UnserializableResultException } from '../contract/index.js';
import { sleep } from '../internal/time.js';
import type { QueueBaseOptions, Untyped } from './connection.js';
import { entryOfStatus, hasEnded } from './find-jobs.js';
import { unsupported } from './job-options.js';
import { KEPT_MS, type Outcome, OutcomeReader } from './outcomes.js';
import { BASE_OPTIONS, QueueBase } from './queue-base.js';
import type { Store } from './store.js';
import { warnOfUnused } from './unsupported.js';

/** The options of `QueueEvents`. */
export interface QueueEventsOptions extends QueueBaseOptions {
  autorun?: boolean;
}

/** The events of `QueueEvents`. */
export interface QueueEventsListener<Result = Untyped> {
  completed: (args: { jobId: string; returnvalue: Result; prev?: string }, id: string) => void;
  failed: (args: { jobId: string; failedReason: string; prev?: string }, id: string) => void;
  error: (error: Error) => void;
}

const POLL_MS = 100;
/** An outcome in the history waits this long for its worker's page, which has the outcomes in order. */
const PAGE_WAIT_MS = 1_000;
const MAX_RECENT = 100;
const OTHER_EVENTS =
  'active added cleaned debounced deduplicated delayed drained duplicated paused progress removed resumed ' +
  'retries-exhausted stalled waiting waiting-children';

export function tooLarge(id: string | undefined): Error {
  return new UnserializableResultException(
    `Job ${id} has completed, but its result is too large or too deeply nested to be kept. Return a reference instead.`,
  );
}

/**
 * Emits the outcomes of a queue's jobs, whichever process ran them.
 *
 * @publicApi
 */
export class QueueEvents<Result = Untyped> extends QueueBase<QueueEventsListener<Result>> {
  readonly opts: QueueEventsOptions;
  /** @internal The latest outcomes, for a job that is removed before anything waits for it. */
  readonly recent: Outcome[] = [];
  /** The outcomes of tracked jobs arrive twice. This has those that have arrived once, and when. */
  readonly #emitted = new Map<string, { readonly at: number; readonly isFromPage: boolean }>();
  #listening: Promise<OutcomeReader> | undefined;
  #serial = 0;

  constructor(name: string, opts: QueueEventsOptions = { connection: {} }) {
    if ((Reflect.get(opts, 'lastEventId') ?? '$') !== '$')
      throw unsupported(
        'The option lastEventId',
        'Read earlier outcomes with queue.getCompleted() and getFailed().',
      );
    super(name, opts);
    this.opts = opts;
    warnOfUnused('QueueEvents', opts, [...BASE_OPTIONS, 'autorun', 'lastEventId']);
    this.rejectEvents(OTHER_EVENTS.split(' '), 'Listen on the Worker or the Queue, or poll queue.getJob().');
    // Each call of waitUntilFinished() adds a listener.
    this.setMaxListeners(0);
    if (opts.autorun !== false) this.run().catch(this.emitAsError);
  }

  override async waitUntilReady(): Promise<void> {
    await (this.#listening ?? super.waitUntilReady());
  }

  /** Resolves when it has been closed. */
  async run(): Promise<void> {
    if (this.#listening !== undefined) throw new Error('Queue Events is already running.');
    const since = new Date();
    const connecting = super.waitUntilReady();
    this.#listening = Promise.all([this.withStore((store) => new OutcomeReader(store)), connecting]).then(
      async ([reader]) => {
        if (!this.closing) await this.withStore(() => this.#poll(reader));
        return reader;
      },
    );
    try {
      const reader = await this.#listening;
      await this.withStore((store) =>
        Promise.all([this.#followPages(reader), this.#followHistory(store, since)]),
      );
    } catch (error) {
      if (!this.closing) throw error;
    }
  }

  async #followPages(reader: OutcomeReader): Promise<void> {
    while (await sleep(POLL_MS, this.closeController.signal)) await this.#poll(reader);
  }

  async #poll(reader: OutcomeReader): Promise<void> {
    try {
      for (const outcome of await reader.poll()) this.#announce(outcome, true);
    } catch (error) {
      this.emitAsError(error);
      await sleep(PAGE_WAIT_MS, this.closeController.signal);
    }
    for (const [key, { at }] of this.#emitted) {
      if (performance.now() - at < KEPT_MS) break;
      this.#emitted.delete(key);
    }
  }

  /** A native worker writes no pages, and a crash can lose one. */
  async #followHistory({ client, queue, statuses }: Store, since: Date): Promise<void> {
    const { signal } = this.closeController;
    for await (const event of client.admin.events({ queues: [queue], since, signal })) {
      if (event.type !== 'succeeded' && event.type !== 'failed') continue;
      const { id, finishedAt, result, error } = event.job;
      const key = `${event.type === 'failed' ? 'failed' : 'completed'}:${id}`;
      const waitMs = Math.min(Number(finishedAt) + PAGE_WAIT_MS - Date.now(), PAGE_WAIT_MS);
      if (waitMs > 0 && !this.#emitted.has(key)) await sleep(waitMs, signal);
      if (this.#emitted.get(key)?.isFromPage || signal.aborted) continue;
      const entry = await statuses.read(id).then((view) => entryOfStatus(id, view), this.emitAsError);
      if (!entry || !hasEnded(entry.state) || this.#emitted.get(key)?.isFromPage) continue;
      if (event.type === 'failed') this.#announce(['failed', entry.id, error?.message ?? '', id], false);
      else this.#announce(['completed', entry.id, error ? null : JSON.stringify(result ?? null), id], false);
    }
  }

  #announce(outcome: Outcome, isFromPage: boolean): void {
    const [state, jobId, text, trackedId] = outcome;
    if (trackedId !== null) {
      const key = `${state}:${trackedId}`;
      const isRepeated = isFromPage && this.#emitted.get(key)?.isFromPage === false;
      this.#emitted.delete(key);
      this.#emitted.set(key, { at: performance.now(), isFromPage });
      if (isRepeated) return;
    }
    if (this.recent.push(outcome) > MAX_RECENT) this.recent.shift();
    if (text === null) this.emitAsError(tooLarge(jobId));
    const detail = state === 'failed' ? { failedReason: text } : { returnvalue: JSON.parse(text ?? 'null') };
    const args = [{ jobId, ...detail, prev: 'active' }, `${Date.now()}-${this.#serial++}`];
    this.emit(state, ...args);
    this.emit(`${state}:${jobId}`, ...args);
    this.emit(`outcome:${jobId}`, outcome);
  }
}
