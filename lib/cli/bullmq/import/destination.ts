import { type Queue, QueueAdmin, QueueSchedules } from '../../../api/index.js';
import { QueueBinding } from '../../../bullmq/connection/queue-binding.js';
import { digestOf, keyOf, storedJobOf } from '../../../bullmq/jobs/stored-job.js';
import { storedSchedulerOf } from '../../../bullmq/schedulers/stored-scheduler.js';
import {
  InvalidQueueArgumentException,
  isRejection,
  type NewJob,
  type StoreOutcome,
  UnserializableJobException,
} from '../../../contract/index.js';
import { checkTiming, parseSettings } from '../../../features/schedules/index.js';
import { isFinished, Tracker } from '../../../features/tracking/index.js';
import {
  assertFitsRecord,
  checkPush,
  encodePush,
  keepsKeysInStateStore,
  requestOf,
  splitBySize,
  storeEach,
  templateOf,
} from '../../../queue/index.js';
import { NEW_VERSION } from '../../../state/index.js';
import { type CopyResult, isStored } from '../transfer-tally.js';
import { isOnSchedule, sourceJobOf, sourceSchedulerOf } from './convert.js';
import type { BullJob, BullScheduler, Hash } from './source.js';

export interface Copy extends NewJob {
  readonly source: BullJob;
}

/** Returns an error that concerns one job or scheduler, and throws any other. */
export function rejectionOf(error: unknown): Error {
  if (error instanceof InvalidQueueArgumentException || error instanceof UnserializableJobException)
    return error;
  throw error;
}

/** The queue that jobs are imported into. In a dry run it only reads, and returns the results to expect. */
export class Destination {
  readonly #queue: Queue;
  readonly #tracker: Tracker;
  readonly #binding: QueueBinding;
  /** No delayed job that was stored so far is due later than this. */
  #latestDueAt = 0;

  constructor(
    binding: QueueBinding,
    readonly name: string,
    readonly isDryRun: boolean,
  ) {
    this.#queue = binding.client.queue;
    this.#tracker = binding.connection.feature(Tracker);
    this.#binding = binding;
  }

  /** The native id comes from the source job, which tells the copy of an earlier run from another job with that `jobId`. */
  copyOf(source: BullJob): Copy | Error {
    const { backend } = this.#queue.connection;
    try {
      const { job, options } = storedJobOf(this.name, sourceJobOf(source), false, 'import');
      const delaySeconds = Math.max(0, source.dueAt - Date.now()) / 1_000;
      const push = checkPush(
        requestOf('import', { job, ...options, delaySeconds }, {}),
        this.#queue.connection,
      );
      const time = Math.min(Math.max(Math.floor(Number(source.timestamp)) || 0, 0), 2 ** 47);
      const id =
        time.toString(16).padStart(12, '0') +
        digestOf(`${this.name}:${source.id}:${source.version}`).slice(0, 20);
      const copy = encodePush({ ...push, id, pushedAt: new Date(time).toISOString() }, null);
      if (push.isKeyInStateStore) assertFitsRecord(push, copy, 'for a job with an id on this backend');
      return backend.checkJobs?.([copy]) ?? { ...copy, source };
    } catch (error) {
      return rejectionOf(error);
    }
  }

  /** Stores the jobs in order. If it throws, none of them may be removed from BullMQ. */
  async store(copies: readonly Copy[]): Promise<Map<Copy, CopyResult>> {
    const results = new Map<Copy, CopyResult>(copies.map((copy) => [copy, 'moved']));
    if (copies.length === 0) return results;
    const lookUp = async (copy: Copy): Promise<unknown> =>
      results.set(copy, (await this.#holderOf(copy)) ?? 'moved');
    await Promise.all((this.isDryRun ? copies : await this.#createStatuses(copies)).map(lookUp));
    if (this.isDryRun) return results;
    const fresh = copies.filter((copy) => results.get(copy) !== 'alreadyThere');
    const { backend } = this.#queue.connection;
    // Jobs whose keys are in the state store would overtake each other within one call.
    const isSerial = keepsKeysInStateStore(backend) && backend.capabilities.keepsOrder;
    for (const part of isSerial ? fresh.map((copy) => [copy]) : splitBySize(fresh)) {
      const outcomes = await this.#send(part);
      for (const [index, copy] of part.entries())
        results.set(copy, await this.#resultOf(copy, outcomes[index] as StoreOutcome));
    }
    const stored = copies.filter((copy) => isStored(results.get(copy)));
    await Promise.all(stored.map((copy) => this.#holdDeduplicationId(copy)));
    return results;
  }

  /** Copies the global limits that the application has not set here, and returns their names. */
  async storeLimits({ concurrency, max, duration }: Hash): Promise<string[]> {
    if (!concurrency && !max) return [];
    const admin = new QueueAdmin(this.#queue);
    const { override } = await admin.limits(this.name);
    const rate = { max: Number(max), perSeconds: Number(duration) / 1_000 };
    const limits = {
      ...(concurrency && override?.concurrency === undefined && { concurrency: Number(concurrency) }),
      ...(max && override?.rate === undefined && { rate }),
    };
    const names = Object.keys(limits);
    if (names.length > 0 && !this.isDryRun) await admin.setLimits(this.name, limits);
    return names;
  }

  /** Removes a copy again. Returns false if it has started. */
  async withdraw({ id }: Copy): Promise<boolean> {
    const job = this.#queue.job(id);
    return (await job.status())?.attempts === 0 && job.cancel();
  }

  /**
   * Stores a scheduler, unless the application or an earlier run has. Returns whether the schedule replaces the job that
   * BullMQ has added for the next due time.
   */
  async storeScheduler(
    source: BullScheduler,
  ): Promise<{ readonly isNew: boolean; readonly replacesJob: boolean }> {
    const { connection } = this.#queue;
    const schedules = new QueueSchedules(this.#queue);
    const { name, options } = storedSchedulerOf(this.name, sourceSchedulerOf(source));
    // `upsert()` makes these checks too, but a dry run does not get there.
    const { rules, push } = parseSettings('import', options, ['job'], InvalidQueueArgumentException);
    await checkTiming(connection, 'import', name, rules, InvalidQueueArgumentException);
    templateOf(checkPush(requestOf('import', options.job, push), connection), connection.backend);
    const existing = await schedules.get(name);
    const schedule = existing ?? (this.isDryRun ? null : await schedules.upsert(name, options));
    const { next } = source;
    const coversNext =
      next > Date.now() || Number(schedule?.nextRunAt) === next || Number(schedule?.lastRunAt) >= next;
    return { isNew: existing === null, replacesJob: isOnSchedule(source) && coversNext };
  }

  async #holdDeduplicationId({ source: { id, deid, deduplicationMs }, delaySeconds }: Copy): Promise<void> {
    if (deduplicationMs === 0) return;
    await this.#binding.originals.update(digestOf(deid), (original, { now }) => {
      const until = deduplicationMs > 0 ? now + deduplicationMs : undefined;
      return original === null ? { id, until, delay: delaySeconds * 1_000 } : undefined;
    });
  }

  /** Returns the copies that an earlier run may have stored. One that was cancelled or cleared since then starts afresh. */
  async #createStatuses(copies: readonly Copy[]): Promise<Copy[]> {
    const { records } = this.#tracker;
    const statusOf = (copy: Copy) => ({ id: copy.id, record: this.#tracker.recordOf(copy) });
    const outcomes = await this.#tracker.create(copies.map(statusOf));
    const known = copies.filter((_, index) => outcomes[index]?.status === 'conflict');
    const renew = async (copy: Copy): Promise<boolean> => {
      const { value, record } = await records.read(copy.id);
      if (value?.state !== 'cancelled' || record === null) return false;
      await records.deleteIf(copy.id, record.version);
      await this.#tracker.create([statusOf(copy)]);
      return true;
    };
    const isRenewed = await Promise.all(known.map(renew));
    return known.filter((_, index) => !isRenewed[index]);
  }

  async #holderOf({ id, source }: Copy): Promise<'alreadyThere' | 'idInUse' | null> {
    const found = await this.#queue.find(keyOf(source.id), { queue: this.name });
    const status = await found?.status();
    if (!status || status.state === 'cancelled') return null;
    if (status.id === id) return 'alreadyThere';
    return isFinished(status.state) ? null : 'idInUse';
  }

  /** A delay counts from its arrival at the server, so a quick request could otherwise overtake the jobs of a slow one. */
  async #send(copies: readonly Copy[]): Promise<readonly StoreOutcome[]> {
    const now = Date.now();
    const delayMs = ({ dueAt }: BullJob): number => dueAt && Math.max(dueAt, this.#latestDueAt, now) - now;
    const jobs = copies.map(({ source, ...job }) => ({ ...job, delaySeconds: delayMs(source) / 1_000 }));
    const outcomes = await storeEach(this.#queue.connection, jobs);
    const longestMs = delayMs((copies.at(-1) as Copy).source);
    if (longestMs > 0) this.#latestDueAt = Date.now() + 1 + longestMs;
    return outcomes;
  }

  async #resultOf(copy: Copy, outcome: StoreOutcome): Promise<CopyResult> {
    if (outcome.status === 'applied') return 'moved';
    if ('error' in outcome && !isRejection(outcome)) throw outcome.error;
    if ((await this.#holderOf(copy)) === 'alreadyThere') return 'alreadyThere';
    await this.#tracker.records.deleteIf(copy.id, NEW_VERSION);
    return 'error' in outcome ? outcome.error : 'idInUse';
  }
}
