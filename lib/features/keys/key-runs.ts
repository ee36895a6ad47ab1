import { JobCancelledException, type QueuedJob } from '../../contract/index.js';
import { DeliveryData, type Feature, type HeldDelivery, type Verdict } from '../../queue/index.js';
import type { StateView } from '../../state/index.js';
import type { WorkerContext } from '../../worker/index.js';
import {
  claimLeftMs,
  claimOf,
  FINISHED_STATES,
  hasBegunSteps,
  Outages,
  SHORT_RETRY_MS,
} from '../tracking/index.js';
import { hasEnded } from './holders.js';
import type { KeyParts } from './keyed-pushes.js';
import {
  groupOf,
  idOf,
  keyOf,
  type KeyState,
  type KeyView,
  type NextJob,
  UNUSED_KEY,
  withEnd,
  withLast,
} from './key-record.js';
import { replaces } from './next-jobs.js';

const TRIM_MS = 5_000;
const TRIM_LIMIT = 1_000;
/** Most keys have no record yet, and the guess saves a read. */
const ABSENT: StateView = { now: 0, record: null };

const ENDS = { succeed: 'succeeded', fail: 'failed', discard: 'cancelled' } as const;

const RECORD = new DeliveryData<KeyView>();

/** Unique keys in a worker. A job that is not tracked causes a request here only when it is retried. */
export class KeyRuns implements Feature {
  readonly #parts: KeyParts;
  readonly #outages: Outages;
  /** The queues in which keyed jobs have ended since the last trim. */
  readonly #grown = new Set<string>();

  constructor(parts: KeyParts, worker: WorkerContext) {
    this.#parts = parts;
    this.#outages = new Outages(parts.connection, worker);
  }

  beforeRun(delivery: HeldDelivery): Promise<Verdict | undefined> | undefined {
    const key = this.#trackedKeyOf(delivery.job);
    if (key === null) return undefined;
    return this.#outages
      .retry(delivery, SHORT_RETRY_MS, () => this.#takeTurn(delivery, key))
      .catch((error: unknown) => this.#outages.requeue(error));
  }

  /** A job that ends without running is its key's last job too. After the ack, `find()` would miss it for a moment. */
  afterRun(delivery: HeldDelivery, verdict: Verdict): Promise<Verdict | undefined> | undefined {
    const { job } = delivery;
    const key = this.#trackedKeyOf(job);
    if (key === null)
      return verdict.action === 'retry' || verdict.action === 'defer'
        ? this.#beforeRetry(delivery)
        : undefined;
    if (job.body.key !== undefined || !(verdict.action in ENDS) || RECORD.get(delivery)) return undefined;
    return this.#parts.nextJobs.records
      .update(key, (state) => this.#noteArrival(state, job), ABSENT)
      .then(
        (view) => void RECORD.set(delivery, view),
        (error: unknown) => void this.#outages.log(delivery, error),
      );
  }

  /** Pushes the job that waited for this one. If that fails, its timer does. */
  afterSettle(delivery: HeldDelivery, verdict: Verdict): Promise<void> | undefined {
    const { job } = delivery;
    const { nextJobs, tracker } = this.#parts;
    const isTracked = this.#trackedKeyOf(job) !== null;
    const key = isTracked || nextJobs.blocked.size > 0 ? keyOf(job) : null;
    if (key === null || !(isTracked || nextJobs.blocked.has(key))) return undefined;
    const state = isTracked && verdict.action in ENDS ? ENDS[verdict.action as keyof typeof ENDS] : null;
    if (state !== null) this.#grown.add(job.queue);
    const end = state && { state, keepSeconds: tracker.records.retentionOf(job) };
    return (
      end
        ? nextJobs.records.update(
            key,
            (stored) => stored && withEnd(stored, job.id, end),
            RECORD.get(delivery),
          )
        : nextJobs.records.read(key)
    )
      .then((view) => nextJobs.advance(key, view))
      .then(
        () => undefined,
        (error: unknown) => this.#outages.log(delivery, error),
      );
  }

  /** A key remembers its last job only while the history can have it. */
  async periodicTask(): Promise<number | null> {
    const { connection, tracker, nextJobs } = this.#parts;
    if (!connection.hasStateStore) return null;
    const { client, kind } = nextJobs.records;
    let hasMore = false;
    for (const queue of this.#grown) {
      const options = { keep: tracker.records.historyOf(queue).maxCount, limit: TRIM_LIMIT };
      const deleted = await Promise.all(
        FINISHED_STATES.map((state) => client.store.trim(kind, groupOf(queue, state), options)),
      );
      if (deleted.includes(TRIM_LIMIT)) hasMore = true;
      else this.#grown.delete(queue);
    }
    return hasMore ? 0 : TRIM_MS;
  }

  /** A job that is not tracked has no status in which a replacement could have marked it. A batch would miss the discard. */
  #beforeRetry(delivery: HeldDelivery): Promise<Verdict | undefined> | undefined {
    const { job } = delivery;
    const { connection, nextJobs } = this.#parts;
    const key = connection.hasStateStore && job.body.batch === undefined ? keyOf(job) : null;
    if (key === null) return undefined;
    const check = async (): Promise<Verdict | undefined> => {
      const discard = await this.#ifReplaced(job, (await nextJobs.records.read(key)).value?.next ?? null);
      if (discard !== undefined) nextJobs.blocked.add(key);
      return discard;
    };
    return check().catch(() => undefined);
  }

  /** A job that is already being pushed has seen the key free, so it does not replace this one. */
  async #ifReplaced(job: QueuedJob, next: NextJob | null): Promise<Verdict | undefined> {
    if (!next?.replaces || next.sendingUntil !== undefined || idOf(next) === job.id) return undefined;
    const { value } = await this.#parts.holders.readStatus(next.template.body.id);
    if (!replaces(next, value, Number(job.pushedAt))) return undefined;
    const error = new JobCancelledException(
      `Job ${job.class} (${job.id}) was replaced by a later push of its key.`,
    );
    return { action: 'discard', error };
  }

  #noteArrival(stored: KeyState | null, job: QueuedJob, now?: number): Promise<KeyState> | undefined {
    const changed = arrived(stored, job, now);
    return changed && this.#parts.holders.keepLatest(stored, changed);
  }

  #trackedKeyOf(job: QueuedJob): string | null {
    return job.body.track === undefined || !this.#parts.connection.hasStateStore ? null : keyOf(job);
  }

  /**
   * Returns a verdict if the job was replaced or rescheduled, or if another job of its key is running. The job has its claim
   * before it reads the record, and the others write the record before they read claims, so one always sees the other.
   */
  async #takeTurn(delivery: HeldDelivery, key: string): Promise<Verdict | undefined> {
    const { job } = delivery;
    const { nextJobs, holders, intents } = this.#parts;
    const isInStateStore = job.body.key !== undefined;
    const [view, hadIntents] = await Promise.all([
      nextJobs.records.update(
        key,
        (state, { now }) => this.#noteArrival(state, job, now),
        isInStateStore ? undefined : ABSENT,
      ),
      intents.applyAll(key),
    ]);
    const latest = hadIntents ? await nextJobs.records.read(key) : view;
    RECORD.set(delivery, latest);
    const { next, sent } = latest.value ?? UNUSED_KEY;
    if (delivery.isCompleted) return undefined;
    if (claimOf(delivery)?.isForUndo) return undefined;
    const discard = await this.#ifReplaced(job, next);
    if (discard !== undefined) return discard;
    const place = sent.findIndex(({ id }) => id === job.id);
    const leftMs = sent[place]?.isPostponed ? sent[place].dueAt - latest.now : 0;
    if (leftMs > 0) return this.#outages.requeue(new Error('The job was rescheduled.'), leftMs / 1_000);
    const others = await holders.inRecord({ sent: sent.filter(({ id }) => id !== job.id) });
    // A push in a transaction can miss a job that has taken the key and parked since that push looked.
    const earlier =
      job.body.steps && job.header.uniqueKey !== null ? sent.slice(place + 1).map(({ id }) => id) : [];
    if (
      others.some((each) => earlier.includes(each.id) && hasBegunSteps(each.status?.value) && !hasEnded(each))
    )
      return {
        action: 'discard',
        error: new JobCancelledException(`Job ${job.class} (${job.id}) is a duplicate.`),
      };
    const running = others.map(({ status }) => status).find((status) => status && claimLeftMs(status) > 0);
    return running ? this.#outages.yieldTo(running, 'unique key', place) : undefined;
  }
}

/**
 * Notes that a job is in its queue. If the state store holds its key, the record does not list a job that an operator has
 * retried or whose key has expired. That job joins the others, so that they never run at the same time.
 */
function arrived(stored: KeyState | null, { id, body }: QueuedJob, now = 0): KeyState | undefined {
  const before = stored ?? UNUSED_KEY;
  const state = idOf(before.next) === id ? { ...before, next: null } : before;
  if (body.key === undefined) return state.next === null ? withLast(state, body) : state;
  const stepsSeconds = body.steps?.deadlineSeconds;
  if (state.sent.some((each) => each.id === id && each.stepsSeconds !== stepsSeconds))
    return { ...state, sent: state.sent.map((each) => (each.id === id ? { ...each, stepsSeconds } : each)) };
  if (state.sent.some((each) => each.id === id)) return state === before ? undefined : state;
  const sent = [{ id, dueAt: now, stepsSeconds }, ...state.sent];
  return { ...(state.next === null && state.sent.length === 0 ? withLast(state, body) : state), sent };
}
