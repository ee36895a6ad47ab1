import { countReady, UnserializableResultException } from '../../contract/index.js';
import { jobEvents, ListFollower } from '../../features/tracking/index.js';
import { allowProxies } from '../../internal/bind-members.js';
import { sleep, Wakeup } from '../../internal/time.js';
import type { QueueBaseOptions } from '../connection/connection.js';
import type { JobProgress, QueueBinding } from '../connection/queue-binding.js';
import { entryOfStatus, hasEnded } from '../jobs/find-jobs.js';
import { unsupported } from '../jobs/job-options.js';
import { warnOfUnused } from '../names/unsupported.js';
import type { Untyped } from '../names/untyped.js';
import {
  eventsIn,
  KEPT_MS,
  type Outcome,
  type Page,
  POLL_MS,
  type QueueEvent,
} from '../running/event-pages.js';
import { BASE_OPTIONS, type IoredisListener, QueueBase } from './queue-base.js';

/** The options of `QueueEvents`. */
export interface QueueEventsOptions extends QueueBaseOptions {
  autorun?: boolean;
  /** Only `$` is supported, which means new events. */
  lastEventId?: string;
  /** It has no effect. */
  blockingTimeout?: number;
}

type JobListener<Args = object> = (args: { jobId: string } & Args, id: string) => void;

/** The events of `QueueEvents`. */
export interface QueueEventsListener<Result = Untyped> extends IoredisListener {
  completed: (args: { jobId: string; returnvalue: Result; prev?: string }, id: string) => void;
  failed: (args: { jobId: string; failedReason: string; prev?: string }, id: string) => void;
  error: (error: Error) => void;
  added?: JobListener<{ name: string }>;
  waiting?: JobListener<{ prev?: string }>;
  'waiting-children'?: JobListener;
  /** `delay` is the due time. */
  delayed?: JobListener<{ delay: number }>;
  active?: JobListener<{ prev?: string }>;
  progress?: JobListener<{ data: JobProgress }>;
  stalled?: JobListener;
  removed?: JobListener<{ prev: string }>;
  duplicated?: JobListener;
  deduplicated?: JobListener<{ deduplicationId: string; deduplicatedJobId: string }>;
  /** BullMQ 5's name for `deduplicated`. */
  debounced?: JobListener<{ debounceId: string }>;
  'retries-exhausted'?: JobListener<{ attemptsMade: string }>;
  cleaned?: (args: { count: string }, id: string) => void;
  paused?: (args: object, id: string) => void;
  resumed?: (args: object, id: string) => void;
  drained?: (id: string) => void;
}

/** An outcome in the history waits this long for its worker's page, which has the outcomes in order. */
const PAGE_WAIT_MS = 1_000;
const MAX_RECENT = 100;
/** How late a page may be written. The mark of a listener is renewed this often. */
const OVERLAP_MS = 5_000;
/** A listener of only these events needs no order among the pages of different processes. */
const OUTCOME_EVENTS = /^(completed|failed|outcome|error|drained)/;

export function tooLarge(id: string | undefined): Error {
  return new UnserializableResultException(
    `Job ${id} has completed, but its result is too large or too deeply nested to be kept. Return a reference instead.`,
  );
}

/**
 * Emits the events of a queue, whichever process caused them.
 *
 * @publicApi
 */
export class QueueEvents<Result = Untyped> extends QueueBase<Required<QueueEventsListener<Result>>> {
  readonly opts: QueueEventsOptions;
  /** @internal The latest outcomes, for a job that is removed before anything waits for it. */
  readonly recent: Outcome[] = [];
  /** The outcomes of tracked jobs arrive twice. This has those that have arrived once, and when. */
  readonly #emitted = new Map<string, { readonly at: number; readonly isFromPage: boolean }>();
  #listening: Promise<unknown> | undefined;
  #pages: ListFollower<Page, QueueEvent[]> | undefined;
  /** The store's time and this process's, when the mark of a listener was last written. */
  #marked = { now: 0, at: -Infinity };
  /** These events wait one poll for earlier ones of other processes. */
  #held: QueueEvent[] = [];
  #serial = 0;

  constructor(name: string, opts: QueueEventsOptions = { connection: {} }) {
    if ((opts.lastEventId ?? '$') !== '$')
      throw unsupported(
        'The option lastEventId',
        'Read earlier outcomes with queue.getCompleted() and getFailed().',
      );
    super(name, opts);
    this.opts = opts;
    warnOfUnused('QueueEvents', opts, [...BASE_OPTIONS, 'autorun', 'lastEventId']);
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
    const [since, startedAt] = [new Date(), performance.now()];
    this.#listening = super
      .waitUntilReady()
      .then(() => (this.closing ? undefined : this.useBinding((binding) => this.#poll(binding, startedAt))));
    try {
      await this.#listening;
      await this.useBinding((binding) =>
        Promise.all([this.#followPages(binding, startedAt), this.#followHistory(binding, since)]),
      );
    } catch (error) {
      if (!this.closing) throw error;
    }
  }

  async #followPages(binding: QueueBinding, startedAt: number): Promise<void> {
    const [{ signal }, wakeup] = [this.closeController, new Wakeup()];
    signal.addEventListener('abort', wakeup.wake);
    const stopWatching = binding.events.watch(binding.queue, wakeup);
    while (!signal.aborted) {
      await (this.#held.length > 0 ? sleep(POLL_MS / 2, signal) : wakeup.wait(OVERLAP_MS));
      // The last poll has the events of the calls before `close()`.
      if (signal.aborted) await binding.events.flush();
      await this.#poll(binding, startedAt);
    }
    stopWatching();
  }

  async #read({ events, queue }: QueueBinding, startedAt: number): Promise<QueueEvent[]> {
    if (performance.now() >= this.#marked.at + OVERLAP_MS) {
      const { now } = await events.listeners.update('', () => ({}));
      this.#marked = { now, at: performance.now() };
      events.isHeard = true;
    }
    const from = this.#marked.now - (this.#marked.at - startedAt);
    this.#pages ??= new ListFollower(events.pages, {
      group: queue,
      from,
      overlapMs: OVERLAP_MS,
      pageSize: 20,
      itemOf: ({ id, value }) => value && { key: id, at: value.at, item: eventsIn(value, from) },
    });
    return (await this.#pages.poll(this.#marked.now)).flat();
  }

  async #poll(binding: QueueBinding, startedAt: number): Promise<void> {
    try {
      const all = this.#held.concat(await this.#read(binding, startedAt)).sort((a, b) => a[3] - b[3]);
      const needsOrder =
        !this.closing && this.eventNames().some((name) => !OUTCOME_EVENTS.test(String(name)));
      const due = all.splice(0, needsOrder ? all.indexOf(this.#held.at(-1) as QueueEvent) + 1 : all.length);
      this.#held = all;
      for (const event of due) this.#emitStored(event);
      if (this.listenerCount('drained') > 0 && due.some(([name]) => name === 'outcome')) {
        if ((await isDrained(binding)) && !all.some(([name]) => name === 'outcome'))
          this.emit('drained', this.#nextId());
      }
    } catch (error) {
      if (!this.closing) this.emitAsError(error);
      await sleep(PAGE_WAIT_MS, this.closeController.signal);
    }
    for (const [key, { at }] of this.#emitted) {
      if (performance.now() - at < KEPT_MS) break;
      this.#emitted.delete(key);
    }
  }

  /** A native worker writes no pages, and a crash can lose one. */
  async #followHistory({ queue, statuses }: QueueBinding, since: Date): Promise<void> {
    const { signal } = this.closeController;
    const reading = { states: ['succeeded', 'failed'], pollMs: PAGE_WAIT_MS } as const;
    for await (const event of jobEvents(statuses, { queues: [queue], since, signal }, reading)) {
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
    this.#emitOf(state, jobId, { ...detail, prev: 'active' });
    this.emit(`outcome:${jobId}`, outcome);
  }

  #emitStored([name, jobId, args]: QueueEvent): void {
    if (name === 'outcome') return this.#announce(args as Outcome, true);
    if (name === 'deduplicated')
      this.#emitOf('debounced', jobId, { debounceId: (args as { deduplicationId: string }).deduplicationId });
    if (name !== 'stored') return this.#emitOf(name, jobId, args);
    const [jobName, delay] = args as [string, number | null];
    this.#emitOf('added', jobId, { name: jobName });
    this.#emitOf(delay ? 'delayed' : 'waiting', jobId, delay ? { delay } : null);
  }

  #emitOf(name: string, jobId: string | null, detail: object | null): void {
    const args = [{ ...(jobId !== null && { jobId }), ...detail }, this.#nextId()];
    this.emit(name, ...args);
    if (jobId !== null) this.emit(`${name}:${jobId}`, ...args);
  }

  #nextId(): string {
    return `${Date.now()}-${this.#serial++}`;
  }
}

allowProxies(QueueEvents);

async function isDrained({ connection, queue }: QueueBinding): Promise<boolean> {
  const { isEmpty } = await countReady(connection.backend, queue, 1);
  return isEmpty && !(await connection.keys?.countDelayed(queue));
}
