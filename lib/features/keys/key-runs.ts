import { isNotSetUp, JobCancelledException, type QueuedJob } from '../../contract/index.js';
import {
  DeliveryData,
  END_STATES,
  endsJob,
  type Feature,
  type HeldDelivery,
  type Verdict,
} from '../../queue/index.js';
import type { WorkerContext } from '../../worker/index.js';
import {
  claimLeftMs,
  claimOf,
  FINISHED_STATES,
  type FinishedJobState,
  hasBegunSteps,
  Outages,
  SHORT_RETRY_MS,
} from '../tracking/index.js';
import type { KeyParts } from './key-entries.js';
import { arrived, groupOf, idOf, keyOf, type KeyState, type KeyView, withEnd } from './key-record.js';
import { type Holder, ownerOf, replaces } from './ownership.js';

const TRIM_MS = 5_000;
const TRIM_LIMIT = 1_000;

/** The key's record before and after the run. */
const RECORD = new DeliveryData<KeyView>();
const ENDED = new DeliveryData<KeyView>();

/** Unique keys in a worker. Without a state store, the backend's keys are the only ones. */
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
    const key = this.#keyOf(delivery.job);
    if (key === null) return undefined;
    const unlessUnused = (error: unknown): undefined => {
      if (!isNotSetUp(error) || delivery.job.body.track) throw error;
    };
    return this.#outages
      .retry(delivery, SHORT_RETRY_MS, () => this.#takeTurn(delivery, key).catch(unlessUnused))
      .catch((error: unknown) => this.#outages.requeue(error));
  }

  afterRun(delivery: HeldDelivery, { action }: Verdict): Promise<Verdict | undefined> | undefined {
    const key = this.#keyOf(delivery.job);
    if (key === null) return undefined;
    const logged = (error: unknown) => void this.#outages.log(delivery, error);
    if (delivery.job.body.track === undefined)
      return action === 'retry' || action === 'defer'
        ? this.#beforeRetry(delivery.job, key).catch(logged)
        : undefined;
    return endsJob(action) ? this.#end(delivery, key, END_STATES[action]).catch(logged) : undefined;
  }

  /** Pushes the job that waited for this one. If that fails, its timer does. */
  afterSettle(delivery: HeldDelivery): Promise<void> | undefined {
    const { job, ack } = delivery;
    const { nextJobs } = this.#parts;
    const key = this.#keyOf(job);
    if (key === null || (job.body.track === undefined && !nextJobs.blocked.has(key))) return undefined;
    // A push that has seen the outcome can still have to wait for the settlement, if that frees the key.
    const known = (ack || job.header.uniqueKey === null) && ENDED.get(delivery);
    const advance = async () =>
      void (await nextJobs.advance(key, known || (await nextJobs.records.read(key))));
    return advance().catch((error: unknown) => this.#outages.log(delivery, error));
  }

  /** It comes before the settlement, because an operator can retry the job after that. */
  async #end(delivery: HeldDelivery, key: string, state: FinishedJobState): Promise<undefined> {
    const { job, ack } = delivery;
    const { nextJobs, tracker } = this.#parts;
    this.#grown.add(job.queue);
    // A job that ends without running is its key's last job too.
    const known =
      RECORD.get(delivery) ?? (job.body.key === undefined ? await this.#arrive(job, key) : undefined);
    const end = { state, keepSeconds: tracker.records.retentionOf(job) };
    ENDED.set(
      delivery,
      await nextJobs.records.end(ack, key, (stored) => stored && withEnd(stored, job.id, end), known),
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
  async #beforeRetry(job: QueuedJob, key: string): Promise<Verdict | undefined> {
    return job.body.batch
      ? undefined
      : this.#ifReplaced(job, key, await this.#parts.nextJobs.records.read(key));
  }

  /** A job that is already being pushed has seen the key free, so it does not replace this one. */
  async #ifReplaced(job: QueuedJob, key: string, view: KeyView): Promise<Verdict | undefined> {
    const next = view.value?.next;
    if (!next?.replaces || next.sendingUntil !== undefined || idOf(next) === job.id) return undefined;
    const { value } = await this.#parts.holders.readStatus(next.template.body.id);
    if (!replaces(next, value, Number(job.pushedAt))) return undefined;
    this.#parts.nextJobs.blocked.add(key);
    const error = new JobCancelledException(
      `Job ${job.class} (${job.id}) was replaced by a later push of its key.`,
    );
    return { action: 'discard', error };
  }

  async #arrive(job: QueuedJob, key: string): Promise<KeyView> {
    const { nextJobs, holders, intents } = this.#parts;
    const view = await intents.readKey(key);
    const change = (stored: KeyState | null, { now }: KeyView) => {
      const changed = arrived(stored, job, now);
      return changed && holders.keepLatest(stored, changed);
    };
    return job.body.track === undefined ? view : nextJobs.records.update(key, change, view);
  }

  #keyOf(job: QueuedJob): string | null {
    return this.#parts.connection.hasStateStore ? keyOf(job) : null;
  }

  /**
   * Returns a verdict if the job was replaced or rescheduled, or if another job of its key is running. The job has its claim
   * before it reads the record, and the others write the record before they read claims, so one always sees the other.
   */
  async #takeTurn(delivery: HeldDelivery, key: string): Promise<Verdict | undefined> {
    const { job } = delivery;
    const { holders } = this.#parts;
    const view = await this.#arrive(job, key);
    RECORD.set(delivery, view);
    if (view.value === null || delivery.isCompleted) return undefined;
    // The undos of a cancelled job wait only while another job of the key runs.
    const isForUndo = claimOf(delivery)?.isForUndo;
    const discard = isForUndo ? undefined : await this.#ifReplaced(job, key, view);
    if (discard !== undefined) return discard;
    const { sent } = view.value;
    const place = sent.findIndex(({ id }) => id === job.id);
    const leftMs = sent[place]?.isPostponed ? sent[place].dueAt - view.now : 0;
    if (leftMs > 0 && !isForUndo)
      return this.#outages.requeue(new Error('The job was rescheduled.'), leftMs / 1_000);
    const { sent: others } = await holders.inRecord({
      next: null,
      sent: sent.filter(({ id }) => id !== job.id),
    });
    // The backend gives out the key of a parked job, and a push of separate requests can miss that job in the record.
    const isEarlier = ({ id, status }: Holder) =>
      hasBegunSteps(status?.value) && sent.findIndex((each) => each.id === id) > place;
    const owner =
      job.header.uniqueKey === null || isForUndo ? null : ownerOf({ sent: others.filter(isEarlier) }, 'drop');
    const rival = owner ?? others.find(({ status }) => status && claimLeftMs(status) > 0);
    if (rival?.status) return this.#outages.yieldTo(rival.status, 'unique key', Math.max(place, 0));
    // A retry of a job with steps does not take the key in the backend, so it can tie with a push.
    const queued =
      job.header.uniqueKey === null && job.header.serial > 1 && !isForUndo
        ? await holders.inBackend(key)
        : null;
    return queued?.stored?.state === 'reserved' && queued.id !== job.id
      ? this.#outages.requeue(new Error('Another job with the same unique key is still running.'))
      : undefined;
  }
}
