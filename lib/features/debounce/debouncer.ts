import {
  canBrowse,
  InvalidQueueArgumentException,
  QueueServerException,
  type StoreOutcome,
} from '../../contract/index.js';
import { Batcher } from '../../internal/batcher.js';
import { sleep } from '../../internal/time.js';
import {
  type CheckedPush,
  type DebounceOptions,
  errorText,
  type Feature,
  type HeldDelivery,
  type PushRequest,
  type QueueConnection,
  type Verdict,
} from '../../queue/index.js';
import { type StateClient, type StateView, TIMER_LEASE_MS } from '../../state/index.js';
import {
  claimLeftMs,
  finished,
  isFinished,
  JOB_KIND,
  type JobTemplate,
  NEW_RECORD_VERSION,
  OUTAGE_DELAY_SECONDS,
  pushTemplates,
  recordIn,
  removeCancelled,
  statusOf,
  templateOf,
  Tracker,
  waitingRecord,
} from '../tracking/index.js';
import {
  DEBOUNCE,
  type DebounceState,
  decodeState,
  encodeState,
  hashOfKey,
  outdatedJobs,
  recordName,
} from './debounce-record.js';

/** The longest time for which a job is requeued while an earlier job of its key runs. */
const LONGEST_REQUEUE_SECONDS = 60;
/**
 * Pushes without a pause would defeat every conditional write of a worker. While a busy key needs a worker, all producers
 * therefore leave it alone at the start of each period on the store's clock.
 */
const QUIET = { periodMs: 1_000, lengthMs: 200 };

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
export class Debouncer implements Feature {
  readonly #connection: QueueConnection;
  /** The pushes of one key are combined, because their conditional writes would all conflict with each other. */
  readonly #pushes = new Map<string, Batcher<Push, string>>();

  constructor(connection: QueueConnection) {
    this.#connection = connection;
    connection.timers.on(DEBOUNCE, (name, view) => this.#fire(name, view, view.now));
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
      const id = await this.#batcherOf(hash).add({ hash, template: templateOf(push, spans.shared), options });
      // A push that joins a burst creates no job with the id of its span, like one with a duplicate unique key.
      spans.end(undefined, [{ status: id === push.id ? 'applied' : 'duplicate' }]);
      return id;
    } catch (error) {
      spans.end(error, null);
      throw error;
    }
  }

  /** A job starts only when the earlier jobs of its key can no longer run. */
  beforeRun({ job }: HeldDelivery): Promise<Verdict | undefined> | undefined {
    const earlier = job.body.debounce?.replaces;
    return earlier === undefined || earlier.length === 0 ? undefined : this.#replace(earlier);
  }

  /** Frees the record, or makes a job that waited for this one due again. If that fails, the record's lease or expiry does. */
  afterSettle({ job }: HeldDelivery, { action }: Verdict): Promise<void> | undefined {
    const { debounce } = job.body;
    if (debounce === undefined || !this.#connection.hasStateStore || action === 'requeue') return undefined;
    const hasEnded = action === 'succeed' || action === 'fail' || action === 'discard';
    // A cancelled job may not have started, and has then not replaced the earlier ones.
    const ended = new Set(hasEnded ? [job.id, ...(action === 'discard' ? [] : debounce.replaces)] : []);
    let tries = 0;
    const updating = this.#update(recordName(debounce.key), (state) => {
      // The write that came first has made the waiting job due again, and the end of that wait drops the ended ids.
      if ((tries += 1) > 1 && state.waiting !== null) return undefined;
      const jobIds = state.jobIds.filter((id) => !ended.has(id));
      if (state.waiting === null && jobIds.length === state.jobIds.length) return undefined;
      return { ...state, jobIds, pending: state.pending?.template.body.id === job.id ? null : state.pending };
    });
    return updating.then(ignore, ignore);
  }

  /**
   * Returns the waiting job that is due first, for the test helpers. `promote()` ends its wait, and returns false if an
   * earlier job of its key still runs.
   */
  async next(): Promise<{ dueAt: number; isDue: boolean; promote(): Promise<boolean> } | null> {
    if (!this.#connection.hasStateStore) return null;
    const { now, records } = await this.#client.store.list(this.#connection.timers.kind, DEBOUNCE, {
      limit: 1,
    });
    const [record = null] = records;
    const dueAt = decodeState(record).waiting?.dueAt;
    if (record === null || dueAt === undefined) return null;
    const promote = async (): Promise<boolean> => {
      await this.#fire(record.name, { record, now }, dueAt);
      return (
        (await this.#client.read(this.#connection.timers.kind, record.name)).record?.version !==
        record.version
      );
    };
    return { dueAt, isDue: dueAt <= now, promote };
  }

  get #client(): StateClient {
    return this.#connection.state('A debounced job');
  }

  #batcherOf(hash: string): Batcher<Push, string> {
    const batcher: Batcher<Push, string> =
      this.#pushes.get(hash) ??
      new Batcher({
        overlap: 'never',
        send: async (pushes) => {
          try {
            const id = await this.#store(pushes.at(-1) as Push);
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
    const records = this.#connection.feature(Tracker).records();
    let created = null as string | null;
    let cancelled = null as string | null;
    let id = '';
    const name = recordName(hash);
    const first = await this.#client.read(this.#connection.timers.kind, name);
    const before = decodeState(first.record);
    const pauseMs = quietMs(before, first);
    if (pauseMs > 0) await sleep(pauseMs);
    const change = async (state: DebounceState, now: number): Promise<DebounceState | undefined> => {
      const waitingId = state.waiting?.template.body.id;
      // A push that was stored during this one counts as the later of the two, so that no producer keeps losing.
      if (waitingId !== undefined && state.waiting?.pushId !== before.waiting?.pushId) {
        [id, cancelled] = [waitingId, null];
        return undefined;
      }
      const joins = waitingId !== undefined && recordIn(await records.read(waitingId))?.state === 'waiting';
      if (!joins) created ??= await this.#createStatus(template, seconds);
      cancelled = joins ? null : (waitingId ?? null);
      id = joins ? waitingId : (created as string);
      const firstPushAt = (joins ? state.waiting?.firstPushAt : undefined) ?? now;
      const dueAt = Math.ceil(Math.min(now + seconds * 1_000, firstPushAt + maxWaitSeconds * 1_000));
      const body = { ...template.body, id, debounce: { key: hash, replaces: [] } };
      const pushId = template.body.id;
      return { ...state, waiting: { template: { ...template, body }, pushId, firstPushAt, dueAt } };
    };
    await this.#update(name, change, first);
    // If one of these fails, the status expires.
    if (created !== null && created !== id)
      await this.#client.write({ kind: JOB_KIND, name: created, ifVersion: NEW_RECORD_VERSION, put: null });
    if (cancelled !== null) await records.dequeued(cancelled).catch(ignore);
    return id;
  }

  async #createStatus({ body, queue }: JobTemplate, seconds: number): Promise<string> {
    const creation = { id: body.id, record: waitingRecord(body, queue, seconds) };
    const outcome = await this.#client.write(
      this.#connection.feature(Tracker).records().creationOf(creation),
    );
    if ('error' in outcome) throw outcome.error;
    return body.id;
  }

  /** Pushes the job that a crash left pending, or else the waiting job if it is due by `time` and no earlier one runs. */
  async #fire(name: string, known: StateView, time: number): Promise<readonly string[]> {
    const records = this.#connection.feature(Tracker).records();
    let outdated: readonly string[] = [];
    let cancelled = null as string | null;
    const decide = async (state: DebounceState, now: number): Promise<DebounceState | undefined> => {
      const { waiting, pending, jobIds } = state;
      [outdated, cancelled] = [[], null];
      if (waiting === null) return pending === null ? state : undefined;
      if (pending !== null || waiting.dueAt > time) return undefined;
      const { body } = waiting.template;
      const [own, ...views] = await Promise.all([body.id, ...jobIds].map((id) => records.read(id)));
      if (own !== undefined && recordIn(own)?.state === 'cancelled') {
        cancelled = body.id;
        return { ...state, waiting: null };
      }
      if (views.some((view) => claimLeftMs(recordIn(view), view) > 0)) return undefined;
      const replaces = jobIds.filter(
        (_, index) => !isFinished(recordIn(views[index] as StateView)?.state ?? 'failed'),
      );
      const overtaking = replaces.length > 0 ? state.overtaking + 1 : 0;
      outdated = outdatedJobs(replaces, overtaking - 1);
      const debounce = { key: body.debounce?.key ?? '', replaces };
      const template = { ...waiting.template, body: { ...body, debounce } };
      return {
        waiting: null,
        pending: { template, retryAt: now + TIMER_LEASE_MS },
        jobIds: [...replaces, body.id],
        overtaking,
      };
    };
    const view = await this.#update(name, decide, known);
    if (cancelled !== null) await records.dequeued(cancelled);
    const { pending } = decodeState(view.record);
    if (pending === null) return [];
    await Promise.all(outdated.map((id) => this.#cancel(id)));
    return this.#pushPending(name, pending.template, view);
  }

  async #pushPending(name: string, pending: JobTemplate, known: StateView): Promise<readonly string[]> {
    const tracker = this.#connection.feature(Tracker);
    const { body, queue } = pending;
    const [outcome] = (await pushTemplates(tracker, [pending])) as [StoreOutcome];
    const error = 'error' in outcome ? outcome.error : null;
    if (error !== null && (outcome.status === 'unknown' || error instanceof QueueServerException))
      throw error;
    if (error !== null) {
      // The backend will never accept the job, and it must not block its key.
      const failure = { name: error.name, message: errorText(error).message };
      const record = { ...finished(waitingRecord(body, queue), 'failed'), error: failure };
      await tracker.records().update(body.id, () => record);
    }
    const clear = (state: DebounceState) =>
      state.pending?.template.body.id === body.id ? { ...state, pending: null } : undefined;
    await this.#update(name, clear, known);
    if (error !== null) throw error;
    return [body.id];
  }

  async #replace(earlier: readonly string[]): Promise<Verdict | undefined> {
    const requeue = (error: unknown, seconds: number): Verdict => {
      const longest = this.#connection.backend.capabilities.maxReleaseDelaySeconds;
      return { action: 'requeue', error, delaySeconds: Math.min(seconds, LONGEST_REQUEUE_SECONDS, longest) };
    };
    try {
      const starts = await Promise.all(earlier.map((id) => this.#cancel(id)));
      const startedAt = starts.find((each) => each !== null);
      if (startedAt === undefined) return undefined;
      // The delay grows with the run, because SQS counts each delivery towards its redrive policy.
      const seconds = Math.max(1, Math.round((Date.now() - startedAt) / 2_000));
      return requeue(new Error('An earlier job with the same debounce key is still running.'), seconds);
    } catch (error) {
      return requeue(error, OUTAGE_DELAY_SECONDS);
    }
  }

  /** Cancels a job that has not finished and returns null. If the job is running, it returns when that run started. */
  async #cancel(id: string): Promise<number | null> {
    const { backend } = this.#connection;
    const records = this.#connection.feature(Tracker).records();
    const view = await records.update(id, (record, current) => {
      if (record === null || isFinished(record.state) || claimLeftMs(record, current) > 0) return undefined;
      return { ...finished(record, 'cancelled'), isQueued: true };
    });
    const record = recordIn(view);
    if (record?.state === 'running') return record.startedAt ?? 0;
    // If this fails, a worker drops the job.
    if (record?.isQueued && canBrowse(backend))
      await removeCancelled(records, backend, statusOf(id, record)).catch(ignore);
    return null;
  }

  /** `change` returns undefined to leave the record alone. */
  #update(
    name: string,
    change: (
      state: DebounceState,
      now: number,
    ) => Promise<DebounceState | undefined> | DebounceState | undefined,
    known?: StateView,
  ): Promise<StateView> {
    const encode = async ({ record, now }: StateView) => {
      const state = await change(decodeState(record), now);
      return state && encodeState(state);
    };
    return this.#client.update(this.#connection.timers.kind, name, encode, known);
  }
}

function ignore(): void {}

/** Returns how long a push must wait before it writes the record. */
function quietMs({ waiting, pending }: DebounceState, { record, now }: StateView): number {
  const needsWorker = pending !== null || (waiting !== null && waiting.dueAt <= now);
  const isBusy = record !== null && now - record.updatedAt < QUIET.lengthMs;
  return needsWorker && isBusy ? QUIET.lengthMs - (now % QUIET.periodMs) : 0;
}

function assertDebounceable({ call, options, uniqueKey }: CheckedPush): void {
  const conflicts = [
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
