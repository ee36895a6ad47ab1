import { JobCancelledException, type QueuedJob } from '../../contract/index.js';
import { DeliveryData, type Feature, type HeldDelivery, type Verdict } from '../../queue/index.js';
import type { StateView } from '../../state/index.js';
import type { WorkerContext } from '../../worker/index.js';
import { claimLeftMs, Outages, SHORT_RETRY_MS } from '../tracking/index.js';
import type { KeyParts } from './keyed-pushes.js';
import { groupOf, idOf, keyOf, type KeyState, type KeyView, UNUSED_KEY } from './key-record.js';

const TRIM_MS = 5_000;
const TRIM_LIMIT = 1_000;
/** Most keys have no record yet, and the guess saves a read. */
const ABSENT: StateView = { now: 0, record: null };

const RECORD = new DeliveryData<KeyView>();

/** Unique keys in a worker. A job that is not tracked causes no request here. */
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
  afterRun(delivery: HeldDelivery, verdict: Verdict): Promise<undefined> | undefined {
    const { job } = delivery;
    const key = this.#trackedKeyOf(job);
    if (key === null || job.body.key !== undefined || !isFinal(verdict) || RECORD.get(delivery))
      return undefined;
    return this.#parts.nextJobs.records
      .update(key, (state) => arrived(state, job), ABSENT)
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
    const hasEnded = isTracked && isFinal(verdict);
    if (hasEnded) this.#grown.add(job.queue);
    const end = (state: KeyState | null) => state && ended(state, job.id, tracker.records.retentionOf(job));
    return (hasEnded ? nextJobs.records.update(key, end, RECORD.get(delivery)) : nextJobs.records.read(key))
      .then((view) => nextJobs.advance(key, view))
      .then(
        () => undefined,
        (error: unknown) => this.#outages.log(delivery, error),
      );
  }

  /** A key remembers its last job only while the history can have it, which keeps `maxCount` jobs in each of three states. */
  async periodicTask(): Promise<number | null> {
    const { connection, tracker, nextJobs } = this.#parts;
    if (!connection.hasStateStore) return null;
    const { client, kind } = nextJobs.records;
    let hasMore = false;
    for (const queue of this.#grown) {
      const options = { keep: 3 * tracker.records.historyOf(queue).maxCount, limit: TRIM_LIMIT };
      if ((await client.store.trim(kind, groupOf(queue, 'ended'), options)) >= TRIM_LIMIT) hasMore = true;
      else this.#grown.delete(queue);
    }
    return hasMore ? 0 : TRIM_MS;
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
        (state, { now }) => arrived(state, job, now),
        isInStateStore ? undefined : ABSENT,
      ),
      intents.applyAll(key),
    ]);
    const latest = hadIntents ? await nextJobs.records.read(key) : view;
    RECORD.set(delivery, latest);
    const { next, sent } = latest.value ?? UNUSED_KEY;
    if (delivery.isCompleted) return undefined;
    if (next?.replaces && next.sendingUntil === undefined && idOf(next) !== job.id) {
      const error = new JobCancelledException(
        `Job ${job.class} (${job.id}) was replaced by a later push of its key.`,
      );
      return { action: 'discard', error };
    }
    const place = sent.findIndex(({ id }) => id === job.id);
    const leftMs = sent[place]?.isPostponed ? sent[place].dueAt - latest.now : 0;
    if (leftMs > 0) return this.#outages.requeue(new Error('The job was rescheduled.'), leftMs / 1_000);
    const others = await holders.inRecord({ sent: sent.filter(({ id }) => id !== job.id) });
    const running = others.map(({ status }) => status).find((status) => status && claimLeftMs(status) > 0);
    return running ? this.#outages.yieldTo(running, 'unique key', place) : undefined;
  }
}

function isFinal({ action }: Verdict): boolean {
  return action === 'succeed' || action === 'fail' || action === 'discard';
}

/**
 * Notes that a job is in its queue. If the state store holds its key, the record does not list a job that an operator has
 * retried or whose key has expired. That job joins the others, so that they never run at the same time.
 */
export function arrived(stored: KeyState | null, { id, body }: QueuedJob, now = 0): KeyState | undefined {
  const state = stored ?? UNUSED_KEY;
  const next = idOf(state.next) === id ? null : state.next;
  if (body.key === undefined)
    return { ...state, next, lastId: next ? state.lastId : id, keepSeconds: undefined };
  if (state.sent.some((each) => each.id === id)) return next === state.next ? undefined : { ...state, next };
  const lastId = next !== null || state.sent.length > 0 ? state.lastId : id;
  return { ...state, next, lastId, sent: [{ id, dueAt: now }, ...state.sent] };
}

/** Notes that a job has ended. If it is the last of its key, the record now lasts as long as its status. */
export function ended(state: KeyState, id: string, keepSeconds: number): KeyState {
  const sent = state.sent.filter((each) => each.id !== id);
  return { ...state, sent, keepSeconds: state.lastId === id ? keepSeconds : state.keepSeconds };
}
