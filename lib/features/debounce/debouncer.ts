import {
  forcedTracking,
  InvalidQueueArgumentException,
  type QueuedJob,
  type StateCheck,
  type StoreOutcome,
} from '../../contract/index.js';
import { Batcher } from '../../internal/batcher.js';
import { sleep } from '../../internal/time.js';
import {
  type CheckedPush,
  clashes,
  type DebounceOptions,
  DeliveryData,
  encodePush,
  endsJob,
  type Feature,
  hasTransaction,
  type HeldDelivery,
  keyClash,
  type NamedJob,
  type PushRequest,
  type QueueConnection,
  templateOf,
  type Verdict,
} from '../../queue/index.js';
import {
  isAhead,
  type JobTemplate,
  newJobOf,
  pushPending,
  Records,
  type RecordView,
  type Report,
  type StateView,
  staysPending,
  TIMER_LEASE_MS,
  timerPrefix,
  WithEffects,
} from '../../state/index.js';
import type { WorkerContext, WorkerFeature } from '../../worker/index.js';
import {
  type CancelListener,
  cancelUnlessRunning,
  claimLeftMs,
  isActive,
  type JobRecord,
  Outages,
  stateIn,
  type StatusView,
  Tracker,
  waitingRecord,
} from '../tracking/index.js';
import {
  arrived,
  DEBOUNCE,
  debounceRecordType,
  type DebounceState,
  hashOfKey,
  NO_JOBS,
  outdatedJobs,
  type Push,
  without,
  withPending,
  withPush,
} from './debounce-record.js';

/**
 * Pushes without a pause would defeat every conditional write of a worker. While a busy key needs a worker, all producers
 * therefore leave it alone at the start of each period on the store's clock.
 */
const QUIET = { periodMs: 1_000, lengthMs: 200 };

type KeyView = RecordView<DebounceState>;

/** The id of the waiting job, or the job of an unrelated class that has the key. */
type Stored = string | NamedJob;

/** The key's record before the run, and whether the end of the run has left nothing to drop from it. */
const RECORD = new DeliveryData<KeyView>();
const IS_DONE = new DeliveryData<boolean>();

const KEY = 'debounce key';

/**
 * The debounced jobs of one connection (ADR 0046).
 *
 * A push writes its job into the record of its key, and a worker moves it to the queue when it is due. The record never
 * says that a key is busy. Only the claim of a running job holds the next one back, and a claim expires.
 */
export class Debouncer implements WorkerFeature, CancelListener {
  readonly records: Records<DebounceState>;
  readonly #connection: QueueConnection;
  readonly #tracker: Tracker;
  /** Of the pushes that wait for one key, only the last is stored. */
  readonly #pushes = new Map<string, Batcher<Push, Stored>>();

  constructor(connection: QueueConnection, tracker: Tracker) {
    this.#connection = connection;
    this.#tracker = tracker;
    this.records = new Records(
      () => connection.state('A debounced job'),
      debounceRecordType(connection.timers.kind),
    );
    connection.timers.on(timerPrefix(DEBOUNCE), this.records, (hash, view, report) =>
      this.fire(hash, view, report),
    );
    connection.timers.onClockBack.push(async (isCertain) => void (isCertain && (await this.#repairTimes())));
  }

  /** Returns the id of the job that will run with these arguments, unless a later push replaces them. */
  async push(request: PushRequest, options: DebounceOptions): Promise<string | null> {
    const { backend, pusher, telemetry } = this.#connection;
    const { debounce: _, ...others } = request.options;
    const [push] = pusher.check([
      { ...request, options: { ...others, track: forcedTracking(others.track) } },
    ]) as [CheckedPush];
    assertDebounceable(push);
    // A backend that runs the job inside the push has nothing to delay.
    if (!backend.capabilities.delivers) return pusher.push({ ...request, options: others });
    this.#connection.state(`${push.call}: the option debounce`);
    const spans = telemetry.startPush(push.id, push.definition.name, push.queue);
    try {
      const hash = hashOfKey(push.queue, options.key);
      const encoded = templateOf(push, backend, encodePush(push, spans.shared));
      const template = { ...encoded, body: { ...encoded.body, relatives: push.definition.relatives } };
      const checking = this.#connection.eviction.checkPush();
      if (checking !== undefined) await checking;
      const id = await this.#batcherOf(hash).add({ hash, template, options });
      if (typeof id !== 'string') throw keyClash(template.body, id, push.queue, KEY);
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
      beforeRun: (delivery) => delivery.job.body.debounce && this.#takeTurn(delivery, outages),
      afterRun: (delivery, verdict) =>
        delivery.job.body.debounce && endsJob(verdict.action) ? this.#end(delivery).catch(ignore) : undefined,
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
    const gather = async (seen: KeyView) => ({
      isOwn: mayPushPending(seen, known),
      ...(await this.#findDue(seen, time)),
    });
    const { facts, view } = await this.records.decide(hash, gather, afterFiring, known);
    if (facts.cancelled) await this.#tracker.records.dequeued(facts.cancelled);
    const job = facts.due?.pending.template.body;
    let after: KeyView | undefined = view;
    if (view.value?.pending)
      after = facts.isOwn
        ? await this.#pushPending(hash, view, view.value.pending.template, report)
        : undefined;
    else if (job) report({ event: 'timer.fired', id: job.id });
    else return;
    if (after && job && facts.due)
      await Promise.all(outdatedJobs(facts.due).map((each) => this.#cancelEarlier(each, job)));
    return after?.value?.waiting?.dueAt;
  }

  async #findDue({ value: state, now }: KeyView, time: number): Promise<DueJob> {
    if (state === null || state.pending || !state.waiting || state.waiting.dueAt > time) return {};
    const statuses = this.#tracker.records;
    const { id } = state.waiting.template.body;
    const [own, ...earlier] = await Promise.all([
      statuses.read(id),
      ...state.jobIds.map((each) => statuses.read(each)),
    ]);
    if (own.value?.state === 'cancelled') return { cancelled: id };
    if (earlier.some((view) => claimLeftMs(view) > 0)) return {};
    const active = state.jobIds.filter((_, index) => earlier[index] && isActive(earlier[index]));
    const due = withPending(state, active, now);
    return own.value === null ? { due } : { due, check: statuses.replacementOf(id, own, null) };
  }

  /** Returns the record afterwards, unless the job stays pending. */
  async #pushPending(
    hash: string,
    view: KeyView,
    template: JobTemplate,
    report: Report,
  ): Promise<KeyView | undefined> {
    const { id } = template.body;
    const ifPending = (change: (state: DebounceState, now: number) => DebounceState, since?: KeyView) =>
      this.records.update(
        hash,
        (state, { now }) => (state?.pending?.template.body.id === id ? change(state, now) : undefined),
        since,
      );

    const renew = () =>
      ifPending((state, now) => ({ ...state, pending: { template, retryAt: now + TIMER_LEASE_MS } }));
    const [outcome] = (await pushPending(this.#tracker, [template], renew)) as [StoreOutcome];
    report(
      'error' in outcome ? { event: 'timer.failed', id, error: outcome.error } : { event: 'timer.fired', id },
    );
    if (staysPending(outcome)) return undefined;
    return ifPending(
      (state) => ('error' in outcome ? without(state, id) : { ...state, pending: null }),
      view,
    );
  }

  #batcherOf(hash: string): Batcher<Push, Stored> {
    const batcher: Batcher<Push, Stored> =
      this.#pushes.get(hash) ??
      new Batcher({
        overlap: 'never',
        send: (pushes) =>
          this.#storeLast(pushes).finally(() => {
            if (batcher.waiting.length === 0) this.#pushes.delete(hash);
          }),
      });
    this.#pushes.set(hash, batcher);
    return batcher;
  }

  /** Stores only the last push of each class and its relatives. The class that came first goes first. */
  async #storeLast(pushes: readonly Push[]): Promise<Stored[]> {
    const results = new Map<Push, Stored>();
    for (const first of pushes) {
      if (results.has(first)) continue;
      const related = pushes.filter(
        (each) => !results.has(each) && !clashes(first.template.body, each.template.body),
      );
      const stored = await this.#store(related.at(-1) as Push);
      for (const each of related) results.set(each, stored);
    }
    return pushes.map((each) => results.get(each) as Stored);
  }

  async #store({ hash, template, options }: Push): Promise<Stored> {
    const statuses = this.#tracker.records;
    const { body, queue } = template;
    const first = await this.records.read(hash);
    const pauseMs = quietMs(first);
    if (pauseMs > 0) await sleep(pauseMs);
    const gather = async ({ value }: KeyView) => {
      const other = value?.waiting?.template.body;
      // A push that was stored during this one counts as the later of the two, so that no producer keeps losing.
      const isOutdated = other !== undefined && value?.waiting?.pushId !== first.value?.waiting?.pushId;
      const joins =
        isOutdated || (other !== undefined && (await statuses.read(other.id)).value?.state === 'waiting');
      // The earlier jobs were compared with the waiting job at its first push.
      const holders = joins ? [other] : await this.#unfinishedAmong(value?.jobIds ?? []);
      return { other, isOutdated, joins, clash: holders.find((holder) => clashes(body, holder)) };
    };
    const { facts } = await this.records.decide(
      hash,
      gather,
      ({ isOutdated, joins, clash }, { value, now }) => {
        if (isOutdated || clash) return undefined;
        const state = withPush(value ?? NO_JOBS, { hash, template, options }, joins, now);
        if (joins) return state;
        const status = this.#tracker.redacted(
          waitingRecord({ ...body, debounce: { key: hash, replaces: [] } }, queue, options.seconds),
          body,
        );
        return new WithEffects(state, { creates: [statuses.creationOf(body.id, status)] });
      },
      first,
    );
    const { other, joins, clash } = facts;
    if (clash) return clash;
    // If this fails, the status of the cancelled job expires.
    if (other && !joins) await statuses.dequeued(other.id).catch(ignore);
    return other && joins ? other.id : body.id;
  }

  async #unfinishedAmong(ids: readonly string[]): Promise<(JobRecord | null)[]> {
    return (await Promise.all(ids.map((id) => this.#tracker.records.read(id)))).map(ifUnfinished);
  }

  /**
   * Returns a verdict unless the job, which holds its claim, is the only one of its key that can run. The earlier jobs are
   * cancelled. If one of them has another class, this job fails instead.
   */
  async #takeTurn(delivery: HeldDelivery, outages: Outages): Promise<Verdict | undefined> {
    const { id, body, queue } = delivery.job;
    const { key = '', replaces = [] } = body.debounce ?? {};
    try {
      const view = await this.records.update(key, (state) => arrived(state ?? NO_JOBS, delivery.job));
      RECORD.set(delivery, view);
      const { value } = view;
      const jobIds = value?.jobIds ?? [];
      const place = jobIds.indexOf(id);
      const earlierIds = [...new Set([...replaces, ...jobIds.slice(0, Math.max(place, 0))])];
      const laterIds = value?.retried?.includes(id) ? jobIds.slice(place + 1) : [];
      const [earlier, later] = await Promise.all([
        Promise.all(earlierIds.map((each) => this.#cancelEarlier(each, body))),
        Promise.all(laterIds.map((each) => this.#tracker.records.read(each))),
      ]);
      const clash = earlier.map(ifUnfinished).find((status) => clashes(body, status));
      if (clash) return { action: 'fail', cause: 'fatal', error: keyClash(body, clash, queue, KEY) };
      const running = [...earlier, ...later].find((status) => claimLeftMs(status) > 0);
      // A retried job and a newer one may both yield, so the newer one waits longer.
      return running && (await outages.yieldTo(running, KEY, value?.retried?.length ? place : 0));
    } catch (error) {
      return outages.requeue(error);
    }
  }

  /** Returns the status afterwards. A job of another class is left alone. */
  async #cancelEarlier(id: string, later: NamedJob): Promise<StatusView> {
    const view = await this.#tracker.records.read(id);
    return clashes(later, view.value) ? view : cancelUnlessRunning(this.#tracker, id);
  }

  /** It comes before the settlement, because an operator can retry the job after that. */
  async #end(delivery: HeldDelivery): Promise<undefined> {
    const { id, body } = delivery.job;
    let tries = 0;
    // A write that came first has made the waiting job due again, and the end of that wait drops the ended ids.
    const change = (state: DebounceState | null) =>
      state?.waiting && (tries += 1) > 2 ? undefined : state && without(state, id);
    const view = await this.records.end(delivery.ack, body.debounce?.key ?? '', change, RECORD.get(delivery));
    IS_DONE.set(delivery, view.value === null || view.value.waiting !== null);
  }

  /** Frees the record, or makes a job that waited for this one due again. If that fails, the record's lease or expiry does. */
  async #afterSettle(delivery: HeldDelivery, { action }: Verdict): Promise<void> {
    if (action === 'requeue' || IS_DONE.get(delivery) || !this.#connection.hasStateStore) return;
    await this.#drop(delivery.job.body.debounce?.key ?? '', null).catch(ignore);
  }

  /** A job that is cancelled before it is due never reaches a queue. */
  async onCancelled(id: string, { debounceKey }: JobRecord): Promise<void> {
    if (debounceKey === undefined) return;
    const { written } = await this.records.tryUpdate(debounceKey, (state) =>
      state?.waiting?.template.body.id === id ? { ...state, waiting: null } : undefined,
    );
    await (written ? this.#tracker.records.dequeued(id) : this.#drop(debounceKey, null));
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

function ignore(): undefined {}

function ifUnfinished(status: StatusView): JobRecord | null {
  return stateIn(status) === 'waiting' || stateIn(status) === 'running' ? status.value : null;
}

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
    [hasTransaction(options), 'a transaction', 'Push the job after the commit.'],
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

/** What a firing has found. It is empty if no job may be pushed yet. */
interface DueJob {
  /** The id of the waiting job, if that was cancelled. */
  readonly cancelled?: string;
  /** The record with the waiting job as its pending one. */
  readonly due?: ReturnType<typeof withPending>;
  /** Keeps a commit from storing the job after a cancellation. A job without a status is pushed separately. */
  readonly check?: StateCheck;
}

function afterFiring({ due, cancelled, check }: DueJob, { value: state }: KeyView) {
  if (due !== undefined) {
    const store = [newJobOf(due.pending.template)];
    const completion = () => check && { value: { ...due, pending: null }, store, checks: [check] };
    return new WithEffects<DebounceState>(due, { completion });
  }
  const hasJobToPush = state?.pending || (state?.waiting && !cancelled);
  return hasJobToPush ? undefined : state && { ...state, waiting: null };
}

/** A job that another process has made pending since `known` is left to that process for a while. */
function mayPushPending({ value: state, now, record }: KeyView, known: StateView): boolean {
  return !state?.pending || state.pending.retryAt <= now || record?.version === known.record?.version;
}
