import { InvalidQueueArgumentException, type QueuedJob, type StoreOutcome } from '../../contract/index.js';
import { Batcher } from '../../internal/batcher.js';
import { sleep } from '../../internal/time.js';
import {
  type CheckedPush,
  type DebounceOptions,
  encodePush,
  type Feature,
  type HeldDelivery,
  type PushRequest,
  type QueueConnection,
  templateOf,
  type Verdict,
} from '../../queue/index.js';
import {
  dueAtTime,
  isAhead,
  type JobTemplate,
  NEW_VERSION,
  pushPending,
  Records,
  type RecordView,
  type Report,
  type StateView,
  staysPending,
  TIMER_LEASE_MS,
  timerPrefix,
} from '../../state/index.js';
import type { WorkerContext, WorkerFeature } from '../../worker/index.js';
import {
  cancelUnlessRunning,
  claimLeftMs,
  isActive,
  type JobRecord,
  Outages,
  Tracker,
  waitingRecord,
} from '../tracking/index.js';
import {
  DEBOUNCE,
  debounceRecordType,
  type DebounceState,
  hashOfKey,
  NO_JOBS,
  outdatedJobs,
} from './debounce-record.js';

/**
 * Pushes without a pause would defeat every conditional write of a worker. While a busy key needs a worker, all producers
 * therefore leave it alone at the start of each period on the store's clock.
 */
const QUIET = { periodMs: 1_000, lengthMs: 200 };

type KeyView = RecordView<DebounceState>;

interface Push {
  readonly hash: string;
  readonly template: JobTemplate;
  readonly options: DebounceOptions;
}

/**
 * The debounced jobs of one connection (ADR 0046).
 *
 * A push writes its job into the record of its key, and a worker moves it to the queue when it is due. The record never
 * says that a key is busy. Only the claim of a running job holds the next one back, and a claim expires.
 */
export class Debouncer implements WorkerFeature {
  readonly records: Records<DebounceState>;
  readonly #connection: QueueConnection;
  readonly #tracker: Tracker;
  /** Of the pushes that wait for one key, only the last is stored. */
  readonly #pushes = new Map<string, Batcher<Push, string>>();

  constructor(connection: QueueConnection, tracker: Tracker) {
    this.#connection = connection;
    this.#tracker = tracker;
    this.records = new Records(
      () => connection.state('A debounced job'),
      debounceRecordType(connection.timers.kind),
    );
    connection.timers.on(timerPrefix(DEBOUNCE), (hash, view, report) => this.fire(hash, view, report));
    connection.timers.onClockBack.push(async (isCertain) => void (isCertain && (await this.#repairTimes())));
    tracker.onCancel.push((id, record) => this.#dropCancelled(id, record).catch(ignore));
  }

  /** Returns the id of the job that will run with these arguments, unless a later push replaces them. */
  async push(request: PushRequest, options: DebounceOptions): Promise<string | null> {
    const { backend, pusher, telemetry } = this.#connection;
    const { debounce: _, ...others } = request.options;
    const [push] = pusher.check([{ ...request, options: { ...others, track: others.track || true } }]) as [
      CheckedPush,
    ];
    assertDebounceable(push);
    // A backend that runs the job inside the push has nothing to delay.
    if (!backend.capabilities.delivers) return pusher.push({ ...request, options: others });
    this.#connection.state(`${push.call}: the option debounce`);
    const spans = telemetry.startPush(push.id, push.definition.name, push.queue);
    try {
      const hash = hashOfKey(push.queue, options.key);
      const template = templateOf(push, backend, encodePush(push, spans.shared));
      const id = await this.#batcherOf(hash).add({ hash, template, options });
      // A push that joins a burst creates no job with the id of its span, like one with a duplicate unique key.
      spans.end(undefined, [{ status: id === push.id ? 'applied' : 'duplicate' }]);
      return id;
    } catch (error) {
      spans.end(error, null);
      throw error;
    }
  }

  inWorker(worker: WorkerContext): Feature {
    const outages = new Outages(this.#connection, worker);
    return {
      beforeRun: ({ job }) => job.body.debounce && this.#takeTurn(job, outages),
      afterSettle: (delivery, verdict) => delivery.job.body.debounce && this.#afterSettle(delivery, verdict),
    };
  }

  recordEnd({ id, body: { debounce } }: QueuedJob): Promise<unknown> | undefined {
    return debounce && this.#connection.hasStateStore ? this.#drop(debounce.key, id) : undefined;
  }

  /**
   * Pushes the job that a crash left pending, or else the waiting job if it is due by `time` and no earlier one runs. Returns
   * when the key is due again.
   */
  async fire(hash: string, known: StateView, report: Report, time = known.now): Promise<number | void> {
    const statuses = this.#tracker.records;
    let outdated: readonly string[] = [];
    let cancelled = null as string | null;
    let isOwn = false;
    const decide = async (state: DebounceState | null, { now, record }: KeyView) => {
      [outdated, cancelled] = [[], null];
      isOwn = !state?.pending || state.pending.retryAt <= now || record?.version === known.record?.version;
      if (state?.pending) return undefined;
      if (!state?.waiting) return state;
      const { waiting, jobIds } = state;
      if (waiting.dueAt > time) return undefined;
      const { body } = dueAtTime(waiting.template, waiting.dueAt);
      const [own, ...views] = await Promise.all([
        statuses.read(body.id),
        ...jobIds.map((id) => statuses.read(id)),
      ]);
      if (own.value?.state === 'cancelled') {
        cancelled = body.id;
        return { ...state, waiting: null };
      }
      if (views.some((view) => claimLeftMs(view) > 0)) return undefined;
      const replaces = jobIds.filter((_, index) => views[index] && isActive(views[index]));
      const overtaking = replaces.length > 0 ? state.overtaking + 1 : 0;
      outdated = outdatedJobs(replaces, overtaking - 1);
      const template = { ...waiting.template, body: { ...body, debounce: { key: hash, replaces } } };
      const pending = { template, retryAt: now + TIMER_LEASE_MS };
      return { ...state, waiting: null, pending, jobIds: [...replaces, body.id], overtaking };
    };
    const view = await this.records.update(hash, decide, known);
    if (cancelled !== null) await statuses.dequeued(cancelled);
    if (!isOwn || !view.value?.pending) return;
    const { id } = view.value.pending.template.body;
    const ifPending = (change: (state: DebounceState, now: number) => DebounceState, since?: KeyView) =>
      this.records.update(
        hash,
        (state, { now }) => (state?.pending?.template.body.id === id ? change(state, now) : undefined),
        since,
      );
    const { template } = view.value.pending;
    const renew = () =>
      ifPending((state, now) => ({ ...state, pending: { template, retryAt: now + TIMER_LEASE_MS } }));
    const [outcome] = (await pushPending(this.#tracker, [template], renew)) as [StoreOutcome];
    report(
      'error' in outcome ? { event: 'timer.failed', id, error: outcome.error } : { event: 'timer.fired', id },
    );
    if (staysPending(outcome)) return;
    const after = await ifPending(
      (state) => ('error' in outcome ? without(state, id) : { ...state, pending: null }),
      view,
    );
    await Promise.all(outdated.map((each) => this.#cancelEarlier(each, template.body.class)));
    return after.value?.waiting?.dueAt;
  }

  #batcherOf(hash: string): Batcher<Push, string> {
    const batcher: Batcher<Push, string> =
      this.#pushes.get(hash) ??
      new Batcher({
        overlap: 'never',
        send: async (pushes) => {
          try {
            const last = pushes.at(-1) as Push;
            const id = await this.#store(last);
            for (const { template } of pushes)
              this.#warnOfOtherClass(template.body.class, last.template.body.class);
            return pushes.map(() => id);
          } finally {
            if (batcher.waiting.length === 0) this.#pushes.delete(hash);
          }
        },
      });
    this.#pushes.set(hash, batcher);
    return batcher;
  }

  /** The status of a new job is written first, so an id that a push returns is always known. */
  async #store({ hash, template, options: { seconds, maxWaitSeconds = Infinity } }: Push): Promise<string> {
    const records = this.#tracker.records;
    let created = null as string | null;
    let cancelled = null as string | null;
    let id = '';
    const first = await this.records.read(hash);
    const pauseMs = quietMs(first);
    if (pauseMs > 0) await sleep(pauseMs);
    const change = async (
      stored: DebounceState | null,
      { now }: KeyView,
    ): Promise<DebounceState | undefined> => {
      const state = stored ?? NO_JOBS;
      const waitingId = state.waiting?.template.body.id;
      const waitingClass = state.waiting?.template.body.class ?? '';
      // A push that was stored during this one counts as the later of the two, so that no producer keeps losing.
      if (waitingId !== undefined && state.waiting?.pushId !== first.value?.waiting?.pushId) {
        [id, cancelled] = [waitingId, null];
        this.#warnOfOtherClass(template.body.class, waitingClass);
        return undefined;
      }
      const joins = waitingId !== undefined && (await records.read(waitingId)).value?.state === 'waiting';
      if (joins) this.#warnOfOtherClass(waitingClass, template.body.class);
      if (!joins && created === null) {
        const record = { ...waitingRecord(template.body, template.queue, seconds), debounceKey: hash };
        await this.#tracker.create([
          { id: template.body.id, record: this.#tracker.redacted(record, template.body) },
        ]);
        created = template.body.id;
      }
      cancelled = joins ? null : (waitingId ?? null);
      id = joins ? waitingId : (created as string);
      const firstPushAt = Math.min((joins ? state.waiting?.firstPushAt : undefined) ?? now, now);
      const dueAt = Math.ceil(Math.min(now + seconds * 1_000, firstPushAt + maxWaitSeconds * 1_000));
      const body = { ...template.body, id, debounce: { key: hash, replaces: [] } };
      const pushId = template.body.id;
      return {
        ...state,
        waiting: { template: dueAtTime({ ...template, body }, dueAt), pushId, firstPushAt, dueAt },
      };
    };
    await this.records.update(hash, change, first);
    // If one of these fails, the status expires.
    if (created !== null && created !== id) await records.deleteIf(created, NEW_VERSION);
    if (cancelled !== null) await records.dequeued(cancelled).catch(ignore);
    return id;
  }

  /**
   * Returns a verdict unless the job, which holds its claim, is the only one of its key that can run. The earlier jobs are
   * cancelled. A job that an operator has retried is no longer in the record, and returns to it as the oldest.
   */
  async #takeTurn({ id, body }: QueuedJob, outages: Outages): Promise<Verdict | undefined> {
    const { key = '', replaces = [] } = body.debounce ?? {};
    try {
      const { value } = await this.records.update(key, (state) => {
        const { jobIds, retried = [] } = state ?? NO_JOBS;
        if (jobIds.includes(id)) return undefined;
        return {
          ...(state ?? NO_JOBS),
          jobIds: [id, ...jobIds],
          retried: [id, ...retried.filter((each) => jobIds.includes(each))],
        };
      });
      const jobIds = value?.jobIds ?? [];
      const place = jobIds.indexOf(id);
      const others = await Promise.all([
        ...[...new Set([...replaces, ...jobIds.slice(0, Math.max(place, 0))])].map((each) =>
          this.#cancelEarlier(each, body.class),
        ),
        ...(value?.retried?.includes(id) ? jobIds.slice(place + 1) : []).map((each) =>
          this.#tracker.records.read(each),
        ),
      ]);
      const running = others.find((view) => claimLeftMs(view) > 0);
      // A retried job and a newer one may both yield, so the newer one waits longer.
      return running && (await outages.yieldTo(running, 'debounce key', value?.retried?.length ? place : 0));
    } catch (error) {
      return outages.requeue(error);
    }
  }

  async #cancelEarlier(id: string, laterClass: string): ReturnType<typeof cancelUnlessRunning> {
    const view = await cancelUnlessRunning(this.#tracker, id);
    if (view.value?.state === 'cancelled') this.#warnOfOtherClass(view.value.name, laterClass);
    return view;
  }

  #warnOfOtherClass(dropped: string, kept: string): void {
    if (dropped === kept) return;
    this.#connection.warnOnce(
      `A job ${dropped} was debounced in favour of a job ${kept}, because both have the same debounce key in one queue. ` +
        "If both should run, put the job's name into the key.",
      `debounce:${JSON.stringify([dropped, kept].sort())}`,
    );
  }

  /** Frees the record, or makes a job that waited for this one due again. If that fails, the record's lease or expiry does. */
  async #afterSettle({ job }: HeldDelivery, { action }: Verdict): Promise<void> {
    if (action === 'requeue' || !this.#connection.hasStateStore) return;
    const hasEnded = action === 'succeed' || action === 'fail' || action === 'discard';
    await this.#drop(job.body.debounce?.key ?? '', hasEnded ? job.id : null).catch(ignore);
  }

  /** A job that is cancelled before it is due never reaches a queue. */
  async #dropCancelled(id: string, { debounceKey }: JobRecord): Promise<void> {
    if (debounceKey === undefined) return;
    let wasWaiting = false;
    await this.records.update(debounceKey, (state) => {
      wasWaiting = state?.waiting?.template.body.id === id;
      return state && wasWaiting ? { ...state, waiting: null } : undefined;
    });
    await (wasWaiting ? this.#tracker.records.dequeued(id) : this.#drop(debounceKey, null));
  }

  /** Drops the jobs that have ended from a record. `ended` is known to have reached its queue. */
  #drop(hash: string, ended: string | null): Promise<KeyView> {
    let tries = 0;
    return this.records.update(hash, async (state) => {
      // The write that came first has made the waiting job due again, and the end of that wait drops the ended ids.
      if (state === null || ((tries += 1) > 1 && state.waiting !== null)) return undefined;
      const areActive = await Promise.all(
        state.jobIds.map(async (id) => isActive(await this.#tracker.records.read(id))),
      );
      // A pending job may have no status yet, and its own push clears it.
      const pendingId = state.pending?.template.body.id;
      const next = state.jobIds
        .filter((id, index) => !areActive[index] && (id === ended || id !== pendingId))
        .reduce(without, state);
      return next === state && state.waiting === null ? undefined : next;
    });
  }

  /** A job that was pushed while the store's clock was ahead waits from now. */
  #repairTimes(): Promise<void> {
    const repair = (state: DebounceState | null, { record, now }: KeyView) => {
      const aheadMs = (record?.updatedAt ?? 0) - now;
      if (!state?.waiting || !isAhead(record?.updatedAt ?? 0, now)) return undefined;
      const waiting = { ...state.waiting, firstPushAt: now, dueAt: state.waiting.dueAt - aheadMs };
      return { ...state, waiting, pending: state.pending && { ...state.pending, retryAt: now } };
    };
    return this.records.forEach(DEBOUNCE, (hash, view) => this.records.update(hash, repair, view));
  }
}

function without(state: DebounceState, id: string): DebounceState {
  const pending = state.pending?.template.body.id === id ? null : state.pending;
  return { ...state, pending, jobIds: state.jobIds.filter((each) => each !== id) };
}

function ignore(): void {}

/** Returns how long a push must wait before it writes the record. */
function quietMs({ value, record, now }: KeyView): number {
  const { waiting, pending } = value ?? NO_JOBS;
  const needsWorker = pending !== null || (waiting !== null && waiting.dueAt <= now);
  const isBusy = record !== null && now - record.updatedAt < QUIET.lengthMs;
  return needsWorker && isBusy ? QUIET.lengthMs - (now % QUIET.periodMs) : 0;
}

function assertDebounceable({ call, options, uniqueKey, definition }: CheckedPush): void {
  const conflicts = [
    [definition.steps !== undefined, 'steps', "Use a uniqueKey with onDuplicate: 'replace' and a delay."],
    [options.transaction !== undefined, 'a transaction', 'Push the job after the commit.'],
    [uniqueKey !== null, 'a uniqueKey', 'Remove the unique key, which would drop the pushes during a run.'],
    [
      options.delaySeconds !== undefined || options.runAt !== undefined,
      'delaySeconds or runAt',
      'Use debounce.seconds.',
    ],
  ] as const;
  const [, option, advice] = conflicts.find(([applies]) => applies) ?? [];
  if (option !== undefined)
    throw new InvalidQueueArgumentException(`${call}: a debounced job cannot have ${option}. ${advice}`);
}
